//! Estimates whether a large DELETE leaves so little that a copy of the rest is far cheaper.

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::{Direction, KeyRange, Snapshot};
use types::value::Value;

use super::eval::CompiledExpr;
use crate::limits::REMAINDER_MAX_BYTES;
use crate::tables::row_reader::RowReader;

/// The condition is evaluated for one of this many rows. A prime rarely matches a pattern in them.
const STRIDE: usize = 251;

/// Returns true if the rows that stay have less than half the bytes of the deleted rows' keys.
/// `ranges` are sorted, and contain all rows that match `condition`. Outside of them, this reads
/// no more than that half.
pub(super) fn is_small(
    read: &dyn Snapshot,
    reader: &RowReader,
    ranges: &[KeyRange],
    condition: &CompiledExpr,
) -> Result<bool> {
    let scan = |range: &KeyRange| read.scan(range, Direction::Forward);
    let (mut deleted, mut kept, mut matches) = (0, 0, false);
    for (at, pair) in ranges.iter().flat_map(scan).enumerate() {
        let (key, stored) = pair?;
        let (key_bytes, row_bytes) = (key.len(), stored.len());
        if at % STRIDE == 0 {
            work::step(STRIDE)?;
            matches = match reader.row(read, (key, stored))? {
                Some(row) => condition.eval(&[row.values])? == [Value::Boolean(true)],
                None => false,
            };
        }
        match matches {
            true => deleted += key_bytes,
            false => kept += key_bytes + row_bytes,
        }
        if kept > REMAINDER_MAX_BYTES {
            return Ok(false);
        }
    }
    let all = KeyRange::prefix(&reader.access.prefix());
    let starts = ranges.iter().filter_map(|range| range.end.clone());
    let ends = ranges.iter().map(|range| Some(range.start.clone()));
    for (start, end) in [all.start]
        .into_iter()
        .chain(starts)
        .zip(ends.chain([all.end]))
    {
        for pair in scan(&KeyRange { start, end }) {
            let (key, stored) = pair?;
            work::step(1)?;
            kept += key.len() + stored.len();
            if kept >= REMAINDER_MAX_BYTES.min(deleted / 2) {
                return Ok(false);
            }
        }
    }
    Ok(kept < deleted / 2)
}
