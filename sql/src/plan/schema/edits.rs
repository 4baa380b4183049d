//! Collects the catalog records that a statement drops or changes. Dropping a topic changes the
//! tables that are its sources, dropping a table changes its topics and drops its sequences, and
//! one statement may drop both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql_catalog::catalog::{Found, queues};
use sql_catalog::failure::Result;
use sql_catalog::message_tables::tables_of;
use sql_catalog::unexpected::Reason;
use sql_syntax::names::full_name;
use sql_syntax::parse::default_sequences;
use storage::keys::{Kind, catalog as keys, queues as queue_keys, rows, topics as topic_keys};
use types::SqlState;
use types::grant::GrantObject;
use types::ids::{JobId, TableId, TopicId};
use types::schema::{Column, Table, Topic};
use types::sequence::Sequence;

use super::column_sequences;
use super::hidden_indexes::release_indexes;
use crate::plan::context::Context;
use crate::plan::draft::{Draft, json};
use crate::plan::jobs;
use crate::plan::messages::schedules;

/// A record and its new value. If `after` is `None`, the record is dropped.
struct Edit<T> {
    found: Found<T>,
    after: Option<T>,
}

/// The changed records by id.
#[derive(Default)]
pub(in crate::plan) struct Edits {
    tables: BTreeMap<TableId, Edit<Table>>,
    topics: BTreeMap<TopicId, Edit<Topic>>,
    /// The sequences to drop, by the keys of their records.
    sequences: BTreeMap<Vec<u8>, Found<Sequence>>,
    /// The keys of the grants on dropped objects.
    grants: Vec<Vec<u8>>,
    /// Further versions of the definitions of dropped tables.
    last_versions: Vec<Table>,
}

impl Edits {
    /// Drops the table with its rows and routes, and the foreign keys of other tables to it.
    pub fn drop_table(&mut self, context: &Context<'_>, table: Found<Table>) -> Result<()> {
        let id = table.record.id;
        for route in &table.record.routes {
            let topic = self.topic(context, route.topic_id)?;
            if let Some(topic) = topic {
                topic.sources.retain(|source| *source != id);
                topic.remember_sources(table.record.row_security.then_some(id));
                topic.updated_at = context.session.now;
            }
        }
        for child in &table.record.referenced_by {
            if let Some(child) = self.table(context, *child)? {
                child.foreign_keys.retain(|key| key.parent != id);
            }
        }
        for sequence in column_sequences::owned(context, &table.record, None)? {
            self.drop_sequence(sequence);
        }
        self.drop_grants(context, GrantObject::Table(id))?;
        self.keep_row_security(context, &table.record)?;
        self.tables.insert(
            id,
            Edit {
                found: table,
                after: None,
            },
        );
        Ok(())
    }

    /// Makes the last version of a dropped table say whether it had row security, which decides who
    /// gets its messages.
    fn keep_row_security(&mut self, context: &Context<'_>, table: &Table) -> Result<()> {
        let (read, catalog) = (context.snapshot(), context.catalog());
        let last = catalog.table_version(read, table.id, table.schema_version)?;
        let differs = last.is_some_and(|last| last.record.row_security != table.row_security);
        if differs && !table.is_temporary() {
            self.last_versions.push(Table {
                schema_version: table.schema_version + 1,
                ..table.clone()
            });
        }
        Ok(())
    }

    /// Deletes the grants on an object that is dropped.
    pub fn drop_grants(&mut self, context: &Context<'_>, object: GrantObject) -> Result<()> {
        let grants = context.catalog().grants_on(context.snapshot(), object)?;
        self.grants
            .extend(grants.into_iter().map(|found| found.key.into()));
        Ok(())
    }

    /// Drops a sequence.
    pub fn drop_sequence(&mut self, sequence: Found<Sequence>) {
        self.sequences.insert(sequence.key.to_vec(), sequence);
    }

