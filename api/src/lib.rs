//! The HTTP interface: paths, headers, and the bodies of requests, responses and errors. The server
//! and the Rust client share these types, and their doc comments are the descriptions in the
//! OpenAPI document.
//!
//! The JSON of a body can only gain optional fields, because clients in other languages and the
//! other nodes of a rolling upgrade read it. So the structs are `non_exhaustive`: begin a request
//! with `new` or `default`, and set its fields.
//!
//! This crate knows no sockets, HTTP libraries, SQL, Raft or storage.

pub mod append;
pub mod auth;
pub mod backup;
pub mod cluster;
pub mod encoded;
pub mod error;
pub mod headers;
mod lists;
pub mod paths;
pub mod results;
pub mod sql;
pub mod topics;

pub use error::{AuthErrorBody, ReceivedError, SqlError, TopicErrorBody};
pub use results::{Receipt, ResultSet};
pub use sql::{Param, SqlRequest, SqlResponse};
pub use topics::{ConsumeRequest, ConsumeResponse, StartPosition};
