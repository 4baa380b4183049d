//! Marks running commands in a target, so that `prune` never deletes a part that a running backup
//! relies on.
//!
//! Each command first writes its own mark, and then looks for the marks of others. So of two
//! commands that start at the same time, at least one sees the mark of the other.
//!
//! A command cannot renew its mark while its machine is suspended. Others may have started when it
//! continues, so it has to check that its mark never expired.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use ulid::Ulid;

use super::error::BackupError;
use super::target::{Directory, Target};

/// Interval at which a command renews its mark.
const RENEW_INTERVAL: Duration = Duration::from_secs(120);
/// Age after which a mark no longer counts, because its command was killed.
const MARK_VALID_SECONDS: i64 = 600;
/// Age up to which a command relies on its own mark. An older mark is still valid for the rest of
/// [`MARK_VALID_SECONDS`], so that requests in flight end before another command can start.
const MARK_RELIABLE_SECONDS: i64 = 300;

/// A command that changes a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Adds a backup. Several may run at the same time.
    Backup,
    /// Deletes backups and unused parts. Nothing else may run at the same time.
    Prune,
}

/// The mark of a running command.
pub struct Running {
    target: Target,
    work: Work,
    name: String,
    renewal: Arc<Mutex<Renewal>>,
    renewing: JoinHandle<()>,
    has_ended: bool,
}

/// The last renewal of a mark.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    /// Time just before the mark was written.
    at: DateTime<Utc>,
    /// True if the mark may have expired before `at`.
    has_lapsed: bool,
}

impl Renewal {
    fn new(at: DateTime<Utc>) -> Renewal {
        Renewal {
            at,
            has_lapsed: false,
        }
    }

    /// Returns true if the mark has never expired.
    fn is_reliable(self, now: DateTime<Utc>) -> bool {
        let age = now.signed_duration_since(self.at).num_seconds();
        !self.has_lapsed && age.abs() < MARK_RELIABLE_SECONDS
    }

    /// Returns the renewal that began at `at` and has ended at `now`.
    fn next(self, at: DateTime<Utc>, now: DateTime<Utc>) -> Renewal {
        Renewal {
            at,
            has_lapsed: !self.is_reliable(now),
        }
    }
}

impl Work {
    fn as_str(self) -> &'static str {
        match self {
            Work::Backup => "backup",
            Work::Prune => "prune",
        }
    }

    /// Returns true if this work cannot run at the same time as the command with the mark `other`.
    fn excludes(self, other: &str) -> bool {
        self == Work::Prune || other.starts_with(Work::Prune.as_str())
    }
}

impl Running {
    /// Marks the command as running.
    ///
    /// # Errors
    /// [`BackupError::Failed`] if another command is running that excludes this one.
    pub async fn begin(target: &Target, work: Work) -> Result<Running, BackupError> {
        let name = format!("{}-{}", work.as_str(), Ulid::generate());
        let renewal = Arc::new(Mutex::new(Renewal::new(Utc::now())));
        target.put(Directory::Running, &name, Vec::new()).await?;
        let renewing = renew(target.clone(), name.clone(), Arc::clone(&renewal));
        let running = Running {
            target: target.clone(),
            work,
            name,
            renewal,
            renewing: tokio::spawn(renewing),
            has_ended: false,
        };
        match running.check_others().await {
            Ok(()) => Ok(running),
            Err(error) => {
                running.end().await;
                Err(error)
            }
        }
    }

    /// Writes the mark again, and checks that no conflicting command has started. From then on,
    /// [`Running::is_reliable`] does not consider whether the mark expired before this call.
    ///
    /// # Errors
    /// Those of [`Running::begin`].
    pub async fn begin_again(&self) -> Result<(), BackupError> {
        let at = Utc::now();
        self.target
            .put(Directory::Running, &self.name, Vec::new())
            .await?;
        *self.renewal.lock() = Renewal::new(at);
        self.check_others().await
    }

    /// Returns true if the mark has never expired, so that no conflicting command can have started.
    pub fn is_reliable(&self) -> bool {
        self.renewal.lock().is_reliable(Utc::now())
    }

