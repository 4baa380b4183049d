//! Scheduled backups. The leader makes them with the code of the `duet backup` commands.

use std::path::PathBuf;
use std::time::Duration;

use chrono::Utc;
use service::state::backup::BackupService;
use tokio::time::Instant;

use super::error::BackupError;
use super::failures::{Failures, Task};
use super::known::Verify;
use super::manifest::Backups;
use super::source::Source;
use super::target::Target;
use super::{create, follow, prune};

/// Longest time from a failure to the next attempt.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The schedule of a cluster's backups, with their target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// URL of the target.
    pub to: String,
    /// Key file, if the target is encrypted.
    pub key_file: Option<PathBuf>,
    /// Time from the beginning of a backup to that of the next one.
    pub interval: Duration,
    /// Number of backups to keep.
    pub keep: usize,
    /// True if the log is archived too.
    pub archives_log: bool,
    /// Highest rate in MiB/s, 0 for no limit, or none for the default.
    pub max_rate_mib: Option<u64>,
}

/// The scheduled backups of this node.
#[derive(Debug, Default)]
pub struct Scheduled {
    /// None if this node makes no backups.
    pub schedule: Option<Schedule>,
    /// The failed attempts since the node started.
    pub failures: Failures,
}

/// Makes backups while this node leads the cluster. Drop the future when it no longer does. The
/// next leader finds the last backup in the target and continues.
pub async fn run(schedule: &Schedule, service: BackupService, failures: &Failures) {
    let work = Work {
        schedule,
        source: Source::Own(Box::new(service), schedule.max_rate_mib),
        failures,
    };
    let (target, cluster, due) = loop {
        match work.begin().await {
            Ok(found) => break found,
            Err(error) => work.failed(Task::Backup, &error).await,
        }
    };
    failures.clear(Task::Backup);
    // The archived log continues a backup, so make the first backup now if there is none.
    let due = match due {
        Some(due) => due,
        None => work.back_up(&target, &cluster, schedule.archives_log).await,
    };
    tokio::join!(
        work.keep_backups(&target, &cluster, due),
        work.keep_archive(&target)
    );
}

struct Work<'a> {
    schedule: &'a Schedule,
    source: Source,
    failures: &'a Failures,
}

impl Work<'_> {
    /// Opens the target. Returns it with the id of the cluster and the time of the next backup, or
    /// none if there is no backup yet.
    async fn begin(&self) -> Result<(Target, String, Option<Instant>), BackupError> {
        let target = Target::create(&self.schedule.to)?;
        let target = target.with_key(self.schedule.key_file.as_deref())?;
        let target = target.of_node();
        let cluster = self.source.cluster_id().await?;
        let own = Backups::load(&target).await?.of_cluster(&cluster);
        let due = own.map(|state| state.taken_at).max().map(|taken_at| {
            let age = Utc::now().timestamp_micros().saturating_sub(taken_at);
            let age = Duration::from_micros(u64::try_from(age).unwrap_or(0));
            Instant::now() + self.schedule.interval.saturating_sub(age)
        });
        Ok((target, cluster, due))
    }

    async fn keep_backups(&self, target: &Target, cluster: &str, mut due: Instant) {
        loop {
            tokio::time::sleep_until(due).await;
            due = self.back_up(target, cluster, false).await;
        }
    }

    /// Makes a backup and deletes old ones. Repeats it until it succeeds. Returns the time of the
    /// next one.
    async fn back_up(&self, target: &Target, cluster: &str, begins_archive: bool) -> Instant {
        loop {
            let began = Instant::now();
            let made = if begins_archive {
                let made = follow::first_backup(&self.source, target, cluster).await;
                made.map(|(backup, _end)| backup)
            } else {
                create::run(&self.source, target, Verify::Share).await
            };
            match made {
                Ok(backup) => {
                    target.note(&backup);
                    self.failures.clear(Task::Backup);
                    let pruned = prune::prune_cluster(target, self.schedule.keep, cluster);
                    if let Err(error) = pruned.await {
                        tracing::warn!(%error, "cannot delete old backups");
                    }
                    return began + self.schedule.interval;
                }
                Err(error) => self.failed(Task::Backup, &error).await,
            }
        }
    }

    /// Archives the log, if the schedule says so.
    async fn keep_archive(&self, target: &Target) {
        if !self.schedule.archives_log {
            return;
        }
        loop {
            let archive = follow::run(&self.source, target.clone(), self.failures);
            if let Err(error) = archive.await {
                self.failed(Task::Archive, &error).await;
            }
        }
    }

    /// Counts and logs a failure, and waits until the next attempt.
    async fn failed(&self, task: Task, error: &BackupError) {
        self.failures.add(task, error);
        tracing::warn!(%error, "a scheduled backup has failed; trying again");
        tokio::time::sleep(RETRY_MAX.min(self.schedule.interval)).await;
    }
}
