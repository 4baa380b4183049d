//! Checks that the catalog is whole, and that indexes, schedules and constraints agree with the
//! rows. [`storage::check`] describes how rules work.
//!
//! Only the definitions are kept in memory. Each row and index entry is checked with lookups.

mod cron;
mod objects;
mod rows;
mod state;
mod tables;
mod user_bytes;

use std::sync::Arc;

use sql_catalog::failure::{Failure, Result};
use storage::Snapshot;
use storage::check::violation;
use storage::keys::Kind;

use self::state::State;
use crate::plan::Planner;

type Rule = fn(&State<'_>, &[u8], &[u8]) -> Result<()>;

/// Returns the violations among the records that the planner writes. A sound state has none. Any
/// planner can check any state, because its caches are not used.
///
/// # Errors
/// If the state cannot be read.
pub fn state(planner: &Planner, read: &Arc<dyn Snapshot>) -> storage::Result<Vec<String>> {
    let state = State::new(planner, read)?;
    let mut violations = Vec::new();
    for kind in Kind::ALL {
        let Some(rule) = rule(kind) else { continue };
        let check = |key: &[u8], value: &[u8]| {
            rule(&state, key, value).map_err(|failure| match failure {
                Failure::Storage(error) => error,
                Failure::Refused(error) => violation(error.message),
            })
        };
        violations.extend(storage::check::each(&**read, kind, check)?);
    }
    violations.extend(storage::search::check(&**read)?);
    Ok(violations)
}

/// Returns the rule for a kind of record, or none if another crate has it.
fn rule(kind: Kind) -> Option<Rule> {
    use Kind::*;
    Some(match kind {
        Counter => objects::counter,
        Namespace => objects::namespace,
        Topic => objects::topic,
        TopicName => objects::topic_name,
        User => objects::user,
        UserSettings => objects::user_settings,
        LastDrop => objects::last_drop,
        Audit | BulkAudit => objects::audit,
        Job => objects::job,
        Sequence => objects::sequence,
        SequencePosition => objects::sequence_position,
        File => objects::file,
        Grant => objects::grant,
        Type => objects::user_type,
        Table => tables::table,
        TableName => tables::table_name,
        TableVersion => tables::table_version,
        IndexName => tables::index_name,
        Row => rows::row,
        Index | UniqueIndex | Search | Pending => rows::index_entry,
        RowTime => rows::row_time,
        Schedule => rows::schedule,
        Cron => cron::definition,
        CronTime => cron::time,
        UserBytes => user_bytes::record,
        ByteLimit => user_bytes::limit,
        Meta | Node | NodeNonce | ChangeLog | Change | LastChange | Message | Tail | DeadLetter
        | JobCopy | Group | Cursor | Segment | Lease | Deadline | LeaseEnd | Queue | QueueIndex
        | Step | Cancel | MessageLimit | MessageCount | Idempotency | IdempotencyAge | Staged
        | Delivery | FileUse | FileMove | FileCopy | FileGarbage | Child | Posting => {
            return None;
        }
    })
}
