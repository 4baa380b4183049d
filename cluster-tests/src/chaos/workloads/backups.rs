//! W11: the cluster is backed up every few seconds while clients change rows. At the end, the
//! oldest and the newest backup are restored into new clusters. Each must have the changes up to
//! the log index of its backup, each with its message, and no later ones.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::process::Command;
use tokio::sync::watch;

use super::changes::{Editor, read, table_sql};
use super::{Kind, Notes, Running, Tasks, Verdict, files, pause};
use crate::bucket::Bucket;
use crate::chaos::Task;
use crate::chaos::history::{History, Outcome};
use crate::chaos::pairs::{Act, Facts, Filter, Op, Route, Span, violations};
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W11-backups",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Backups::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const EDITORS: usize = 2;
const TABLE: &str = "chaos_backups.rows";
/// The topic that receives a message for each change, and its number of partitions.
const TOPIC: (&str, u32) = ("chaos_backups.changes", 2);
const ACTS: [Act; 3] = [Act::Insert, Act::Update, Act::Delete];

/// Time between two backups.
const BREAK: Duration = Duration::from_secs(15);
/// Number of backups that are kept.
const KEPT: usize = 3;
/// Longest time for one command.
const COMMAND_MAX: Duration = Duration::from_secs(180);
/// Time limit for a backup to succeed after all faults are repaired.
const BACK_MAX: Duration = Duration::from_secs(60);

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Backups {
    editors: Tasks,
    /// The operations of each editor, in order.
    ops: Vec<Notes<Op>>,
    maker: Tasks,
    made: Notes<Backup>,
    /// Violations that were found while backups were made.
    wrong: Notes<String>,
    /// URL of the directory with the backups.
    target: String,
    bucket: Option<Arc<Bucket>>,
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Backup {
    id: String,
    /// Log index of the last entry in the backup.
    index: u64,
}

impl Backups {
    /// Creates the table, its topic and its sources. Starts the clients that change rows and the
    /// one that makes backups.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Backups {
        let (topic, partitions) = TOPIC;
        root.ok("CREATE NAMESPACE chaos_backups").await;
        root.ok(&table_sql(TABLE)).await;
        root.ok(&format!("CREATE TOPIC {topic} PARTITIONS {partitions}"))
            .await;
        for act in ACTS {
            let act = act.name();
            root.ok(&format!(
                "ALTER TOPIC {topic} ADD SOURCE {TABLE} ON {act} WITH (payload = 'full')"
            ))
            .await;
        }
        let (mut editors, mut ops) = (Tasks::new(), Vec::new());
        for number in 0..EDITORS {
            let recorder =
                history.recorder(format!("backups-{number}"), cluster.client_via_proxies());
            let editor = Editor::new(recorder, &[TABLE], number).persistent();
            let own = Notes::default();
            editors.add(editor.run(own.clone(), editors.stopped()));
            ops.push(own);
        }
        let target = format!("file://{}", cluster.directory().join("backups").display());
        let (mut maker, made, wrong) = (Tasks::new(), Notes::default(), Notes::default());
        let kept = KEPT.to_string();
        let prune = ["backup", "prune", &target, "--keep", &kept, "--yes"];
        let commands = Maker {
            backup: cluster.duet_command(&["backup", "--to", &target]),
            prune: cluster.duet_command(&prune),
            made: made.clone(),
            wrong: wrong.clone(),
        };
        maker.add(commands.run(maker.stopped()));
        Backups {
            editors,
            ops,
            maker,
            made,
            wrong,
            target,
            bucket: cluster.bucket(),
        }
    }

    /// Restores the oldest backup that was kept and the newest, and checks the new clusters.
    async fn verdict(mut self) -> Verdict {
        // Stop the backups first, so that clients still change rows during the last one.
        self.maker.end().await;
        self.editors.end().await;
        let (mut wrong, made) = (self.wrong.take(), self.made.take());
        let ops: Vec<Vec<Op>> = self.ops.iter().map(Notes::take).collect();
        let mut kept = made.iter().skip(made.len().saturating_sub(KEPT));
        for backup in [kept.next(), kept.next_back()].into_iter().flatten() {
            wrong.extend(self.restored(backup, &ops).await);
        }
        Verdict {
            checked: vec![("backups", made.len() as u64)],
            violations: wrong,
        }
    }

    /// Restores a backup into a new cluster with one node, and returns the violations there.
    async fn restored(&self, backup: &Backup, ops: &[Vec<Op>]) -> Vec<String> {
        let Backup { id, index } = backup;
        let mut cluster = Cluster::describe(1, &[]);
        if let Some(bucket) = &self.bucket {
            cluster.give_bucket(Arc::clone(bucket));
        }
        let data_dir = cluster.nodes()[0].data_dir().display().to_string();
        let restore = ["restore", "--from", &self.target, "--backup", id];
        let restore = [&restore[..], &["--data-dir", &data_dir]].concat();
        let output = cluster.duet(&restore).await;
        if !output.status.success() {
            return vec![format!("backups: {id} cannot be restored: {output:?}")];
        }
        cluster.nodes_mut()[0].spawn(&[]);
        cluster.nodes_mut()[0].ready().await;
        let root = cluster.root().await;
        let routes = ACTS.map(|kind| Route {
            table: TABLE,
            topic: TOPIC.0.to_owned(),
            kind,
            filter: Filter::All,
            span: Span::ALWAYS,
        });
        let ops = ops.iter().flat_map(|ops| until(*index, ops.clone()));
        let mut facts = Facts {
            ops: ops.collect(),
            routes: routes.to_vec(),
            ..Facts::default()
        };
        let topics = [(TOPIC.0.to_owned(), TOPIC.1)];
        read(&cluster, &root, &[TABLE], &topics, &mut facts).await;
        let mut wrong = violations(&facts);
        wrong.extend(files::restored(&cluster, &root).await);
        wrong.extend(cluster.end(!wrong.is_empty()));
        let tell = |text: String| format!("backups: {id} up to log index {index}: {text}");
        wrong.into_iter().map(tell).collect()
    }
}

