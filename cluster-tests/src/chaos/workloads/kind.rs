//! The definition of a workload, its running clients, and its result.

use std::fmt;

use crate::chaos::Task;
use crate::chaos::history::History;
use crate::{Cluster, User};

/// Definition of a workload.
pub(super) struct Kind {
    /// Name of the workload, as on the command line and in `docs/testing/chaos.md`.
    pub(super) name: &'static str,
    /// Creates the data and starts the clients.
    pub(super) start: for<'a> fn(&'a Cluster, &'a User, &'a History) -> Task<'a, Box<dyn Running>>,
}

/// A running workload.
pub(in crate::chaos) trait Running: fmt::Debug {
    /// Tells the clients that bring new work to stop, so that they do not slow down the checks of
    /// other workloads.
    fn stop(&self);

    /// Stops the clients and runs the checks.
    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, root: &'a User) -> Task<'a, Verdict>;
}

/// Result of a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Names and values for the report.
    pub checked: Vec<(&'static str, u64)>,
    /// Violated promises.
    pub violations: Vec<String>,
}
