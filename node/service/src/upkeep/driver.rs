//! Spawns the background loops, pauses them, and reports their failures.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::Leadership;
use tokio::sync::{Notify, watch};
use types::ErrorReason;

use crate::requests::call::CallFailure;
use crate::requests::counters::Metrics;

/// Timeout of a proposal of background work. The next round repeats one that has failed.
pub(crate) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Shortest time between two warnings of one task. Further failures are logged at debug level.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The leadership that a round needs.
type Condition = fn(&Leadership) -> bool;

/// Spawns the background loops of a node.
pub(crate) struct Driver {
    pub leadership: watch::Receiver<Leadership>,
    pub metrics: Arc<Metrics>,
}

impl Driver {
    /// Runs a loop until Raft stops. `name` labels its failures in the metrics and in the log.
    pub fn spawn<F>(&self, name: &'static str, run: impl FnOnce(Task) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.metrics.task_failed(name, 0);
        let mut leadership = self.leadership.clone();
        // The first round does not wait for a pause.
        leadership.mark_changed();
        let work = run(Task {
            name,
            leadership: leadership.clone(),
            metrics: Arc::clone(&self.metrics),
            warned_at: None,
        });
        tokio::spawn(async move {
            tokio::select! {
                () = work => {}
                () = async { while leadership.changed().await.is_ok() {} } => {}
            }
        });
    }
}

/// The handle with which one loop pauses and reports its failures.
pub(crate) struct Task {
    name: &'static str,
    leadership: watch::Receiver<Leadership>,
    metrics: Arc<Metrics>,
    warned_at: Option<Instant>,
}

impl Task {
    /// Waits for `pause` or a change of the leadership, and then until that meets `condition`.
    pub async fn pause(&mut self, pause: Duration, condition: Condition) -> Leadership {
        self.pause_or(&Notify::new(), pause, condition).await
    }

    /// Same as [`Task::pause`], but `wake` also ends the pause.
    pub async fn pause_or(
        &mut self,
        wake: &Notify,
        pause: Duration,
        then: Condition,
    ) -> Leadership {
        tokio::select! {
            Ok(()) = self.leadership.changed() => {}
            () = wake.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
        if let Ok(now) = self.leadership.wait_for(then).await {
            return now.clone();
        }
        // Raft has stopped, so the driver drops this loop.
        std::future::pending().await
    }

    /// Returns the value of a round, or counts and logs its failure. A change of the leader and an
    /// unfinished upgrade are not failures.
    pub fn report<T>(&mut self, result: Result<T, CallFailure>) -> Option<T> {
        let (task, failure) = match result {
            Ok(value) => return Some(value),
            Err(failure) => (self.name, failure),
        };
        let is_failure = matches!(&failure, CallFailure::Error(error)
            if error.reason != Some(ErrorReason::UpgradePending));
        self.metrics.task_failed(task, u64::from(is_failure));
        let is_old = |at: Instant| at.elapsed() >= WARNING_INTERVAL;
        if is_failure && self.warned_at.is_none_or(is_old) {
            self.warned_at = Some(Instant::now());
            // Operators search for this target and this text.
            tracing::warn!(
                target: "service::jobs",
                task,
                ?failure,
                "background job step failed; retrying"
            );
        } else {
            tracing::debug!(task, ?failure, "background job step ended early");
        }
        None
    }

    /// Counts a failure that the loop logs itself.
    pub fn count_failure(&self) {
        self.metrics.task_failed(self.name, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::consensus::{disk_full, lost};

    #[tokio::test]
    async fn a_loop_waits_for_leadership_counts_failures_and_ends_with_raft() {
        let (raft, leadership) = watch::channel(Leadership::default());
        let metrics = Arc::default();
        let driver = Driver {
            leadership,
            metrics,
        };
        let (rounds, mut warned) = tokio::sync::mpsc::channel(1);
        driver.spawn("tending", |mut task| async move {
            assert!(
                task.pause(Duration::MAX, |now| now.is_leader)
                    .await
                    .is_leader
            );
            let failures = [
                CallFailure::NotLeader,
                CallFailure::Lost(lost()),
                disk_full().into(),
            ];
            for failure in failures {
                task.report::<()>(Err(failure));
                rounds.send(task.warned_at.is_some()).await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        tokio::task::yield_now().await;
        raft.send_modify(|now| now.is_leader = true);
        for expected in [false, false, true] {
            assert_eq!(warned.recv().await, Some(expected));
        }
        let counts: Vec<_> = driver.metrics.task_failures().collect();
        assert_eq!(counts, [("tending", 1)]);
        drop(raft);
        assert_eq!(warned.recv().await, None);
    }
}
