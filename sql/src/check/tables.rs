//! The rules of the definitions of tables and views, and of their names.

use std::collections::BTreeSet;

use sql_catalog::failure::Result;
use sql_catalog::sequences::split_name;
use sql_query::definitions::policies::named;
use sql_syntax::parse::default_sequences;
use storage::check::{Fields, versioned, violation};
use storage::ensure;
use storage::keys::catalog as keys;
use types::grant::Grantee;
use types::ids::{ColumnId, TableId};
use types::job::Job;
use types::schema::{Column, DefaultExpr, ForeignKey, INDEXED_EXPRESSION, Index, Table};
use types::temporary::is_temporary;

use super::state::{State, Storage};

pub(super) fn table(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let found = state
        .catalog()
        .table_by_id(state.read, Fields::of(key).u32()?)?;
    let found = found.ok_or_else(|| violation("the key is too long"))?;
    let table = &*found.record;
    ensure!(
        key == keys::table(table.id),
        "it has the record of table {}",
        table.id
    );
    identity(state, table)?;
    in_memory(table)?;
    columns(state, table)?;
    indexes(state, table)?;
    for key in &table.foreign_keys {
        foreign_key(state, table, key)?;
    }
    policies(state, table)?;
    triggers(state, table)?;
    other_objects(state, table)?;
    match table.view {
        Some(_) => Ok(()),
        None => state.rules.compile(&found),
    }
}

/// The table has its name, its id and its storage to itself.
fn identity(state: &State<'_>, table: &Table) -> Result<()> {
    let (id, name) = (table.id, table.qualified_name());
    state.namespace(table.namespace_id, &table.namespace)?;
    let name_key = keys::table_name(table.namespace_id, &table.name);
    let is_named = state.has_value(&name_key, &id.to_be_bytes())?;
    ensure!(is_named, "the name {name} does not lead to the table");
    if !table.is_temporary() {
        state.assigned(keys::COUNTER_TABLE, id)?;
    }
    let future = table.rewrite.map(|rewrite| rewrite.storage_id);
    for storage in table.storage_id.into_iter().chain(future) {
        match is_temporary(storage) {
            // Only a load takes an id from the top of the range.
            true => state.assigned(keys::COUNTER_JOB, Job::load_storage(0) - storage)?,
            false => state.assigned(keys::COUNTER_TABLE, storage)?,
        }
    }
    let user = state.storages.get(&table.storage_id());
    let is_alone = table.view.is_some() || user == Some(&Storage::Current(id));
    ensure!(is_alone, "table {name} shares its storage");
    Ok(())
}

/// A table in memory has a TTL, and nothing that needs its rows in the state.
fn in_memory(table: &Table) -> Result<()> {
    let is_plain = table.ttl_seconds.is_some()
        && table.storage_id.is_none()
        && table.indexes.is_empty()
        && table.foreign_keys.is_empty()
        && table.routes.is_empty()
        && table.jobs().next().is_none();
    ensure!(
        is_plain || !table.is_relayed(),
        "the definition of {} does not fit a table in memory",
        table.qualified_name()
    );
    Ok(())
}

fn columns(state: &State<'_>, table: &Table) -> Result<()> {
    let name = table.qualified_name();
    // Messages are rendered with the stored version.
    let stored = version(state, table.id, table.schema_version)?;
    let shape = |of: &Column| (of.id, of.name.clone(), of.data_type);
    let is_same = stored
        .columns
        .iter()
        .map(shape)
        .eq(table.columns.iter().map(shape));
    ensure!(
        is_same,
        "the columns of {name} differ from those of its version"
    );
    let (mut ids, mut names) = (BTreeSet::new(), BTreeSet::new());
    for column in &table.columns {
        let is_new = ids.insert(column.id) && names.insert(&column.name);
        let is_own = is_new && column.id < table.next_column_id;
        ensure!(
            is_own,
            "the id or name of column {} of {name} is not its own",
            column.name
        );
        column_type(state, table, column)?;
        let mut sequences = default_sequences(column.default.as_ref())?;
        if let Some(DefaultExpr::Identity { sequence, .. }) = &column.default {
            sequences.push(sequence.clone());
        }
        for text in sequences {
            let (namespace, sequence) = split_name(&text).unwrap_or_default();
            let namespace = namespace.as_ref().unwrap_or(&table.namespace);
            let found = state.catalog().sequence(state.read, namespace, &sequence)?;
            ensure!(
                found.is_some(),
                "sequence {text}, which {name} uses, does not exist"
            );
        }
    }
    has_columns(table, &table.primary_key)
}

