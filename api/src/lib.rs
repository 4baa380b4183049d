//! The HTTP interface: paths, headers, and the bodies of requests, responses and errors.
//!
//! The Rust client and the tests use these serde types; the server has its own in `wire`.
//! Unit tests freeze the JSON of each
//! type, because clients in other languages depend on it. Unknown request fields are ignored, and
//! new fields are always optional.
//!
//! This crate knows no sockets, HTTP libraries, SQL, Raft or storage.

pub mod append;
pub mod auth;
pub mod backup;
pub mod cluster;
pub mod error;
pub mod headers;
pub mod paths;
pub mod sql;
pub mod status;
pub mod topics;
pub mod workers;

pub use error::{AuthErrorBody, ReceivedError, SqlError, TopicErrorBody};
pub use sql::{Param, Receipt, ResultSet, SqlRequest, SqlResponse};
pub use topics::{ConsumeRequest, ConsumeResponse, StartPosition};
