//! Starts the cluster and the workloads of a scenario.

use crate::chaos::Workload;
use crate::chaos::history::History;
use crate::chaos::workloads::Running;
use crate::load::{Load, Table};
use crate::{Cluster, User, binary};

const NODES: u8 = 3;
const DISK_MIB: u32 = 1_024;
/// Number of clients that write rows.
const WRITERS: u32 = 6;
/// Namespace for the table of the workload W1. The workload W6 reads one of its topics, so the name
/// must be the same in both.
const NAMESPACE: &str = "chaos_rows";
const BUG: &str = "DUET_PLANTED";

/// A scenario with or without a planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    bug: Option<&'static str>,
}

impl Scenario {
    /// Plants a bug in every node.
    pub fn with(bug: &'static str) -> Scenario {
        Scenario { bug: Some(bug) }
    }

    /// Plants no bug.
    pub fn clean() -> Scenario {
        Scenario { bug: None }
    }

    /// Starts three nodes, each with its own disk and network.
    pub(super) async fn lab(self) -> Cluster {
        self.lab_with(&[]).await
    }

    /// Starts three nodes, each with its own disk and network, with additional environment
    /// variables.
    pub(super) async fn lab_with(self, more: &[(&str, &str)]) -> Cluster {
        bootstrap(Cluster::describe_in_lab(
            NODES,
            DISK_MIB,
            &self.variables(more),
        ))
        .await
    }

    /// Starts three nodes that share this machine's disk and network.
    pub(super) async fn plain(self, more: &[(&str, &str)]) -> Cluster {
        bootstrap(Cluster::describe(NODES.into(), &self.variables(more))).await
    }

    fn variables<'a>(self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let bug = self.bug.map(|bug| (BUG, bug));
        more.iter().copied().chain(bug).collect()
    }
}

async fn bootstrap(mut cluster: Cluster) -> Cluster {
    cluster.set_server(binary::planted());
    cluster.bootstrap().await;
    cluster
}

/// Creates the table of W1 and starts its clients.
pub(super) async fn write(cluster: &Cluster, root: &User) -> (Table, Load) {
    let table = Table::create(root, NAMESPACE).await;
    let mut load = Load::start(&cluster.client(), &table, WRITERS);
    load.progress(50).await;
    (table, load)
}

/// Starts a workload by its code.
pub(super) async fn start(code: &str, cluster: &Cluster, root: &User) -> Box<dyn Running> {
    let found = Workload::named(&[code.to_owned()]);
    let found = found.and_then(|found| found.first().copied());
    let found = found.expect("the workload exists");
    let history = History::create(&cluster.directory().join("history.jsonl"));
    let history = history.expect("the temporary directory is writable");
    found.start(cluster, root, &history).await
}
