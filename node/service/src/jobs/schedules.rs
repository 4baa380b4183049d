//! Appends the messages of sources with DELIVER AT when they are due, and finds late ones. The
//! same loop fires the schedules of CREATE SCHEDULE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::catalog::corrupt;
use sql::{Catalog, DueMessages, DueSearch, Found};
use storage::keys::schedules::ScheduleKeys;
use storage::{Direction, KeyRange, Read};
use types::ids::{TableId, TopicId, WallTimeUs};
use types::outcome::Outcome;
use types::schema::{Table, Topic};

use super::{JobService, PROPOSE_TIMEOUT};
use crate::limits::DUE_INTERVAL_MS;
use crate::requests::call::CallFailure;
use crate::upkeep::driver::Task;
use crate::upkeep::logged::logged;

/// See [`DUE_INTERVAL_MS`].
const INTERVAL: Duration = Duration::from_millis(DUE_INTERVAL_MS);
/// Shortest time between two searches that begin with the earliest time.
const RESTART: Duration = Duration::from_millis(500);
/// Such a search reads all tombstones, so the next one waits this many times its length.
const RESTART_FACTOR: u32 = 20;

/// The progress of the searches for one table and one topic.
#[derive(Default)]
struct Place {
    /// See [`DueSearch::from`].
    from: Vec<u8>,
    /// See [`DueSearch::is_contended`].
    is_contended: bool,
    /// The time of the next search that begins with the earliest time.
    restart_at: Option<Instant>,
    /// True if the last attempt has failed, and the log says so already.
    has_failed: bool,
}

type Places = BTreeMap<(TableId, TopicId), Place>;

/// The delay of the messages that a table has scheduled for a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The name of the table, with its namespace.
    pub table: String,
    /// The name of the topic, with its namespace.
    pub topic: String,
    /// Time since the oldest waiting message became due. Zero if none is due.
    pub by: Duration,
}

/// Returns the delay of each schedule at the time `now`. It depends only on the state, so it is
/// also right if no leader appends messages.
///
/// Reads at most one key of each schedule, and the tombstones of appended messages before it.
///
/// # Errors
/// If the state cannot be read.
pub fn overdue(
    catalog: &Catalog,
    state: &dyn Read,
    now: WallTimeUs,
) -> storage::Result<Vec<Overdue>> {
    let mut all = Vec::new();
    for (table, topic) in schedules(catalog, state)? {
        let keys = ScheduleKeys {
            table: table.id,
            topic: topic.id,
        };
        let due = KeyRange::new(keys.due_prefix(), keys.due(now, &[]));
        let first = state.scan(&due, Direction::Forward).next().transpose()?;
        let since = match first {
            Some((key, _)) => {
                let split = keys.split_due(&key);
                split.map_err(|_| corrupt(&key, "invalid key"))?.0
            }
            None => now,
        };
        all.push(Overdue {
            table: table.qualified_name(),
            topic: topic.qualified_name(),
            by: Duration::from_micros(now.abs_diff(since)),
        });
    }
    Ok(all)
}

/// Returns the tables that have a source with DELIVER AT, each with its topic.
fn schedules(
    catalog: &Catalog,
    state: &dyn Read,
) -> storage::Result<Vec<(Arc<Table>, Arc<Topic>)>> {
    let mut schedules = Vec::new();
    let topics = catalog.all_topics(state)?;
    for Found { record: topic, .. } in topics.iter().filter(|of| of.record.has_queue_keys) {
        let is_scheduled = |table: &Found<Table>| {
            let mut routes = table.record.routes.iter();
            routes.any(|route| route.topic_id == topic.id && route.deliver_at.is_some())
        };
        for table in &topic.sources {
            if let Some(table) = catalog.table_by_id(state, *table)?.filter(is_scheduled) {
                schedules.push((table.record, Arc::clone(topic)));
            }
        }
    }
    Ok(schedules)
}

