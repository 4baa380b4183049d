//! Threads for slow statements, separate from those that serve requests.
//!
//! Each slow statement has its own thread, so the operating system shares the processors fairly,
//! whatever a statement does. A statement that runs for long gets a lower priority. The thread of a
//! short one can run the next statement (`workers.rs`).

mod turns;
mod workers;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::Pid;
use sql::shares::Shares;
use tokio::sync::oneshot;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use self::turns::{Bounds, Turns};
use self::workers::Workers;
use crate::consensus::too_late;
use crate::limits;
use crate::reserve::Roles;

/// Niceness of a thread whose statement runs for long. It gets about a quarter of a processor while
/// a thread that serves requests needs it, and all of it otherwise.
const NICENESS: i32 = 5;
/// The same for the role `user` among many statements. Thirty such threads weigh as much as one
/// that serves requests, so all of them together cannot delay heartbeats.
const CROWDED_NICENESS: i32 = 15;

/// Runs slow statements.
pub struct StatementThreads {
    turns: Turns,
    memory: Arc<Shares>,
    roles: Roles,
    workers: Workers,
}

impl StatementThreads {
    /// Creates threads for statements. `memory` is the memory that all statements of the node
    /// share.
    pub fn new(memory: Arc<Shares>, roles: Roles) -> StatementThreads {
        StatementThreads {
            memory,
            roles,
            workers: Workers::default(),
            turns: Turns::new(Bounds {
                running: limits::QUERIES_RUNNING_MAX,
                running_per_user: limits::QUERIES_RUNNING_PER_USER_MAX,
                waiting_per_user: limits::QUERIES_WAITING_PER_USER_MAX,
            }),
        }
    }

    /// Creates threads for streamed results. They have their own limits, because a slow client
    /// keeps its thread busy, but share the memory with other statements.
    pub fn of_streams(memory: Arc<Shares>, roles: Roles) -> StatementThreads {
        StatementThreads {
            memory,
            roles,
            workers: Workers::default(),
            turns: Turns::new(Bounds {
                running: limits::RESULT_STREAMS_MAX,
                running_per_user: limits::RESULT_STREAMS_PER_USER_MAX,
                waiting_per_user: limits::RESULT_STREAMS_WAITING_PER_USER_MAX,
            }),
        }
    }

    /// Runs `work` on its own thread as soon as the limits allow it. The work is cancelled at the
    /// deadline, or when the returned future is dropped. The limits count it until its thread is
    /// free.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED` at the deadline, `RATE_LIMIT_EXCEEDED` if too many statements of this
    /// user are waiting, `OVERLOADED` if no thread can be created.
    pub async fn run<T: Send + 'static>(
        &self,
        user: &str,
        deadline: Instant,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let (sender, result) = oneshot::channel();
        // The receiver is gone after the deadline; ignore the error.
        let end = move |done| drop(sender.send(done));
        let running = self.start(user, deadline, work, end).await?;
        match running.wait_for(deadline, result).await? {
            Ok(done) => done.map_err(|error| no_thread(&error)),
            Err(_) => Err(Error::new(
                ErrorCode::InternalError,
                "the thread of a statement ended without a result",
            )),
        }
    }

    /// Starts `work` on its own thread as soon as the limits allow it, and calls `end` there with
    /// its result. The work is cancelled when the returned value is dropped.
    ///
    /// # Errors
    /// Those of [`StatementThreads::run`].
    pub async fn start<T: Send + 'static>(
        &self,
        user: &str,
        deadline: Instant,
        work: impl Future<Output = T> + Send + 'static,
        end: impl FnOnce(io::Result<T>) + Send + 'static,
    ) -> Result<Running> {
        let deadline = tokio::time::Instant::from_std(deadline);
        let role = self.roles.of(user);
        let turn = match tokio::time::timeout_at(deadline, self.turns.take(user, role)).await {
            Ok(turn) => turn?,
            Err(_) => return Err(too_late("timed out while the statement was waiting to run")),
        };
        let (niceness, brief_ms) = match role == Role::User && self.turns.is_crowded() {
            true => (CROWDED_NICENESS, limits::QUERY_CROWDED_PRIORITY_MS),
            false => (NICENESS, limits::QUERY_PRIORITY_MS),
        };
        let supervised = Supervised::default();
        supervised.priority.state().niceness = niceness;
        let (cancelled, priority) = (supervised.cancelled.clone(), supervised.priority.clone());
        let share = self.memory.of(user, role);
        let run = move || {
            let began = Instant::now();
            let working = priority.working();
            let done = sql::work::until_cancelled(cancelled, share, || run_here(work));
            drop(working);
            sql::forget_regexes();
            // A thread with a low priority cannot get the normal one back.
            let kept_max = Duration::from_millis(limits::WORKER_KEPT_MAX_MS);
            let may_continue = !priority.state().is_low && began.elapsed() <= kept_max;
            // Release the turn first, so that a waiting statement starts before the client gets
            // this result and sends its next statement.
            drop(turn);
            end(done);
            may_continue
        };
        self.workers.run(run).map_err(|error| no_thread(&error))?;
        Ok(Running {
            supervised,
            brief_until: Instant::now() + Duration::from_millis(brief_ms),
        })
    }
}