    /// Removes the defaults that take numbers from the dropped sequences. `what` describes what the
    /// statement drops. `altered` is the new definition of a table that the caller stores itself.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if there are such defaults and `cascade` is false.
    pub fn drop_defaults(
        &mut self,
        context: &Context<'_>,
        what: &str,
        mut altered: Option<&mut Table>,
        cascade: bool,
    ) -> Result<()> {
        let sequences = self.sequences.values().map(|found| &found.record);
        let names = sequences.map(|sequence| full_name(&sequence.namespace, &sequence.name));
        let names: BTreeSet<String> = names.collect();
        if names.is_empty() {
            return Ok(());
        }
        let is_concerned = |column: &Column| -> types::Result<bool> {
            let used = default_sequences(column.default.as_ref())?;
            Ok(used.iter().any(|name| names.contains(name)))
        };
        for found in context.search_tables()? {
            let concerned = found.record.columns.iter().map(is_concerned);
            if !concerned
                .collect::<types::Result<Vec<_>>>()?
                .contains(&true)
            {
                continue;
            }
            let table = match &mut altered {
                Some(altered) if altered.id == found.record.id => &mut **altered,
                _ => match self.table(context, found.record.id)? {
                    Some(table) => table,
                    // The table itself is dropped too.
                    None => continue,
                },
            };
            for column in &mut table.columns {
                if !is_concerned(column)? {
                    continue;
                }
                if !cascade {
                    return Err(SqlState::DependentObjects
                        .failed(format!(
                            "cannot drop {what} because other objects depend on it: the default of \
                         column {} of table {} uses its sequence; drop this default first, or use \
                         DROP … CASCADE",
                            column.name, found.record.name
                        ))
                        .into());
                }
                column.default = None;
            }
        }
        Ok(())
    }

    /// Drops the topics with their messages, consumer groups and routes.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if a group of another topic sends its dead letters to one of them.
    pub fn drop_topics(&mut self, context: &Context<'_>, topics: Vec<Found<Topic>>) -> Result<()> {
        check_unused(context, &topics)?;
        let mut topics = topics.into_iter();
        topics.try_for_each(|topic| self.drop_topic(context, topic))
    }

    fn drop_topic(&mut self, context: &Context<'_>, topic: Found<Topic>) -> Result<()> {
        let id = topic.record.id;
        for source in &topic.record.sources {
            let table = self.table(context, *source)?;
            if let Some(table) = table {
                table.routes.retain(|route| route.topic_id != id);
            }
        }
        if topic.record.has_queue_keys {
            for queue in queues(&context.unexpected(Reason::Search), Some(id))? {
                if let Some(dead) = queue.options.dead_letter
                    && let Some(dead) = self.topic(context, dead.topic_id)?
                {
                    let (read, catalog) = (context.snapshot(), context.catalog());
                    dead.remember_sources(tables_of(read, catalog, &topic.record)?);
                }
            }
        }
        self.drop_grants(context, GrantObject::Topic(id))?;
        self.topics.insert(
            id,
            Edit {
                found: topic,
                after: None,
            },
        );
        Ok(())
    }

    /// Returns the table with the changes so far. Returns `None` if it is dropped or does not
    /// exist.
    pub fn table(&mut self, context: &Context<'_>, id: TableId) -> Result<Option<&mut Table>> {
        if !self.tables.contains_key(&id)
            && let Some(found) = context.catalog().table_by_id(context.snapshot(), id)?
        {
            let after = Some(Table::clone(&found.record));
            self.tables.insert(id, Edit { found, after });
        }
        Ok(self
            .tables
            .get_mut(&id)
            .and_then(|edit| edit.after.as_mut()))
    }

    /// Returns the topic with the changes so far. Returns `None` if it is dropped or does not
    /// exist.
    pub fn topic(&mut self, context: &Context<'_>, id: TopicId) -> Result<Option<&mut Topic>> {
        if !self.topics.contains_key(&id)
            && let Some(found) = context.catalog().topic_by_id(context.snapshot(), id)?
        {
            let after = Some(Topic::clone(&found.record));
            self.topics.insert(id, Edit { found, after });
        }
        Ok(self
            .topics
            .get_mut(&id)
            .and_then(|edit| edit.after.as_mut()))
    }

    /// Adds the changes to the draft.
    pub fn write(self, draft: &mut Draft) {
        for (_, edit) in self.tables {
            let routes = edit.after.as_ref().map(|table| table.routes.as_slice());
            schedules::forget(draft, &edit.found.record, routes.unwrap_or_default());
            match edit.after {
                Some(mut table) => {
                    release_indexes(draft, &edit.found.record, &mut table, None);
                    let is_over = |job: &JobId| table.jobs().all(|other| other != *job);
                    for job in edit.found.record.jobs().filter(is_over) {
                        jobs::cancel(draft, job);
                    }
                    draft.put(edit.found.key, json(&table));
                }
                None => remove_table(draft, edit.found.key.into(), &edit.found.record),
            }
        }
        for (_, edit) in self.topics {
            match edit.after {
                Some(topic) => draft.put(edit.found.key, json(&topic)),
                None => remove_topic(draft, edit.found.key.into(), &edit.found.record),
            }
        }
        for found in self.sequences.values() {
            column_sequences::remove(draft, found);
        }
        for table in &self.last_versions {
            let key = keys::table_version(table.id, table.schema_version);
            draft.put(key, json(table));
        }
        for key in self.grants {
            draft.delete(key);
        }
    }
}

