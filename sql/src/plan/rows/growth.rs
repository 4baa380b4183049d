//! Tells apply by how much a statement changes the bytes of its user.

use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_query::owner;
use storage::user_bytes::{ByteLimit, exceeded, row_size};
use types::command::{CommandKind, UseBytes};
use types::schema::{Role, Table};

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

/// Adds the [`command`], if there is one. `old` and `new` are the keys and bytes of the changed
/// rows, and `is_copy` is true if a job copies the table.
///
/// # Errors
/// `VALUE_TOO_LARGE` if a copy exceeds the limit. Apply checks the other statements.
pub(in crate::plan) fn declare<'r>(
    context: &Context<'_>,
    draft: &mut Draft,
    (table, is_copy): (&Table, bool),
    old: impl Iterator<Item = (&'r [u8], &'r [u8])>,
    new: impl Iterator<Item = (&'r [u8], &'r [u8])>,
) -> Result<()> {
    let Some(mut used) = command(context, table)? else {
        return Ok(());
    };
    used.growth = size(new) - size(old);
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

fn size<'r>(rows: impl Iterator<Item = (&'r [u8], &'r [u8])>) -> i64 {
    let sizes = rows.map(|(key, row)| row_size(key, row));
    sizes.fold(0, i64::saturating_add_unsigned)
}
