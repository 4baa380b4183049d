//! Looks up namespaces, tables, sequences, types, topics, users, grants and jobs in a snapshot.
//!
//! Every lookup reads the record's bytes from the snapshot, so its result is always right for that
//! snapshot. Only the decoded records are cached, by key and [`Version`]. Versions are never
//! reused, except for the provisional ones of an open transaction, which are therefore not cached.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use serde::de::DeserializeOwned;
use storage::Key;
use storage::check::Fields;
use storage::keys::{Kind, catalog as keys, queues, topics};
use storage::{Direction, KeyRange, Read};
use types::command::Expectation;
use types::grant::{Grant, GrantObject, Grantee};
use types::ids::{JobId, LogIndex, NamespaceId, TableId, TopicId, Version};
use types::job::Job;
use types::queue::GroupOptions;
use types::schema::{Namespace, Table, Topic, User};
use types::sequence::Sequence;
use types::user_settings::UserSettings;
use types::user_type::TypeRecord;

/// Log index in the versions of values that an open transaction has written but not committed. No
/// log entry has this index.
pub const PROVISIONAL_INDEX: LogIndex = LogIndex::MAX;

/// Maximum number of decoded records in one cache.
const CACHED_RECORDS_MAX: usize = 10_000;

/// A record with its key and version.
#[derive(Debug)]
pub struct Found<T> {
    /// Its key.
    pub key: Bytes,
    /// Version of the record in the snapshot.
    pub version: Version,
    /// The record.
    pub record: Arc<T>,
}

impl<T> Clone for Found<T> {
    fn clone(&self) -> Found<T> {
        Found {
            key: self.key.clone(),
            version: self.version,
            record: Arc::clone(&self.record),
        }
    }
}

impl<T> Found<T> {
    /// Returns the expectation that the record is still unchanged when the plan is applied. Returns
    /// `None` if the current transaction wrote the record, because no other transaction can change
    /// it.
    pub fn unchanged(&self) -> Option<Expectation> {
        let is_committed = self.version.index != PROVISIONAL_INDEX;
        is_committed.then(|| Expectation::version(self.key.clone(), self.version))
    }
}

impl Found<Table> {
    /// Returns a definition that is not stored yet. No plan expects its provisional version.
    pub fn provisional(table: Table) -> Found<Table> {
        let (index, ordinal) = (PROVISIONAL_INDEX, 0);
        Found {
            key: keys::table(table.id).into(),
            version: Version { index, ordinal },
            record: Arc::new(table),
        }
    }
}

/// Returns the expectation that `key` still has `version` when the plan is applied. Returns `None`
/// if the current transaction wrote the value.
pub fn unchanged(key: &[u8], version: Version) -> Option<Expectation> {
    (version.index != PROVISIONAL_INDEX).then(|| Expectation::version(Key::from(key), version))
}

/// Finds records in a snapshot. Clones are cheap and share the cache.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    tables: Cache<Table>,
    topics: Cache<Topic>,
    namespaces: Cache<Namespace>,
    users: Cache<User>,
    user_settings: Cache<UserSettings>,
    jobs: Cache<Job>,
    sequences: Cache<Sequence>,
    user_types: Cache<TypeRecord>,
    grants: Cache<Grant>,
}

impl Catalog {
    /// Returns a catalog with an empty cache.
    pub fn new() -> Catalog {
        Catalog::default()
    }

    /// Returns the namespace with this name.
    pub fn namespace(
        &self,
        read: &dyn Read,
        name: &str,
    ) -> storage::Result<Option<Found<Namespace>>> {
        self.namespaces.get(read, keys::namespace(name))
    }

    /// Returns the sequence with this name.
    pub fn sequence(
        &self,
        read: &dyn Read,
        namespace: &str,
        name: &str,
    ) -> storage::Result<Option<Found<Sequence>>> {
        match self.namespace(read, namespace)? {
            Some(found) => self
                .sequences
                .get(read, keys::sequence(found.record.id, name)),
            None => Ok(None),
        }
    }

