//! The workloads: what clients do while faults are injected, and the checks of the results.
//!
//! - [`rows`] (W1): rows and their messages, transactions, rollbacks, refusals
//! - [`changes`] (W1): inserts, updates and deletes of rows, and sources with conditions
//! - [`groups`] (W2): a consumer group whose members process jobs, exceed their leases, or
//!   disappear
//! - [`leases`] (W2): acks, nacks, extensions, and the positions of a group on every node
//! - [`lists`] (W3): appending to lists and reading them, alone and in transactions
//! - [`bank`] (W4): transfers, and totals that must never change
//! - [`register`] (W5): a value that only increases, and reads that must never return an older one
//! - [`swaps`] (W5): reading, writing, and comparing and swapping single values
//! - [`tail`] (W6): readers that follow a partition on each node
//! - [`churn`] (W7): creating and dropping sources, topics and columns during writes
//! - [`sessions`] (W9): sessions that must never see an older state, repeated writes, and an index
//! - [`files`] (W10): uploading files with their rows, downloading them, and deleting the rows
//! - [`backups`] (W11): backups during writes, one of which is restored into a new cluster
//! - [`constraints`] (W12): foreign keys, unique values, and indexes that are built during writes
//! - [`queues`] (W13): order by key, dead letters and scheduled messages
//! - [`subscribers`] (W14): copies of tables that follow their changes from node to node
//! - [`rooms`] (W15): policies that keep users out of the rooms that they have left
//! - [`agents`] (W16): steps, signals, REDRIVE and PURGE
//! - [`children`] (W17): child jobs, and the cap on the leases of each user

pub mod agents;
pub mod backups;
pub mod bank;
pub mod changes;
pub mod children;
pub mod churn;
mod clients;
pub mod constraints;
pub mod files;
pub mod groups;
mod kind;
pub mod leases;
pub mod lists;
pub mod queues;
pub mod register;
pub mod rooms;
pub mod rows;
pub mod sessions;
pub mod subscribers;
pub mod swaps;
pub mod tail;

use std::fmt;

// The submodules import these names from here.
use clients::{Notes, REQUEST_MAX, Tasks, anywhere, cell, pace, pause, rest, whole};
use kind::Kind;
pub(super) use kind::Running;
pub use kind::Verdict;

use super::history::History;
use crate::{Cluster, User};

/// All optional workloads, in the order in which they start and stop. [`rows`] is not in the list,
/// because it is part of every run. Its acknowledged writes show whether the cluster works.
const KINDS: [&[Kind]; 18] = [
    changes::KINDS,
    groups::KINDS,
    leases::KINDS,
    queues::KINDS,
    subscribers::KINDS,
    rooms::KINDS,
    agents::KINDS,
    children::KINDS,
    lists::KINDS,
    bank::KINDS,
    register::KINDS,
    swaps::KINDS,
    tail::KINDS,
    churn::KINDS,
    sessions::KINDS,
    constraints::KINDS,
    backups::KINDS,
    // Last, because the cluster needs some time to remove files.
    files::KINDS,
];

/// Name of the workload [`rows`].
const ROWS: &str = "W1-rows";

/// A workload.
#[derive(Clone, Copy)]
pub struct Workload(&'static Kind);

impl Workload {
    /// Returns all workloads.
    pub fn all() -> Vec<Workload> {
        KINDS.into_iter().flatten().map(Workload).collect()
    }

    /// Returns the optional workloads with these codes (W5) or names (W5-swaps), or all if the list
    /// is empty. Returns none if a code is unknown. W1-rows is accepted and ignored, because it is
    /// part of every run.
    pub fn named(codes: &[String]) -> Option<Vec<Workload>> {
        let is = |work: &Workload, code: &String| {
            work.name() == code || work.name().starts_with(&format!("{code}-"))
        };
        let known =
            |code: &String| code == ROWS || Workload::all().iter().any(|work| is(work, code));
        let wanted = |work: &Workload| codes.is_empty() || codes.iter().any(|code| is(work, code));
        let chosen = Workload::all().into_iter().filter(wanted).collect();
        codes.iter().all(known).then_some(chosen)
    }

    /// Returns the name.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// Creates the data and starts the clients.
    pub(super) async fn start(
        self,
        cluster: &Cluster,
        root: &User,
        history: &History,
    ) -> Box<dyn Running> {
        (self.0.start)(cluster, root, history).await
    }
}

impl fmt::Debug for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_are_selected_by_code() {
        let named = |codes: &[&str]| {
            let codes: Vec<String> = codes.iter().map(|code| (*code).to_owned()).collect();
            Workload::named(&codes).map(|chosen| chosen.len())
        };
        assert_eq!(named(&[]), Some(Workload::all().len()));
        assert_eq!(named(&["W4", "W3"]), Some(2));
        assert_eq!(named(&["W5"]), Some(2));
        assert_eq!(named(&["W5-swaps"]), Some(1));
        assert_eq!(named(&["W1-rows"]), Some(0));
        assert_eq!(named(&["W4", "W99"]), None);
    }
}
