//! The steps, each with its budget and the check of its result.

use std::sync::Arc;
use std::time::Duration;

use client::Client;
use cluster_tests::{Cluster, wait};
use serde_json::json;

use crate::chat::Chat;
use crate::history::{self, History, OLD_TURNS, PURGED, TURNS};
use crate::meter::{Budget, KIB, Meter};
use crate::requests::{DEADLINE, rows, write};

/// The message in the leader's log at the end of a sweep.
const SWEPT: &str = "swept the files";
const LOG_POLL: Duration = Duration::from_millis(250);

pub struct Steps {
    pub meter: Meter,
    pub root: Client,
    pub history: History,
    /// Size of a node's state after the fill, without files.
    pub state_bytes: u64,
}

impl Steps {
    /// The text passes through the log once, and the files do not.
    pub async fn fill(&mut self, cluster: &Cluster) {
        let log = self.history.text_bytes() + self.history.rows() * 2 * KIB;
        // The log is read for two followers, and for apply on three nodes.
        let budget = Budget { read: 5 * log, log };
        let work = async {
            self.history.write(&self.root).await;
            // A snapshot reads the new files of the state. After this one, the log is short, and
            // the next is not due in a step whose budget has no room for it.
            for node in 0..cluster.nodes().len() {
                let taken = self.root.pinned_to(node).snapshot().await;
                taken.expect("a node takes a snapshot");
            }
        };
        self.meter.step("fill", budget, work).await;
        let metrics = cluster.metrics(0).await;
        self.state_bytes = metrics.get("duet_storage_table_bytes{database=\"state\"}") as u64;
    }

    pub async fn start_chat(&self, cluster: &Cluster) -> Chat {
        let answers = Arc::clone(&self.meter.answers);
        Chat::start(cluster, &self.history.content, answers).await
    }

    /// Measures from the end of one sweep to the end of the next, which includes repair.
    pub async fn sweep(&self, cluster: &Cluster) {
        next_sweep(cluster).await;
        // The row and the message of each file take one block each.
        let (read, work) = (self.history.files() * 16 * KIB, next_sweep(cluster));
        let budget = Budget { read, log: 0 };
        self.meter.step("sweep files", budget, work).await;
    }

    /// Kills a follower, and replaces it with an empty node.
    pub async fn replace_node(&self, cluster: &mut Cluster) {
        let lost = if cluster.leader().await == 1 { 2 } else { 1 };
        let id = cluster.ids().await[lost].to_string();
        let join = ["--join".to_owned(), cluster.nodes()[0].rpc.to_string()];
        let work = async {
            let node = &mut cluster.nodes_mut()[lost];
            node.kill9();
            node.lose_data();
            node.spawn(&join);
            self.meter.watch(node.pid());
            let replace = ["cluster", "replace", &id, "--yes"];
            self.meter.duet(cluster, &replace).await;
            cluster.nodes_mut()[lost].ready().await;
            cluster.wait_for_voters(3).await;
        };
        let budget = self.passes(3.0, 1.0);
        self.meter.step("replace a node", budget, work).await;
        let (new, mut transfers) = (cluster.metrics(lost).await, 0.0);
        for node in 0..3 {
            let metrics = cluster.metrics(node).await;
            transfers += metrics.get("duet_raft_snapshots_sent_total");
        }
        let installed = new.get("duet_raft_snapshots_installed_total");
        assert_eq!((transfers, installed), (1.0, 1.0), "snapshots");
    }

    /// The leader reads all rows, and each node checks that they have not changed.
    pub async fn add_index(&self) {
        let create = "CREATE INDEX by_author ON chat.messages (author, chat_id)";
        let budget = Budget {
            log: self.history.rows() * KIB / 4,
            ..self.passes(4.0, 0.0)
        };
        let work = write(&self.root, create, Vec::new());
        self.meter.step("add an index", budget, work).await;
    }

    /// A purge reads all messages once, but no rows of other users.
    pub async fn purge_user(&self) {
        let (root, name) = (&self.root, history::name(PURGED));
        let mut first = history::stored_rows(root, PURGED).await.swap_remove(0);
        let file = first.pop().unwrap_or_default();
        assert_eq!(self.messages_of(&name).await, TURNS);
        let budget = Budget {
            read: self.history.questions() * KIB,
            log: TURNS * KIB,
        };
        let purge = format!("DROP USER {name} PURGE");
        let work = write(root, &purge, Vec::new());
        self.meter.step("purge a user", budget, work).await;
        assert_eq!(history::stored_rows(root, PURGED).await.len(), 0);
        assert_eq!(self.messages_of(&name).await, 0);
        let error = history::download(root, PURGED, &file).await.err();
        let status = error
            .and_then(|error| error.code())
            .map(client::ErrorCode::http_status);
        assert_eq!(status, Some(404), "the download of a purged file");
    }

