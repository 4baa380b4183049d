//! Starts real `duet` processes, injects faults, and checks the promises of docs/guarantees.md.
//!
//! The tests in `tests/cluster` start the binary named by `DUET_BIN`, or the one beside the test
//! binary, and use it over the network like any client. A failed test keeps its data and logs and
//! prints their location. A panic or an unexpected ERROR line in a node's log fails the test.
//! [`lab`] gives each node its own disk and network. [`chaos`] injects random faults.
//!
//! This crate depends on `api` and `client` only, not on the server's code.

pub mod binary;
pub mod bucket;
pub mod certificates;
pub mod chaos;
pub mod check;
pub mod chunks;
pub mod cluster;
pub mod damage;
pub mod differential;
pub mod digests;
pub mod http;
pub mod lab;
pub mod live;
pub mod load;
pub mod logs;
pub mod metrics;
pub mod node;
pub mod ports;
pub mod release;
pub mod settled;
pub mod size;
pub mod sound;
pub mod sql_files;
pub mod sse;
pub mod times;
pub mod user;
pub mod wait;

pub use cluster::Cluster;
pub use http::{Api, Reply};
pub use metrics::Metrics;
pub use times::Times;
pub use user::{ROOT_PASSWORD, User};