    /// Returns the sequence whose record has this key.
    pub fn sequence_at(
        &self,
        read: &dyn Read,
        key: impl Into<Key>,
    ) -> storage::Result<Option<Found<Sequence>>> {
        self.sequences.get(read, key.into())
    }

    /// Returns the sequences of a namespace, by name.
    pub fn sequences_in(
        &self,
        read: &dyn Read,
        namespace: NamespaceId,
    ) -> storage::Result<Vec<Found<Sequence>>> {
        self.sequences.all(read, &keys::sequence_prefix(namespace))
    }

    /// Returns all sequences, by the id of their namespace and by name.
    pub fn all_sequences(&self, read: &dyn Read) -> storage::Result<Vec<Found<Sequence>>> {
        self.sequences.all(read, &Kind::Sequence.prefix())
    }

    /// Returns the user-defined type with this name.
    pub fn user_type(
        &self,
        read: &dyn Read,
        namespace: &str,
        name: &str,
    ) -> storage::Result<Option<Found<TypeRecord>>> {
        match self.namespace(read, namespace)? {
            Some(found) => self
                .user_types
                .get(read, keys::user_type(found.record.id, name)),
            None => Ok(None),
        }
    }

    /// Returns the user-defined types of a namespace, by name.
    pub fn user_types_in(
        &self,
        read: &dyn Read,
        namespace: NamespaceId,
    ) -> storage::Result<Vec<Found<TypeRecord>>> {
        self.user_types
            .all(read, &keys::user_type_prefix(namespace))
    }

    /// Returns all user-defined types, by the id of their namespace and by name.
    pub fn all_user_types(&self, read: &dyn Read) -> storage::Result<Vec<Found<TypeRecord>>> {
        self.user_types.all(read, &Kind::Type.prefix())
    }

    /// Returns the table with this name.
    pub fn table(
        &self,
        read: &dyn Read,
        namespace: &str,
        name: &str,
    ) -> storage::Result<Option<Found<Table>>> {
        let Some(namespace) = self.namespace(read, namespace)? else {
            return Ok(None);
        };
        match id_under(read, &keys::table_name(namespace.record.id, name))? {
            Some(id) => self.table_by_id(read, id),
            None => Ok(None),
        }
    }

    /// Returns the current definition of a table.
    pub fn table_by_id(
        &self,
        read: &dyn Read,
        id: TableId,
    ) -> storage::Result<Option<Found<Table>>> {
        self.tables.get(read, keys::table(id))
    }

    /// Returns the definition of a table in a schema version.
    pub fn table_version(
        &self,
        read: &dyn Read,
        id: TableId,
        schema_version: u32,
    ) -> storage::Result<Option<Found<Table>>> {
        self.tables
            .get(read, keys::table_version(id, schema_version))
    }

    /// Returns the topic with this name.
    pub fn topic(
        &self,
        read: &dyn Read,
        namespace: &str,
        name: &str,
    ) -> storage::Result<Option<Found<Topic>>> {
        let Some(namespace) = self.namespace(read, namespace)? else {
            return Ok(None);
        };
        match id_under(read, &keys::topic_name(namespace.record.id, name))? {
            Some(id) => self.topic_by_id(read, id),
            None => Ok(None),
        }
    }

    /// Returns the topic with the name `namespace.name`. Returns `None` also if there is no dot.
    pub fn topic_qualified(
        &self,
        read: &dyn Read,
        qualified: &str,
    ) -> storage::Result<Option<Found<Topic>>> {
        match qualified.split_once('.') {
            Some((namespace, name)) => self.topic(read, namespace, name),
            None => Ok(None),
        }
    }

    /// Returns the topic with this id.
    pub fn topic_by_id(
        &self,
        read: &dyn Read,
        id: TopicId,
    ) -> storage::Result<Option<Found<Topic>>> {
        self.topics.get(read, keys::topic(id))
    }

