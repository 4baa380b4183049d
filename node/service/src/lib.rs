//! The service layer: everything that a node does for its clients, independent of the protocol.
//!
//! The crate `node` has the servers for HTTP and PostgreSQL's protocol. They turn each request into
//! a [`call::Call`] of one of the [`operations`]. [`dispatch`] checks the caller's rights and runs
//! the operation on this node or, through [`forward`], at the leader. Each operation is a
//! [`handler::Handler`] beside the service that does the work. Wall clock and random numbers enter
//! here ([`inject`]) and in no lower crate. `OVERVIEW.md` explains rights and sessions, and follows
//! a statement through the files.
//!
//! This crate does not know HTTP, client connections or the configuration.

pub mod access;
pub mod admission;
mod assemble;
pub mod audit;
pub mod auth;
pub mod background;
pub mod backup;
pub mod call;
pub mod check;
pub mod cluster;
pub mod consensus;
mod counted;
pub mod counters;
pub mod deadline;
pub mod delivery;
pub mod digest;
pub mod dispatch;
pub mod fatal;
pub mod files;
pub mod findings;
pub mod forward;
mod gather;
pub mod handler;
pub mod inject;
pub mod jobs;
pub mod live;
pub mod logged;
pub mod memory;
pub mod operation;
pub mod operations;
pub mod quorum;
pub mod readiness;
pub mod relay;
pub mod reserve;
mod services;
pub mod session;
pub mod share;
pub mod slots;
pub mod sql;
pub mod topics;

#[cfg(test)]
mod history_tests;
mod limits;
#[cfg(test)]
mod pairs;

pub use self::assemble::{Settings, assemble};

/// Stack size of threads that plan and run statements. Planning recurses with the depth of an
/// expression, which the parser limits. Only the part that is used takes memory.
pub const PLANNING_STACK_BYTES: usize = 256 * 1024 * 1024;
