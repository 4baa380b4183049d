//! The bodies of the HTTP interface as the server reads and writes them: one type for each body.
//! Their doc comments are the descriptions in the OpenAPI document.
//!
//! The types can change freely, but their JSON can only gain optional fields. Released clients and
//! the other nodes of a rolling upgrade read it (docs/adr/0069-wire-types.md).
//!
//! This crate knows no sockets, SQL, Raft or storage, and none of the client's frozen types.

pub mod append;
pub mod auth;
pub mod backup;
pub mod cluster;
pub mod error;
mod lists;
pub mod results;
pub mod sql;
pub mod topics;

pub use api::{headers, paths};