    /// Counts the messages of one of the first users, which are at the start of the topic.
    async fn messages_of(&self, name: &str) -> u64 {
        let consume = "CONSUME FROM chat.questions FROM EARLIEST LIMIT 1000";
        let messages = rows(&self.root, consume, Vec::new()).await;
        let name = json!(name);
        messages.iter().filter(|row| row.contains(&name)).count() as u64
    }

    /// Each node reads the old rows, and the log gets only their keys.
    pub async fn delete_old_rows(&self) {
        let (root, owners) = (&self.root, self.history.users - 1);
        let old_rows = owners * 2 * OLD_TURNS;
        let budget = Budget {
            log: old_rows * KIB,
            // The blocks at both ends of an owner's old rows have other rows too.
            ..self.passes(3.0 * (OLD_TURNS + 2) as f64 / TURNS as f64, 0.0)
        };
        let delete = "EXECUTE AS EVERY USER (DELETE FROM chat.messages WHERE id < $1)";
        let work = write(root, delete, vec![json!(self.history.first_kept_id())]);
        let deleted = self.meter.step("delete old rows", budget, work).await;
        assert_eq!(deleted.row_count, old_rows);
    }

    /// Makes two backups, and returns their target. The first reads everything, and the second
    /// the state and a share of the files.
    pub async fn back_up(&self, cluster: &Cluster) -> String {
        let target = format!("file://{}/backups", cluster.directory().display());
        let backup = ["backup", "--to", &target];
        // The node and the command each read about a seventh of the files. Chance selects the
        // parts, so allow for a third, and for some more where there are few.
        let mut again = self.passes(1.25, 2.0 / 3.0);
        again.read += 64 << 20;
        for (name, budget) in [("back up", self.passes(1.0, 1.0)), ("back up again", again)] {
            let work = self.meter.duet(cluster, &backup);
            self.meter.step(name, budget, work).await;
        }
        target
    }

    /// Restores the last backup, and compares every row and file of the history with its original.
    pub async fn restore(&self, target: &str) {
        let mut restored = Cluster::describe(1, &[]);
        let data_dir = restored.nodes()[0].data_dir().display().to_string();
        let work = async {
            let restore = ["restore", "--from", target, "--data-dir", &data_dir];
            self.meter.duet(&restored, &restore).await;
            let node = &mut restored.nodes_mut()[0];
            node.spawn(&[]);
            self.meter.watch(node.pid());
            node.ready().await;
        };
        let budget = self.passes(3.0, 1.0);
        self.meter.step("restore", budget, work).await;
        self.history.assert_kept(&restored.client()).await;
    }

    /// Runs the checker. Each node reads all rows, and again for each of the four indexes.
    pub async fn check(&self, cluster: &Cluster) {
        let work = self.meter.duet(cluster, &["cluster", "check"]);
        self.meter
            .step("check", self.passes(3.0 * 5.0, 0.0), work)
            .await;
    }

    /// Returns the budget for reading the state and the files so many times. The state gets half as
    /// much again, because later steps add an index and rows to it.
    fn passes(&self, of_state: f64, of_files: f64) -> Budget {
        let state = 1.5 * of_state * self.state_bytes as f64;
        let read = (state + of_files * self.history.file_bytes() as f64) as u64;
        Budget { read, log: 0 }
    }
}

/// Waits for the end of the next sweep of files.
async fn next_sweep(cluster: &Cluster) {
    let sweeps = || -> usize {
        let nodes = cluster.nodes().iter();
        let logs = nodes.filter_map(|node| std::fs::read_to_string(node.log()).ok());
        logs.map(|log| log.matches(SWEPT).count()).sum()
    };
    let before = sweeps();
    wait::until("a sweep of files has ended", DEADLINE, async || {
        // sleep: limits how often the logs are read
        tokio::time::sleep(LOG_POLL).await;
        (sweeps() > before).then_some(())
    })
    .await;
}
