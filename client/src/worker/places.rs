//! The places of a running worker. Each takes one message after the other, and runs its handler.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use types::ErrorCode;

use super::cancels::Cancels;
use super::commit::{commit, roll_back};
use super::failure::{Failure, panicked};
use super::job::Job;
use super::lease::{Group, Lease, PAUSE, Writes, may_pass};
use super::sender::TokenSender;
use super::steps::Steps;
use super::tokens::Streams;
use crate::Error;
use crate::lock::lock;
use crate::send::Commits;
use crate::trace::Span;

/// Largest number of requests that wait for a message at once.
const POLLS_MAX: usize = 4;
/// A stopping worker waits for its polls, because an abandoned one may have leased a message.
const POLL_SECONDS: u64 = 2;
/// Time that a commit still gets when the worker is out of time.
const LAST_COMMIT: Duration = Duration::from_secs(1);
/// Time in which the steps of a failed handler can still commit. Then the message is returned.
const SIBLINGS_MAX: Duration = Duration::from_secs(60);
/// Returns a message that the worker has no time for.
const GIVE_BACK: Failure = Failure::RetryLater(Duration::ZERO);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Working,
    Finishing,
    OutOfTime,
}

/// The way in which a worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    UntilStopped,
    /// It also ends when no message is ready and no handler runs.
    UntilIdle,
    /// It runs until it is idle, and its handlers have at most this time.
    WakeUp(Duration),
}

/// The state that the places share.
pub struct Places<H> {
    group: Arc<Group>,
    handler: H,
    sender: TokenSender,
    commits: Commits,
    cancels: Cancels,
    timeout_seconds: Option<u64>,
    mode: Mode,
    stops_between_steps: bool,
    polls: Semaphore,
    /// The end of the first successful poll.
    connected_at: OnceLock<Instant>,
    phase: watch::Sender<Phase>,
    /// Each place with a message holds a receiver.
    busy: watch::Sender<()>,
}

