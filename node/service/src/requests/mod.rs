//! The path of a request: its admission, the check of its rights, and the operation that runs on
//! this node or at the leader.

pub mod admission;
pub mod call;
pub mod counters;
pub mod deadline;
pub mod delivery;
pub mod dispatch;
pub mod forward;
pub mod handler;
pub mod operation;
pub mod operations;
pub(crate) mod services;
pub mod session;
