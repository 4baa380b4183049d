//! `system.schemas`, which has the current definition of each table with its columns as JSON, and
//! `system.sequences`.

use std::collections::BTreeSet;

use serde_json::json;
use sql_catalog::catalog::{Catalog, sequence_position};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_functions::values::cast;
use storage::Read;
use types::ids::TableId;
use types::schema::{Column, Table, TableKind};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns, access_level, default_text};

pub(super) const SCHEMAS: Columns = &[
    ("table_id", DataType::Text),
    ("table_name", DataType::Text),
    ("namespace_id", DataType::Text),
    ("table_type", DataType::Text),
    ("created_at", DataType::Timestamp),
    ("schema_version", DataType::Int),
    ("columns", DataType::Json),
    ("options", DataType::Json),
    ("access_level", DataType::Text),
    ("is_latest", DataType::Boolean),
];

pub(super) const SEQUENCES: Columns = &[
    ("namespace_id", DataType::Text),
    ("sequence_name", DataType::Text),
    ("data_type", DataType::Text),
    ("start_value", DataType::BigInt),
    ("min_value", DataType::BigInt),
    ("max_value", DataType::BigInt),
    ("increment_by", DataType::BigInt),
    ("cycle", DataType::Boolean),
    ("last_value", DataType::BigInt),
];

/// Returns the sequences that the session may use. `last_value` is the last number that a committed
/// statement has taken, or NULL if there is none.
pub(super) fn sequences(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut rows = Builder::new(SEQUENCES);
    let permissions = Permissions::new(read, catalog, session);
    let tables = permissions.visible(catalog.all_tables(read)?)?;
    let tables: BTreeSet<TableId> = tables.iter().map(|table| table.record.id).collect();
    for found in catalog.all_sequences(read)? {
        let sequence = found.record;
        if !permissions.may_list_sequence(&sequence, &tables) {
            continue;
        }
        let position = sequence_position(read, &sequence)?;
        let last = sequence.number(position);
        rows.rows.push(vec![
            Value::Text(sequence.namespace.clone()),
            Value::Text(sequence.name.clone()),
            Value::Text(sequence.data_type.to_string()),
            Value::BigInt(sequence.start),
            Value::BigInt(sequence.min),
            Value::BigInt(sequence.max),
            Value::BigInt(sequence.increment),
            Value::Boolean(sequence.cycle),
            last.filter(|_| position > 0 || sequence.is_called)
                .map_or(Value::Null, Value::BigInt),
        ]);
    }
    Ok(rows)
}

/// Returns the tables that the session may read.
pub(super) fn schemas(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut rows = Builder::new(SCHEMAS);
    let permissions = Permissions::new(read, catalog, session);
    for table in permissions.visible(catalog.all_tables(read)?)? {
        let table = table.record;
        let columns: Vec<_> = (1..)
            .zip(&table.columns)
            .map(|(position, column)| definition(&table, column, position))
            .collect();
        let access = (table.kind == TableKind::Shared).then(|| access_level(table.access));
        let options = json!({
            "table_type": table.kind.as_str(),
            "access_level": access,
            "ttl_seconds": table.ttl_seconds,
            "durable": !table.is_relayed(),
        });
        let text = |text: &str| Value::Text(text.to_owned());
        rows.rows.push(vec![
            Value::Text(table.qualified_name()),
            text(&table.name),
            text(&table.namespace),
            text(table.kind.as_str()),
            Value::Timestamp(table.created_at),
            Value::Int(i32::try_from(table.schema_version).unwrap_or(i32::MAX)),
            Value::Json(json!(columns).to_string()),
            Value::Json(options.to_string()),
            access.map_or(Value::Null, text),
            Value::Boolean(true),
        ]);
    }
    Ok(rows)
}

fn definition(table: &Table, column: &Column, position: usize) -> serde_json::Value {
    let in_key = table.primary_key.contains(&column.id);
    json!({
        "column_id": column.id,
        "column_name": column.name,
        "ordinal_position": position,
        "data_type": cast::column_type(column),
        "is_nullable": column.nullable && !in_key,
        "is_primary_key": in_key,
        "default_value": default_text(column),
    })
}
