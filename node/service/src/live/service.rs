//! The parts that all subscriptions of a node share.

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use sql::Catalog;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use types::limits::STATEMENT_INLINE_STEPS;
use types::{Error, ErrorCode, Result};

use super::fan_out::FanOut;
use crate::auth::access::Accounts;
use crate::capacity::share::{Shares, Turns};
use crate::cluster::readiness::Readiness;
use crate::limits::{LIVE_MEMORY_MAX_BYTES, LIVE_READS_PER_USER_MAX, SUBSCRIPTIONS_MAX};
use crate::live::relay::Relay;
use crate::sql::{Planning, StatementThreads, catch_panic};
use crate::state::consensus::Consensus;

/// Number of renewals of change logs that a node asks for at once. All subscribers of a table
/// notice at the same time that one is due.
const RENEWALS_MAX: usize = 16;

/// Serves subscriptions to rows. Clones are cheap.
#[derive(Clone)]
pub struct LiveService(Arc<Shared>);

/// The contents of a [`LiveService`].
pub struct Shared {
    pub(super) consensus: Consensus,
    pub(super) accounts: Accounts,
    pub(super) catalog: Catalog,
    pub(super) planning: Planning,
    pub(super) readiness: Readiness,
    /// One slot for each subscription.
    pub(super) places: Shares<String>,
    /// One slot for each byte of events that are not sent yet.
    pub(super) memory: Shares<String>,
    pub(super) fan_out: FanOut,
    threads: StatementThreads,
    /// Keeps the subscriptions of one user from filling the queue of the serving threads.
    reads: Turns<String>,
    /// Limits the renewals of change logs that are in flight.
    renewals: Arc<Semaphore>,
}

impl std::ops::Deref for LiveService {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl LiveService {
    /// Creates the service. Slow conditions run on threads that give way to `statements`.
    pub(crate) fn new(
        consensus: Consensus,
        accounts: Accounts,
        catalog: Catalog,
        planning: Planning,
        readiness: Readiness,
        statements: &StatementThreads,
    ) -> LiveService {
        let roles = accounts.roles();
        LiveService(Arc::new(Shared {
            consensus,
            accounts,
            catalog,
            planning,
            readiness,
            places: Shares::of_users(SUBSCRIPTIONS_MAX, &roles),
            memory: Shares::of_users(LIVE_MEMORY_MAX_BYTES, &roles),
            fan_out: FanOut::default(),
            threads: statements.for_subscriptions(),
            reads: Turns::new(SUBSCRIPTIONS_MAX, LIVE_READS_PER_USER_MAX),
            renewals: Arc::new(Semaphore::new(RENEWALS_MAX)),
        }))
    }

    /// Returns the number of open subscriptions.
    pub fn subscriptions(&self) -> usize {
        self.places.taken()
    }

    /// Returns the rows in the memory of this node.
    pub(crate) fn relay(&self) -> &Relay {
        self.planning.relay()
    }

    /// Starts the tasks that get rows in memory from other nodes, and remove them.
    pub(crate) fn start_relay(&self) {
        tokio::spawn(self.relay().clone().keep_links());
        tokio::spawn(self.relay().clone().remove_rows(self.catalog.clone()));
    }

    /// Returns the permission to ask for a renewal, or none if there are enough in flight.
    pub(super) fn renewal_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.renewals).try_acquire_owned().ok()
    }

    /// Runs `work` in the user's turn: here if it is quick, and otherwise again on its own thread.
    /// It must have no side effects.
    pub(super) async fn evaluate<T: Send + 'static>(
        &self,
        user: &str,
        deadline: Instant,
        work: impl Fn() -> sql::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (service, user) = (self.clone(), user.to_owned());
        // A task of its own ends its turn even while the subscriber's client accepts no data.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let _turn = service.reads.turn(user.clone()).await;
            // All other tasks run once before the user's next subscriptions do.
            tokio::task::yield_now().await;
            if let Some(done) = briefly(STATEMENT_INLINE_STEPS, &work) {
                return Ok(done);
            }
            let work = catch_panic(async move { work() });
            Box::pin(service.threads.run(&user, deadline, work)).await
        });
        match task.join_next().await {
            Some(Ok(done)) => self.consensus.planned(done?),
            _ => Err(Error::new(
                ErrorCode::ClusterUnavailable,
                "the node is stopping",
            )),
        }
    }
}

/// Runs `work` on this thread. Returns none if it needs more than `steps` steps.
pub(super) fn briefly<T>(
    steps: usize,
    work: impl Fn() -> sql::Result<T>,
) -> Option<sql::Result<T>> {
    sql::work::briefly(steps, || catch_panic(async { work() }).now_or_never()).flatten()
}
