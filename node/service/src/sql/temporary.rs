//! The temporary tables of PostgreSQL clients.
//!
//! They are replicated tables in a namespace that belongs to the client's session, so they outlive
//! the leader, and every node can read them. The node with the client's connection asks for the
//! namespace before the first temporary table, and then names it in each call.
//!
//! That node also tells the leader regularly that the client is still connected. The leader drops
//! the namespaces of all other sessions. A new leader has not heard of any session yet, so it waits
//! before it drops anything.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sql::{Catalog, Found, Plan, Planner};
use tokio::sync::Mutex as AsyncMutex;
use types::command::Envelope;
use types::ids::{LogIndex, Term};
use types::limits::TEMPORARY_SESSION_INTERVAL_MS;
use types::outcome::{Outcome, Rejection};
use types::schema::Namespace;
use types::{ErrorCode, Result, SqlState};

use crate::limits::{REPLAN_MAX, TEMPORARY_SESSION_SILENCE_MAX_MS};
use crate::requests::call::{Call, CallFailure};
use crate::state::consensus::{Consensus, View, stopping, too_late};
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// Start of the error message for a session whose temporary tables were dropped.
const TABLES_LOST: &str = "terminating connection: its temporary tables are lost";

/// Interval at which the leader looks for sessions that have ended.
const INTERVAL: Duration = Duration::from_millis(TEMPORARY_SESSION_INTERVAL_MS);
/// See [`TEMPORARY_SESSION_SILENCE_MAX_MS`].
const SILENCE_MAX: Duration = Duration::from_millis(TEMPORARY_SESSION_SILENCE_MAX_MS);

/// The sessions with temporary tables. Clones are cheap.
#[derive(Clone)]
pub struct TemporarySessions {
    consensus: Consensus,
    catalog: Catalog,
    planner: Arc<Planner>,
    heard: Arc<Mutex<Heard>>,
    /// Held while a namespace is created, because each of them takes a free id.
    creating: Arc<AsyncMutex<()>>,
}

/// The times at which the leader has last heard of sessions.
#[derive(Default)]
struct Heard {
    /// The term in which these times are valid.
    term: Term,
    /// Time of the last check.
    checked: Option<Instant>,
    /// The times, by the names of the namespaces.
    at: HashMap<String, Instant>,
}

impl Heard {
    /// Returns the sessions that have been silent for too long. `all` are the existing ones. The
    /// silence of a session begins when this leader first sees it, or when this process has been
    /// paused, because it could not hear of sessions then.
    fn silent(&mut self, term: Term, all: &BTreeSet<String>, now: Instant) -> Vec<String> {
        let last = self.checked.replace(now).unwrap_or(now);
        let was_paused = now.saturating_duration_since(last) >= SILENCE_MAX / 2;
        if self.term != term || was_paused {
            self.term = term;
            self.at.clear();
        }
        self.at.retain(|name, _| all.contains(name));
        let is_silent = |name: &&String| {
            let heard = *self.at.entry((*name).clone()).or_insert(now);
            now.saturating_duration_since(heard) >= SILENCE_MAX
        };
        all.iter().filter(is_silent).cloned().collect()
    }
}

/// Returns true if dropping the tables of other sessions would fail for the same reason.
fn concerns_all(failure: &CallFailure) -> bool {
    match failure {
        CallFailure::Error(error) => matches!(
            error.code,
            ErrorCode::ClusterUnavailable | ErrorCode::DiskFull | ErrorCode::Overloaded
        ),
        CallFailure::NotLeader | CallFailure::Lost(_) => true,
    }
}

impl TemporarySessions {
    /// Creates a service that reads and changes the sessions in the replicated state. `planner`
    /// plans the changes of their namespaces.
    pub fn new(consensus: Consensus, catalog: Catalog, planner: Arc<Planner>) -> TemporarySessions {
        TemporarySessions {
            consensus,
            catalog,
            planner,
            heard: Arc::default(),
            creating: Arc::default(),
        }
    }

    /// Drops the tables of sessions that have ended, for as long as the node runs. Does nothing on
    /// a follower.
    pub(crate) async fn run(self, mut task: Task) {
        loop {
            let now = task.pause(INTERVAL, |now| now.is_leader).await;
            let dropped = self.drop_silent(now.term, &task).await;
            task.report(dropped);
        }
    }

    async fn drop_silent(&self, term: Term, task: &Task) -> Result<(), CallFailure> {
        let state = self.consensus.local_view().state;
        let all = self.catalog.temporary_namespaces(&*state);
        let all = self.consensus.stored(all)?.into_iter();
        let all: BTreeSet<String> = all.map(|found| found.record.name.clone()).collect();
        let silent = self.heard.lock().silent(term, &all, Instant::now());
        for name in silent {
            match self.end(&name, Instant::now() + PROPOSE_TIMEOUT).await {
                Err(failure) if !concerns_all(&failure) => {
                    task.count_failure();
                    tracing::warn!(
                        session = %name,
                        ?failure,
                        "cannot drop temporary tables; trying again later"
                    );
                }
                ended => ended?,
            }
        }
        Ok(())
    }