/// A statement that runs on its own thread. Dropping this cancels it.
pub struct Running {
    supervised: Supervised,
    /// Time after which the thread gets a lower priority.
    brief_until: Instant,
}

impl Running {
    /// Waits for `event`, such as the result of the statement. If it takes long, the thread gets a
    /// lower priority.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED` at the deadline.
    pub async fn wait_for<T>(
        &self,
        deadline: Instant,
        event: impl Future<Output = T>,
    ) -> Result<T> {
        let mut event = std::pin::pin!(event);
        let brief_until = self.brief_until.min(deadline);
        if let Ok(done) = tokio::time::timeout_at(brief_until.into(), &mut event).await {
            return Ok(done);
        }
        self.supervised.priority.lower();
        let done = tokio::time::timeout_at(deadline.into(), event).await;
        done.map_err(|_| too_late("the statement timed out"))
    }
}

/// Runs a future to its end. Tasks that it spawns run on this thread too.
fn run_here<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    Ok(runtime.block_on(work))
}

fn no_thread(error: &io::Error) -> Error {
    let message = format!("cannot create a thread for the statement: {error}");
    Error::new(ErrorCode::Overloaded, message)
}

/// Cancels the work when it is dropped. This has no effect on work that is done.
#[derive(Default)]
struct Supervised {
    cancelled: Arc<AtomicBool>,
    priority: Arc<Priority>,
}

impl Drop for Supervised {
    fn drop(&mut self) {
        self.cancelled.store(true, Ordering::Relaxed);
        self.priority.lower();
    }
}

/// The priority of a thread, which other threads may lower while it works.
#[derive(Default)]
struct Priority(Mutex<State>);

#[derive(Default)]
struct State {
    is_low: bool,
    /// The niceness of the low priority.
    niceness: i32,
    /// The thread, or none when the work is done, because the system may then reuse its id.
    thread: Option<Thread>,
}

impl State {
    fn lower(&self) {
        if let (true, Some(thread)) = (self.is_low, self.thread) {
            thread.lower(self.niceness);
        }
    }
}

impl Priority {
    /// Marks this thread as working until the returned value is dropped.
    fn working(&self) -> Working<'_> {
        let mut state = self.state();
        state.thread = Thread::current();
        state.lower();
        Working(self)
    }

    fn lower(&self) {
        let mut state = self.state();
        if !state.is_low {
            state.is_low = true;
            state.lower();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The state is consistent even after a panic, because each change is a single assignment.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Working<'a>(&'a Priority);

impl Drop for Working<'_> {
    fn drop(&mut self) {
        self.0.state().thread = None;
    }
}

/// The operating system's id of a thread.
#[derive(Clone, Copy)]
struct Thread(Pid);

impl Thread {
    /// Returns this thread, or none on systems other than Linux, where threads have no priority of
    /// their own.
    fn current() -> Option<Thread> {
        let link = std::fs::read_link("/proc/thread-self").ok()?;
        let number = link.file_name()?.to_str()?.parse().ok()?;
        Pid::from_raw(number).map(Thread)
    }

    fn lower(self, niceness: i32) {
        // On Linux this changes one thread, although POSIX says "process".
        if let Err(error) = rustix::process::setpriority_process(Some(self.0), niceness) {
            tracing::warn!(%error, "cannot lower the priority of a slow statement");
        }
    }
}
