//! `system.activity`: the running and slow statements and the open transactions of all nodes.

use serde::{Deserialize, Serialize};
use sql_catalog::catalog::Catalog;
use sql_catalog::purges::is_purged_since;
use sql_catalog::session::Session;
use sql_catalog::work;
use storage::Read;
use types::ids::{NodeId, WallTimeUs};
use types::schema::Role;
use types::value::{DataType, Value};

use super::SystemFacts;
use super::rows::{Builder, Columns, optional_number, optional_text};

pub(super) const ACTIVITY: Columns = &[
    ("pid", DataType::Int),
    ("node_id", DataType::BigInt),
    ("user_id", DataType::Text),
    ("client_addr", DataType::Text),
    ("state", DataType::Text),
    ("query", DataType::Text),
    ("started_at", DataType::Timestamp),
    ("duration_ms", DataType::BigInt),
    ("in_transaction", DataType::Boolean),
    ("rows_returned", DataType::BigInt),
    ("keys_read", DataType::BigInt),
];

/// An advisory lock that a client holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AdvisoryLockRow {
    /// The halves of a BIGINT, or the two INT.
    pub numbers: [u32; 2],
    /// True for two INT.
    pub is_pair: bool,
    /// The process id of the client.
    pub pid: i32,
    /// True for a shared lock.
    pub is_shared: bool,
    /// False while the client waits.
    pub is_granted: bool,
}

/// A row of `system.activity`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityRow {
    /// The argument for `pg_cancel_backend`. None for a statement that has finished.
    pub pid: Option<i32>,
    /// The node that runs the statement.
    pub node_id: NodeId,
    /// The user who logged in.
    pub user: String,
    /// The users whom the request names in EXECUTE AS USER.
    #[serde(default)]
    pub acts_as: Vec<String>,
    /// The client's address.
    pub ip: Option<String>,
    /// `active`, `idle in transaction`, `idle in transaction (aborted)` or `finished`.
    pub state: String,
    /// The text of the statement; for an idle transaction, that of its last one.
    pub query: String,
    /// The beginning of the statement, or of the idle transaction.
    pub started_at: WallTimeUs,
    /// The time since then, or the time that a finished statement took.
    pub duration_ms: u64,
    /// True if the statement belongs to an open transaction.
    pub in_transaction: bool,
    /// The rows that the request has returned or changed so far. None for an idle transaction.
    #[serde(default)]
    pub rows_returned: Option<u64>,
    /// The same for the keys that it has read, including those of hidden rows.
    #[serde(default)]
    pub keys_read: Option<u64>,
}

/// The statements that a session may see and cancel.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ActivityScope {
    /// Those of all users.
    All,
    /// Those of this user.
    User(String),
}

impl ActivityScope {
    /// Returns the scope of a session. Within EXECUTE AS USER, it is that of the other user.
    pub fn of(session: &Session<'_>) -> ActivityScope {
        match session.role >= Role::Dba && session.effective_user == session.user {
            true => ActivityScope::All,
            false => ActivityScope::User(session.effective_user.to_owned()),
        }
    }

    /// Returns true if the scope includes the statements of this user.
    pub fn includes(&self, user: &str) -> bool {
        match self {
            ActivityScope::All => true,
            ActivityScope::User(own) => own == user,
        }
    }
}

impl ActivityRow {
    /// Returns true if PURGE has erased one of the row's users since the row began.
    fn is_purged(&self, read: &dyn Read) -> storage::Result<bool> {
        for user in self.acts_as.iter().chain([&self.user]) {
            if is_purged_since(read, user, self.started_at)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Lists the activity that the session may see.
pub(super) fn activity(
    rows: Vec<ActivityRow>,
    read: &dyn Read,
    catalog: &Catalog,
    scope: &ActivityScope,
) -> storage::Result<Builder> {
    // Earlier statements belong to a dropped account with the same name.
    let since = match scope {
        ActivityScope::All => None,
        ActivityScope::User(name) => catalog.user(read, name)?.map(|user| user.record.created_at),
    };
    let number = |number: u64| Value::BigInt(i64::try_from(number).unwrap_or(i64::MAX));
    let mut table = Builder::new(ACTIVITY);
    for mut row in rows.into_iter().filter(|row| Some(row.started_at) >= since) {
        if row.is_purged(read)? {
            if row.pid.is_none() {
                continue;
            }
            // Keep the row, so that an administrator can still cancel its work.
            (row.query, row.ip) = (String::new(), None);
        }
        table.rows.push(vec![
            row.pid.map_or(Value::Null, Value::Int),
            number(row.node_id),
            Value::Text(row.user),
            optional_text(row.ip.as_deref()),
            Value::Text(row.state),
            Value::Text(row.query),
            Value::Timestamp(row.started_at),
            number(row.duration_ms),
            Value::Boolean(row.in_transaction),
            optional_number(row.rows_returned),
            optional_number(row.keys_read.filter(|_| *scope == ActivityScope::All)),
        ]);
    }
    Ok(table)
}

/// Asks the members for their activity. A statement that is only described gets no rows.
pub(super) fn ask(
    facts: &dyn SystemFacts,
    scope: &ActivityScope,
) -> types::Result<Vec<ActivityRow>> {
    work::long()?;
    match work::has_own_thread() {
        true => facts.activity(scope),
        false => Ok(Vec::new()),
    }
}
