//! Adds schemas to the names in definitions, for a session whose search path is empty. `pg_dump`
//! uses such a session, and so does the restore of its output.

use types::opaque::vector;
use types::schema::{Table, View};

use super::objects::PgCatalog;
use crate::definitions::names::FullName;
use crate::definitions::texts::{self, TypeNames};
use crate::definitions::views::{current_query, relations};

/// Returns true for a PostgreSQL client that finds no name without its schema.
pub fn are_needed(catalog: &PgCatalog) -> storage::Result<bool> {
    Ok(catalog.session().backend_pid != 0 && catalog.current_schemas()?.is_empty())
}

/// Returns the full names of the types that a text from the namespace `home` can contain.
pub fn types(catalog: &PgCatalog, home: &str) -> storage::Result<TypeNames> {
    let vector = |namespace| FullName::new(namespace, vector::NAME);
    let mut names = TypeNames::from([(vector(home), vector("public"))]);
    for of in catalog.objects()?.user_types() {
        let name = || FullName::new(of.namespace(), of.name());
        names.insert(name(), name());
    }
    Ok(names)
}

/// Returns an expression from the definition of an object in the namespace `home`.
pub fn expression(catalog: &PgCatalog, home: &str, text: String) -> storage::Result<String> {
    let has_cast = text.contains("::") || text.to_ascii_uppercase().contains("CAST");
    if !has_cast || !are_needed(catalog)? {
        return Ok(text);
    }
    Ok(texts::expression(&text, home, &types(catalog, home)?).unwrap_or(text))
}

/// Returns a table with full names in its checks and indexes.
pub fn table(catalog: &PgCatalog, table: &Table) -> storage::Result<Table> {
    let mut table = table.clone();
    let checks = table.checks.iter_mut().map(|check| &mut check.condition);
    let indexes = table.indexes.iter_mut();
    let indexes =
        indexes.flat_map(|index| index.expressions.iter_mut().chain(&mut index.condition));
    for text in checks.chain(indexes) {
        *text = expression(catalog, &table.namespace, std::mem::take(text))?;
    }
    Ok(table)
}

/// Returns the query of a view, as `pg_get_viewdef` shows it.
pub fn query(catalog: &PgCatalog, view: &View) -> storage::Result<String> {
    if !are_needed(catalog)? {
        let query = current_query(catalog.snapshot(), catalog.definitions(), view)?;
        return Ok(format!(" {query};"));
    }
    let name = |table: &Table| FullName::new(&table.namespace, &table.name);
    let relations = relations(catalog.snapshot(), catalog.definitions(), view, name)?;
    let types = types(catalog, view.namespace.as_deref().unwrap_or_default())?;
    Ok(format!(" {};", texts::query(view, &relations, &types)))
}