    /// Creates the namespace of a new session. Returns its name, and the log index from which on it
    /// exists.
    pub async fn begin(&self, call: &Call) -> Result<(String, LogIndex), CallFailure> {
        let creating = tokio::time::timeout_at(call.deadline.at().into(), self.creating.lock());
        let _creating = creating.await.map_err(|_| {
            too_late("timed out while other sessions were creating their first temporary table")
        })?;
        let user = call.caller()?.user.as_str();
        for _ in 0..REPLAN_MAX {
            let (view, term) = self.consensus.planning_view_for(call).await?;
            let now = self.consensus.raft().now().wall_time;
            let planned =
                self.planner
                    .create_temporary_namespace(&*view.state, view.index, user, now);
            let (name, plan) = self.consensus.planned(planned)?;
            let applied = self.propose(plan, (term, user), call.deadline.at()).await?;
            if let Some(index) = applied {
                self.heard.lock().at.insert(name.clone(), Instant::now());
                return Ok((name, index));
            }
        }
        let message = "could not create a temporary table because of concurrent writes";
        Err(CallFailure::new(ErrorCode::WriteConflict, message))
    }

    /// Records that the client of a session is connected.
    ///
    /// # Errors
    /// WRITE_CONFLICT with SQLSTATE 57P01 if the namespace does not exist any more.
    pub fn keep(&self, view: &View, name: &str, call: &Call) -> Result<()> {
        self.find(view, name, &call.caller()?.user)?;
        self.heard.lock().at.insert(name.to_owned(), Instant::now());
        Ok(())
    }

    /// Drops the tables of a session and its namespace.
    pub async fn end(&self, name: &str, deadline: Instant) -> Result<(), CallFailure> {
        for _ in 0..REPLAN_MAX {
            let (view, term) = self.consensus.planning_view(deadline).await?;
            let now = self.consensus.raft().now().wall_time;
            let (planner, name) = (Arc::clone(&self.planner), name.to_owned());
            let plan = move || planner.drop_temporary_namespace(&view.state, &name, now);
            let planned = tokio::task::spawn_blocking(plan).await;
            let planned = planned.map_err(|_| stopping())?;
            let Some(plan) = self.consensus.planned(planned)? else {
                return Ok(());
            };
            let applied = self.propose(plan, (term, ""), deadline).await?;
            if applied.is_some() {
                return Ok(());
            }
        }
        let message = "could not drop temporary tables because of concurrent writes";
        Err(CallFailure::new(ErrorCode::WriteConflict, message))
    }

    /// Proposes a plan. Returns the log index, or none if the plan is outdated.
    async fn propose(
        &self,
        plan: Plan,
        (term, actor): (Term, &str),
        deadline: Instant,
    ) -> Result<Option<LogIndex>, CallFailure> {
        let envelope = Envelope {
            term,
            actor: actor.to_owned(),
            expectations: plan.expectations,
            commands: plan.commands,
            ..Envelope::default()
        };
        match self.consensus.propose(envelope, deadline).await? {
            (index, Outcome::Applied(_)) => Ok(Some(index)),
            (_, Outcome::Rejected(Rejection::Refused { error, .. })) => Err(error.into()),
            _ => Ok(None),
        }
    }

    /// Returns the namespace of a session of this user.
    ///
    /// # Errors
    /// WRITE_CONFLICT with SQLSTATE 57P01 if it does not exist any more.
    fn find(&self, view: &View, name: &str, user: &str) -> Result<Found<Namespace>> {
        let found = self.catalog.namespace(&*view.state, name);
        let found = self.consensus.stored(found)?.filter(|found| {
            let session = found.record.session.as_ref();
            session.is_some_and(|session| session.user == user)
        });
        found.ok_or_else(|| {
            let message =
                format!("{TABLES_LOST}, because the leader had no contact with it for too long");
            SqlState::SessionEnded.error(ErrorCode::WriteConflict, message)
        })
    }

    /// Returns the namespace with the temporary tables of the call's session, if it has some. If
    /// the call belongs to an open transaction, `view` must be the latest state and not the
    /// snapshot of the transaction.
    ///
    /// # Errors
    /// WRITE_CONFLICT with SQLSTATE 57P01 if the tables were dropped. The names of the statement
    /// would then mean other tables.
    pub fn of_call(&self, view: &View, call: &Call) -> Result<Option<Arc<Found<Namespace>>>> {
        let Some(name) = &call.session.temporary else {
            return Ok(None);
        };
        let found = self.find(view, name, &call.caller()?.user)?;
        Ok(Some(Arc::new(found)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks for silent sessions `a` and `b` until one is found. Returns the time that this takes.
    fn find(heard: &mut Heard, term: Term, start: Instant) -> (Duration, Vec<String>) {
        let all = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        let mut waited = Duration::ZERO;
        loop {
            let silent = heard.silent(term, &all, start + waited);
            if !silent.is_empty() {
                return (waited, silent);
            }
            waited += INTERVAL;
        }
    }

    #[test]
    fn the_failure_of_one_session_does_not_affect_others() {
        for code in [ErrorCode::WriteConflict, ErrorCode::DeadlineExceeded] {
            assert!(!concerns_all(&CallFailure::new(code, "failed")), "{code}");
        }
        let unavailable = CallFailure::new(ErrorCode::ClusterUnavailable, "no leader");
        assert!(concerns_all(&unavailable) && concerns_all(&CallFailure::NotLeader));
    }

    #[test]
    fn a_new_leader_gives_all_sessions_time_to_report() {
        let (mut heard, start) = (Heard::default(), Instant::now());
        let (a, b) = ("a".to_owned(), "b".to_owned());
        heard.term = 1;
        heard.at.insert(b.clone(), start + INTERVAL);
        assert_eq!(find(&mut heard, 1, start), (SILENCE_MAX, vec![a.clone()]));
        let later = start + SILENCE_MAX;
        let both = vec![a, b];
        assert_eq!(find(&mut heard, 2, later), (SILENCE_MAX, both.clone()));
        let after_pause = later + 3 * SILENCE_MAX;
        assert_eq!(find(&mut heard, 2, after_pause), (SILENCE_MAX, both));
    }
}