impl JobService {
    /// Appends scheduled messages for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn send_due_messages(self, mut task: Task) {
        let (mut places, mut pause) = (Places::new(), INTERVAL);
        loop {
            task.pause(pause, |now| now.ready_to_plan).await;
            let began = Instant::now();
            let has_sent = self.send_round(&mut places, &mut task).await;
            pause = match task.report(has_sent) {
                // Leave at least half of the time to other writes.
                Some(true) => began.elapsed().min(INTERVAL),
                _ => INTERVAL,
            };
        }
    }

    /// Proposes some messages of each schedule. Returns false if none was due.
    async fn send_round(&self, places: &mut Places, task: &mut Task) -> Result<bool, CallFailure> {
        let mut has_sent = match self.fire_schedules().await {
            Err(CallFailure::NotLeader) => return Err(CallFailure::NotLeader),
            fired => task.report(fired) == Some(true),
        };
        let mut known = std::mem::take(places);
        let all = schedules(&self.catalog, &*self.consensus.local_view().state);
        for (table, topic) in self.consensus.stored(all)? {
            let id = (table.id, topic.id);
            let place = places
                .entry(id)
                .or_insert(known.remove(&id).unwrap_or_default());
            match self.send_some(id, place).await {
                Ok(sent) => (has_sent, place.has_failed) = (has_sent || sent, false),
                Err(CallFailure::NotLeader) => return Err(CallFailure::NotLeader),
                Err(_) if place.has_failed => task.count_failure(),
                Err(failure) => {
                    let (table, topic) = id;
                    tracing::warn!(?failure, table, topic, "scheduled messages wait; retrying");
                    place.has_failed = true;
                    task.count_failure();
                }
            }
        }
        Ok(has_sent)
    }

    /// Proposes the first messages of a schedule that are due. Returns false if there are none.
    async fn send_some(
        &self,
        (table, topic): (TableId, TopicId),
        place: &mut Place,
    ) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let table = self.catalog.table_by_id(&*view.state, table);
        let Some(table) = self.consensus.stored(table)? else {
            return Ok(false);
        };
        let (began, record) = (Instant::now(), Arc::clone(&table.record));
        let restarts = place.restart_at.is_none_or(|at| at <= began);
        if restarts {
            place.from.clear();
        }
        let search = DueSearch {
            table,
            topic,
            now: self.consensus.raft().now().wall_time,
            from: place.from.clone(),
            is_contended: place.is_contended,
        };
        let plan = move |planner: &sql::Planner| planner.due_messages(&view.state, &search);
        let DueMessages {
            plan,
            reached,
            errors,
        } = self.planned(plan).await?;
        if restarts {
            place.restart_at = Some(began + RESTART.max(began.elapsed() * RESTART_FACTOR));
        }
        let Some(plan) = plan else {
            place.from = reached;
            return Ok(false);
        };
        let envelope = plan.into_envelope(term);
        let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
        place.is_contended = !matches!(outcome, Outcome::Applied(_));
        if place.is_contended {
            return Ok(true);
        }
        place.from = reached;
        if let Some(error) = errors.first() {
            tracing::warn!(
                table = record.qualified_name(),
                topic,
                errors = errors.len(),
                error = logged(error),
                "scheduled messages were sent without their KEY, WHERE or new columns"
            );
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::check::tests::rich::rich_state;

    #[test]
    fn a_schedule_is_as_overdue_as_its_oldest_message() {
        // The state has messages for 2100-01-01 and 2100-01-02, and sources without DELIVER AT.
        const FIRST: WallTimeUs = 4_102_444_800_000_000;
        let (state, catalog) = (rich_state(), Catalog::new());
        for (seconds, late) in [(-5, 0), (0, 0), (5, 5), (200_000, 200_000)] {
            let found = overdue(&catalog, &*state, FIRST + seconds * 1_000_000).unwrap();
            let expected = Overdue {
                table: "demo.child".to_owned(),
                topic: "demo.events".to_owned(),
                by: Duration::from_secs(late),
            };
            assert_eq!(found, [expected]);
        }
    }
}
