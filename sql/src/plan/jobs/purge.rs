//! Plans the steps of DROP USER … PURGE (docs/adr/0056-purge.md).
//!
//! The job first removes the user's temporary tables and rows, because rows can still cause
//! messages. It then searches the kinds of keys that can hold the user's text, from the last kind
//! to the first, so that files go after the messages that refer to them. Nothing adds such text
//! meanwhile ([`storage::purges`]), so one pass is enough.
//!
//! Jobs share that pass. A step searches for all jobs that are at its position, and jobs wait at
//! the first position while a pass is running.

use std::sync::Arc;

use memchr::memmem::Finder;
use prost::Message;
use sql_catalog::catalog::{Found, corrupt, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::purges::ANYBODY;
use sql_catalog::session::Session;
use sql_catalog::unexpected::Reason;
use sql_catalog::user_types::UserTypes;
use sql_query::{RowAccess, SystemReason};
use storage::check::Fields;
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, catalog, rows};
use storage::{Direction, KeyRange, Read, Snapshot};
use types::command::{CommandKind, Purge};
use types::file::FileRecord;
use types::ids::WallTimeUs;
use types::job::{Job, JobState, JobWork};
use types::schema::Table;

use super::StepResult;
use crate::limits::{JOB_CHECK_ROWS, JOB_REWRITE_BYTES, JOB_STEP_BYTES, PURGE_STEP_MAX};
use crate::plan::accounts::owned;
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, json};
use crate::plan::messages::schedules::Pending;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// The way in which the search erases the records of a kind.
#[derive(Clone, Copy)]
enum Erasure {
    /// Apply decides about each record that mentions the name.
    ByApply,
    Schedule,
    RowTime,
    File,
    FileUse,
    Job,
}

/// Returns `None` for the kinds that the job need not search.
fn erasure(kind: Kind) -> Option<Erasure> {
    use Kind::*;
    match kind {
        Message | JobCopy | Change | Idempotency | Delivery | Child => Some(Erasure::ByApply),
        // Steps can outlive their message, and have the signals of other users than its author.
        Step | DeadLetter => Some(Erasure::ByApply),
        Schedule => Some(Erasure::Schedule),
        RowTime => Some(Erasure::RowTime),
        File => Some(Erasure::File),
        FileUse => Some(Erasure::FileUse),
        Job => Some(Erasure::Job),
        // These go with the rows, which are found by their owner.
        Row | Index | UniqueIndex | Search | Posting | Pending | UserBytes => None,
        // These go with their message or response. An item of a queue has the error of a nack.
        QueueIndex | Cancel | Segment | Lease | Deadline | IdempotencyAge => None,
        // Apply turns the copies of a removed file into garbage, which has only numbers.
        FileMove | FileCopy | FileGarbage => None,
        // The statement itself removes these.
        User | Grant | MessageLimit | MessageCount => None,
        // These have at most the name. A lock-out and the audit log must outlive the user.
        UserSettings | Audit | BulkAudit | Counter | LastChange | LastDrop => None,
        // The parts of a transaction are removed when it commits or fails.
        Staged => None,
        // Definitions belong to no user, except those of temporary tables, which are dropped.
        Namespace | Table | TableName | TableVersion | IndexName | Sequence | SequencePosition
        | Type | Topic | TopicName | Queue | ByteLimit => None,
        // An administrator writes a schedule, and its messages belong to no user.
        Cron | CronTime => None,
        // These have only numbers, and the names of nodes and groups.
        Meta | Node | NodeNonce | ChangeLog | Tail | Group | Cursor | LeaseEnd => None,
    }
}

/// Returns the kinds to search, in the order of the search.
fn searched() -> impl Iterator<Item = (Kind, Erasure)> {
    let kinds = Kind::ALL.into_iter().rev();
    kinds.filter_map(|kind| Some((kind, erasure(kind)?)))
}

/// Plans the step that begins at the key `next`.
pub(super) fn step(
    planner: &Planner,
    read: &Arc<dyn Snapshot>,
    user: &str,
    next: &[u8],
    now: WallTimeUs,
) -> Result<StepResult> {
    let types = UserTypes::new(read, planner.engine.catalog());
    let session = Session {
        effective_user: user,
        ..Session::of_server(now, &types)
    };
    let context = Context::new(planner, read, session);
    if let Some(found) = searched().find(|(kind, _)| Kind::of(next) == Some(*kind)) {
        return search_together(&context, user, found, next);
    }
    let mut result = StepResult {
        next: Some(Vec::new()),
        ..StepResult::default()
    };
    let catalog = context.catalog();
    for found in catalog.temporary_namespaces(&context.unexpected(Reason::Search))? {
        let namespace = &found.record;
        if namespace.session.as_ref().is_some_and(|of| of.user == user)
            && let Some(plan) = planner.drop_temporary_namespace(read, &namespace.name, now)?
        {
            result.draft.expect(plan.expectations);
            for kind in plan.commands.into_iter().filter_map(|of| of.kind) {
                result.draft.command(kind);
            }
            return Ok(result);
        }
    }
    for table in context.search_tables()? {
        let own = KeyRange::prefix(&rows::owner_prefix(table.record.storage_id(), Some(user)));
        if !table.record.kind.has_owner() || table.record.is_relayed() {
            continue;
        }
        let has_rows = has_keys(&**read, &own)?;
        if !has_rows && !has_pending_rows(&**read, &table.record, user)? {
            continue;
        }
        if table.record.rewrite.is_some() {
            // That job would bring back the rows that it has already copied.
            result.waits = true;
        } else if has_rows && table.record.indexes.iter().any(|index| index.all_owners) {
            return remove_some(&context, &table, own, next);
        } else {
            result.draft.expect_unchanged(&table);
            owned::remove_ranges(&context, &mut result.draft, &table.record, user)?;
        }
        return Ok(result);
    }
    result.next = searched()
        .next()
        .map(|(kind, _)| kind.prefix())
        .map(Into::into);
    Ok(result)
}

