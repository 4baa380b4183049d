//! Temporary tables, views and sequences. They are in a namespace that belongs to one session.

use serde::{Deserialize, Serialize};

/// The first id of temporary namespaces and tables. All others are counted from 1 and have lower
/// ids.
pub const FIRST_TEMPORARY_ID: u32 = (1 << 31) + (1 << 19);
/// Number of ids for temporary namespaces, and for temporary tables and views. The ids of dropped
/// namespaces and tables are reused. The limits on sessions and on their tables ensure that there
/// are always free ids.
pub const TEMPORARY_IDS: u32 = 1 << 19;

/// Returns true for the id of a temporary namespace, table or view.
pub fn is_temporary(id: u32) -> bool {
    id >= FIRST_TEMPORARY_ID
}

/// The session to which a temporary namespace belongs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemporarySession {
    /// Name of the client's user.
    pub user: String,
}

/// The effect of the end of a transaction on a temporary table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnCommit {
    /// Its rows are deleted.
    DeleteRows,
    /// It is dropped.
    Drop,
}
