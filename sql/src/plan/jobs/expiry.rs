//! Removes the rows of tables with a TTL after they have expired.
//!
//! Readers do not see expired rows ([`sql_query::RowReader`]), so their removal only frees space.
//! It sends no messages. The write time of each row is also stored under a key of its own. These
//! keys sort by time, so a search reads only the oldest ones. A time without a row is removed when
//! it is due, unless `left_times.rs` has removed it earlier.
//!
//! RocksDB keeps the tombstones of removed times until compaction, and a search reads all of them.
//! Each search therefore begins where the one before it ended.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_query::{RowAccess, StoredRow, SystemReason, corrupt};
use storage::keys::rows as keys;
use storage::{Direction, Snapshot};
use types::ErrorCode;
use types::ids::WallTimeUs;
use types::limits::TRANSACTION_MAX_MS;
use types::row;
use types::schema::Table;

use super::left_times::all_times;
use crate::limits::{EXPIRED_ROWS_AT_ONCE_MAX, EXPIRED_ROWS_AT_ONCE_MAX_BYTES};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan};
use crate::plan::expected::Lookups;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// Longest time between the planning and the commit of a row: a transaction can be open for
/// [`TRANSACTION_MAX_MS`], and its COMMIT can take as long again.
const COMMITTED_LATE_MAX_US: i64 = 2 * 1_000 * TRANSACTION_MAX_MS.cast_signed();

/// The result of a search for expired rows.
#[derive(Debug)]
pub struct ExpirySearch {
    /// The next work of the leader for this table.
    pub next: NextExpiry,
    /// The key at which the next search can begin after this work is done.
    pub reached: Vec<u8>,
}

/// The work of the leader for the rows of a table with a TTL.
#[derive(Debug)]
pub enum NextExpiry {
    /// Rows have expired.
    Now {
        /// Removes the oldest expired rows.
        plan: Box<Plan>,
        /// True if more expired rows are left.
        has_more: bool,
    },
    /// The next row expires at this time.
    At(WallTimeUs),
    /// The table has no rows that expire.
    Never,
}

/// The stored time of a row that has expired.
struct Due {
    key: Vec<u8>,
    /// The row. `None` if it was deleted or written again.
    row: Option<StoredRow>,
}

impl Planner {
    /// Plans the removal of the rows of a table that have expired at `now`. `from` is
    /// [`ExpirySearch::reached`] of the search before, or empty to search from the beginning.
    ///
    /// A search that begins at `from` misses rows with earlier times. There are such rows if a
    /// transaction was open for longer than the TTL, or if the wall time went back: they have
    /// already expired when they are committed. The caller must therefore sometimes search from the
    /// beginning.
    ///
    /// # Errors
    /// [`Failure::Refused`] if the definition of the table is invalid.
    pub fn next_expiry(
        &self,
        read: &Arc<dyn Snapshot>,
        table: &Found<Table>,
        now: WallTimeUs,
        from: &[u8],
    ) -> Result<ExpirySearch> {
        // The job that rewrites the table leaves out expired rows.
        let oldest = table.record.oldest_write(now);
        let Some(oldest) = oldest.filter(|_| table.record.rewrite.is_none()) else {
            return Ok(ExpirySearch {
                next: NextExpiry::Never,
                reached: Vec::new(),
            });
        };
        let id = table.record.storage_id();
        let mut times = all_times(id);
        // Ignore `from` if a statement has copied all rows since the last search. The times of the
        // copies have other keys.
        if times.contains(from) {
            times.start = from[..].into();
        }
        let mut times = read.scan(&times, Direction::Forward);
        let (mut due, mut bytes) = (Vec::new(), 0);
        let mut first_left = None;
        let rows = RowAccess::for_system(SystemReason::Expiry, &*table.record, None).with_expired();
        while due.len() < EXPIRED_ROWS_AT_ONCE_MAX && bytes < EXPIRED_ROWS_AT_ONCE_MAX_BYTES {
            let Some((key, _)) = times.next().transpose()? else {
                break;
            };
            let damaged = |_| corrupt(&table.record, &key);
            let (written_at, row) = keys::split_row_time(&key).map_err(damaged)?;
            if written_at >= oldest {
                first_left = Some(written_at);
                break;
            }
            let row = rows.get(&**read, &[&keys::table_prefix(id), row].concat())?;
            let row = row.filter(|found| row::written_at(&found.row) == Ok(Some(written_at)));
            bytes += row.as_ref().map_or(0, |row| row.row.len());
            due.push(Due { key, row });
        }
        if due.is_empty() {
            // Transactions that are still open can commit rows with earlier times than those found
            // here. The next search must begin early enough to find them.
            let settled = now.saturating_sub(COMMITTED_LATE_MAX_US);
            let reached = first_left.map_or(settled, |first| first.min(settled));
            let ttl_us = now.saturating_sub(oldest);
            return Ok(ExpirySearch {
                next: first_left.map_or(NextExpiry::Never, |first| {
                    NextExpiry::At(first.saturating_add(ttl_us))
                }),
                reached: keys::row_time(id, reached.max(oldest), &[]).into(),
            });
        }
        let mut has_more =
            due.len() == EXPIRED_ROWS_AT_ONCE_MAX || bytes >= EXPIRED_ROWS_AT_ONCE_MAX_BYTES;
        loop {
            match self.removal(read, table, &due, now) {
                // Rows with many index entries need more space, so try again with fewer rows.
                Err(Failure::Refused(error))
                    if error.code == ErrorCode::ValueTooLarge && due.len() > 1 =>
                {
                    due.truncate(due.len() / 2);
                    has_more = true;
                }
                plan => {
                    // The next key after the last removed one.
                    let mut reached = due.pop().map(|last| last.key).unwrap_or_default();
                    reached.push(0);
                    let next = plan.map(|plan| NextExpiry::Now {
                        plan: Box::new(plan),
                        has_more,
                    });
                    return next.map(|next| ExpirySearch { next, reached });
                }
            }
        }
    }

    fn removal(
        &self,
        read: &Arc<dyn Snapshot>,
        table: &Found<Table>,
        due: &[Due],
        now: WallTimeUs,
    ) -> Result<Plan> {
        let lookups = Lookups::new(Arc::clone(read), false);
        let read = &lookups.state();
        let mut draft = Draft::default();
        draft.expect_unchanged(table);
        // Group the rows by owner, because a `RowWriter` writes only rows of one owner.
        let mut owned: BTreeMap<Option<String>, Vec<RowChange>> = BTreeMap::new();
        for due in due {
            let Some(before) = due.row.clone() else {
                draft.delete(due.key.clone());
                continue;
            };
            let changes = owned.entry(before.owner(&table.record)?).or_default();
            changes.push(RowChange::Expire { before });
        }
        let types = UserTypes::new(read, self.engine.catalog());
        for (owner, changes) in owned {
            let session = Session {
                effective_user: owner.as_deref().unwrap_or_default(),
                ..Session::of_server(now, &types)
            };
            let context = Context::new(self, read, session);
            let mut writer = RowWriter::unchecked(&context, table, SystemReason::Expiry)?;
            writer.write(&changes)?;
            draft.append(writer.draft);
        }
        lookups.complete(draft.into_plan(Answer::done(""))?)
    }
}
