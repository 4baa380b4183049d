//! Keeps what a release has written and offered, so that tests can compare later builds with it.
//!
//! Each release has a directory in `cluster-tests/releases`:
//!
//! ```text
//! write.txt            a script that creates the data, see `script`
//! read.txt             a script that reads the data and continues to write
//! data.tar.gz          the data in each `Form`, and the time at which it was written
//! answers.txt          the release's answers to read.txt with its data directory
//! answers-restored.txt the same after a restore, which ends all leases
//! three-nodes.tar.gz   the data of three nodes, of which one lags, see `three_nodes`
//! programs/            a program for each SDK
//! programs/data.tar.gz a stopped node with jobs that the programs have begun, and must finish
//! ```
//!
//! The release whose manual programs may rely on also has these files:
//!
//! ```text
//! interface.txt        its commands, flags, routes and metrics, see `interface`
//! system-tables.txt    the columns of its system tables
//! projects.tar.gz      the projects of `duet init`
//! manual.tar.gz        the pages of its manual, and its tests that run their examples
//! ```

mod interface;
pub mod record;
mod script;
pub mod system_tables;
pub mod three_nodes;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use crate::Cluster;
use crate::certificates::Authority;

const DATA: &str = "data.tar.gz";
/// File in [`DATA`] with the time of the last write, in seconds since 1970.
const WRITTEN_AT: &str = "written-at";
/// File in [`DATA`] with the key of [`Form::ArchivedLog`].
const KEY: &str = "backup.key";
/// File with the interface of the release.
pub const INTERFACE: &str = "interface.txt";
/// File with the lines of [`system_tables::describe`].
pub const SYSTEM_TABLES: &str = "system-tables.txt";
/// The changelog's step for programs that rely on public tables, the default up to 27dd1a1a. It
/// precedes their statements on a new cluster. Recorded data needs no step.
pub const UPGRADE_STEP: &str = "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC";

/// A way in which a release has stored its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The data directory of a killed node. The next start applies the entries of its log.
    Crashed,
    /// The data directory after a snapshot and an orderly stop.
    Stopped,
    /// A backup.
    Backup,
    /// An encrypted backup of the empty cluster, and the archived log with all writes.
    ArchivedLog,
}

impl Form {
    /// Returns the name of its directory in [`DATA`].
    fn name(self) -> &'static str {
        match self {
            Form::Crashed => "crashed",
            Form::Stopped => "stopped",
            Form::Backup => "backup",
            Form::ArchivedLog => "archived-log",
        }
    }

    /// Returns the name of the file with the release's answers.
    pub fn answers(self) -> &'static str {
        match self {
            Form::Crashed | Form::Stopped => "answers.txt",
            Form::Backup | Form::ArchivedLog => "answers-restored.txt",
        }
    }
}

/// The directory of a release.
#[derive(Debug)]
pub struct Release(pub PathBuf);

impl Release {
    /// Returns the text of one of its files.
    pub fn text(&self, name: &str) -> String {
        let path = self.0.join(name);
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    }

    /// Starts the tested binary on a copy of the data. Returns its answers to `read.txt`, and the
    /// running cluster.
    pub async fn answers(&self, form: Form) -> (String, Cluster) {
        let mut cluster = self.unpack(form).await;
        cluster.restart(&[0]).await;
        (self.run(&cluster, "read.txt").await, cluster)
    }

    /// Runs one of its scripts, and returns the answers.
    pub async fn run(&self, cluster: &Cluster, script: &str) -> String {
        script::run(cluster, &self.upgraded(script)).await
    }

    /// Returns a script after the changelog's step for a group that RESET has created.
    fn upgraded(&self, script: &str) -> String {
        self.text(script).replace(
            "RESET CONSUMER GROUP 'reset' ON app.jobs TO 4",
            "ACK app.jobs GROUP 'reset' UPTO OFFSET 3",
        )
    }