    /// Returns the id of the last topic with the name `namespace.name` that was dropped.
    pub fn dropped_topic(
        &self,
        read: &dyn Read,
        qualified: &str,
    ) -> storage::Result<Option<TopicId>> {
        let key = keys::dropped_topic(qualified);
        let Some(stored) = read.get(&key)? else {
            return Ok(None);
        };
        let (_, number) = versioned(&key, &stored)?;
        let id = number.first_chunk::<8>().map(|id| u64::from_be_bytes(*id));
        let id = id.and_then(|id| TopicId::try_from(id).ok());
        id.map(Some)
            .ok_or_else(|| corrupt(&key, "the value is not an id"))
    }

    /// Returns the user with this name.
    pub fn user(&self, read: &dyn Read, name: &str) -> storage::Result<Option<Found<User>>> {
        self.users.get(read, keys::user(name))
    }

    /// Returns the settings of a name, which needs no account. A plan expects them only if it
    /// replaces them.
    pub fn user_settings(&self, read: &dyn Read, name: &str) -> storage::Result<UserSettings> {
        let found = self.user_settings.get(read, keys::user_settings(name))?;
        Ok(found.map(|found| *found.record).unwrap_or_default())
    }

    /// Returns the `user_max_bytes` that binds the requests of a name, if there is one.
    pub fn max_bytes(&self, read: &dyn Read, name: &str) -> storage::Result<Option<u64>> {
        let Some(limit) = storage::user_bytes::ByteLimit::load(read)? else {
            return Ok(None);
        };
        let account = self.user(read, name)?;
        if account.is_some_and(|account| account.record.role > types::schema::Role::User) {
            return Ok(None);
        }
        Ok(self.user_settings(read, name)?.max_bytes.or(limit.default))
    }

    /// Returns the names that have settings other than the default, in order, with their settings.
    pub fn all_user_settings(
        &self,
        read: &dyn Read,
    ) -> storage::Result<Vec<(String, UserSettings)>> {
        let all = self.user_settings.all(read, &Kind::UserSettings.prefix())?;
        all.iter()
            .map(|found| Ok((Fields::of(&found.key).name()?, *found.record)))
            .collect()
    }

    /// Returns the privileges that this user or role was granted on an object.
    pub fn grant(
        &self,
        read: &dyn Read,
        object: GrantObject,
        grantee: &Grantee,
    ) -> storage::Result<Option<Found<Grant>>> {
        self.grants.get(read, keys::grant(object, grantee))
    }

    /// Returns all grants on an object.
    pub fn grants_on(
        &self,
        read: &dyn Read,
        object: GrantObject,
    ) -> storage::Result<Vec<Found<Grant>>> {
        self.grants.all(read, &keys::grants_on(object))
    }

    /// Returns all grants, ordered by object.
    pub fn all_grants(&self, read: &dyn Read) -> storage::Result<Vec<Found<Grant>>> {
        self.grants.all(read, &Kind::Grant.prefix())
    }

    /// Returns the background job with this id.
    pub fn job(&self, read: &dyn Read, id: JobId) -> storage::Result<Option<Found<Job>>> {
        self.jobs.get(read, keys::job(id))
    }

    /// Returns all background jobs, running and recently finished, oldest first.
    pub fn all_jobs(&self, read: &dyn Read) -> storage::Result<Vec<Found<Job>>> {
        self.jobs.all(read, &Kind::Job.prefix())
    }

    /// Returns all namespaces, ordered by name, except those that contain temporary tables.
    pub fn all_namespaces(&self, read: &dyn Read) -> storage::Result<Vec<Found<Namespace>>> {
        let mut all = self.namespaces.all(read, &Kind::Namespace.prefix())?;
        all.retain(|found| found.record.session.is_none());
        Ok(all)
    }

