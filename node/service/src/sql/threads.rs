//! Threads for slow statements, separate from those that serve requests.
//!
//! Each slow statement has its own thread, so the operating system shares the processors fairly,
//! whatever a statement does. A statement that runs for long gets a lower priority. The thread of a
//! short one can run the next statement (`workers.rs`).
//!
//! Slow reads of subscriptions have such threads too, but give way to statements.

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
use super::activity::{Activity, Listing};
use crate::capacity::reserve::Roles;
use crate::limits;
use crate::state::consensus::too_late;

/// Niceness of a thread whose statement runs for long. It gets about a quarter of a processor while
/// a thread that serves requests needs it, and all of it otherwise.
const NICENESS: i32 = 5;
/// The same for the role `user` among many statements. Thirty such threads weigh as much as one
/// that serves requests, so all of them together cannot delay heartbeats.
const CROWDED_NICENESS: i32 = 15;
/// The same for the subscriptions of that role. It is the lowest priority that there is.
const SUBSCRIPTION_NICENESS: i32 = 19;

/// Runs slow statements.
pub struct StatementThreads {
    turns: Turns,
    crowd: Crowd,
    memory: Arc<Shares>,
    roles: Roles,
    workers: Workers,
    activity: Activity,
    /// The text in `system.activity` for abandoned work that belongs to no listed request.
    label: &'static str,
}

impl StatementThreads {
    /// Creates threads for statements. `memory` is the memory that all statements of the node
    /// share.
    pub(super) fn new(memory: Arc<Shares>, roles: Roles, activity: Activity) -> StatementThreads {
        let bounds = Bounds {
            running: limits::QUERIES_RUNNING_MAX,
            spare: limits::SPARE_THREADS_MAX,
            running_per_user: limits::QUERIES_RUNNING_PER_USER_MAX,
            waiting_per_user: limits::QUERIES_WAITING_PER_USER_MAX,
        };
        StatementThreads::within(bounds, memory, roles, activity)
    }

    /// Creates threads for streamed results. They have their own limits, because a slow client
    /// keeps its thread busy, but share the memory with other statements.
    pub fn for_streams(&self) -> StatementThreads {
        let bounds = Bounds {
            running: limits::RESULT_STREAMS_MAX,
            spare: limits::SPARE_THREADS_MAX,
            running_per_user: limits::RESULT_STREAMS_PER_USER_MAX,
            waiting_per_user: limits::RESULT_STREAMS_WAITING_PER_USER_MAX,
        };
        self.others(bounds)
    }

    /// Creates threads that read requests. Each user gets only one, because the memory of such work
    /// is known only afterwards.
    pub fn for_reading(&self, running: usize) -> StatementThreads {
        self.others(Bounds {
            running,
            spare: 0,
            running_per_user: 1,
            waiting_per_user: limits::QUERIES_WAITING_PER_USER_MAX,
        })
    }

    /// Creates threads for the slow reads of subscriptions. They take no turns from these
    /// statements and never lower their priority, but share the memory with them.
    pub fn for_subscriptions(&self) -> StatementThreads {
        let mut threads = self.others(self.turns.bounds());
        threads.label = "(subscription)";
        threads.crowd = Crowd {
            turns: Arc::new([threads.turns.clone(), self.turns.clone()]),
            niceness: SUBSCRIPTION_NICENESS,
        };
        threads
    }

    /// Creates further threads, which share the memory with these.
    fn others(&self, bounds: Bounds) -> StatementThreads {
        let (memory, roles) = (Arc::clone(&self.memory), self.roles.clone());
        StatementThreads::within(bounds, memory, roles, self.activity.clone())
    }

