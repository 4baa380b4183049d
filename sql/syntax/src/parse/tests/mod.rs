mod bad;
mod depth;
mod good;
mod objects;
mod topics;
mod unsupported;
