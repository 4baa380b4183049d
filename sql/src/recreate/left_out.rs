//! Describes what a restore does not create again, with the reasons.
//!
//! Foreign keys and sources of topics that connect a new table with an existing object are left
//! out, because they would change the existing one: a row could no longer be deleted, or a topic
//! would get the messages of two tables.

use sql_catalog::failure::Result;
use types::ids::TableId;
use types::schema::{Index, Staleness, Table, Topic};

use super::objects::Objects;
use crate::plan::may_lapse;

/// Reason for leaving out indexes and constraints that existing rows may violate: those that were
/// still being built or checked at the time of the backup, and those that are NOT VALID.
const UNFINISHED: &str = "existing rows were not checked at the time of the backup";

/// Returns true unless the rows may violate an index: it is unfinished, or its rebuild has failed.
pub(super) fn is_restored(index: &Index) -> bool {
    index.is_complete() && index.staleness != Some(Staleness::Failed)
}

impl Objects<'_> {
    /// Returns a description and the reason for each object that is left out.
    pub fn left_out(&self) -> Result<Vec<String>> {
        let mut left_out = Vec::new();
        for table in &self.tables {
            self.left_out_of_table(&table.original, &mut left_out)?;
        }
        for topic in &self.topics {
            self.left_out_of_topic(&topic.original, &mut left_out)?;
        }
        left_out.extend(self.left_out_rights()?);
        Ok(left_out)
    }

    fn left_out_of_table(&self, table: &Table, left_out: &mut Vec<String>) -> Result<()> {
        let name = table.qualified_name();
        let indexes = table.indexes.iter().filter(|index| !is_restored(index));
        let indexes = indexes.map(|index| format!("index {}", index.name));
        let columns = table.columns.iter().filter(|c| c.checked_by.is_some());
        let columns = columns.map(|column| format!("NOT NULL of {}", column.name));
        let checks = table.checks.iter();
        let checks = checks.filter(|check| !check.is_valid() && !may_lapse(table, check));
        let checks = checks.map(|check| format!("constraint {}", check.name));
        let keys = table.foreign_keys.iter().filter(|key| !key.is_valid());
        let keys = keys.map(|key| format!("foreign key {}", key.name));
        let unfinished = indexes.chain(columns).chain(checks).chain(keys);
        left_out.extend(unfinished.map(|what| format!("{what} of table {name}: {UNFINISHED}")));
        for key in table.foreign_keys.iter().filter(|key| key.is_valid()) {
            if self.new_table(key.parent).is_none() {
                let (key, parent) = (&key.name, self.table_name(key.parent)?);
                left_out.push(format!(
                    "foreign key {key} of table {name}: table {parent} is not restored with it"
                ));
            }
        }
        for route in &table.routes {
            let Some(topic) = self.catalog.topic_by_id(self.read, route.topic_id)? else {
                continue;
            };
            let (op, topic) = (route.op.as_str(), topic.record.qualified_name());
            let source = format!("source {name} ON {} of topic {topic}", op.to_uppercase());
            if self.new_topic(route.topic_id).is_none() {
                left_out.push(format!("{source}: the topic is not restored with it"));
            }
            if route.deliver_at.is_some() {
                left_out.push(format!(
                    "scheduled messages that were waiting for the DELIVER AT of {source}: the \
                     restored rows send no messages"
                ));
            }
        }
        Ok(())
    }

    fn left_out_of_topic(&self, topic: &Topic, left_out: &mut Vec<String>) -> Result<()> {
        let name = topic.qualified_name();
        for source in &topic.sources {
            if self.new_table(*source).is_none() {
                let source = self.table_name(*source)?;
                left_out.push(format!(
                    "source {source} of topic {name}: the table is not restored with it"
                ));
            }
        }
        left_out.push(format!(
            "messages and consumer groups of topic {name}: the new topic is empty"
        ));
        Ok(())
    }

    fn table_name(&self, id: TableId) -> Result<String> {
        let found = self.catalog.table_by_id(self.read, id)?;
        Ok(found.map_or_else(|| id.to_string(), |found| found.record.qualified_name()))
    }
}
