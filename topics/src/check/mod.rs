//! Checks that the records of topics, groups and change logs agree with each other and with the
//! definitions. [`storage::check`] describes how rules work.

mod messages;
pub(crate) mod state;

use storage::Read;
use storage::keys::Kind;

pub use self::state::Definitions;
use self::state::State;
use crate::changes::check as changes;
use crate::groups::check as groups;
use crate::groups::children::check as children;
use crate::groups::history::check as history;
use crate::groups::queue::check as queues;
use crate::groups::steps::check as steps;
use crate::message_limits;

type Rule = fn(&State<'_>, &[u8], &[u8]) -> storage::Result<()>;

/// Returns the violations among the records of this crate. A sound state has none.
///
/// # Errors
/// If the state cannot be read.
pub fn state(read: &dyn Read, definitions: Definitions) -> storage::Result<Vec<String>> {
    let state = State::new(read, definitions)?;
    let mut violations = Vec::new();
    for kind in Kind::ALL {
        if let Some(rule) = rule(kind) {
            let check = |key: &[u8], value: &[u8]| rule(&state, key, value);
            violations.extend(storage::check::each(read, kind, check)?);
        }
    }
    Ok(violations)
}

/// Returns the rule for a kind of record, or none if another crate has it.
fn rule(kind: Kind) -> Option<Rule> {
    use Kind::*;
    Some(match kind {
        Meta => messages::last_owned,
        Message => messages::message,
        Tail => messages::tail,
        DeadLetter => messages::dead_letter,
        Group => groups::group,
        Cursor => groups::cursor,
        Segment => groups::segment,
        Lease => groups::lease,
        Deadline => groups::deadline,
        LeaseEnd => groups::lease_end,
        Queue => queues::queue,
        QueueIndex => queues::index_record,
        JobCopy => queues::job_copy,
        Step => steps::step,
        Cancel => steps::cancel,
        Child => children::record,
        Delivery => history::delivery,
        MessageLimit => message_limits::check_limit,
        MessageCount => message_limits::check_count,
        ChangeLog => changes::log,
        Change => changes::change,
        LastChange => changes::last_change,
        Counter | Namespace | Table | TableName | TableVersion | Topic | TopicName | User
        | Node | NodeNonce | IndexName | Audit | Job | Sequence | SequencePosition | File
        | Grant | Type | Row | Index | UniqueIndex | Search | Posting | Pending | RowTime
        | Schedule | Cron | CronTime | Idempotency | IdempotencyAge | Staged | BulkAudit
        | UserSettings | UserBytes | ByteLimit | LastDrop | FileUse | FileMove | FileCopy
        | FileGarbage => {
            return None;
        }
    })
}
