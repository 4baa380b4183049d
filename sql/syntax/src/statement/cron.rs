//! CREATE, ALTER and DROP SCHEDULE.

use super::given::Given;
use crate::names::QualifiedName;

/// A CREATE, ALTER or DROP SCHEDULE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeSchedule {
    /// The schedule. Its namespace is that of its topic.
    pub name: QualifiedName,
    /// The kind of the statement: CREATE, ALTER or DROP.
    pub action: ScheduleAction,
    /// CREATE has at least CRON and PAYLOAD, ALTER at least one clause, and DROP none.
    pub clauses: ScheduleClauses,
}

/// The kinds of [`ChangeSchedule`], each with its own clauses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScheduleAction {
    /// CREATE SCHEDULE.
    Create {
        /// The topic after ON.
        topic: QualifiedName,
        /// IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER SCHEDULE.
    Alter {
        /// The topic after ON.
        topic: Option<QualifiedName>,
    },
    /// DROP SCHEDULE.
    Drop {
        /// The topic after ON.
        topic: Option<QualifiedName>,
        /// IF EXISTS.
        if_exists: bool,
    },
}

/// The clauses that define a schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleClauses {
    /// CRON.
    pub cron: Option<Given<String>>,
    /// TIME ZONE.
    pub time_zone: Option<Given<String>>,
    /// KEY. An empty text stands for no key.
    pub key: Option<Given<String>>,
    /// PAYLOAD.
    pub payload: Option<Given<String>>,
}

impl ScheduleClauses {
    /// Returns the values of the clauses that the statement has.
    pub fn values(&self) -> impl Iterator<Item = &Given<String>> {
        let all = [&self.cron, &self.time_zone, &self.key, &self.payload];
        all.into_iter().flatten()
    }
}

impl ChangeSchedule {
    /// Returns the kind of the statement, as metrics and the audit log spell it.
    pub fn kind(&self) -> &'static str {
        match self.action {
            ScheduleAction::Create { .. } => "CREATE SCHEDULE",
            ScheduleAction::Alter { .. } => "ALTER SCHEDULE",
            ScheduleAction::Drop { .. } => "DROP SCHEDULE",
        }
    }
}
