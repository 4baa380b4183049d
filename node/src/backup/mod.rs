//! Makes, stores and loads backups, for the commands `duet backup` and `duet restore` and for the
//! schedule of a node.

pub mod archive;
pub mod create;
pub mod error;
pub mod failures;
pub mod follow;
pub mod known;
pub mod load;
pub mod manifest;
pub mod parts;
pub mod progress;
pub mod prune;
pub mod replay;
mod running;
pub mod schedule;
pub mod seal;
pub mod secrets;
pub mod source;
pub mod target;
