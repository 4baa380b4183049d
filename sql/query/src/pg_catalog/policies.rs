//! The rows of `pg_policy` and `pg_policies`.

use std::sync::Arc;

use types::grant::{Grantee, Privilege};
use types::schema::{Policy, Predicate, Role, Table};

use super::objects::{Objects, PgCatalog};
use super::rows::{Cell, Rows};
use super::{full_names, oids};
use crate::definitions::names::FullName;
use crate::definitions::policies::Naming;

/// The object id that stands for PUBLIC among roles.
const PUBLIC: u32 = 0;

/// Fills `pg_policy`.
pub fn all(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (relation, table) in objects.tables() {
        for (policy, oid) in table.policies.iter().zip(oids::of_policies(table)) {
            let command = match policy.command {
                Some(Privilege::Select) => "r",
                Some(Privilege::Insert) => "a",
                Some(Privilege::Update) => "w",
                Some(Privilege::Delete) => "d",
                _ => "*",
            };
            let roles = roles(catalog, policy)?.into_iter();
            let roles: Vec<i64> = roles.map(|(oid, _)| oid.into()).collect();
            let [using, check] = conditions(catalog, table, policy)?;
            rows.add([
                ("oid", Cell::from(oid)),
                ("polname", Cell::from(policy.name.as_str())),
                ("polrelid", Cell::from(relation)),
                ("polcmd", Cell::from(command)),
                ("polpermissive", Cell::from(!policy.is_restrictive)),
                ("polroles", Cell::from(roles)),
                ("polqual", using),
                ("polwithcheck", check),
            ]);
        }
    }
    Ok(())
}

/// Fills `pg_policies`.
pub fn with_names(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        for policy in &table.policies {
            let kind = match policy.is_restrictive {
                true => "RESTRICTIVE",
                false => "PERMISSIVE",
            };
            let command = policy.command.map_or("ALL", |of| of.as_str());
            let roles = roles(catalog, policy)?.into_iter();
            let [using, check] = conditions(catalog, table, policy)?;
            rows.add([
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("tablename", Cell::from(table.name.as_str())),
                ("policyname", Cell::from(policy.name.as_str())),
                ("permissive", Cell::from(kind)),
                ("roles", Cell::Texts(roles.map(|(_, name)| name).collect())),
                ("cmd", Cell::from(command)),
                ("qual", using),
                ("with_check", check),
            ]);
        }
    }
    Ok(())
}

/// Returns the object ids and names of those to whom a policy applies, without the users that the
/// session may not see.
fn roles(catalog: &PgCatalog, policy: &Policy) -> storage::Result<Vec<(u32, String)>> {
    if policy.grantees.contains(&Grantee::Role(Role::User)) {
        return Ok(vec![(PUBLIC, "public".to_owned())]);
    }
    let users = catalog.users()?;
    let role = |grantee: &Grantee| match grantee {
        // A higher role has no object id. Policies bind neither its users nor `root`.
        Grantee::Role(role) => Some((oids::ROOT, role.as_str().to_owned())),
        Grantee::User(name) => {
            let found = users.iter().find(|(_, user)| user.name == *name);
            found.map(|(oid, _)| (*oid, name.clone()))
        }
    };
    Ok(policy.grantees.iter().filter_map(role).collect())
}

/// Returns USING and WITH CHECK. Their tables and types have namespaces, so that they mean the same
/// in every session.
fn conditions(catalog: &PgCatalog, table: &Table, policy: &Policy) -> storage::Result<[Cell; 2]> {
    let (objects, types) = (
        catalog.objects()?,
        full_names::types(catalog, &table.namespace)?,
    );
    let with_name = |id| {
        let table = objects.table(id)?;
        let name = FullName::new(&table.namespace, &table.name);
        Some((id, (Arc::clone(table), name)))
    };
    let tables = policy.sources().into_iter().chain([table.id]);
    let naming = Naming {
        tables: tables.filter_map(with_name).collect(),
        types: &types,
        quotes_all: false,
    };
    // A damaged policy must not hide the others, and its text must not be valid SQL.
    let text = |condition: &Predicate| {
        let text = naming.condition(table.id, condition);
        text.unwrap_or_else(|error| format!("<{}>", error.message))
    };
    Ok([&policy.using, &policy.check].map(|condition| Cell::from(condition.as_ref().map(text))))
}