impl Running for Backups {
    fn stop(&self) {
        self.maker.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict())
    }
}

/// Marks operations after the log index `last` as failed, because a backup up to this index must
/// not contain them. `ops` are the operations of one client, in order.
fn until(last: u64, ops: Vec<Op>) -> Vec<Op> {
    let mut is_later = false;
    let seen = ops.into_iter().map(|op| {
        // The client's last operation can have an unknown outcome, and then has no log index. It is
        // later than `last` if an earlier operation is.
        is_later |= op.index.is_some_and(|index| index > last);
        let outcome = if is_later { Outcome::Fail } else { op.outcome };
        Op { outcome, ..op }
    });
    seen.collect()
}

/// Makes backups, one after the other.
struct Maker {
    backup: Command,
    prune: Command,
    made: Notes<Backup>,
    wrong: Notes<String>,
}

impl Maker {
    async fn run(mut self, mut stopped: watch::Receiver<bool>) {
        while tokio::time::timeout(BREAK, stopped.changed())
            .await
            .is_err()
        {
            // The command may fail during a fault, so an error is ignored here.
            let _ = self.make().await;
        }
        // The last backup follows all faults, so it must succeed.
        let deadline = Instant::now() + BACK_MAX;
        loop {
            match self.make().await {
                Ok(()) => return,
                Err(_) if Instant::now() < deadline => pause().await,
                Err(said) => {
                    let wrong = format!("backups: none was complete without faults: {said}");
                    self.wrong.add(wrong);
                    return;
                }
            }
        }
    }

    /// Makes a backup, and deletes the oldest one if there are too many.
    async fn make(&mut self) -> Result<(), String> {
        let said = output(&mut self.backup).await?;
        self.made.add(Backup::of(&said).ok_or(said)?);
        if let Err(said) = output(&mut self.prune).await {
            let wrong = format!("backups: the oldest one could not be deleted: {said}");
            self.wrong.add(wrong);
        }
        Ok(())
    }
}

impl Backup {
    /// Parses the output of `duet backup`.
    fn of(said: &str) -> Option<Backup> {
        let (id, rest) = said.strip_prefix("backup ")?.split_once(' ')?;
        let (_, rest) = rest.split_once("log index ")?;
        let (index, _) = rest.split_once(':')?;
        Some(Backup {
            id: id.to_owned(),
            index: index.parse().ok()?,
        })
    }
}

/// Runs a command and returns its output, or its errors if it fails.
async fn output(command: &mut Command) -> Result<String, String> {
    let ended = tokio::time::timeout(COMMAND_MAX, command.output()).await;
    let ended = ended.map_err(|_| format!("it did not end within {COMMAND_MAX:?}"))?;
    let output = ended.expect("the tested binary starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_backup_has_its_id_and_its_log_index() {
        let said = "backup 01J of cluster 7f3a up to log index 815: 4.2 MB in 9 parts\n";
        let backup = Backup {
            id: "01J".into(),
            index: 815,
        };
        assert_eq!(Backup::of(said), Some(backup));
        assert_eq!(Backup::of("no backup"), None);
    }

    #[test]
    fn operations_after_the_backup_have_no_effect_in_it() {
        let op = |outcome, index| Op {
            changes: Vec::new(),
            outcome,
            index,
        };
        let ops = vec![
            op(Outcome::Ok, Some(3)),
            op(Outcome::Fail, None),
            op(Outcome::Ok, Some(5)),
            op(Outcome::Unknown, None),
        ];
        let (ok, fail, unknown) = (Outcome::Ok, Outcome::Fail, Outcome::Unknown);
        for (last, outcomes) in [
            (2, [fail, fail, fail, fail]),
            (4, [ok, fail, fail, fail]),
            (5, [ok, fail, ok, unknown]),
        ] {
            let seen: Vec<Outcome> = until(last, ops.clone())
                .iter()
                .map(|op| op.outcome)
                .collect();
            assert_eq!(seen, outcomes, "{last}");
        }
    }
}
