//! The service layer: everything that a node does for its clients, independent of the protocol.
//!
//! The crate `node` has the servers for HTTP and PostgreSQL's protocol. They turn each request into
//! a call of one operation. [`requests`] checks the caller's rights and runs the operation on this
//! node or at the leader. Each operation is a [`requests::handler::Handler`] beside the service
//! that does the work. Wall clock and random numbers enter here ([`sql::inject`]) and in no lower
//! crate. `OVERVIEW.md` explains rights and sessions, and follows a statement through the files.
//!
//! This crate does not know HTTP, client connections or the configuration.

mod assemble;
pub mod auth;
pub mod capacity;
pub mod cluster;
pub mod files;
pub mod jobs;
pub mod live;
pub mod requests;
pub mod sql;
pub mod state;
pub mod topics;
pub mod upkeep;

mod limits;
#[cfg(test)]
mod pairs;

pub use self::assemble::{Settings, assemble};

/// Stack size of threads that plan and run statements. Planning recurses with the depth of an
/// expression, which the parser limits. Only the part that is used takes memory.
pub const PLANNING_STACK_BYTES: usize = 256 * 1024 * 1024;