/// Returns true if an index may still have the words of rows that the user has deleted.
fn has_pending_rows(read: &dyn Read, table: &Table, user: &str) -> storage::Result<bool> {
    for index in table.indexes.iter().filter(|index| index.is_filled) {
        let own = rows::index_owner_prefix(Kind::Pending, table.storage_id(), index.id, Some(user));
        if has_keys(read, &KeyRange::prefix(&own))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_keys(read: &dyn Read, range: &KeyRange) -> storage::Result<bool> {
    let first = read.scan(range, Direction::Forward).next();
    Ok(first.transpose()?.is_some())
}

/// Removes rows one by one and without messages, because an index covers all owners. Begins at
/// `next`, so that it does not read the tombstones of earlier steps.
fn remove_some(
    context: &Context<'_>,
    table: &Found<Table>,
    mut range: KeyRange,
    next: &[u8],
) -> Result<StepResult> {
    if range.contains(next) {
        range.start = next[..].into();
    }
    let (read, reason) = (context.snapshot(), SystemReason::Job);
    let reader = RowAccess::for_system(reason, &*table.record, None).with_expired();
    // After the last row, the next step searches from the beginning.
    let (mut changes, mut bytes, mut next) = (Vec::new(), 0, Vec::new());
    for pair in read.scan(&range, Direction::Forward) {
        let (key, stored) = pair?;
        if changes.len() == PURGE_STEP_MAX || bytes >= JOB_REWRITE_BYTES {
            next = key;
            break;
        }
        bytes += stored.len();
        let row = reader.get(read, &key)?;
        changes.extend(row.map(|before| RowChange::Expire { before }));
    }
    let mut writer = RowWriter::unchecked(context, table, reason)?;
    writer.write(&changes)?;
    Ok(StepResult {
        rows: changes.len() as u64,
        draft: writer.draft,
        next: Some(next),
        ..StepResult::default()
    })
}

/// Plans a step of the search, which also moves the other purges at this position. Each job
/// searches the last kind alone, because the entry that ends a job stores its response.
fn search_together(
    context: &Context<'_>,
    user: &str,
    (kind, erasure): (Kind, Erasure),
    next: &[u8],
) -> Result<StepResult> {
    let is_shared =
        |at: &[u8]| searched().any(|(of, _)| of > Kind::Job && Kind::of(at) == Some(of));
    let is_first = searched().next().is_some_and(|(of, _)| of.prefix() == next);
    let jobs = (context.catalog()).all_jobs(&context.unexpected(Reason::Search))?;
    let (mut users, mut companions) = (vec![user], Vec::new());
    for job in &jobs {
        if let JobWork::Purge { user: other } = &job.record.work
            && let JobState::Running { next: at } = &job.record.state
            && other != user
            && is_shared(at)
        {
            if at == next {
                users.push(other);
                companions.push(job);
            } else if is_first {
                return Ok(StepResult {
                    waits: true,
                    ..StepResult::default()
                });
            }
        }
    }
    let mut result = search(context, &users, (kind, erasure), next)?;
    let Some(next) = &result.next else {
        let now = context.session.now.to_be_bytes().to_vec();
        result.draft.put(catalog::dropped_user(user), now);
        owned::void_relayed(context, &mut result.draft, user)?;
        return Ok(result);
    };
    for found in companions {
        let mut job = Job::clone(&found.record);
        job.state = JobState::Running { next: next.clone() };
        job.rows_done += result.rows;
        job.updated_at = context.session.now;
        result.draft.expect_unchanged(found);
        result.draft.put(found.key.clone(), json(&job));
    }
    Ok(result)
}

/// Searches the next records of a kind.
fn search(
    context: &Context<'_>,
    users: &[&str],
    (kind, erasure): (Kind, Erasure),
    next: &[u8],
) -> Result<StepResult> {
    let read = context.unexpected(Reason::Search);
    let range = KeyRange {
        start: next[..].into(),
        ..KeyRange::prefix(&kind.prefix())
    };
    let following = searched().find(|(other, _)| *other < kind);
    let mut result = StepResult {
        next: following.map(|(kind, _)| kind.prefix()).map(Into::into),
        ..StepResult::default()
    };
    let anybody = (kind == Kind::Idempotency).then_some(ANYBODY);
    let mut names: Vec<_> = (users.iter().copied().chain(anybody))
        .map(|user| (user, spellings(user), Vec::new()))
        .collect();
    let (mut found, mut bytes) = (0, 0);
    for (seen, pair) in read.scan(&range, Direction::Forward).enumerate() {
        let (key, stored) = pair?;
        if found >= PURGE_STEP_MAX || seen == JOB_CHECK_ROWS || bytes >= JOB_STEP_BYTES {
            result.next = Some(key);
            break;
        }
        result.rows += 1;
        bytes += key.len() + stored.len();
        let is_mentioned = |name: &Finder<'_>| name.find(&key).or(name.find(&stored)).is_some();
        for (user, spellings, keys) in &mut names {
            let draft = &mut result.draft;
            match erasure {
                Erasure::Job => erase_job((context, draft), user, key.clone(), &stored)?,
                _ if !spellings.iter().any(is_mentioned) => continue,
                Erasure::ByApply => keys.push(key.clone().into()),
                _ => delete_own((&read, draft), user, erasure, key.clone(), &stored)?,
            }
            found += 1;
        }
    }
    for (user, _, keys) in names {
        if !keys.is_empty() {
            let user = user.to_owned();
            let purge = CommandKind::Purge(Purge { user, keys });
            result.draft.command(purge);
        }
    }
    Ok(result)
}

/// Returns finders for a name, and for its form in JSON if that has escapes.
fn spellings(user: &str) -> Vec<Finder<'static>> {
    let in_json = serde_json::Value::from(user).to_string();
    let escaped = Some(in_json.as_str()).filter(|text| !text.contains(user));
    let all = escaped.into_iter().chain([user]);
    all.map(|text| Finder::new(text).into_owned()).collect()
}

/// Deletes a record if it belongs to the user.
fn delete_own(
    (read, draft): (&dyn Read, &mut Draft),
    user: &str,
    erasure: Erasure,
    key: Vec<u8>,
    stored: &[u8],
) -> storage::Result<()> {
    let damaged = |error: &dyn std::fmt::Display| corrupt(&key, &error.to_string());
    let prefix = rows::owner_prefix(0, Some(user));
    let owner = &prefix[rows::table_prefix(0).len()..];
    let is_own = match erasure {
        Erasure::ByApply | Erasure::Job => false,
        Erasure::RowTime => {
            let (_, row) = rows::split_row_time(&key).map_err(|error| damaged(&error))?;
            row.starts_with(owner)
        }
        Erasure::FileUse => {
            let (_, holder) = catalog::split_file_use(&key).map_err(|error| damaged(&error))?;
            rows::split_row(holder).is_ok_and(|(_, of, _)| of.as_deref() == Some(user))
        }
        // The row stays, so its message is sent without a writer.
        Erasure::Schedule if ScheduleKeys::split_writer(&key).is_some() => {
            let (version, writer) = versioned(&key, stored)?;
            let is_own = writer == user.as_bytes();
            draft.expect(unchanged(&key, version).filter(|_| is_own));
            is_own
        }
        Erasure::Schedule => {
            let mut fields = Fields::of(&key);
            let (table, topic) = (fields.u32()?, fields.u32()?);
            let keys = ScheduleKeys { table, topic };
            let row = match keys.split_due(&key) {
                Ok((_, row)) => row,
                Err(_) => key.get(keys.due_prefix().len()..).unwrap_or_default(),
            };
            let is_own = row.starts_with(owner);
            // Both keys of a scheduled message must go in one commit.
            if is_own && let Some(pending) = Pending::load(read, keys, row)? {
                draft.delete(keys.pending(row));
                draft.delete(keys.due(pending.due_at, row));
            }
            is_own
        }
        Erasure::File => {
            let file = FileRecord::decode(versioned(&key, stored)?.1);
            file.map_err(|error| damaged(&error))?.owner.as_deref() == Some(user)
        }
    };
    if is_own {
        draft.delete(key);
    }
    Ok(())
}

/// Deletes a finished job of the user. The error of another job can quote a row without naming its
/// owner, so its text goes too, unless its table has no owners.
fn erase_job(
    (context, draft): (&Context<'_>, &mut Draft),
    user: &str,
    key: Vec<u8>,
    stored: &[u8],
) -> storage::Result<()> {
    let (version, record) = versioned(&key, stored)?;
    let mut job: Job =
        serde_json::from_slice(record).map_err(|error| corrupt(&key, &error.to_string()))?;
    if job.started_by == user && !job.is_running() {
        draft.delete(key);
        return Ok(());
    }
    let read = context.unexpected(Reason::Search);
    let table = context.catalog().table_by_id(&read, job.table_id)?;
    let failure = match &mut job.work {
        JobWork::EveryUser(work) => work.failure.as_mut(),
        _ => None,
    };
    if table.is_none_or(|of| of.record.kind.has_owner() || of.record.is_temporary())
        && failure.unwrap_or(&mut job.state).erase_texts()
    {
        draft.expect(unchanged(&key, version));
        draft.put(key, json(&job));
    }
    Ok(())
}
