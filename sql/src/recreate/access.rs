//! Keeps restored tables closed to the users who could not read the original ones.

use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_query::definitions::names::identifier;
use types::ids::NamespaceId;
use types::schema::{AccessLevel, Role, Table};

use super::objects::{NewNamespace, Objects};

impl Objects<'_> {
    /// Returns the statements that close a new namespace and make its later tables private, as far
    /// as that applies to the original one.
    pub fn restrictions(&self, namespace: &NewNamespace) -> Result<Vec<String>> {
        let (mut statements, name) = (Vec::new(), identifier(&namespace.name));
        if self.is_closed(namespace.original.id)? {
            statements.push(format!("REVOKE USAGE ON SCHEMA {name} FROM PUBLIC"));
        }
        if namespace.original.has_private_default {
            statements.push(format!(
                "ALTER DEFAULT PRIVILEGES IN SCHEMA {name} REVOKE SELECT ON TABLES FROM PUBLIC"
            ));
        }
        Ok(statements)
    }

    /// Returns the access level of a new table. A public table of a closed namespace becomes
    /// private if it is restored alone, because its new namespace may be open.
    pub fn access(&self, original: &Table) -> Result<AccessLevel> {
        let is_exposed = self.namespace.is_none()
            && original.access == AccessLevel::Public
            && self.is_closed(original.namespace_id)?;
        Ok(match is_exposed {
            true => AccessLevel::Private,
            false => original.access,
        })
    }

    fn is_closed(&self, namespace: NamespaceId) -> Result<bool> {
        let anybody = Permissions::of_user(self.read, self.catalog, "", Role::User);
        Ok(anybody.is_closed(namespace)?)
    }
}
