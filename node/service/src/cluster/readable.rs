//! Finds the SHARED tables that every user can read.

use api::cluster::ReadableTable;
use sql::{Catalog, Permissions, quote_ident};
use storage::Read;
use types::grant::{GrantObject, PUBLIC, Privilege};
use types::schema::{AccessLevel, Role, Table};

/// Returns the SHARED tables that the role `user` can read without a grant by name, in order.
/// Views are left out, because they show nothing that their tables do not.
pub(super) fn tables(read: &dyn Read, catalog: &Catalog) -> storage::Result<Vec<ReadableTable>> {
    let anybody = Permissions::of_user(read, catalog, "", Role::User);
    let mut readable = Vec::new();
    for found in catalog.all_tables(read)? {
        let table = &*found.record;
        let is_shared = table.view.is_none() && !table.kind.has_owner();
        if is_shared && anybody.has_on_tables(table, &[Privilege::Select])? {
            readable.push(ReadableTable {
                name: table.qualified_name(),
                row_security: table.row_security,
                grant: missing_grant(read, catalog, table)?,
            });
        }
    }
    readable.sort();
    Ok(readable)
}

/// Returns the GRANT that replaces the access level of a table, if only that level opens the table.
fn missing_grant(
    read: &dyn Read,
    catalog: &Catalog,
    table: &Table,
) -> storage::Result<Option<String>> {
    if table.access != AccessLevel::Public {
        return Ok(None);
    }
    let namespace = GrantObject::Namespace(table.namespace_id);
    for object in [GrantObject::Table(table.id), namespace] {
        let grant = catalog.grant(read, object, &PUBLIC)?;
        if grant.is_some_and(|grant| grant.record.privileges.contains(&Privilege::Select)) {
            return Ok(None);
        }
    }
    let (namespace, name) = (quote_ident(&table.namespace), quote_ident(&table.name));
    Ok(Some(format!(
        "GRANT SELECT ON {namespace}.{name} TO PUBLIC;"
    )))
}
