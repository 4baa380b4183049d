//! Runs the SQL statements of a request in order. Each commits on its own, or together with others
//! between BEGIN and COMMIT.
//!
//! A request that only reads runs on the node that received it. Any other request runs at the
//! leader, which plans each write on its own state and proposes the plan (`write.rs`). Slow
//! statements run on their own threads (`evaluate.rs`, `threads.rs`). A large result can be sent
//! while its query runs (`streamed.rs`). In all these cases, `planning.rs` checks the client's
//! account and passes the statement to the planner.
//!
//! A request runs in layers, and each uses only those after it: `batch.rs`, `open/run.rs`,
//! `direct.rs`, `write.rs`, and `context.rs`, which has what all of them need.
//!
//! INSERTs into tables in memory bypass the log, and need no leader (`relayed.rs`, `append.rs`).

mod activity;
mod advisory;
mod allow_list;
mod append;
mod batch;
mod commits;
pub mod connections;
mod consume;
mod context;
pub(crate) mod counted;
mod describe;
mod direct;
mod evaluate;
mod execute;
mod forecast;
mod hold_temporary;
pub mod inject;
mod inspect;
mod job_writes;
mod json_arrays;
mod listed;
mod lock_outs;
mod locks;
mod open;
mod parser;
mod planning;
mod reading;
mod relayed;
mod rounds;
mod step_rows;
mod steps;
mod stored_answers;
mod streamed;
mod temporary;
mod threads;
mod timeouts;
mod trees;
mod values;
mod write;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use sql::Catalog;
use sql::shares::Shares;
use types::limits::STATEMENT_MEMORY_MAX_BYTES;
use types::schema::User;
use types::{Error, ErrorCode, Result};

use self::activity::Activity;
use self::locks::Locks;
use self::locks::sessions::LockSessions;
use self::open::OpenTransactions;
use self::parser::Parser;
pub(crate) use self::threads::StatementThreads;
pub(crate) use self::values::render;
use self::write::contention::Contention;
use crate::auth::access::Accounts;
use crate::capacity::memory::{Pool, Responses};
use crate::files::Buckets;
use crate::jobs::JobService;
use crate::limits::{CONVERSIONS_MAX, LONG_TEXTS_MAX, RESULTS_MAX_BYTES};
use crate::requests::call::Caller;
use crate::requests::counters::Metrics;
use crate::state::consensus::{Consensus, View};
use crate::topics::TopicService;

pub use self::activity::new_request_with_pid;
pub use self::append::Append;
pub use self::commits::Commits;
pub use self::describe::{Describe, DescribeRequest, Described};
pub use self::execute::Sql;
pub use self::hold_temporary::{HoldTemporary, HoldTemporaryRequest, TemporaryHeld};
pub(crate) use self::inspect::{Inspect, Inspection, Inspector, cancel_own};
pub use self::locks::hold_session::{HoldSession, HoldSessionRequest, SessionHeld, SessionStep};
pub use self::locks::sessions::locks_lost;
pub use self::open::{BeginLoad, BeginTransaction, LoadRequest};
pub(crate) use self::planning::{Planning, RequestState};
pub use self::streamed::{ResultPart, ResultStream, RowsRequest};
pub use self::temporary::TemporarySessions;
pub use self::trees::Trees;
pub use self::values::bound::BoundStatement;
pub(crate) use self::write::spills::Spills;

/// Runs SQL statements.
pub struct SqlService {
    consensus: Consensus,
    accounts: Accounts,
    catalog: Catalog,
    planning: Planning,
    parser: Parser,
    /// Threads for requests with many values.
    conversions: StatementThreads,
    /// The memory for parameters, plans, results and `responses`.
    results: Pool,
    responses: Responses,
    topics: TopicService,
    jobs: JobService,
    buckets: Buckets,
    contention: Contention,
    threads: Arc<StatementThreads>,
    /// Threads for results that are sent while the query runs.
    streams: StatementThreads,
    activity: Activity,
    connections: connections::OwnConnections,
    open: OpenTransactions,
    spills: Spills,
    stored_answers: stored_answers::StoredAnswers,
    locks: Locks,
    sessions: LockSessions,
    metrics: Arc<Metrics>,
}

