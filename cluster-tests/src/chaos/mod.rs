//! Injects random faults into a cluster under load and checks the promises of docs/guarantees.md.
//!
//! [`plan`] creates a plan from a seed. [`faults`] inject and repair faults, and [`workloads`] send
//! requests and check the results; both have one file per kind. [`pairs`], [`cycles`] and [`wgl`]
//! check what several workloads recorded, or need longer algorithms. [`history`] records all
//! responses. [`runner`] runs the plan, waits until the cluster is healthy, reads all data from
//! every node and runs the checks. [`bounds`] checks for resource leaks, and [`report`] prints the
//! result.
//!
//! The same seed creates the same plan, but timing still differs between runs.

pub mod bounds;
pub mod cycles;
pub mod faults;
pub mod history;
pub mod pairs;
pub mod pauses;
pub mod plan;
pub mod planted;
pub mod report;
pub mod runner;
pub mod wgl;
pub mod workloads;

use std::pin::Pin;

pub use faults::{Fault, Step};
pub use plan::Plan;
pub use report::Report;
pub use workloads::Workload;

/// The environment of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Number of nodes.
    pub nodes: u8,
    /// True if each node has its own disk and network ([`crate::lab`]). Otherwise only processes
    /// and connections can be broken, which does not need root.
    pub in_lab: bool,
    /// True if files move to a bucket. It is on loopback, which nodes in the lab cannot reach.
    pub has_bucket: bool,
}

/// The future of a fault or a workload.
type Task<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;
