//! The error and column types that programs reach through the Rust client. Releases have frozen
//! them, so the server has its own in `types/server`.
//!
//! The server must not use this crate (docs/adr/0069-wire-types.md).

pub mod error;
mod sql_state;
pub mod value;

pub use error::{Error, ErrorCode, Result};
pub use sql_state::SqlState;
pub use types_server::{file, limits, numeric, opaque};
