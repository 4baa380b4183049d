//! Keeps restored tables closed to users. Their rights may have been revoked since the backup, so a
//! copy has no grants, and is never public.

use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_query::definitions::names::identifier;
use types::grant::GrantObject;
use types::schema::{AccessLevel, Role, Table};

use super::objects::{NewNamespace, Objects};

/// Returns the access level of the copy of a SHARED table.
pub fn level_of_copy(original: &Table) -> AccessLevel {
    match original.access {
        AccessLevel::Public => AccessLevel::Private,
        closed => closed,
    }
}

impl Objects<'_> {
    /// Returns the statements that make the later tables of a new namespace private, and that close
    /// the namespace if the original was closed.
    pub fn restrictions(&self, namespace: &NewNamespace) -> Result<Vec<String>> {
        let name = identifier(&namespace.name);
        let mut statements = vec![format!(
            "ALTER DEFAULT PRIVILEGES IN SCHEMA {name} REVOKE SELECT ON TABLES FROM PUBLIC"
        )];
        let anybody = Permissions::of_user(self.read, self.catalog, "", Role::User);
        if anybody.is_closed(namespace.original.id)? {
            statements.push(format!("REVOKE USAGE ON SCHEMA {name} FROM PUBLIC"));
        }
        Ok(statements)
    }

    /// Describes the rights that users had on the original objects, if they had any.
    pub fn left_out_rights(&self) -> Result<Option<String>> {
        let tables = self.tables.iter().map(|new| &new.original);
        let is_public = |of: &Table| !of.kind.has_owner() && of.access == AccessLevel::Public;
        let mut has_rights = tables.clone().any(|table| is_public(table));
        let mut objects: Vec<GrantObject> = tables.map(|of| GrantObject::Table(of.id)).collect();
        let (topics, namespace) = (self.topics.iter(), self.namespace.iter());
        objects.extend(topics.map(|new| GrantObject::Topic(new.original.id)));
        objects.extend(namespace.map(|new| GrantObject::Namespace(new.original.id)));
        for object in objects {
            let grants = self.catalog.grants_on(self.read, object)?;
            has_rights |= grants.iter().any(|of| !of.record.privileges.is_empty());
        }
        Ok(has_rights.then(|| {
            "grants and public access: they may have been revoked since the backup, so GRANT what \
             users need"
                .to_owned()
        }))
    }
}
