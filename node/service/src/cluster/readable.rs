//! Finds the tables that anybody can read who logs in with an identity provider.

use sql::{Catalog, Permissions};
use storage::Read;
use types::grant::Privilege;
use types::schema::Role;
use wire::cluster::ReadableTable;

/// Returns the SHARED tables that the role `user` can read without a grant by name, in order.
/// Views are left out, because they show nothing that their tables do not.
pub(super) fn tables(read: &dyn Read, catalog: &Catalog) -> storage::Result<Vec<ReadableTable>> {
    let anybody = Permissions::of_user(read, catalog, "", Role::User);
    let mut readable = Vec::new();
    for found in catalog.all_tables(read)? {
        let table = &*found.record;
        let is_shared = table.view.is_none() && !table.kind.has_owner();
        if is_shared && anybody.has_on_tables(table, &[Privilege::Select])? {
            readable.push(ReadableTable::new(
                table.qualified_name(),
                table.row_security,
            ));
        }
    }
    readable.sort();
    Ok(readable)
}
