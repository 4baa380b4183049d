//! `system.grants`, which has a row for each granted privilege.

use std::collections::BTreeMap;

use sql_catalog::catalog::Catalog;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::Read;
use types::grant::{GrantObject, Grantee};
use types::ids::NamespaceId;
use types::schema::Role;
use types::value::{DataType, Value};

use super::rows::{Builder, Columns};

pub(super) const GRANTS: Columns = &[
    ("grantee", DataType::Text),
    ("grantee_type", DataType::Text),
    ("object_type", DataType::Text),
    ("object_name", DataType::Text),
    ("privilege", DataType::Text),
    ("granted_by", DataType::Text),
    ("granted_at", DataType::Timestamp),
];

/// Returns the grants that apply to the session's user. Users with the role `dba` or `system` see
/// all grants.
pub(super) fn grants(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut rows = Builder::new(GRANTS);
    let permissions = Permissions::new(read, catalog, session);
    let namespaces = catalog.all_namespaces(read)?.into_iter();
    let namespaces: BTreeMap<NamespaceId, String> = namespaces
        .map(|found| (found.record.id, found.record.name.clone()))
        .collect();
    for found in catalog.all_grants(read)? {
        let grant = found.record;
        if session.role < Role::Dba && !permissions.includes(&grant.grantee) {
            continue;
        }
        let (object_type, object) = match grant.object {
            GrantObject::Namespace(id) => ("namespace", namespaces.get(&id).cloned()),
            GrantObject::Table(id) => {
                let table = catalog.table_by_id(read, id)?;
                ("table", table.map(|table| table.record.qualified_name()))
            }
            GrantObject::Topic(id) => {
                let topic = catalog.topic_by_id(read, id)?;
                ("topic", topic.map(|topic| topic.record.qualified_name()))
            }
        };
        // The object may have been dropped while the privilege was granted.
        let Some(object) = object else {
            continue;
        };
        let (grantee_type, grantee) = match &grant.grantee {
            Grantee::User(name) => ("user", name.as_str()),
            Grantee::Role(role) => ("role", role.as_str()),
        };
        for privilege in &grant.privileges {
            let texts = [
                grantee,
                grantee_type,
                object_type,
                &object,
                privilege.as_str(),
                &grant.granted_by,
            ];
            let mut row: Vec<Value> = texts.map(|text| Value::Text(text.to_owned())).into();
            row.push(Value::Timestamp(grant.granted_at));
            rows.rows.push(row);
        }
    }
    Ok(rows)
}
