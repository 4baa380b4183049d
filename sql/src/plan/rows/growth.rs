//! Tells apply by how much a statement changes the bytes of its user.

use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_query::owner;
use storage::user_bytes::{ByteLimit, exceeded, record_size};
use types::command::{CommandKind, UseBytes};
use types::schema::{Role, Table};

use super::index_entries::IndexEntry;
use super::{NewRow, OldRow, RowWriter};
use crate::plan::context::Context;
use crate::plan::draft::Draft;

/// Returns a command without growth if a limit binds the caller's rows in this table, or if the
/// table is temporary and bytes are counted.
pub(in crate::plan) fn command(context: &Context<'_>, table: &Table) -> Result<Option<UseBytes>> {
    let (user, read) = (context.session.user, context.snapshot());
    let (owner, is_bound) = (
        owner(table, &context.session),
        context.session.role == Role::User,
    );
    let temporary = (table.is_temporary() && owner.is_none()).then(|| table.storage_id());
    if temporary.is_none() && !(is_bound && owner == Some(user)) {
        return Ok(None);
    }
    let max_bytes = match is_bound {
        true => (context.catalog()).max_bytes(&context.unexpected(Reason::Limit), user)?,
        false => None,
    };
    let is_needed =
        max_bytes.is_some() || (temporary.is_some() && ByteLimit::load(read)?.is_some());
    Ok(is_needed.then(|| UseBytes {
        user: user.to_owned(),
        growth: 0,
        max_bytes,
        temporary,
    }))
}

/// Adds the [`command`], if there is one. `growth` returns the change of the [`size`], and
/// `is_copy` is true if a job copies the table.
///
/// # Errors
/// `VALUE_TOO_LARGE` if a copy exceeds the limit. Apply checks the other statements.
pub(in crate::plan) fn declare(
    context: &Context<'_>,
    draft: &mut Draft,
    (table, is_copy): (&Table, bool),
    growth: impl FnOnce() -> Result<i64>,
) -> Result<()> {
    let Some(mut used) = command(context, table)? else {
        return Ok(());
    };
    used.growth = growth()?;
    if used.growth == 0 {
        return Ok(());
    }
    // A job plans a refused step again, so only the planner can end it.
    if let Some(limit) = used.max_bytes.filter(|_| is_copy)
        && let Some(error) = exceeded(context.snapshot(), &used.user, used.growth.into(), limit)?
    {
        return Err(error.into());
    }
    draft.command(CommandKind::UseBytes(used));
    Ok(())
}

/// Returns the bytes that some keys and values count for.
pub(in crate::plan) fn size<'r>(rows: impl Iterator<Item = (&'r [u8], &'r [u8])>) -> i64 {
    let sizes = rows.map(|(key, row)| record_size(key, row));
    sizes.fold(0, i64::saturating_add_unsigned)
}

impl RowWriter<'_> {
    /// Declares the growth of the changed rows, and of their entries of texts and vectors.
    pub(super) fn declare_growth(
        &mut self,
        old: &[Option<OldRow<'_>>],
        new: &[Option<NewRow>],
    ) -> Result<()> {
        let (table, mut draft) = (&*self.prepared.table, Draft::default());
        let counts = |entry: &&IndexEntry| table.indexes[entry.index].is_filled;
        let bytes = |key: &[u8], value: &[u8]| size([(key, value)].into_iter());
        declare(self.context, &mut draft, (table, self.copies_rows), || {
            let mut growth = 0;
            for NewRow {
                key, row, entries, ..
            } in new.iter().flatten()
            {
                let entries = entries.iter().filter(counts);
                growth += bytes(key, row) + size(entries.map(|of| (&of.key[..], &of.value[..])));
            }
            for OldRow { row, entries } in old.iter().flatten() {
                growth -= bytes(&row.key, &row.row);
                let row = [self.indexed(&row.values, &row.key)];
                for at in entries.iter().filter(counts).map(|entry| entry.index) {
                    match self.prepared.indexes[at]
                        .whole_entries(table, at, &row)
                        .as_deref()
                    {
                        Ok([Some(entry)]) => growth -= bytes(&entry.key, &entry.value),
                        // A row that is older than its index can have a text that is too long.
                        _ => work::step(1)?,
                    }
                }
            }
            Ok(growth)
        })?;
        self.draft.append(draft);
        Ok(())
    }
}
