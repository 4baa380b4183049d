//! Counts the memory that requests hold while no thread works for them: from parsing until the
//! client has the last byte (`docs/adr/0023-memory-of-statements.md`).

mod pool;
mod request;
mod responses;

pub(crate) use self::pool::{Charge, Pool};
pub(crate) use self::request::RequestMemory;
pub use self::responses::{Responses, Unsent};