/// Deletes the rows, index entries and row times of a table that are stored under this id.
pub(in crate::plan) fn remove_storage(draft: &mut Draft, table: &Table, id: TableId) {
    draft.delete_prefix(&rows::table_prefix(id));
    draft.delete_prefix(&rows::index_table_prefix(Kind::Index, id));
    draft.delete_prefix(&rows::index_table_prefix(Kind::UniqueIndex, id));
    // Only tables with a TTL have row times.
    if table.ttl_seconds.is_some() {
        draft.delete_prefix(&rows::row_time_prefix(id));
    }
}

/// Drops a table. All versions of its definition remain, because messages refer to them. The
/// versions of a temporary table are deleted, because it has no messages and its id can be reused.
fn remove_table(draft: &mut Draft, key: Vec<u8>, table: &Arc<Table>) {
    draft.delete(key);
    if table.is_temporary() {
        draft.delete_prefix(&keys::table_versions(table.id));
    }
    draft.delete(keys::table_name(table.namespace_id, &table.name));
    for index in &table.indexes {
        draft.delete(keys::index_name(table.namespace_id, &index.name));
    }
    if table.view.is_some() {
        return;
    }
    jobs::cancel_all(draft, table);
    remove_storage(draft, table, table.storage_id());
    if let Some(rewrite) = table.rewrite {
        remove_storage(draft, table, rewrite.storage_id);
    }
}

/// Returns `SQL_EXECUTION_ERROR` if a group of another topic sends its dead letters to one of the
/// topics that a statement drops.
fn check_unused(context: &Context<'_>, dropped: &[Found<Topic>]) -> Result<()> {
    let is_dropped = |id: TopicId| dropped.iter().any(|topic| topic.record.id == id);
    for topic in dropped.iter().filter(|topic| topic.record.has_queue_keys) {
        for queue in queues(&context.unexpected(Reason::Search), None)? {
            if queue.options.sends_to(topic.record.id) && !is_dropped(queue.topic_id) {
                let message = format!(
                    "cannot drop topic {} because it has the dead letters of consumer group \
                     \"{}\" of topic {}; alter or drop that group first",
                    topic.record.qualified_name(),
                    queue.group,
                    queue.options.topic
                );
                return Err(SqlState::DependentObjects.failed(message).into());
            }
        }
    }
    Ok(())
}

fn remove_topic(draft: &mut Draft, key: Vec<u8>, topic: &Arc<Topic>) {
    draft.delete(key);
    draft.delete(keys::topic_name(topic.namespace_id, &topic.name));
    // Remember the id, so that a client cannot resume a stream of this topic on a later topic with
    // the same name.
    draft.put(
        keys::dropped_topic(&topic.qualified_name()),
        u64::from(topic.id).to_be_bytes().to_vec(),
    );
    draft.delete_prefix(&topic_keys::messages_prefix(topic.id));
    draft.delete_prefix(&topic_keys::tails_prefix(topic.id));
    draft.delete_prefix(&storage::keys::meta::last_owned_prefix(topic.id));
    for kind in [
        Kind::Group,
        Kind::Cursor,
        Kind::Segment,
        Kind::Lease,
        Kind::Deadline,
        Kind::LeaseEnd,
    ] {
        draft.delete_prefix(&topic_keys::topic_prefix(kind, topic.id));
    }
    if topic.has_schedules {
        for prefix in storage::keys::cron::topic_prefixes(topic.id) {
            draft.delete_prefix(&prefix);
        }
    }
    if topic.has_user_limits {
        for kind in [Kind::MessageLimit, Kind::MessageCount] {
            draft.delete_prefix(&topic_keys::topic_prefix(kind, topic.id));
        }
    }
    if topic.has_queue_keys {
        queue_keys::topic_prefixes(topic.id).for_each(|prefix| draft.delete_prefix(&prefix));
    }
}