    async fn check_others(&self) -> Result<(), BackupError> {
        let marks = self.target.list(Directory::Running).await?;
        // The target sets the times of the marks. Its clock may differ from the local one.
        let own = marks.iter().find(|mark| mark.name == self.name);
        let now = own.map_or_else(Utc::now, |mark| mark.changed_at);
        let others = marks.into_iter().filter(|mark| mark.name != self.name);
        let other = others
            .filter(|mark| is_valid(mark.changed_at, now))
            .find(|mark| self.work.excludes(&mark.name));
        match other {
            None => Ok(()),
            Some(other) => Err(BackupError::Failed(format!(
                "{}: another command is running ({}); try again when it has ended. If it was \
                 killed, wait for ten minutes",
                self.target.url(),
                other.name
            ))),
        }
    }

    /// Removes the mark.
    pub async fn end(mut self) {
        self.renewing.abort();
        // Wait until it has ended, so that it does not write the mark again.
        drop((&mut self.renewing).await);
        self.has_ended = true;
        remove(&self.target, &self.name).await;
    }
}

impl Drop for Running {
    /// Removes the mark if the work was cancelled. A node cancels it when it is no longer the
    /// leader.
    fn drop(&mut self) {
        self.renewing.abort();
        if !self.has_ended
            && let Ok(runtime) = Handle::try_current()
        {
            let (target, name) = (self.target.clone(), self.name.clone());
            runtime.spawn(async move { remove(&target, &name).await });
        }
    }
}

async fn remove(target: &Target, name: &str) {
    if let Err(error) = target.delete(Directory::Running, name).await {
        target.warn(format_args!("{error}; `prune` has to wait for ten minutes"));
    }
}

async fn renew(target: Target, name: String, renewal: Arc<Mutex<Renewal>>) {
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        let at = Utc::now();
        match target.put(Directory::Running, &name, Vec::new()).await {
            Ok(()) => {
                let mut last = renewal.lock();
                *last = last.next(at, Utc::now());
            }
            Err(error) => target.warn(format_args!("{error}; trying again")),
        }
    }
}

fn is_valid(changed_at: DateTime<Utc>, now: DateTime<Utc>) -> bool {
    now.signed_duration_since(changed_at).num_seconds() < MARK_VALID_SECONDS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_prune_runs_alone() {
        let dir = tempfile::tempdir().unwrap();
        let url = url::Url::from_file_path(dir.path()).unwrap();
        let target = Target::open(url.as_str()).unwrap();
        let begin = async |work| Running::begin(&target, work).await;
        let backups = [
            begin(Work::Backup).await.unwrap(),
            begin(Work::Backup).await.unwrap(),
        ];
        assert!(begin(Work::Prune).await.is_err());
        for backup in backups {
            backup.end().await;
        }
        let prune = begin(Work::Prune).await.unwrap();
        assert!(begin(Work::Backup).await.is_err());
        prune.end().await;
        assert!(target.list(Directory::Running).await.unwrap().is_empty());
    }

    #[test]
    fn a_command_notices_that_its_machine_was_suspended() {
        let begin = Utc::now();
        let after = |seconds| begin + chrono::TimeDelta::seconds(seconds);
        let renewal = Renewal::new(begin);
        assert!(renewal.is_reliable(after(120)) && !renewal.is_reliable(after(900)));
        let renewed = renewal.next(after(120), after(121));
        assert!(renewed.is_reliable(after(300)));
        // The mark was renewed after it had expired, so other commands may have started.
        let late = renewed.next(after(900), after(901));
        assert!(!late.is_reliable(after(901)));
        assert!(
            !late
                .next(after(1_000), after(1_001))
                .is_reliable(after(1_001))
        );
    }

    #[test]
    fn the_mark_of_a_killed_command_expires() {
        let now = Utc::now();
        let before = |seconds| now - chrono::TimeDelta::seconds(seconds);
        assert!(is_valid(before(0), now) && is_valid(before(-5), now));
        assert!(!is_valid(before(MARK_VALID_SECONDS), now));
    }
}