/// Ends a lease for the tasks that still have its job, also if its place is aborted.
struct Held(Arc<Lease>);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl<H, F> Places<H>
where
    H: Fn(Job) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    pub fn new(
        group: Arc<Group>,
        handler: H,
        timeout_seconds: Option<u64>,
        mode: Mode,
        stops_between_steps: bool,
    ) -> Arc<Places<H>> {
        let until_idle = mode != Mode::UntilStopped;
        Arc::new(Places {
            commits: Commits::start(Arc::clone(&group.client.inner)),
            cancels: Cancels::start(Arc::clone(&group)),
            group,
            handler,
            sender: TokenSender::start(),
            timeout_seconds,
            mode,
            stops_between_steps,
            // An empty poll shows that the worker is idle only if no other one can lease a message.
            polls: Semaphore::new(if until_idle { 1 } else { POLLS_MAX }),
            connected_at: OnceLock::new(),
            phase: watch::Sender::new(Phase::Working),
            busy: watch::Sender::new(()),
        })
    }

    /// Takes no more messages.
    pub fn stop(&self, phase: Phase) {
        self.polls.close();
        self.phase.send_replace(phase);
    }

    /// Runs one place until the worker stops.
    pub async fn work(self: Arc<Self>) -> Result<(), Error> {
        loop {
            let taken = tokio::select! {
                biased;
                taken = self.take() => taken?,
                () = self.out_of_time() => None,
            };
            let Some((first, _busy)) = taken else {
                return Ok(());
            };
            let mut next = Some(first);
            while let Some(lease) = next {
                let held = Held(Arc::new(lease));
                next = self.handle(&held.0).await;
            }
        }
    }

    /// Waits for a message. Returns none if the worker stops.
    async fn take(&self) -> Result<Option<(Lease, watch::Receiver<()>)>, Error> {
        let until_idle = self.mode != Mode::UntilStopped;
        let seconds = if until_idle { 0 } else { POLL_SECONDS };
        while let Ok(_turn) = self.polls.acquire().await {
            let was_idle = self.busy.is_closed();
            let polled = self.group.poll(seconds).await;
            if polled.is_ok() {
                self.connected_at.get_or_init(Instant::now);
            }
            match polled {
                Ok(Some(lease)) => return Ok(Some((lease, self.busy.subscribe()))),
                Ok(None) if !until_idle => {}
                Ok(None) if was_idle => self.polls.close(),
                // Ask again when the jobs have ended, or earlier: they may wait for other messages.
                Ok(None) => drop(timeout(PAUSE, self.busy.closed()).await),
                // The leader shows the failure of a wake-up, and sends another one.
                Err(error) if was_idle && matches!(self.mode, Mode::WakeUp(_)) => {
                    self.polls.close();
                    return Err(error);
                }
                Err(error) if may_pass(&error) => {
                    let topic = &self.group.topic;
                    tracing::warn!(topic, %error, "cannot consume; trying again");
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Handles a message. Returns the next one if the commit has leased it.
    async fn handle(self: &Arc<Self>, lease: &Arc<Lease>) -> Option<Lease> {
        let span = lease.start_span();
        let mut keep = pin!(lease.keep());
        let outcome = match self.is_working() {
            false => Err(GIVE_BACK),
            true => tokio::select! {
                biased;
                () = self.cancels.watch(lease) => {
                    tracing::warn!(lease = lease.id, "a cancelled handler did not end in time");
                    return None;
                }
                outcome = self.attempt(lease, &span) => outcome,
                () = self.out_of_time() => Err(self.interruption(lease)),
                () = &mut keep => {
                    if !lease.may_wait.load(Ordering::Relaxed) {
                        tracing::warn!(lease = lease.id, "lease lost; work cancelled");
                        if !*lease.is_cancelled.borrow() {
                            span.fail("LeaseLost");
                        }
                    }
                    return None;
                }
            },
        };
        let mut finished = pin!(span.scope().run(self.finish(lease, &span, outcome)));
        tokio::select! {
            biased;
            next = &mut finished => next,
            // The commit itself may have ended the lease, and its response has the next one.
            () = keep => finished.await,
        }
    }

    /// Runs the handler. Dropping the future cancels it.
    async fn attempt(self: &Arc<Self>, lease: &Arc<Lease>, span: &Span) -> Result<(), Failure> {
        // The handler may drop its job before it ends.
        let streams = Arc::new(Streams::new(self.sender.clone()));
        let steps = Arc::new(Steps::new(Arc::clone(lease), span.scope()));
        let (runs, _serves) = (steps.handler.subscribe(), steps.handler.subscribe());
        let job = Job::decode(Arc::clone(lease), Arc::clone(&streams), Arc::clone(&steps))?;
        // A task turns a panic into an error, and cannot keep its place if it never ends.
        let (mut task, places, own_steps) = (JoinSet::new(), Arc::clone(self), Arc::clone(&steps));
        task.spawn(span.scope().run(async move {
            let _runs = runs;
            // Without the box, each enclosing future would hold a copy of a large handler.
            own_steps.run_handler(Box::pin((places.handler)(job))).await
        }));
        let seconds = self.timeout_seconds.unwrap_or(u64::MAX);
        let is_stopping =
            || self.stops_between_steps && !self.is_working() && self.may_give_back(lease);
        let mut serve = pin!(span.scope().run(steps.serve(&self.commits, is_stopping)));
        let ended = tokio::select! {
            biased;
            ended = timeout(Duration::from_secs(seconds), task.join_next()) => ended,
            () = &mut serve => return Err(GIVE_BACK),
        };
        let outcome = match ended {
            Ok(Some(Ok(outcome))) => outcome,
            Ok(Some(Err(error))) if error.is_panic() => Err(panicked(error.into_panic())),
            // The runtime is shutting down.
            Ok(_) => return Err(GIVE_BACK),
            Err(_) => return Err(format!("the handler timed out after {seconds} s").into()),
        };
        if outcome.is_err() {
            steps.fail();
            // A step that does not commit in time runs again in the next attempt.
            tokio::select! {
                _ = timeout(SIBLINGS_MAX, serve) => {}
                () = self.out_of_time() => {}
            }
        }
        match outcome {
            Err(Failure::Error(text)) if lease.is_full_family(&text) => {
                Err(steps.wait_for_room(&self.commits, text).await)
            }
            outcome => outcome,
        }
    }

    /// Commits or releases a message. Returns the next one if the commit has leased it.
    async fn finish(
        &self,
        lease: &Lease,
        span: &Span,
        outcome: Result<(), Failure>,
    ) -> Option<Lease> {
        let is_expected = outcome.is_err() && *lease.is_cancelled.borrow();
        let failure = match outcome {
            Err(failure) => failure,
            Ok(()) => {
                let writes = std::mem::replace(&mut *lock(&lease.writes), Writes::Taken);
                let Writes::Open(writes) = writes else {
                    return None;
                };
                let too_late = async {
                    self.out_of_time().await;
                    sleep(LAST_COMMIT).await;
                };
                let ack = commit(lease, &self.commits, lease.ack(), writes, self.is_working());
                tokio::select! {
                    committed = ack => match committed {
                        Ok(next) => return next,
                        Err(failed) => failed.into(),
                    },
                    () = too_late => self.interruption(lease),
                }
            }
        };
        lease.discard_writes();
        lease.fail_span(span, &failure);
        if !is_expected && !matches!(failure, Failure::RetryLater(_)) {
            tracing::warn!(lease = lease.id, ?failure, "the work on a message failed");
        }
        let ((), released) = tokio::join!(roll_back(lease), lease.release(failure));
        if let Err(error) = released
            && error.code() != Some(ErrorCode::LeaseLost)
        {
            tracing::warn!(lease = lease.id, %error, "nack failed; the lease will expire");
        }
        None
    }

    /// Returns false for a run in a wake-up that has made no progress. Each later wake-up could end
    /// at the same point.
    fn may_give_back(&self, lease: &Lease) -> bool {
        !matches!(self.mode, Mode::WakeUp(_)) || lease.has_new_step.load(Ordering::Relaxed)
    }

    /// Returns the failure of a job that still runs when the worker is out of time.
    fn interruption(&self, lease: &Lease) -> Failure {
        // A job that has begun late may fit into the next wake-up.
        let is_late = match (self.mode, self.connected_at.get()) {
            (Mode::WakeUp(time), Some(at)) => lease.received_at.duration_since(*at) > time / 4,
            _ => false,
        };
        match is_late || self.may_give_back(lease) {
            true => GIVE_BACK,
            false => "the wake-up ran out of time; raise its time, or use shorter steps".into(),
        }
    }

    fn is_working(&self) -> bool {
        *self.phase.borrow() == Phase::Working
    }

    async fn out_of_time(&self) {
        let mut phase = self.phase.subscribe();
        // This cannot fail, because the sender is in `self`.
        drop(phase.wait_for(|phase| *phase == Phase::OutOfTime).await);
    }
}