    /// Same as [`Release::run`] for a cluster that still has a member of the release. Leaves out
    /// the paragraphs with [`UPGRADE_STEP`], which this build accepts only after the upgrade.
    pub async fn run_during_upgrade(&self, cluster: &Cluster, script: &str) -> String {
        let text = self.upgraded(script);
        let paragraphs = text.split("\n\n");
        let kept: Vec<&str> = paragraphs.filter(|it| !it.contains(UPGRADE_STEP)).collect();
        script::run(cluster, &kept.join("\n")).await
    }

    /// Returns a stopped node with a copy of the data. The tested binary restores a backup.
    pub async fn unpack(&self, form: Form) -> Cluster {
        let mut cluster = Cluster::describe(1, &[]);
        let unpacked = cluster.directory().to_owned();
        run("tar", &[&"-xzf", &self.0.join(DATA), &"-C", &unpacked]);
        let (stored, data_dir) = (unpacked.join(form.name()), cluster.nodes()[0].data_dir());
        let (url, key) = (url(&stored), unpacked.join(KEY));
        let mut restore = vec!["restore", "--from", &url, "--data-dir", text(&data_dir)];
        if form == Form::ArchivedLog {
            restore.extend(["--at", "latest", "--key-file", text(&key)]);
        }

        turn_clocks_back(&mut cluster);
        if matches!(form, Form::Crashed | Form::Stopped) {
            fs::rename(&stored, &data_dir).expect("the release has this form");
        } else {
            let restored = cluster
                .duet_command(&restore)
                .envs(cluster.nodes()[0].clock().env())
                .output()
                .await;
            let restored = restored.expect("the tested binary starts");
            assert!(restored.status.success(), "{restored:?}");
        }
        cluster
    }

    /// Starts a node with the jobs that its programs have begun with the release's SDKs.
    pub async fn cluster_for_program(&self) -> Cluster {
        let programs = Release(self.0.join("programs"));
        let mut cluster = programs.unpack(Form::Stopped).await;
        cluster.restart(&[0]).await;
        cluster
    }

    /// Runs `write.txt` on a new cluster of the tested binary, and returns the names of its
    /// interface.
    pub async fn interface(&self) -> BTreeSet<String> {
        // Some metrics exist only with followers, certificates, topics and groups.
        let mut cluster = Cluster::describe(2, &[]);
        let authority = Authority::new("duet tests");
        let files = authority.issue(cluster.directory(), "node", &authority);
        for node in cluster.nodes_mut() {
            for (name, value) in files.rpc() {
                node.set(&name, &value);
            }
        }
        cluster.bootstrap().await;
        let root = cluster.root().await;
        root.ok(UPGRADE_STEP).await;
        // Another step of the changelog: the script locks eve out, which now needs an account.
        root.ok("CREATE USER eve").await;
        self.run(&cluster, "write.txt").await;
        interface::names(&cluster).await
    }
}

/// Sets the clocks to a minute after the unpacked data was written, because messages, groups and
/// idempotency keys expire.
fn turn_clocks_back(cluster: &mut Cluster) {
    let written_at = fs::read_to_string(cluster.directory().join(WRITTEN_AT));
    let written_at = written_at.expect("the file exists").parse::<i64>();
    let offset = written_at.expect("the file contains a number") + 60 - now_seconds();
    cluster.give_clocks();
    for node in cluster.nodes() {
        node.clock().set(offset);
    }
}

fn now_seconds() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed();
    now.expect("it is after 1970").as_secs().cast_signed()
}

fn text(path: &Path) -> &str {
    path.to_str().expect("temporary paths are UTF-8")
}

fn url(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

/// Runs a program, which must succeed.
fn run(program: &str, args: &[&dyn AsRef<OsStr>]) {
    let output = Command::new(program).args(args).output();
    let succeeded = output.as_ref().is_ok_and(|output| output.status.success());
    assert!(succeeded, "{program}: {output:?}");
}
