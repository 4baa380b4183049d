//! `system.topic_policies`: the policies for the jobs of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::catalog::Catalog;
use storage::Read;
use types::grant::Grantee;
use types::schema::{Policy, Table};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns};
use crate::definitions::names::FullName;
use crate::definitions::policies::Naming;
use crate::definitions::texts::TypeNames;
use crate::definitions::topics::{as_table, command_of};

pub const TOPIC_POLICIES: Columns = &[
    ("topic_id", DataType::Text),
    ("policy_name", DataType::Text),
    ("command", DataType::Text),
    ("is_restrictive", DataType::Boolean),
    ("grantees", DataType::Text),
    ("condition", DataType::Text),
];

/// Lists the policies.
pub fn topic_policies(read: &dyn Read, catalog: &Catalog) -> storage::Result<Builder> {
    let mut table = Builder::new(TOPIC_POLICIES);
    for topic in catalog.all_topics(read)? {
        let own = Arc::new(as_table(&topic.record));
        for policy in &own.policies {
            let grantees = policy.grantees.iter().map(|grantee| match grantee {
                Grantee::User(name) => format!("user {name}"),
                Grantee::Role(role) => format!("role {}", role.as_str()),
            });
            table.rows.push(vec![
                Value::Text(own.qualified_name()),
                Value::Text(policy.name.clone()),
                Value::Text(command_of(&own, policy).to_owned()),
                Value::Boolean(policy.is_restrictive),
                Value::Text(Vec::from_iter(grantees).join(", ")),
                condition(read, catalog, &own, policy)?,
            ]);
        }
    }
    Ok(table)
}

fn condition(
    read: &dyn Read,
    catalog: &Catalog,
    own: &Arc<Table>,
    policy: &Policy,
) -> storage::Result<Value> {
    let named = |of: Arc<Table>| {
        (
            of.id,
            (Arc::clone(&of), FullName::new(&of.namespace, &of.name)),
        )
    };
    let mut tables = BTreeMap::from([named(Arc::clone(own))]);
    for id in policy.sources() {
        tables.extend(catalog.table_by_id(read, id)?.map(|of| named(of.record)));
    }
    let naming = Naming {
        tables,
        types: &TypeNames::new(),
        quotes_all: false,
    };
    let text = policy.using.as_ref().map(|of| naming.condition(own.id, of));
    // A damaged policy must not hide the others.
    let text = text.map(|text| text.unwrap_or_else(|error| format!("<{}>", error.message)));
    Ok(text.map_or(Value::Null, Value::Text))
}
