//! Removes the rows of tables with a TTL after they have expired.
//!
//! A row has expired when the time of the state has passed its expiry. Only log entries advance
//! that time, so without other writes the expired rows would stay visible. The leader therefore
//! proposes their removal as soon as the first row is due. After a jump of the clock it pauses,
//! because removed rows cannot be restored.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use sql::{ExpirySearch, Found, LeftTimes, NextExpiry};
use types::ids::{TableId, Term};
use types::outcome::Outcome;
use types::schema::Table;

use super::{JobService, PROPOSE_TIMEOUT};
use crate::limits::{EXPIRY_INTERVAL_MS, EXPIRY_PAUSE_MS, EXPIRY_RESTART_MS, RETENTION_PAUSE_MS};
use crate::requests::call::CallFailure;
use crate::state::consensus::stopping;
use crate::upkeep::driver::Task;

/// See [`EXPIRY_INTERVAL_MS`].
const INTERVAL: Duration = Duration::from_millis(EXPIRY_INTERVAL_MS);
/// See [`EXPIRY_PAUSE_MS`].
const PAUSE: Duration = Duration::from_millis(EXPIRY_PAUSE_MS);
/// Time between two searches that begin with the oldest row.
const RESTART: Duration = Duration::from_millis(EXPIRY_RESTART_MS);

/// The positions at which the searches for expired rows continue.
#[derive(Default)]
struct Places {
    /// The term in which these positions are valid.
    term: Term,
    /// Time at which the positions were last reset. `None` if they must be reset.
    restarted: Option<Instant>,
    /// [`ExpirySearch::reached`] of each table.
    reached: BTreeMap<TableId, Vec<u8>>,
    /// The searches for times without a row. Their positions are valid in every term.
    left: BTreeMap<TableId, LeftTimes>,
}

impl Places {
    /// Returns the position for the next search in a table. Resets all positions in a new term,
    /// because another leader may have written rows with earlier times.
    fn next(&mut self, table: TableId, term: Term) -> Vec<u8> {
        let is_over = |restarted: Instant| restarted.elapsed() >= RESTART;
        if term != self.term || self.restarted.is_none_or(is_over) {
            self.term = term;
            self.restarted = Some(Instant::now());
            self.reached.clear();
        }
        self.reached.get(&table).cloned().unwrap_or_default()
    }
}

impl JobService {
    /// Removes expired rows for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn remove_expired_rows(self, mut task: Task) {
        let (mut places, mut pause) = (Places::default(), INTERVAL);
        loop {
            task.pause(pause, |now| now.is_leader).await;
            let began = Instant::now();
            let next = self.expiry_round(&mut places, &mut task).await;
            let next = task.report(next);
            // Leave at least half of the time to other writes.
            pause = next.map_or(INTERVAL, |next| next.max(began.elapsed()));
        }
    }

    /// Removes some expired rows of each table. Returns the time until the next round is due.
    async fn expiry_round(
        &self,
        places: &mut Places,
        task: &mut Task,
    ) -> Result<Duration, CallFailure> {
        let state = self.consensus.local_view().state;
        let tables = self.consensus.stored(self.catalog.all_tables(&*state))?;
        // Each node removes the rows of tables in memory itself.
        let has_ttl = |table: &&Found<Table>| {
            table.record.ttl_seconds.is_some() && !table.record.is_relayed()
        };
        let mut next = INTERVAL;
        for table in tables.iter().filter(has_ttl) {
            let mut due = self.expire_some(table.record.id, places).await;
            if due.is_ok() && table.record.kind.has_owner() {
                match self.remove_left_times(table.record.id, places).await {
                    Ok(false) => {}
                    stepped => due = stepped.map(|_| Duration::ZERO),
                }
            }
            if let Err(CallFailure::NotLeader) = due {
                return due;
            }
            let span = tracing::warn_span!("expiry", table = table.record.qualified_name());
            if let Some(due) = span.in_scope(|| task.report(due)) {
                next = next.min(due);
            }
        }
        Ok(next)
    }

    /// Removes some times whose rows TRUNCATE or DROP USER has deleted. Returns false if the table
    /// has none.
    async fn remove_left_times(
        &self,
        id: TableId,
        places: &mut Places,
    ) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let from = places.left.get(&id).cloned().unwrap_or_default();
        let catalog = self.catalog.clone();
        let planned = self.planned(move |_| match catalog.table_by_id(&*view.state, id)? {
            Some(table) => from.step(&*view.state, &table.record),
            None => Ok(None),
        });
        let Some((plan, next)) = planned.await? else {
            places.left.remove(&id);
            return Ok(false);
        };
        if plan.writes {
            let envelope = plan.into_envelope(term);
            let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
            if !matches!(outcome, Outcome::Applied(_)) {
                return Ok(true);
            }
        }
        places.left.insert(id, next);
        Ok(true)
    }

    /// Removes some expired rows of a table. Returns the time until more rows expire.
    async fn expire_some(&self, id: TableId, places: &mut Places) -> Result<Duration, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let raft = self.consensus.raft();
        let now = raft.now().wall_time;
        // Check this after reading `now`, because the clock could jump in between.
        let pause = Duration::from_millis(RETENTION_PAUSE_MS);
        if raft.since_wall_jump().is_some_and(|since| since < pause) {
            // If the clock was set back, new rows have earlier times than rows that were already
            // removed.
            places.restarted = None;
            return Ok(INTERVAL);
        }
        let (planner, catalog) = (self.planner.clone(), self.catalog.clone());
        let from = places.next(id, term);
        let plan = move || {
            let table = catalog.table_by_id(&*view.state, id)?;
            let search = table.map(|table| planner.next_expiry(&view.state, &table, now, &from));
            search.transpose()
        };
        let planned = tokio::task::spawn_blocking(plan).await;
        let planned = planned.map_err(|_| stopping())?;
        let planned = self.consensus.planned(planned)?;
        // The table may have been dropped.
        let Some(ExpirySearch { next, reached }) = planned else {
            return Ok(INTERVAL);
        };
        match next {
            NextExpiry::Never => {
                places.reached.insert(id, reached);
                Ok(INTERVAL)
            }
            NextExpiry::At(time) => {
                places.reached.insert(id, reached);
                let until = u64::try_from(time.saturating_sub(now)).unwrap_or_default();
                Ok(Duration::from_micros(until).max(PAUSE))
            }
            NextExpiry::Now { plan, has_more } => {
                let envelope = plan.into_envelope(term);
                let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
                // If another write has changed one of the rows, the next round plans again.
                if let Outcome::Applied(_) = outcome {
                    places.reached.insert(id, reached);
                }
                Ok(if has_more { Duration::ZERO } else { PAUSE })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_restart_when_earlier_times_are_possible() {
        let mut places = Places::default();
        assert!(places.next(1, 5).is_empty());
        places.reached.insert(1, vec![7]);
        assert_eq!(places.next(1, 5), [7]);
        assert!(places.next(2, 5).is_empty(), "another table");
        assert!(places.next(1, 6).is_empty(), "another term");
        places.reached.insert(1, vec![7]);
        places.restarted = None;
        assert!(places.next(1, 6).is_empty(), "the clock jumped");
    }
}
