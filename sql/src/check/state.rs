//! The state that the rules look at, with its definitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use sql_catalog::catalog::{Catalog, Found, decode};
use sql_catalog::failure::Result;
use sql_query::{RowAccess, RowReader, SystemReason};
use storage::check::{Fields, under, versioned, violation};
use storage::keys::{Kind, catalog as keys};
use storage::{Read, Snapshot, ensure};
use types::ids::{NamespaceId, TableId, TopicId, TypeId};
use types::job::{Job, JobWork};
use types::schema::{Namespace, Table, Topic};
use types::user_type::TypeRecord;

use crate::plan::{Planner, RowRules};

/// The user of a storage id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    /// It has the rows of this table.
    Current(TableId),
    /// A running job or load fills it. Its rows follow a definition that is not stored yet, so they
    /// are checked once they belong to the table.
    Unfinished,
}

pub(super) struct State<'a> {
    pub read: &'a dyn Read,
    pub rules: RowRules,
    pub namespaces: BTreeMap<NamespaceId, Namespace>,
    pub types: BTreeMap<TypeId, TypeRecord>,
    pub storages: BTreeMap<TableId, Storage>,
    tables: BTreeMap<TableId, (Found<Table>, RowReader)>,
}

impl<'a> State<'a> {
    /// Loads the definitions. Leaves out damaged ones, which their own rules report.
    pub fn new(planner: &Planner, read: &'a Arc<dyn Snapshot>) -> storage::Result<State<'a>> {
        let (rules, read): (_, &dyn Read) = (RowRules::new(planner, read), &**read);
        let (mut tables, mut storages) = (BTreeMap::new(), BTreeMap::new());
        for pair in under(read, &Kind::Table.prefix()) {
            let id = Fields::of(&pair?.0).u32().unwrap_or_default();
            let Ok(Some(found)) = rules.catalog().table_by_id(read, id) else {
                continue;
            };
            if found.record.view.is_none() {
                storages.insert(found.record.storage_id(), Storage::Current(id));
            }
            if let Some(rewrite) = found.record.rewrite {
                storages.insert(rewrite.storage_id, Storage::Unfinished);
            }
            let rows = RowAccess::for_system(SystemReason::Check, Arc::clone(&found.record), None);
            let reader = rows.clone().reader(read).unwrap_or(rows.with_expired());
            tables.insert(id, (found, reader));
        }
        for job in all(read, Kind::Job, |job: &Job| job.id)?.into_values() {
            if job.is_running() && matches!(job.work, JobWork::Load { .. }) {
                storages.insert(Job::load_storage(job.id), Storage::Unfinished);
            }
        }
        Ok(State {
            read,
            rules,
            namespaces: all(read, Kind::Namespace, |of: &Namespace| of.id)?,
            types: all(read, Kind::Type, |of: &TypeRecord| of.definition.id())?,
            storages,
            tables,
        })
    }

    pub fn catalog(&self) -> &Catalog {
        self.rules.catalog()
    }

    /// Returns true if the state has this key.
    pub fn has(&self, key: &[u8]) -> storage::Result<bool> {
        Ok(self.read.get(key)?.is_some())
    }

    /// Returns true if the state has this value, after its version, under the key.
    pub fn has_value(&self, key: &[u8], value: &[u8]) -> storage::Result<bool> {
        match self.read.get(key)? {
            Some(stored) => Ok(versioned(&stored)?.1 == value),
            None => Ok(false),
        }
    }

    /// Returns a table or view, which must exist.
    pub fn table(&self, id: TableId) -> storage::Result<&Table> {
        Ok(&self.found(id)?.0.record)
    }

    /// Same as [`State::table`], with the version of the record and the reader of the rows.
    pub fn found(&self, id: TableId) -> storage::Result<&(Found<Table>, RowReader)> {
        let found = self.tables.get(&id);
        found.ok_or_else(|| violation(format!("table {id} does not exist")))
    }

    /// Returns a topic, which must exist.
    pub fn topic(&self, id: TopicId) -> storage::Result<Arc<Topic>> {
        let found = self.catalog().topic_by_id(self.read, id)?;
        let found = found.ok_or_else(|| violation(format!("topic {id} does not exist")))?;
        Ok(found.record)
    }

    /// Requires a namespace with this id and name.
    pub fn namespace(&self, id: NamespaceId, name: &str) -> Result<()> {
        let exists = self.namespaces.get(&id).is_some_and(|of| of.name == name);
        ensure!(
            exists,
            "namespace {name:?} does not exist, or has another id than {id}"
        );
        Ok(())
    }

    /// Requires that a counter has assigned an id, so that it will not assign it again.
    pub fn assigned(&self, counter: &str, id: u32) -> Result<()> {
        let stored = self.read.get(&keys::counter(counter))?;
        let last = stored.as_deref().map_or(Ok(0), number)?;
        ensure!(
            u64::from(id) <= last,
            "the {counter} counter is at {last}, below the id {id}"
        );
        Ok(())
    }
}

/// Decodes a value that is a version and a number.
pub(super) fn number(stored: &[u8]) -> storage::Result<u64> {
    let number = versioned(stored)?.1.try_into();
    let number = number.map_err(|_| violation("the value is not a number"))?;
    Ok(u64::from_be_bytes(number))
}

/// Decodes a value that is a version and JSON.
pub(super) fn record<T: DeserializeOwned>(key: &[u8], stored: &[u8]) -> storage::Result<T> {
    decode(key, versioned(stored)?.1)
}

/// Returns the intact records of a kind by their ids.
fn all<T: DeserializeOwned>(
    read: &dyn Read,
    kind: Kind,
    id: impl Fn(&T) -> u32,
) -> storage::Result<BTreeMap<u32, T>> {
    let mut all = BTreeMap::new();
    for pair in under(read, &kind.prefix()) {
        let (key, stored) = pair?;
        if let Ok(record) = record(&key, &stored) {
            all.insert(id(&record), record);
        }
    }
    Ok(all)
}