/// The column has a current copy of its type, which knows that the table has to follow its changes.
fn column_type(state: &State<'_>, table: &Table, column: &Column) -> Result<()> {
    let Some(copy) = column.user_type() else {
        return Ok(());
    };
    let (name, table_name) = (copy.qualified_name(), table.qualified_name());
    let record = state.types.get(&copy.id());
    let record = record.ok_or_else(|| violation(format!("type {name} does not exist")))?;
    ensure!(
        record.definition == copy,
        "{table_name} has an outdated copy of type {name}"
    );
    let is_known = record.used_by.contains(&table.id);
    ensure!(
        is_known,
        "type {name} does not know that {table_name} uses it"
    );
    Ok(())
}

fn indexes(state: &State<'_>, table: &Table) -> Result<()> {
    let mut ids = BTreeSet::new();
    for index in &table.indexes {
        let name = &index.name;
        ensure!(ids.insert(index.id), "another index has the id of {name}");
        let name_key = keys::index_name(table.namespace_id, name);
        let is_named = state.has_value(&name_key, &index_ids(table, index))?;
        ensure!(is_named, "the name {name} does not lead to the index");
        let columns = index.columns.iter();
        has_columns(table, columns.filter(|id| **id != INDEXED_EXPRESSION))?;
    }
    Ok(())
}

/// The parent knows the foreign key, and both tables have the keys with which it finds rows.
fn foreign_key(state: &State<'_>, table: &Table, key: &ForeignKey) -> Result<()> {
    let (name, parent) = (&key.name, state.table(key.parent)?);
    let is_known = parent.referenced_by.contains(&table.id);
    ensure!(
        is_known,
        "{} does not know foreign key {name}",
        parent.qualified_name()
    );
    has_columns(table, &key.columns)?;
    has_columns(parent, &key.parent_columns)?;
    let mut indexes = parent.indexes.iter().filter(|index| index.unique);
    let unique = match key.parent_index {
        Some(id) => indexes.find(|index| index.id == id).map(|of| &of.columns),
        None => Some(&parent.primary_key),
    };
    let is_key = |columns: &Vec<ColumnId>| {
        columns.len() == key.columns.len()
            && columns.iter().all(|id| key.parent_columns.contains(id))
    };
    ensure!(
        unique.is_some_and(is_key),
        "foreign key {name} references no unique key"
    );
    let mut indexes = table.indexes.iter();
    let finds_rows = match key.index {
        Some(id) => indexes.any(|index| index.id == id && index.columns == key.columns),
        None => table.primary_key.starts_with(&key.columns),
    };
    ensure!(finds_rows, "foreign key {name} has no index");
    Ok(())
}

/// The tables, columns and users that the policies name exist.
pub(super) fn policies(state: &State<'_>, table: &Table) -> Result<()> {
    for policy in &table.policies {
        let what = format!("policy {} of {}", policy.name, table.qualified_name());
        for id in policy.sources() {
            let exists = state.table(id).is_ok();
            ensure!(exists, "{what} reads table {id}, which does not exist");
        }
        for (id, text) in policy.texts(table.id) {
            let of = if id == table.id {
                table
            } else {
                state.table(id)?
            };
            let problem = named(of, text).err();
            if let Some(error) = problem {
                return Err(violation(format!("{what}: {}", error.message)).into());
            }
        }
        for grantee in &policy.grantees {
            if let Grantee::User(name) = grantee {
                let exists = state.catalog().user(state.read, name)?.is_some();
                ensure!(exists, "{what} names user {name}, who does not exist");
            }
        }
    }
    Ok(())
}