    fn within(
        bounds: Bounds,
        memory: Arc<Shares>,
        roles: Roles,
        activity: Activity,
    ) -> StatementThreads {
        let turns = Turns::new(bounds);
        StatementThreads {
            crowd: Crowd {
                turns: Arc::new([turns.clone()]),
                niceness: CROWDED_NICENESS,
            },
            turns,
            memory,
            roles,
            workers: Workers::default(),
            activity,
            label: "(preparation)",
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
        let running = Running {
            cancelled: Arc::default(),
            priority: Arc::default(),
            crowd: (role == Role::User).then(|| self.crowd.clone()),
            began: Instant::now(),
            listing: Listing::of_task(),
            activity: self.activity.clone(),
            user: user.to_owned(),
            label: self.label,
        };
        let listing = running.listing.clone();
        let (cancelled, priority) = (running.cancelled.clone(), running.priority.clone());
        let share = self.memory.of(user, role);
        let run = move || {
            let began = Instant::now();
            let working = priority.working();
            let done = sql::work::until_cancelled(cancelled, share, || run_here(work));
            drop(working);
            sql::forget_regexes();
            // A thread with a low priority cannot get the normal one back.
            let kept_max = Duration::from_millis(limits::WORKER_KEPT_MAX_MS);
            let may_continue = priority.state().niceness.is_none() && began.elapsed() <= kept_max;
            // Release the turn first, so that a waiting statement starts before the client gets
            // this result and sends its next statement.
            drop((turn, listing));
            end(done);
            may_continue
        };
        self.workers.run(run).map_err(|error| no_thread(&error))?;
        Ok(running)
    }
}

/// The threads to which a thread of the role `user` gives way when there are many of them.
#[derive(Clone)]
struct Crowd {
    /// The turns that count, including those of the thread itself.
    turns: Arc<[Turns]>,
    /// The niceness with which it gives way.
    niceness: i32,
}

impl Crowd {
    /// Returns true if more threads run than one user can have.
    fn is_large(&self) -> bool {
        let running: usize = self.turns.iter().map(Turns::running).sum();
        running > limits::QUERIES_RUNNING_PER_USER_MAX
    }
}

/// A statement that runs on its own thread. Dropping this cancels it, unless it is done.
pub struct Running {
    cancelled: Arc<AtomicBool>,
    priority: Arc<Priority>,
    /// None for roles above `user`.
    crowd: Option<Crowd>,
    began: Instant,
    listing: Listing,
    activity: Activity,
    user: String,
    label: &'static str,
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
        let brief = Duration::from_millis(limits::QUERY_CROWDED_PRIORITY_MS);
        // A crowd can form at any time. If the statements from before kept their priority, they
        // would starve the later ones.
        loop {
            let age = self.began.elapsed();
            if age >= Duration::from_millis(limits::QUERY_PRIORITY_MS) {
                self.priority.lower(NICENESS);
            }
            if age >= brief {
                self.give_way();
            }
            let until = deadline.min(Instant::now() + brief);
            match tokio::time::timeout_at(until.into(), &mut event).await {
                Ok(done) => return Ok(done),
                Err(_) if until == deadline => return Err(too_late("the statement timed out")),
                Err(_) => {}
            }
        }
    }

