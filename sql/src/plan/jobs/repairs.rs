//! Plans the repairs that no statement waits for.
//!
//! The leader starts the job of each stale index, and catches up on the pending rows of the indexes
//! of texts. After an upgrade, it also searches the state once for what earlier releases may have
//! left: stale indexes without a mark, entries of indexes that do not exist, and scheduled messages
//! without a row. The state has the position of this search.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use storage::check::{Fields, under};
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, catalog, meta, rows};
use storage::{Direction, KeyRange, Pair, Read, Snapshot};
use types::command::{APPLY_VERSION, CatchUp, CommandKind};
use types::ids::{TableId, WallTimeUs};
use types::job::{Job, JobWork};
use types::schema::{Role, Staleness, Table};

use crate::limits::{CATCH_UP_BYTES, REPAIR_STEP_MAX};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::schema::{reindex, stale_indexes};
use crate::plan::unchanged::{apply_version, key_unchanged};

/// The kinds of keys that the search reads.
const SEARCHED: [Kind; 4] = [Kind::Table, Kind::Index, Kind::UniqueIndex, Kind::Schedule];

impl Planner {
    /// Plans an entry that gives the state this build's version of apply, unless it has that
    /// version. Statements are planned for the state's version, which only an entry can raise.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn raise_version(&self, read: &Arc<dyn Snapshot>, _: WallTimeUs) -> Result<Option<Plan>> {
        if apply_version(&**read)? >= APPLY_VERSION {
            return Ok(None);
        }
        let mut draft = Draft::default();
        draft.require_version(APPLY_VERSION);
        Ok(Some(draft.into_plan(Answer::done(""))?))
    }

    /// Plans the next repair. Returns `None` if there is none.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn next_repair(&self, read: &Arc<dyn Snapshot>, now: WallTimeUs) -> Result<Option<Plan>> {
        let context = Context::new(self, read, Session::new("", Role::System, now));
        let (tables, from) = (context.search_tables()?, position(&**read)?);
        let mut draft = Draft::default();
        if !start_rebuild(&context, &mut draft, &tables)? && !catch_up(&**read, &mut draft)? {
            if from == meta::ALL_REPAIRED {
                return Ok(None);
            }
            let next = search(&context, &mut draft, &tables, from)?;
            set_position(&**read, &mut draft, next)?;
        }
        Ok(Some(draft.into_plan(Answer::done(""))?))
    }
}

/// Lets the search read the scheduled messages of a table again, after a copy of the table that
/// may have left out rows.
pub(in crate::plan) fn revisit_schedules(
    read: &dyn Read,
    draft: &mut Draft,
    table: TableId,
) -> storage::Result<()> {
    let first = ScheduleKeys { table, topic: 0 }.pending(&[]);
    match position(read)? {
        not_begun if not_begun.is_empty() => Ok(()),
        next => set_position(read, draft, next.min(first.into())),
    }
}

fn position(read: &dyn Read) -> storage::Result<Vec<u8>> {
    let key = meta::repaired();
    match read.get(&key)? {
        Some(stored) => Ok(versioned(&key, &stored)?.1.to_vec()),
        None => Ok(Vec::new()),
    }
}

fn set_position(read: &dyn Read, draft: &mut Draft, next: Vec<u8>) -> storage::Result<()> {
    draft.expect([key_unchanged(read, meta::repaired().into())?]);
    draft.put(meta::repaired(), next);
    Ok(())
}

/// Updates the postings of some pending rows. Returns false if there are none.
fn catch_up(read: &dyn Read, draft: &mut Draft) -> storage::Result<bool> {
    let first = under(read, &Kind::Pending.prefix()).next().transpose()?;
    if first.is_some() {
        draft.command(CommandKind::CatchUp(CatchUp {
            bytes: CATCH_UP_BYTES,
        }));
    }
    Ok(first.is_some())
}

/// Starts the job of one stale index. Returns false if there is none that can start.
fn start_rebuild(
    context: &Context<'_>,
    draft: &mut Draft,
    tables: &[Found<Table>],
) -> Result<bool> {
    let mut idle = tables.iter().filter(|of| of.record.jobs().next().is_none());
    let Some((found, at)) = idle.find_map(|found| {
        let mut indexes = found.record.indexes.iter();
        Some((
            found,
            indexes.position(|of| of.staleness == Some(Staleness::Pending))?,
        ))
    }) else {
        return Ok(false);
    };
    let read = context.snapshot();
    if !super::has_room(
        &context.catalog().all_jobs(read)?,
        &JobWork::RebuildIndexes,
        "",
    ) {
        return Ok(false);
    }
    let mut table = Table::clone(&found.record);
    reindex::start_job(context, draft, &mut table, &[at])?;
    draft.expect([key_unchanged(
        read,
        catalog::counter(catalog::COUNTER_JOB).into(),
    )?]);
    draft.expect_unchanged(found);
    draft.put(found.key.clone(), json(&table));
    Ok(true)
}