impl SqlService {
    /// Creates a service that reads names from `catalog`. `topics` serves CONSUME.
    pub fn new(
        consensus: Consensus,
        accounts: Accounts,
        catalog: Catalog,
        planning: Planning,
        (topics, jobs, buckets): (TopicService, JobService, Buckets),
        spills: Spills,
        metrics: Arc<Metrics>,
    ) -> SqlService {
        let memory = Arc::new(Shares::new(STATEMENT_MEMORY_MAX_BYTES));
        let locks = Locks::new(consensus.applied_watch());
        let roles = accounts.roles();
        let activity = Activity::new(consensus.raft().node_id());
        let threads = StatementThreads::new(memory, roles.clone(), activity.clone());
        let results = Pool::new(RESULTS_MAX_BYTES, roles.clone());
        let is_locked_out = {
            let (accounts, consensus) = (accounts.clone(), consensus.clone());
            move |user: &str| {
                let found = accounts.is_locked_out(&*consensus.local_view().state, user);
                found.unwrap_or(true)
            }
        };
        SqlService {
            accounts,
            catalog,
            planning,
            parser: Parser::new(threads.for_reading(LONG_TEXTS_MAX), roles.clone()),
            conversions: threads.for_reading(CONVERSIONS_MAX),
            responses: Responses::new(results.clone(), is_locked_out),
            results,
            stored_answers: stored_answers::StoredAnswers::default(),
            topics,
            jobs,
            buckets,
            contention: Contention::default(),
            streams: threads.for_streams(),
            threads: Arc::new(threads),
            activity,
            connections: connections::OwnConnections::new(),
            open: OpenTransactions::new(locks.clone(), spills.clone(), roles.clone()),
            spills,
            sessions: LockSessions::new(consensus.clone(), locks.clone(), roles),
            locks,
            consensus,
            metrics,
        }
    }

    /// Returns the threads for slow statements.
    pub(crate) fn threads(&self) -> Arc<StatementThreads> {
        Arc::clone(&self.threads)
    }

    /// Returns the large responses that clients have not read yet.
    pub fn responses(&self) -> &Responses {
        &self.responses
    }

    /// Returns the background jobs.
    pub fn jobs(&self) -> &JobService {
        &self.jobs
    }

    /// Returns the sessions with temporary tables. The node has to run
    /// [`TemporarySessions::run`].
    pub fn temporary(&self) -> &TemporarySessions {
        self.planning.temporary()
    }

    /// See [`Consensus::planned`].
    fn checked<T>(&self, result: sql::Result<T>) -> Result<T> {
        self.consensus.planned(result)
    }

    /// Returns the caller's account in this snapshot.
    fn account(&self, view: &View, caller: &Caller) -> Result<Arc<User>> {
        self.accounts.account(&*view.state, caller)?
    }
}

/// Turns a panic during the evaluation of a statement into INTERNAL_ERROR for that statement.
pub(crate) async fn catch_panic<T>(run: impl Future<Output = sql::Result<T>>) -> sql::Result<T> {
    // Only caches outlive the panic, and they are consistent after every step.
    let outcome = AssertUnwindSafe(run).catch_unwind().await;
    outcome.unwrap_or_else(|_| {
        let message = "the server failed while it ran the statement; nothing was changed";
        Err(Error::new(ErrorCode::InternalError, message).into())
    })
}

/// Returns INVALID_SQL.
fn invalid(message: &str) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_ends_one_statement() {
        let panics = async { panic!("a defect") };
        match catch_panic::<()>(panics).await {
            Err(sql::Failure::Refused(error)) => assert_eq!(error.code, ErrorCode::InternalError),
            other => panic!("{other:?}"),
        }
        assert!(catch_panic(async { Ok(1) }).await.is_ok());
    }
}
