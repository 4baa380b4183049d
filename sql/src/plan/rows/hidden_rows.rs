//! Keeps the values of rows that the caller cannot read out of error messages. The actions of
//! foreign keys change such rows, because they need no permissions.

use sql_catalog::failure::{Failure, Result};
use types::grant::Privilege;
use types::schema::Table;
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::Context;

/// Returns true if the caller may read all rows that `owner` has in the table.
pub(super) fn may_read(context: &Context<'_>, table: &Table, owner: Option<&str>) -> Result<bool> {
    if context.permissions().is_bound(table)? {
        return Ok(false);
    }
    if table.kind.has_owner() {
        return Ok(owner == Some(context.session.effective_user));
    }
    match context.permissions().require(table, &[Privilege::Select]) {
        Ok(()) => Ok(true),
        Err(Failure::Refused(_)) => Ok(false),
        Err(failure @ Failure::Storage(_)) => Err(failure),
    }
}

/// Removes all values from an error that a change of rows in the table has caused.
pub(super) fn without_values(mut error: Error, table: &Table) -> Error {
    match error.code {
        ErrorCode::UniqueViolation
        | ErrorCode::ForeignKeyViolation
        | ErrorCode::CheckViolation
        | ErrorCode::NotNullViolation => drop(error.take_detail()),
        // Errors about limits contain only sizes.
        ErrorCode::ValueTooLarge => {}
        _ if error.retryable() || error.state == SqlState::OutOfMemory => {}
        // The error of an expression or a cast can contain a value anywhere.
        _ => {
            error.message = format!(
                "the action of a foreign key failed for a row of table \"{}\" that you cannot read",
                table.name
            );
        }
    }
    error
}
