//! The system table of constraints.

use sql_catalog::catalog::Catalog;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::Read;
use types::ids::{ColumnId, TableId};
use types::schema::{CheckTime, ForeignKey, Index, ReferenceAction, Table};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns};

pub(super) const CONSTRAINTS: Columns = &[
    ("namespace_id", DataType::Text),
    ("table_name", DataType::Text),
    ("constraint_name", DataType::Text),
    ("constraint_type", DataType::Text),
    ("definition", DataType::Text),
];

/// Returns the constraints of the tables that the session can read, except NOT NULL.
pub(super) fn constraints(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut rows = Builder::new(CONSTRAINTS);
    let permissions = Permissions::new(read, catalog, session);
    for table in permissions.visible(catalog.all_tables(read)?)? {
        let table = table.record;
        if table.view.is_some() {
            continue;
        }
        let mut add = |name: &str, kind: &str, definition: String| {
            let texts = [&table.namespace, &table.name, name, kind, &definition];
            let row = texts.map(|text| Value::Text(text.to_owned()));
            rows.rows.push(row.to_vec());
        };
        if table.has_primary_key() {
            let key = format!("PRIMARY KEY ({})", names(&table, &table.primary_key));
            add(&table.key_name(), "PRIMARY KEY", key);
        }
        // A unique index with an expression or a condition is not a UNIQUE constraint.
        let is_constraint =
            |index: &&Index| index.unique && !index.has_texts() && !index.standalone;
        for index in table.indexes.iter().filter(is_constraint) {
            let columns = names(&table, &index.columns);
            add(&index.name, "UNIQUE", format!("UNIQUE ({columns})"));
        }
        for check in &table.checks {
            let condition = format!("CHECK ({})", check.condition);
            add(&check.name, "CHECK", condition);
        }
        for key in &table.foreign_keys {
            let parent = parent(read, catalog, key.parent)?;
            add(&key.name, "FOREIGN KEY", reference(&table, &parent, key));
        }
    }
    Ok(rows)
}

fn parent(read: &dyn Read, catalog: &Catalog, id: TableId) -> storage::Result<Table> {
    let found = catalog.table_by_id(read, id)?;
    let found = found.ok_or_else(|| storage::Error::Corrupt {
        what: format!("a foreign key references table {id}, which does not exist"),
    })?;
    Ok(Table::clone(&found.record))
}

/// Returns a foreign key as SQL. Actions are left out if they are the default.
fn reference(table: &Table, parent: &Table, key: &ForeignKey) -> String {
    let mut text = format!(
        "FOREIGN KEY ({}) REFERENCES {} ({})",
        names(table, &key.columns),
        parent.qualified_name(),
        names(parent, &key.parent_columns)
    );
    if key.match_full {
        text += " MATCH FULL";
    }
    for (event, action) in [("DELETE", key.on_delete), ("UPDATE", key.on_update)] {
        let action = match action {
            ReferenceAction::NoAction => continue,
            ReferenceAction::Restrict => "RESTRICT",
            ReferenceAction::Cascade => "CASCADE",
            ReferenceAction::SetNull => "SET NULL",
            ReferenceAction::SetDefault => "SET DEFAULT",
        };
        text += &format!(" ON {event} {action}");
        if event == "DELETE" && !key.delete_columns.is_empty() {
            text += &format!(" ({})", names(table, &key.delete_columns));
        }
    }
    text + CheckTime::clause(key.deferrable)
}

fn names(table: &Table, columns: &[ColumnId]) -> String {
    let columns = columns.iter().filter_map(|id| table.column(*id));
    let names: Vec<&str> = columns.map(|column| column.name.as_str()).collect();
    names.join(", ")
}
