//! Statements about transactions.

/// The isolation levels, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    /// As in PostgreSQL, this is READ COMMITTED under another name.
    ReadUncommitted,
    /// Each statement sees the writes that were committed before it.
    ReadCommitted,
    /// Snapshot isolation: all statements see one state.
    #[default]
    RepeatableRead,
    /// Snapshot isolation, and the transaction commits only if its reads are unchanged.
    Serializable,
}

impl Isolation {
    /// Returns the level with this name.
    pub fn named(name: &str) -> Option<Isolation> {
        match name.to_ascii_lowercase().as_str() {
            "read uncommitted" => Some(Isolation::ReadUncommitted),
            "read committed" => Some(Isolation::ReadCommitted),
            "repeatable read" => Some(Isolation::RepeatableRead),
            "serializable" => Some(Isolation::Serializable),
            _ => None,
        }
    }

    /// Returns the name, as SHOW returns it.
    pub const fn name(self) -> &'static str {
        match self {
            Isolation::ReadUncommitted => "read uncommitted",
            Isolation::ReadCommitted => "read committed",
            Isolation::RepeatableRead => "repeatable read",
            Isolation::Serializable => "serializable",
        }
    }
}

/// The modes of a transaction. Those that the statement does not contain are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionModes {
    /// The isolation level.
    pub isolation: Option<Isolation>,
    /// True for READ ONLY, and false for READ WRITE. Only transactions of PostgreSQL clients can be
    /// READ ONLY.
    pub read_only: Option<bool>,
    /// True for DEFERRABLE, and false for NOT DEFERRABLE. This has no effect, because no
    /// transaction waits for others when it begins.
    pub deferrable: Option<bool>,
}
