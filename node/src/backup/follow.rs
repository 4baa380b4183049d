//! `duet backup --to URL --follow`: archives the log until it is stopped, so that any point in time
//! between two backups can be restored.

use std::fmt::Display;
use std::sync::OnceLock;
use std::time::Duration;

use api::backup::{FinishedBackup, PartContent};
use client::ErrorCode;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::archive::{self, Archive, Segment};
use super::create;
use super::error::{BackupError, is_temporary};
use super::failures::{Failures, Task};
use super::known::Verify;
use super::manifest::{Backup, Backups};
use super::source::Source;
use super::target::Target;

/// Interval at which the log is archived. If the whole cluster is lost, the writes since the last
/// interval are lost too.
const INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which this command reports to the cluster how far the log is archived. The cluster's
/// metrics show it. Reports are rare, because each one is a log entry.
const REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// Archives the log of one cluster.
struct Follower<'a> {
    source: &'a Source,
    target: Target,
    cluster_id: String,
    /// Log index up to which the log is archived, or contained in a backup.
    end: u64,
    reported_at: Option<Instant>,
    /// The failures after which archiving continued.
    failures: &'a Failures,
}

/// Continues the archive, or begins one after the newest backup. Makes a backup if there is none.
/// Returns only errors after which the next attempt cannot succeed, and counts all others in
/// `failures`.
pub async fn run(source: &Source, target: Target, failures: &Failures) -> Result<(), BackupError> {
    target.check_key().await?;
    let cluster_id = source.cluster_id().await?;
    let end = match known_end(&target, &cluster_id).await? {
        Some(end) => end,
        None => back_up(source, &target, &cluster_id).await?,
    };
    target.note(format_args!(
        "archiving the log of cluster {cluster_id} after entry {end}"
    ));
    let mut follower = Follower {
        source,
        target,
        cluster_id,
        end,
        reported_at: None,
        failures,
    };
    loop {
        follower.attempt().await?;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Makes a backup. Returns the log index after which the archive continues.
async fn back_up(source: &Source, target: &Target, cluster_id: &str) -> Result<u64, BackupError> {
    let (backup, end) = first_backup(source, target, cluster_id).await?;
    target.note(&backup);
    Ok(end)
}

/// Makes the backup with which an archive begins, and archives the log meanwhile, because a large
/// backup takes longer than the nodes keep their logs. Also returns the end of the archive.
pub async fn first_backup(
    source: &Source,
    target: &Target,
    cluster_id: &str,
) -> Result<(Backup, u64), BackupError> {
    let (first_index, ended) = (OnceLock::new(), Notify::new());
    let copy = async {
        let made = create::run_from(source, target, Verify::Share, &first_index).await;
        ended.notify_one();
        made
    };
    let mut follower = Follower {
        source,
        target: target.clone(),
        cluster_id: cluster_id.to_owned(),
        end: 0,
        reported_at: None,
        failures: &Failures::default(),
    };
    let archive = async {
        while tokio::time::timeout(INTERVAL, ended.notified())
            .await
            .is_err()
        {
            let Some(index) = first_index.get() else {
                continue;
            };
            follower.end = follower.end.max(*index);
            if let Err(error) = follower.archive().await {
                target.warn(format_args!("{error}; trying again"));
            }
        }
    };
    let (made, ()) = tokio::join!(copy, archive);
    let backup = made?;
    let end = follower.end.max(backup.manifest.state.log_index);
    Ok((backup, end))
}

/// Returns the end of the archived log of a cluster, or else of its newest backup. Returns none if
/// a backup is needed.
async fn known_end(target: &Target, cluster_id: &str) -> Result<Option<u64>, BackupError> {
    let archive = Archive::load(target).await?.of_cluster(cluster_id);
    let states = Backups::load(target).await?.of_cluster(cluster_id);
    let newest = states.map(|state| state.log_index).max();
    Ok(match archive.ranges().pop() {
        // The backup with which the range begins may have been interrupted.
        Some(range) => (newest >= Some(range.after)).then_some(range.last),
        None => newest,
    })
}

/// Returns true if the same step may succeed later, without the help of an operator.
fn may_pass(error: &BackupError) -> bool {
    match error {
        BackupError::Client(error) => is_temporary(error),
        // The target does not respond, or `prune` is running there.
        BackupError::Failed(_) => true,
        _ => false,
    }
}

fn is_purged(error: &BackupError) -> bool {
    matches!(error, BackupError::Client(error) if error.code() == Some(ErrorCode::NotFound))
}

impl Follower<'_> {
    /// Archives the log up to now. Returns only errors after which the next attempt cannot succeed.
    async fn attempt(&mut self) -> Result<(), BackupError> {
        match self.step().await {
            Err(error) if may_pass(&error) => {
                self.failed(format_args!("{error}; trying again"));
                Ok(())
            }
            result => result,
        }
    }

    /// Counts and reports a failure that does not end the work.
    fn failed(&self, text: impl Display) {
        self.failures.add(Task::Archive, &text);
        self.target.warn(text);
    }

    async fn step(&mut self) -> Result<(), BackupError> {
        match self.archive().await {
            Err(error) if is_purged(&error) => {
                let end = self.end;
                self.failed(format_args!(
                    "{error}. The archive has a gap after entry {end}: times from there to the \
                     next backup cannot be restored. Making that backup now. To avoid gaps, \
                     archive the log without interruption, or raise --log-keep-bytes of the nodes"
                ));
                self.end = back_up(self.source, &self.target, &self.cluster_id).await?;
            }
            result => result?,
        }
        let is_due = |at: Instant| at.elapsed() >= REPORT_INTERVAL;
        if self.reported_at.is_none_or(is_due) {
            let archived = FinishedBackup {
                log_index: self.end,
                log: true,
                bytes: 0,
                duration_ms: 0,
            };
            self.source.record(&archived).await?;
            self.reported_at = Some(Instant::now());
        }
        self.failures.clear(Task::Archive);
        Ok(())
    }

    /// Archives everything up to now. Asks one node after the other, because some may have purged
    /// the log, or may not respond.
    async fn archive(&mut self) -> Result<(), BackupError> {
        let mut failure = None;
        for node in self.source.nodes() {
            match self.archive_from(&node).await {
                Err(error) if is_purged(&error) => failure = Some(error),
                Err(BackupError::Client(error)) if is_temporary(&error) => {
                    failure.get_or_insert(BackupError::Client(error));
                }
                result => return result,
            }
        }
        failure.map_or(Ok(()), Err)
    }

    async fn archive_from(&mut self, node: &Source) -> Result<(), BackupError> {
        let mut stream = node.copy(Some(self.end), Vec::new()).await?;
        let found = &stream.start().cluster_id;
        if *found != self.cluster_id {
            let message = format!(
                "the nodes now belong to cluster {found} instead of {}; start the command again",
                self.cluster_id
            );
            return Err(BackupError::Answer(message));
        }
        while let Some(part) = stream.next().await? {
            let (target, cluster_id) = (&self.target, &self.cluster_id);
            match part.about.content {
                PartContent::File => {
                    archive::store_files(target, cluster_id, self.end, part.bytes).await?;
                }
                PartContent::Log => {
                    let segment = Segment {
                        cluster_id: cluster_id.clone(),
                        after: self.end,
                        last: self.end + part.about.pairs,
                    };
                    segment.store(target, part.bytes).await?;
                    self.end = segment.last;
                }
                PartContent::State => {
                    let message = "the node sent its state instead of its log";
                    return Err(BackupError::Answer(message.into()));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use client::Client;

    use super::*;

    #[tokio::test]
    async fn temporary_failures_are_counted() {
        // Nothing listens at this address after the listener was dropped.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let client = Client::builder().url(url).token("a").build().unwrap();
        let source = Source::Remote(Box::new(client), None);
        let dir = tempfile::tempdir().unwrap();
        let target = url::Url::from_file_path(dir.path()).unwrap();
        let failures = Failures::default();
        let mut follower = Follower {
            source: &source,
            target: Target::open(target.as_str()).unwrap(),
            cluster_id: String::new(),
            end: 1,
            reported_at: None,
            failures: &failures,
        };
        for count in 1..3 {
            follower.attempt().await.unwrap();
            assert_eq!(failures.count(), count);
        }
    }
}