/// The triggers are in order, name existing columns, and have exact copies of their functions.
fn triggers(state: &State<'_>, table: &Table) -> Result<()> {
    let name = table.qualified_name();
    let is_sorted = table.triggers.is_sorted_by(|a, b| a.name < b.name);
    ensure!(is_sorted, "the triggers of {name} are not in order");
    for trigger in &table.triggers {
        has_columns(table, &trigger.columns)?;
        let mut namespaces = state.namespaces.values();
        let namespace = namespaces.find(|of| of.name == trigger.function_namespace);
        let function = namespace.and_then(|of| of.function(&trigger.function.name));
        ensure!(
            function == Some(&trigger.function),
            "the function of trigger {} of {name} is missing or differs from its copy",
            trigger.name
        );
    }
    Ok(())
}

/// The topics, jobs and sources of the table exist, and agree with it.
fn other_objects(state: &State<'_>, table: &Table) -> Result<()> {
    let name = table.qualified_name();
    for route in &table.routes {
        let topic = state.topic(route.topic_id)?;
        let agrees = topic.sources.contains(&table.id) && topic.partitions == route.partitions;
        ensure!(
            agrees,
            "topic {} does not have the source {name}",
            topic.qualified_name()
        );
    }
    for id in table.jobs() {
        let job = state.catalog().job(state.read, id)?;
        let runs =
            job.is_some_and(|job| job.record.is_running() && job.record.table_id == table.id);
        ensure!(runs, "{name} waits for job {id}, which is not running");
    }
    for source in table.view.iter().flat_map(|view| &view.sources) {
        version(state, source.table_id, source.schema_version)?;
        has_columns(state.table(source.table_id)?, &source.columns)?;
    }
    Ok(())
}

pub(super) fn table_name(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let table = state.table(first_id(stored)?)?;
    let is_own = key == keys::table_name(table.namespace_id, &table.name);
    ensure!(is_own, "it leads to table {}", table.qualified_name());
    Ok(())
}

pub(super) fn index_name(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let (table, (_, ids)) = (state.table(first_id(stored)?)?, versioned(stored)?);
    let is_own = |index: &Index| {
        key == keys::index_name(table.namespace_id, &index.name) && ids == index_ids(table, index)
    };
    let exists = table.indexes.iter().any(is_own);
    ensure!(
        exists,
        "{} has no index of this name",
        table.qualified_name()
    );
    Ok(())
}

/// The versions of a dropped table stay for its messages, unless it was temporary.
pub(super) fn table_version(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (id, number) = (fields.u32()?, fields.u32()?);
    let stored = version(state, id, number)?;
    let is_own = key == keys::table_version(stored.id, stored.schema_version);
    ensure!(is_own, "it has the record of another version");
    match state.table(id) {
        Ok(table) => {
            let is_past = number <= table.schema_version;
            ensure!(
                is_past,
                "{} has not reached version {number}",
                table.qualified_name()
            );
            Ok(())
        }
        Err(missing) if is_temporary(id) => Err(missing.into()),
        Err(_) => state.assigned(keys::COUNTER_TABLE, id),
    }
}

/// Returns a version of a table's definition, which must exist.
pub(super) fn version(
    state: &State<'_>,
    id: TableId,
    number: u32,
) -> storage::Result<std::sync::Arc<Table>> {
    let found = state.catalog().table_version(state.read, id, number)?;
    let missing = || violation(format!("version {number} of table {id} is missing"));
    Ok(found.ok_or_else(missing)?.record)
}

fn has_columns<'a>(table: &Table, ids: impl IntoIterator<Item = &'a ColumnId>) -> Result<()> {
    for id in ids {
        ensure!(
            table.column(*id).is_some(),
            "{} has no column {id}",
            table.qualified_name()
        );
    }
    Ok(())
}

fn index_ids(table: &Table, index: &Index) -> Vec<u8> {
    [table.id.to_be_bytes(), index.id.to_be_bytes()].concat()
}

fn first_id(stored: &[u8]) -> storage::Result<TableId> {
    let id = versioned(stored)?.1.first_chunk();
    let id = id.ok_or_else(|| violation("the value is not an id"))?;
    Ok(u32::from_be_bytes(*id))
}
