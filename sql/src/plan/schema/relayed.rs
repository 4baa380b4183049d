//! The definitions that a table in memory (`durable = false`) can have.
//!
//! Each node has its own rows of such a table, and apply has none. No statement may therefore check
//! or change the existing rows, and no other record may depend on them.

use sql_syntax::parse::default_sequences;
use sql_syntax::statement::{TableChange, TableConstraint};
use types::schema::{DefaultExpr, Table};
use types::value::DataType;

/// Refuses the columns and keys that a table in memory cannot have.
pub(super) fn check_definition(table: &Table) -> types::Result<()> {
    if !table.is_relayed() {
        return Ok(());
    }
    if !table.indexes.is_empty() {
        table.require_durable("unique constraints other than the primary key")?;
    }
    for column in &table.columns {
        if column.data_type == DataType::File {
            table.require_durable("FILE columns")?;
        }
        let default = column.effective_default();
        let is_identity = matches!(default, Some(DefaultExpr::Identity { .. }));
        if is_identity || !default_sequences(default)?.is_empty() {
            table.require_durable("serial and identity columns, and defaults with nextval")?;
        }
    }
    Ok(())
}

/// Refuses a change of ALTER TABLE that a table in memory does not support. ADD COLUMN can
/// still be refused later, if it needs the existing rows.
pub(super) fn check_change(table: &Table, change: &TableChange) -> types::Result<()> {
    let is_supported = match change {
        TableChange::Add { constraints, .. } => constraints.is_empty(),
        TableChange::AddConstraint(TableConstraint::Check(check)) => check.not_valid,
        TableChange::DropConstraint { name, .. } => {
            !table.has_primary_key() || *name != table.key_name()
        }
        TableChange::Nullable { nullable, .. } => *nullable,
        TableChange::NoEffect { what, .. } => *what != "SET LOGGED",
        TableChange::Drop { .. }
        | TableChange::DropExpression { .. }
        | TableChange::Default { .. }
        | TableChange::Rename { .. }
        | TableChange::RenameTable(_)
        | TableChange::SetNamespace(_)
        | TableChange::RenameConstraint { .. }
        | TableChange::RenameIndex { .. }
        | TableChange::Triggers { .. }
        | TableChange::RowSecurity(_) => true,
        TableChange::AddConstraint(_)
        | TableChange::Validate(_)
        | TableChange::AlterConstraint { .. }
        | TableChange::Identity { .. }
        | TableChange::Type(_) => false,
    };
    match is_supported {
        true => Ok(()),
        false => table.require_durable("ALTER TABLE that checks or rewrites rows"),
    }
}