    /// Lowers the priority if the thread is in a large crowd.
    fn give_way(&self) {
        if let Some(crowd) = self.crowd.as_ref().filter(|crowd| crowd.is_large()) {
            self.priority.lower(crowd.niceness);
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.activity
            .abandon(&self.listing, &self.user, self.label, self.began);
        self.cancelled.store(true, Ordering::Relaxed);
        self.priority.lower(NICENESS);
        self.give_way();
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

/// The priority of a thread, which other threads may lower while it works.
#[derive(Default)]
struct Priority(Mutex<State>);

#[derive(Default)]
struct State {
    /// The niceness, which can only rise. None while the priority is normal.
    niceness: Option<i32>,
    /// The thread, or none when the work is done, because the system may then reuse its id.
    thread: Option<Thread>,
}

impl State {
    fn lower(&self) {
        if let (Some(niceness), Some(thread)) = (self.niceness, self.thread) {
            thread.lower(niceness);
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

    fn lower(&self, niceness: i32) {
        let mut state = self.state();
        if state.niceness < Some(niceness) {
            state.niceness = Some(niceness);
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use sql::query::ActivityScope;

    use super::*;
    use crate::requests::call::{Call, Caller};
    use crate::requests::handler::Handler;
    use crate::sql::{BoundStatement, Sql};

    /// Work that occupies its thread until this is dropped.
    struct Busy {
        running: Running,
        end: oneshot::Sender<()>,
    }

    impl Busy {
        /// Starts work as if it had already run for long.
        async fn start(threads: &StatementThreads, user: &str) -> Busy {
            let (end, ended) = oneshot::channel::<()>();
            let started = threads.start(user, deadline(), ended, drop).await;
            let mut running = started.unwrap();
            running.began -= Duration::from_millis(limits::QUERY_PRIORITY_MS);
            Busy { running, end }
        }

        /// Starts as much work as one user can have.
        async fn many(threads: &StatementThreads, user: &str) -> Vec<Busy> {
            let mut many = Vec::new();
            for _ in 0..limits::QUERIES_RUNNING_PER_USER_MAX {
                many.push(Busy::start(threads, user).await);
            }
            many
        }

        fn niceness(&self) -> Option<i32> {
            self.running.priority.state().niceness
        }

        async fn niceness_after_a_wait(&self) -> Option<i32> {
            self.running.wait_for(deadline(), async {}).await.unwrap();
            self.niceness()
        }
    }

    fn deadline() -> Instant {
        Instant::now() + Duration::from_secs(30)
    }

    fn statements() -> StatementThreads {
        let roles = Roles::new(|user| match user {
            "worker" => Role::Service,
            _ => Role::User,
        });
        StatementThreads::new(Arc::new(Shares::new(1 << 30)), roles, Activity::new(1))
    }

    #[tokio::test]
    async fn abandoned_work_is_listed_until_its_thread_is_free() {
        let statements = statements();
        let active = || -> Vec<String> {
            let rows = statements.activity.rows(&ActivityScope::All).into_iter();
            let rows = rows.filter(|row| row.state == "active");
            rows.map(|row| row.query).collect()
        };
        let mut call = Call::new(Sql::OPERATION, bytes::Bytes::new());
        call.caller = Some(Caller {
            user: "ann".into(),
            issued_at: 0,
            credentials: None,
            expires_at: None,
            ip: None,
            claims: None,
        });
        let text = Arc::new(BoundStatement::of_text("SELECT 1".into()));
        let request = statements
            .activity
            .begin(&call, &text, &Default::default(), 0);
        let request = request.unwrap();
        let query = request.with_threads(Busy::start(&statements, "ann")).await;
        let read = Busy::start(&statements.for_subscriptions(), "ann").await;
        assert_eq!(active(), ["SELECT 1"]);
        drop((request, query.running, read.running));
        assert_eq!(active(), ["SELECT 1", "(subscription)"]);
        drop((query.end, read.end));
        while !active().is_empty() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn subscriptions_give_way_to_statements() {
        let statements = statements();
        let subscriptions = statements.for_subscriptions();
        let reads = Busy::many(&subscriptions, "ann").await;
        assert_eq!(reads[0].niceness_after_a_wait().await, Some(NICENESS));

        let write = Busy::start(&statements, "ann").await;
        assert_eq!(write.niceness_after_a_wait().await, Some(NICENESS));
        let lowest = Some(SUBSCRIPTION_NICENESS);
        assert_eq!(reads[0].niceness_after_a_wait().await, lowest);
        let of_worker = Busy::start(&subscriptions, "worker").await;
        assert_eq!(of_worker.niceness_after_a_wait().await, Some(NICENESS));
    }

    #[tokio::test]
    async fn a_statement_gives_way_to_a_crowd_that_forms_later() {
        let statements = statements();
        let first = Busy::start(&statements, "ann").await;
        let endless = std::future::pending::<()>();
        let mut waiting = Box::pin(first.running.wait_for(deadline(), endless));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(first.niceness(), Some(NICENESS));

        let _crowd = Busy::many(&statements, "bob").await;
        while first.niceness() != Some(CROWDED_NICENESS) {
            let ended = waiting.as_mut().now_or_never();
            assert!(ended.is_none(), "the statement has kept its priority");
            tokio::task::yield_now().await;
        }
    }
}