    /// Returns the namespaces with the temporary tables of all sessions, ordered by name.
    pub fn temporary_namespaces(&self, read: &dyn Read) -> storage::Result<Vec<Found<Namespace>>> {
        let mut all = self.namespaces.all(read, &Kind::Namespace.prefix())?;
        all.retain(|found| found.record.session.is_some());
        Ok(all)
    }

    /// Returns all tables, ordered by id.
    pub fn all_tables(&self, read: &dyn Read) -> storage::Result<Vec<Found<Table>>> {
        self.tables.all(read, &Kind::Table.prefix())
    }

    /// Returns all topics, ordered by id.
    pub fn all_topics(&self, read: &dyn Read) -> storage::Result<Vec<Found<Topic>>> {
        self.topics.all(read, &Kind::Topic.prefix())
    }

    /// Returns all users, ordered by name.
    pub fn all_users(&self, read: &dyn Read) -> storage::Result<Vec<Found<User>>> {
        self.users.all(read, &Kind::User.prefix())
    }

    /// Returns the tables of a namespace, ordered by name.
    pub fn tables_in(
        &self,
        read: &dyn Read,
        namespace: NamespaceId,
    ) -> storage::Result<Vec<Found<Table>>> {
        let ids = ids_under(read, &keys::table_name_prefix(namespace))?;
        ids.into_iter()
            .map(|id| required(self.table_by_id(read, id)?, "table", id))
            .collect()
    }

    /// Returns the topics of a namespace, ordered by name.
    pub fn topics_in(
        &self,
        read: &dyn Read,
        namespace: NamespaceId,
    ) -> storage::Result<Vec<Found<Topic>>> {
        let ids = ids_under(read, &keys::topic_name_prefix(namespace))?;
        ids.into_iter()
            .map(|id| required(self.topic_by_id(read, id)?, "topic", id))
            .collect()
    }
}

/// Returns the options of a consumer group, if it has some.
pub fn group_options(
    read: &dyn Read,
    topic: &Topic,
    group: &str,
) -> storage::Result<Option<Found<GroupOptions>>> {
    if !topic.has_queue_keys {
        return Ok(None);
    }
    let key = queues::options(topic.id, group);
    let stored = read.lookup(&key)?;
    stored
        .map(|stored| options_in(key.into(), &stored))
        .transpose()
}

/// A consumer group with options.
pub struct Queue {
    /// Its topic.
    pub topic_id: TopicId,
    /// Its name.
    pub group: String,
    /// Its options.
    pub options: Arc<GroupOptions>,
}

/// Returns the consumer groups with options of one topic, or of all topics.
pub fn queues(read: &dyn Read, topic: Option<TopicId>) -> storage::Result<Vec<Queue>> {
    let of_topic = topic.map(|topic| topics::topic_prefix(Kind::Queue, topic));
    let prefix = of_topic.unwrap_or_else(|| Kind::Queue.prefix());
    let pairs = read.scan(&KeyRange::prefix(&prefix), Direction::Forward);
    pairs
        .map(|pair| {
            let (key, stored) = pair?;
            let (topic_id, group) =
                queues::split_options(&key).map_err(|e| corrupt(&key, &e.to_string()))?;
            Ok(Queue {
                topic_id,
                group,
                options: options_in(key.into(), &stored)?.record,
            })
        })
        .collect()
}

fn options_in(key: Bytes, stored: &[u8]) -> storage::Result<Found<GroupOptions>> {
    let (version, options) = versioned(&key, stored)?;
    let options = GroupOptions::decode(options).map_err(|e| corrupt(&key, &e.to_string()))?;
    Ok(Found {
        key,
        version,
        record: Arc::new(options),
    })
}

