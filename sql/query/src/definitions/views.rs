//! Finds the current names of the tables and columns in the query of a view. The stored query has
//! the names that they had when the view was created.

use std::collections::BTreeMap;

use sql_catalog::catalog::Catalog;
use storage::Read;
use types::schema::{Table, View, ViewSource};

use super::names::FullName;
use super::texts::{self, Relation, TypeNames};

/// Returns the query of a view with the current names of its tables and columns. It differs from
/// the stored query only if one of them was renamed, or if `*` would select new columns.
///
/// # Errors
/// If the storage fails.
pub fn current_query(read: &dyn Read, catalog: &Catalog, view: &View) -> storage::Result<String> {
    let mut changed = BTreeMap::new();
    for source in &view.sources {
        let Some(found) = catalog.table_by_id(read, source.table_id)? else {
            continue;
        };
        let table = &found.record;
        let mut columns = former_columns(read, catalog, table, source)?;
        let is_renamed = |(now, former): &(String, String)| {
            let column = table.column_named(now);
            now != former && column.is_some_and(|column| source.columns.contains(&column.id))
        };
        // A `*` would also select the columns that were added later.
        let may_select_all = view.query.contains('*') && source.columns.len() >= columns.len();
        if !may_select_all && !columns.iter().any(is_renamed) {
            columns.clear();
        }
        let former = FullName::new(&source.namespace, &source.name);
        let name = FullName::new(&table.namespace, &table.name);
        if name != former || !columns.is_empty() {
            changed.insert(former, Relation { name, columns });
        }
    }
    Ok(match changed.is_empty() {
        true => view.query.clone(),
        false => texts::query(view, &changed, &TypeNames::new()),
    })
}

/// Returns the tables and views that a view reads, by the names in its query. `name_of` returns the
/// name that the query must use for one of them instead.
pub fn relations(
    read: &dyn Read,
    catalog: &Catalog,
    view: &View,
    name_of: impl Fn(&Table) -> FullName,
) -> storage::Result<BTreeMap<FullName, Relation>> {
    let mut relations = BTreeMap::new();
    for source in &view.sources {
        if let Some(found) = catalog.table_by_id(read, source.table_id)? {
            let relation = Relation {
                name: name_of(&found.record),
                columns: former_columns(read, catalog, &found.record, source)?,
            };
            relations.insert(FullName::new(&source.namespace, &source.name), relation);
        }
    }
    Ok(relations)
}

/// Returns the current name of each column that the view can use, with the name of the column in
/// the view's query. The list is empty if the columns have not changed since the view was created.
///
/// # Errors
/// If the storage fails.
pub fn former_columns(
    read: &dyn Read,
    catalog: &Catalog,
    table: &Table,
    source: &ViewSource,
) -> storage::Result<Vec<(String, String)>> {
    let version = source.schema_version;
    let before = catalog.table_version(read, table.id, version)?;
    let Some(before) = before.filter(|_| version != table.schema_version) else {
        return Ok(Vec::new());
    };
    let columns = before.record.columns.iter().filter_map(|former| {
        let now = table.column(former.id)?;
        Some((now.name.clone(), former.name.clone()))
    });
    let columns: Vec<(String, String)> = columns.collect();
    let is_same = columns.iter().all(|(now, former)| now == former);
    Ok(match is_same && columns.len() == table.columns.len() {
        true => Vec::new(),
        false => columns,
    })
}
