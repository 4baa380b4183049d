//! `system.allowed_statements` and `system.unlisted_statements`.

use sql_catalog::{allow_list, work};
use storage::Read;
use types::value::{DataType, Value};

use super::SystemFacts;
use super::rows::{Builder, Columns, optional_text};

pub(super) const ALLOWED: Columns = &[
    ("name", DataType::Text),
    ("namespace_id", DataType::Text),
    ("statement", DataType::Text),
];
pub(super) const UNLISTED: Columns = &[
    ("namespace_id", DataType::Text),
    ("statement", DataType::Text),
];

pub(super) fn allowed(read: &dyn Read) -> storage::Result<Builder> {
    let mut table = Builder::new(ALLOWED);
    for entry in allow_list::entries(read)? {
        let namespace = optional_text(entry.namespace.as_deref());
        table.rows.push(vec![
            Value::Text(entry.name),
            namespace,
            Value::Text(entry.text),
        ]);
    }
    Ok(table)
}

pub(super) fn unlisted(facts: &dyn SystemFacts) -> types::Result<Builder> {
    work::long()?;
    let mut table = Builder::new(UNLISTED);
    if work::has_own_thread() {
        for found in facts.unlisted_statements()? {
            table.rows.push(vec![
                optional_text(found.namespace.as_deref()),
                Value::Text(found.text),
            ]);
        }
    }
    Ok(table)
}