/// Returns the last position of a sequence that a committed statement has taken, or 0.
pub fn sequence_position(read: &dyn Read, sequence: &Sequence) -> storage::Result<u64> {
    let key = keys::sequence_position(sequence.namespace_id, &sequence.name);
    let Some(stored) = read.get(&key)? else {
        return Ok(0);
    };
    let (_, position) = versioned(&key, &stored)?;
    let position = position.first_chunk::<8>();
    position.map_or_else(
        || Err(corrupt(&key, "the value is not a position")),
        |position| Ok(u64::from_be_bytes(*position)),
    )
}

/// Splits a stored value into its version and its content.
pub fn versioned<'a>(key: &[u8], stored: &'a [u8]) -> storage::Result<(Version, &'a [u8])> {
    Version::split(stored)
        .ok_or_else(|| corrupt(key, "the value is too short to start with a version"))
}

/// Returns the id that is stored under a name.
fn id_under(read: &dyn Read, key: &[u8]) -> storage::Result<Option<u32>> {
    read.lookup(key)?
        .map(|stored| id_in(key, &stored))
        .transpose()
}

fn ids_under(read: &dyn Read, prefix: &[u8]) -> storage::Result<Vec<u32>> {
    read.scan(&KeyRange::prefix(prefix), Direction::Forward)
        .map(|pair| pair.and_then(|(key, stored)| id_in(&key, &stored)))
        .collect()
}

fn id_in(key: &[u8], stored: &[u8]) -> storage::Result<u32> {
    let (_, id) = versioned(key, stored)?;
    let id = id
        .first_chunk::<4>()
        .ok_or_else(|| corrupt(key, "the value is not an id"))?;
    Ok(u32::from_be_bytes(*id))
}

fn required<T>(found: Option<Found<T>>, what: &str, id: u32) -> storage::Result<Found<T>> {
    found.ok_or_else(|| storage::Error::Corrupt {
        what: format!("the catalog has the name of {what} {id}, but not its record"),
    })
}

/// Decodes a record of the catalog from JSON.
pub fn decode<T: DeserializeOwned>(key: &[u8], json: &[u8]) -> storage::Result<T> {
    serde_json::from_slice(json).map_err(|e| corrupt(key, &e.to_string()))
}

/// Returns the error for a record that cannot be decoded.
pub fn corrupt(key: &[u8], problem: &str) -> storage::Error {
    storage::Error::Corrupt {
        what: format!("catalog record {key:02x?}: {problem}"),
    }
}

/// Decoded records by key, each with the version that was read last.
type Records<T> = quick_cache::sync::Cache<Key, Found<T>>;

/// The decoded records of one type.
#[derive(Debug)]
struct Cache<T> {
    records: Arc<Records<T>>,
}

impl<T> Clone for Cache<T> {
    fn clone(&self) -> Self {
        Cache {
            records: Arc::clone(&self.records),
        }
    }
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Cache {
            records: Arc::new(Records::new(CACHED_RECORDS_MAX)),
        }
    }
}

impl<T: DeserializeOwned> Cache<T> {
    fn get(&self, read: &dyn Read, key: Key) -> storage::Result<Option<Found<T>>> {
        match read.lookup(&key)? {
            Some(stored) => self.found(&key, &stored).map(Some),
            None => Ok(None),
        }
    }

    fn all(&self, read: &dyn Read, prefix: &[u8]) -> storage::Result<Vec<Found<T>>> {
        read.scan(&KeyRange::prefix(prefix), Direction::Forward)
            .map(|pair| pair.and_then(|(key, stored)| self.found(&key, &stored)))
            .collect()
    }

    fn found(&self, key: &[u8], stored: &[u8]) -> storage::Result<Found<T>> {
        let (version, json) = versioned(key, stored)?;
        if let Some(cached) = self
            .records
            .get(key)
            .filter(|cached| cached.version == version)
        {
            return Ok(cached);
        }
        let found = Found {
            key: Key::from(key).into(),
            version,
            record: Arc::new(decode::<T>(key, json)?),
        };
        if version.index != PROVISIONAL_INDEX {
            self.records.insert(key.into(), found.clone());
        }
        Ok(found)
    }
}
