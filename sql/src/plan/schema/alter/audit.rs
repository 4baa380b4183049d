//! Describes the changes of ALTER TABLE for the audit log.

use sql_syntax::statement::{IdentityChange, TableChange, TableConstraint};

use super::is_key;

/// Returns the text of a change for the audit log.
pub(super) fn details(change: &TableChange) -> String {
    match change {
        TableChange::Add { column, .. } => format!("ADD COLUMN {}", column.name),
        TableChange::AddConstraint(constraint) => {
            let (name, kind) = match constraint {
                TableConstraint::Check(check) => (&check.name, "CHECK"),
                TableConstraint::ForeignKey(key) => (&key.name, "FOREIGN KEY"),
                TableConstraint::Unique(unique) => (&unique.name, "UNIQUE"),
                TableConstraint::UniqueIndex { name, .. } if is_key(constraint) => {
                    (name, "PRIMARY KEY")
                }
                TableConstraint::UniqueIndex { name, .. } => (name, "UNIQUE"),
                TableConstraint::PrimaryKey(key) => (&key.name, "PRIMARY KEY"),
            };
            format!("ADD CONSTRAINT {}", name.as_deref().unwrap_or(kind))
        }
        TableChange::Validate(name) => format!("VALIDATE CONSTRAINT {name}"),
        TableChange::AlterConstraint { name, .. } => format!("ALTER CONSTRAINT {name}"),
        TableChange::DropConstraint { name, .. } => format!("DROP CONSTRAINT {name}"),
        TableChange::Drop { column, .. } => format!("DROP COLUMN {column}"),
        TableChange::DropExpression { column, .. } => {
            format!("ALTER COLUMN {column} DROP EXPRESSION")
        }
        TableChange::Rename { column, to } => format!("RENAME COLUMN {column} TO {to}"),
        TableChange::RenameTable(to) => format!("RENAME TO {to}"),
        TableChange::SetNamespace(to) => format!("SET SCHEMA {to}"),
        TableChange::RenameConstraint { name, to } => format!("RENAME CONSTRAINT {name} TO {to}"),
        TableChange::RenameIndex { name, to } => format!("RENAME INDEX {name} TO {to}"),
        TableChange::RowSecurity(true) => "ENABLE ROW LEVEL SECURITY".to_owned(),
        TableChange::RowSecurity(false) => "DISABLE ROW LEVEL SECURITY".to_owned(),
        TableChange::Triggers {
            name,
            with_keys,
            is_enabled,
        } => {
            let verb = if *is_enabled { "ENABLE" } else { "DISABLE" };
            let all = if *with_keys { "ALL" } else { "USER" };
            format!("{verb} TRIGGER {}", name.as_deref().unwrap_or(all))
        }
        TableChange::NoEffect { what, .. } => (*what).to_owned(),
        TableChange::Type(change) => {
            let of = change.type_name.as_ref();
            let of = of.map_or_else(|| change.data_type.to_string(), ToString::to_string);
            format!("ALTER COLUMN {} TYPE {of}", change.column)
        }
        TableChange::Default { column, default } => format!(
            "ALTER COLUMN {column} {} DEFAULT",
            set_or_drop(default.is_some())
        ),
        TableChange::Identity { column, change } => {
            let verb = match change {
                IdentityChange::Add(_) => "ADD",
                IdentityChange::Set { .. } => "SET",
                IdentityChange::Drop { .. } => "DROP",
            };
            format!("ALTER COLUMN {column} {verb} IDENTITY")
        }
        TableChange::Nullable { column, nullable } => {
            format!("ALTER COLUMN {column} {} NOT NULL", set_or_drop(!nullable))
        }
    }
}

fn set_or_drop(is_set: bool) -> &'static str {
    if is_set { "SET" } else { "DROP" }
}
