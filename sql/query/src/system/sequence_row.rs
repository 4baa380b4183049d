//! The only row of a sequence that a query reads as a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::datasource::TableProvider;
use sql_catalog::catalog::{Catalog, sequence_position};
use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::Read;
use types::sequence::Sequence;
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::rows::{Builder, Columns};

const COLUMNS: Columns = &[
    ("last_value", DataType::BigInt),
    ("log_cnt", DataType::BigInt),
    ("is_called", DataType::Boolean),
];

/// PostgreSQL writes this many numbers to its log in advance, and `log_cnt` counts those that are
/// left. Duet does not do this, and only imitates the values of the column.
const LOGGED_AHEAD: u64 = 32;

/// Returns a table with the state of a sequence in the snapshot.
///
/// # Errors
/// `PERMISSION_DENIED` if `system.sequences` does not show the sequence to the user.
pub fn table(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
    sequence: &Sequence,
) -> Result<Arc<dyn TableProvider>> {
    let permissions = Permissions::new(read, catalog, session);
    let owner = sequence
        .owner
        .map(|owner| catalog.table_by_id(read, owner.table_id));
    let visible = permissions.visible(Vec::from_iter(owner.transpose()?.flatten()))?;
    let visible: BTreeSet<_> = visible.iter().map(|found| found.record.id).collect();
    if !permissions.may_list_sequence(sequence, &visible) {
        let message = format!("permission denied for sequence {}", sequence.name);
        return Err(Error::new(ErrorCode::PermissionDenied, message).into());
    }
    let position = sequence_position(read, sequence)?;
    let taken = position.checked_sub(1);
    let left = taken.map_or(0, |taken| LOGGED_AHEAD - taken % (LOGGED_AHEAD + 1));
    let mut rows = Builder::new(COLUMNS);
    rows.rows.push(vec![
        sequence.number(position).map_or(Value::Null, Value::BigInt),
        Value::BigInt(left.cast_signed()),
        Value::Boolean(position > 0 || sequence.is_called),
    ]);
    let defect = |error: datafusion::common::DataFusionError| {
        Error::new(ErrorCode::InternalError, error.to_string())
    };
    Ok(Arc::new(rows.table().map_err(defect)?))
}
