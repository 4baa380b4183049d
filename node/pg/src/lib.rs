//! The PostgreSQL edge: PostgreSQL clients and drivers can connect to every node.
//!
//! `pgwire` implements the protocol. [`login`] checks passwords, [`handler`] answers all other
//! messages, and [`session`] runs the statements through the SQL service, so they have the same
//! results, limits and permissions as over HTTP. A namespace is a schema.
//!
//! A function that awaits a service returns a `BoxFuture`. The compiler would otherwise examine the
//! types of that service again for each of pgwire's methods; see [`types::erased`].
//!
//! This crate does not know HTTP, the configuration, or how connections are accepted.

// The proof that the services are `Send` passes through the nested types of the SQL parser.
#![recursion_limit = "256"]

mod arrays;
mod calls;
mod cancel;
mod cancel_requests;
mod connection;
mod copy;
mod cursors;
mod errors;
mod handler;
mod limits;
mod listen;
mod locks;
mod login;
mod long_texts;
mod memory;
mod named;
mod numeric;
mod parameters;
mod prepared;
mod process_ids;
mod records;
mod results;
mod server;
mod session;
mod session_state;
mod settings;
mod sizes;
mod socket;
mod startup;
mod statement;
mod temporary;
mod timeouts;
mod values;

pub use self::calls::run_as_root;
pub use self::copy::Table as CopyTable;
pub use self::server::{Server, refuse, stopped};