/// Repairs the next records from the key `next` on. Returns the position after them.
fn search(
    context: &Context<'_>,
    draft: &mut Draft,
    tables: &[Found<Table>],
    mut next: Vec<u8>,
) -> Result<Vec<u8>> {
    let (read, storages) = (context.snapshot(), storages(context, tables)?);
    for _ in 0..REPAIR_STEP_MAX {
        let Some((kind, (key, stored))) = first_from(read, &next)? else {
            return Ok(meta::ALL_REPAIRED.to_vec());
        };
        next = [&key[..], &[0]].concat();
        let mut fields = Fields::of(&key);
        let id = fields.u32()?;
        if matches!(kind, Kind::Index | Kind::UniqueIndex) {
            let index = (fields.u32()?, kind == Kind::UniqueIndex);
            let entries = rows::index_prefix(kind, id, index.0);
            next = KeyRange::prefix(&entries).end.unwrap_or(next.into()).into();
            match storages.get(&id) {
                // A temporary table can get the id again.
                None => draft.expect([key_unchanged(read, catalog::table(id).into())?]),
                Some(Some(found))
                    if found
                        .record
                        .indexes
                        .iter()
                        .all(|of| (of.id, of.unique) != index) =>
                {
                    draft.expect_unchanged(found);
                }
                Some(_) => continue,
            }
            draft.delete_prefix(&entries);
        } else if let Some(found) = context.catalog().table_by_id(read, id)? {
            match kind {
                Kind::Table => mark_indexes(draft, &found),
                _ => cancel_without_row(read, draft, &found, (key, stored))?,
            }
        }
    }
    Ok(next)
}

/// Returns the first record of the searched kinds from a key on.
fn first_from(read: &dyn Read, from: &[u8]) -> storage::Result<Option<(Kind, Pair)>> {
    let mut kinds = SEARCHED;
    kinds.sort_by_key(|kind| kind.prefix());
    for kind in kinds {
        let mut range = KeyRange::prefix(&kind.prefix());
        range.start = range.start.max(from[..].into());
        if !range.is_empty()
            && let Some(pair) = read.scan(&range, Direction::Forward).next()
        {
            return Ok(Some((kind, pair?)));
        }
    }
    Ok(None)
}

/// Returns the storage ids in use, each with its table unless a job is still filling it.
fn storages<'t>(
    context: &Context<'_>,
    tables: &'t [Found<Table>],
) -> Result<BTreeMap<TableId, Option<&'t Found<Table>>>> {
    let mut storages = BTreeMap::new();
    for job in context.catalog().all_jobs(context.snapshot())? {
        storages.insert(Job::load_storage(job.record.id), None);
    }
    for found in tables {
        storages.insert(found.record.storage_id(), Some(found));
        storages.extend(found.record.rewrite.map(|of| (of.storage_id, None)));
    }
    Ok(storages)
}

fn mark_indexes(draft: &mut Draft, found: &Found<Table>) {
    let mut table = Table::clone(&found.record);
    for (at, index) in found.record.indexes.iter().enumerate() {
        if index.staleness.is_none() && stale_indexes::shows_definitions(&found.record, index) {
            stale_indexes::mark(draft, &mut table, at);
        }
    }
    if table.indexes != found.record.indexes {
        draft.expect_unchanged(found);
        draft.put(found.key.clone(), json(&table));
    }
}

fn cancel_without_row(
    read: &dyn Read,
    draft: &mut Draft,
    found: &Found<Table>,
    (key, stored): Pair,
) -> storage::Result<()> {
    let of_writer = || ScheduleKeys::split_writer(&key);
    let Some((_, row)) = ScheduleKeys::split_pending(&key).or_else(of_writer) else {
        return Ok(());
    };
    let row = [&rows::table_prefix(found.record.storage_id()), row].concat();
    if read.get(&row)?.is_none() {
        // A new row with this key replaces the record.
        draft.expect(unchanged(&key, versioned(&key, &stored)?.0));
        if let Some(due) = ScheduleKeys::due_of(&key, &stored) {
            draft.delete(due);
        }
        draft.delete(key);
    }
    Ok(())
}
