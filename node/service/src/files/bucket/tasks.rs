//! Runs the background work for buckets, and reports its failures. Each task has its own loop, so
//! that copying many files delays no deletion.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use storage::check::under;
use storage::keys::Kind;
use storage::{Read, file_copies};
use types::Error;
use types::files_to::{FilesTo, HOME};
use types::ids::Term;

use super::lost::Search;
use super::mover::Progress;
use super::shared::Task;
use super::{object, steps};
use crate::files::{FileService, NODE};
use crate::limits;
use crate::requests::call::CallFailure;
use crate::upkeep::driver::{self, Driver};

const LOOK_INTERVAL: Duration = Duration::from_millis(limits::BUCKET_LOOK_INTERVAL_MS);

impl FileService {
    /// Starts the tasks that only read, and end with the node.
    pub(crate) fn watch_bucket(&self, driver: &Driver) {
        for task in [Task::Check, Task::Count] {
            driver.spawn("bucket", |handle| self.clone().repeat(task, handle));
        }
    }

    /// Starts the other tasks, which end with the node. Most do nothing until `files_to` is set.
    pub(crate) fn start_bucket_tasks(&self, driver: &Driver) {
        use Task::*;
        for task in [Walk, Move, Delete, DeleteAgain, List, FindLost] {
            driver.spawn("bucket", |handle| self.clone().repeat(task, handle));
        }
    }

    async fn repeat(self, task: Task, mut handle: driver::Task) {
        let (mut progress, mut search) = (Progress::default(), Search::default());
        loop {
            let began = Instant::now();
            let round = self.round(task, &mut progress, &mut search).await;
            let round = tracing::warn_span!("bucket", ?task).in_scope(|| handle.report(round));
            let rest = began.elapsed() * limits::FILE_REPAIR_PAUSE_FACTOR;
            let (sweep, has_failed) = (self.settings.sweep_interval, self.end_round(task, began));
            if has_failed && round.is_some() {
                handle.count_failure();
            }
            let check = sweep.min(Duration::from_millis(limits::BUCKET_CHECK_INTERVAL_MS));
            let pause = match (task, has_failed) {
                (Task::Check, false) | (Task::DeleteAgain | Task::List | Task::FindLost, true) => {
                    check
                }
                (Task::DeleteAgain | Task::List, false) => sweep,
                (Task::Count, _) => LOOK_INTERVAL.max(rest),
                _ => LOOK_INTERVAL,
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn round(
        &self,
        task: Task,
        progress: &mut Progress,
        search: &mut Search,
    ) -> Result<(), CallFailure> {
        let (setting, now) = (self.setting()?, self.consensus.raft().leadership());
        match task {
            Task::FindLost => self.find_lost(search).await?,
            _ if setting.places.is_empty() => {}
            Task::Check => self.noted(task, self.check(&setting).await).unwrap_or(()),
            Task::Count => self.count(now.is_leader).await?,
            _ if !now.is_leader => {}
            Task::Walk => {
                while let Some(step) = self.read_in(now.term, steps::walk).await? {
                    self.change(now.term, step).await?;
                }
            }
            Task::Move => self.move_files(now.term, progress).await?,
            Task::Delete => self.delete_garbage(now.term).await?,
            Task::DeleteAgain => self.delete_again(now.term).await?,
            Task::List => self.list_places(&setting).await,
        }
        Ok(())
    }

    /// Reads from the current place. A lost object stays a failure until it is back or unneeded.
    async fn check(&self, setting: &FilesTo) -> types::Result<()> {
        let (buckets, unread) = (&self.settings.buckets, *self.shared.unread.lock());
        if setting.current != HOME {
            buckets.checked(setting, setting.current).await?;
        }
        if let Some((copy, number, name)) = unread {
            let is_needed = steps::is_needed(&*self.consensus.local_view().state, copy);
            if self.consensus.stored(is_needed)? {
                let objects = buckets.of(setting, copy.place)?;
                objects.chunk(NODE, object(copy, number), name).await?;
            }
            *self.shared.unread.lock() = None;
        }
        Ok(())
    }

    async fn count(&self, is_leader: bool) -> types::Result<()> {
        let state = self.consensus.local_view().state;
        let count = move || {
            if !is_leader {
                return Ok((0, (0, 0)));
            }
            let mut moves = under(&*state, &Kind::FileMove.prefix());
            let moves = moves.try_fold(0_u64, |sum, of| of.map(|_| sum + 1))?;
            Ok((moves, steps::count_garbage(&*state)?))
        };
        let (moves, garbage) = self.consensus.blocking(count).await?;
        self.settings.report.send_modify(|report| {
            report.waiting_files = moves;
            (report.undeleted_files, report.unadopted_files) = garbage;
            if !is_leader {
                report.unknown_objects = None;
            }
        });
        Ok(())
    }

    fn setting(&self) -> types::Result<FilesTo> {
        let found = file_copies::setting(&*self.consensus.local_view().state);
        Ok(self.consensus.stored(found)?.1)
    }

    /// Reads the current state, if this node still leads in that term.
    pub(super) async fn read_in<T: Send + 'static>(
        &self,
        term: Term,
        read: impl FnOnce(&dyn Read) -> storage::Result<T> + Send + 'static,
    ) -> Result<T, CallFailure> {
        let state = self.state_in(term).await?;
        Ok(self.consensus.blocking(move || read(&*state)).await?)
    }

    /// Returns the value of a result, or reports its error to operators.
    pub(super) fn noted<T>(&self, task: Task, result: Result<T, Error>) -> Option<T> {
        let error = match result {
            Ok(value) => return Some(value),
            Err(error) => raft::one_line(&error.message),
        };
        let mut failures = self.shared.failures.lock();
        if !failures.contains_key(&task) {
            tracing::warn!(?task, error, "cannot use the bucket of files");
        }
        failures.insert(task, (Instant::now(), error));
        self.report_first(&failures);
        None
    }

    /// Returns true if the round has had an error.
    fn end_round(&self, task: Task, began: Instant) -> bool {
        let mut failures = self.shared.failures.lock();
        failures.retain(|of, (at, _)| *of != task || *at >= began);
        self.report_first(&failures);
        failures.contains_key(&task)
    }

    fn report_first(&self, failures: &BTreeMap<Task, (Instant, String)>) {
        let first = failures.values().next().map(|(_, error)| error.clone());
        let report = &self.settings.report;
        report.send_modify(|report| report.bucket_failure = first);
    }
}
