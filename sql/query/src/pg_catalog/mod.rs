//! `pg_catalog` and `information_schema`, in which PostgreSQL's clients look up the definitions of
//! tables, and the functions that they call for this.
//!
//! - [`definitions`] has the names and types of all columns, and [`pg_types`] the types.
//! - [`objects`] finds the relations that a session may use, and [`oids`] calculates their object
//!   ids.
//! - [`tables`] and [`information_schema`] list the rows. [`attributes`] describes columns,
//!   [`user_types`] user-defined types, and [`shown`] indexes and constraints.
//!   [`descriptions`] collects the comments. [`access_methods`], [`dependencies`], [`extensions`]
//!   and [`policies`] fill their tables, [`triggers`] describes triggers and their functions, and
//!   [`full_names`] serves `pg_dump`. [`rows`] converts the rows to Arrow.
//! - [`calls`] contains the functions, [`signatures`] the type that describes a function, and
//!   [`functions`] adapts them to DataFusion. [`sizes`] estimates the sizes of tables, and
//!   [`privileges`] tells what users may do.
//! - [`shown_names`] converts object ids in results to names, as for `oid::regclass`.
//!   [`fixed_names`] has the names that exist in every cluster.

mod access_methods;
mod attributes;
mod calls;
pub mod definitions;
mod dependencies;
mod descriptions;
mod extensions;
mod fixed_names;
mod full_names;
mod functions;
mod information_schema;
mod locks;
mod objects;
mod oids;
mod pg_types;
mod policies;
mod privileges;
mod rows;
pub mod shown;
mod shown_names;
mod signatures;
mod sizes;
mod tables;
mod triggers;
mod user_types;

use std::sync::{Arc, PoisonError};

use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::TableProvider;

use crate::system::SystemFacts;

pub use calls::TYPE_OF;
pub use fixed_names::{INFORMATION_SCHEMA, PG_CATALOG, is_schema};
pub use functions::{function, regtype_function};
pub use objects::{PgCatalog, is_internal as is_internal_index};
pub use pg_types::{array_of, element_of, of_field as type_oid};
pub use shown::{action_name, index_keys};
pub use shown_names::{is_object_id, show_names, shown};

/// Returns true if a name without a schema means a table of `pg_catalog`. As in PostgreSQL, this
/// schema is searched before the selected namespace.
pub fn is_table(name: &str) -> bool {
    name.starts_with("pg_") && has_table(PG_CATALOG, name)
}

/// Returns true if `pg_catalog` or `information_schema`, as `schema` says, has this table.
pub fn has_table(schema: &str, name: &str) -> bool {
    definitions::find(schema, name).is_some()
}

/// Returns the names of the columns of such a table.
pub fn column_names(schema: &str, name: &str) -> Option<Vec<String>> {
    let columns = definitions::find(schema, name)?.columns.iter();
    Some(columns.map(|column| column.name.to_owned()).collect())
}

/// Returns a table, or None if the schema does not have it.
pub fn table(
    schema: &str,
    name: &str,
    (catalog, facts): (&PgCatalog, &dyn SystemFacts),
) -> Result<Option<Arc<dyn TableProvider>>> {
    let Some(definition) = definitions::find(schema, name) else {
        return Ok(None);
    };
    let filled = || {
        catalog
            .filled
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    };
    if let Some(table) = filled().get(&definition.oid) {
        return Ok(Some(Arc::clone(table)));
    }
    let rows = match (schema, name) {
        (PG_CATALOG, locks::PG_LOCKS) => {
            locks::rows(definition, facts, &catalog.session()).map_err(Into::into)
        }
        (PG_CATALOG, _) => tables::rows(definition, catalog).map_err(Into::into),
        _ => information_schema::rows(definition, catalog).map_err(Into::into),
    };
    let rows = rows.map_err(DataFusionError::External)?;
    let table: Arc<dyn TableProvider> = Arc::new(rows.table()?);
    filled().insert(definition.oid, Arc::clone(&table));
    Ok(Some(table))
}

/// Returns true if a table of one of the schemas never has rows.
pub fn is_always_empty(schema: &str, name: &str) -> bool {
    match schema {
        _ if definitions::find(schema, name).is_none() => false,
        PG_CATALOG => name != locks::PG_LOCKS && tables::is_always_empty(name),
        _ => information_schema::is_always_empty(name),
    }
}
