//! Storage engines for the state and the log, and the keys that are stored in them.
//!
//! This is the only crate that knows RocksDB. It owns the disk format ([`keys`]). It knows neither
//! Raft nor SQL, and is synchronous.

pub mod batch;
pub mod chain;
pub mod check;
pub mod chunks;
pub mod engine;
pub mod error;
pub mod file_copies;
pub mod file_uses;
mod files;
pub mod keys;
pub mod layer;
mod limits;
pub mod marker;
pub mod memory;
mod pairs;
pub mod parts;
pub mod purges;
pub mod rocks;
pub mod search;
mod small_bytes;
pub mod user_bytes;

pub use batch::{Batch, Savepoint};
pub use engine::{
    Direction, Durability, Engine, KeyRange, Op, Pair, Read, Scan, Snapshot, Usage, Visitor,
};
pub use error::{Error, Result};
pub use small_bytes::{Key, SmallBytes};
