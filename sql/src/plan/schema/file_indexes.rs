//! Creates the indexes by which a table with policies finds the rows that contain a file.
//!
//! They are ordinary indexes. If one is dropped, the search for a file is only slower.

use sql_catalog::failure::Result;
use sql_query::{StoredRow, file_index};
use sql_syntax::names::{QualifiedName, generated};
use sql_syntax::parse::expression;
use sql_syntax::statement::{CreateIndex, IndexKey, IndexedValue};
use types::schema::{Column, INDEXED_EXPRESSION, Table};
use types::value::DataType;

use super::constraints::free_index_name;
use super::indexes;
use crate::limits::INDEXES_MAX;
use crate::plan::context::Context;
use crate::plan::draft::Draft;
use crate::plan::jobs::whole::Large;

/// Returns the FILE columns that need an index, as far as the table has room for more indexes.
pub(super) fn missing(table: &Table) -> Result<Vec<Column>> {
    let mut missing = table.columns.clone();
    missing.retain(|column| table.row_security && column.data_type == DataType::File);
    for index in &table.indexes {
        if index.columns == [INDEXED_EXPRESSION]
            && matches!(&index.expressions[..], [text] if text.contains("->> 'id'"))
        {
            let indexed = indexes::columns_of(table, index)?;
            missing.retain(|column| !indexed.contains(&column.id));
        }
    }
    missing.truncate(INDEXES_MAX.saturating_sub(table.indexes.len()));
    Ok(missing)
}

/// Adds the index of a column, see [`indexes::add`]. Returns true if a background job builds it.
pub(super) fn add(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    column: &Column,
    (rows, large): (Option<Vec<StoredRow>>, Large),
) -> Result<bool> {
    let name = free_index_name(context, table, |number| {
        generated(&table.name, Some(&column.name), "idx", number)
    })?;
    let [id, condition] = file_index(column);
    let create = CreateIndex {
        stays_empty: false,
        name: None,
        if_not_exists: false,
        unique: false,
        nulls_not_distinct: false,
        table: QualifiedName {
            namespace: Some(table.namespace.clone()),
            name: table.name.clone(),
        },
        keys: vec![IndexKey {
            value: IndexedValue::Expression(Box::new(expression(&id)?)),
            order: None,
        }],
        included: Vec::new(),
        condition: Some(expression(&condition)?),
    };
    indexes::add(context, draft, table, (&name, &create), rows, large)?;
    let added = table.indexes.last();
    Ok(added.is_some_and(|index| index.built_by.is_some()))
}
