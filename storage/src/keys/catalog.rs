//! Keys of the catalog: namespaces, tables, sequences, types, files, topics, users, grants, nodes,
//! counters and the audit log.

use sha2::{Digest, Sha256};
use types::command::AuditSection;
use types::file::{FileId, UploadPeriod};
use types::grant::{GrantObject, Grantee};
use types::ids::{JobId, LogIndex, NamespaceId, NodeId, TableId, TopicId};

use super::Kind;
use super::encoding::{MalformedKey, put_bytes, take_fixed, take_u32, take_u64};
use crate::Key;

/// Counter of namespace ids.
pub const COUNTER_NAMESPACE: &str = "namespace";
/// Counter of table ids.
pub const COUNTER_TABLE: &str = "table";
/// Counter of type ids.
pub const COUNTER_TYPE: &str = "type";
/// Counter of topic ids.
pub const COUNTER_TOPIC: &str = "topic";
/// Counter of job ids.
pub const COUNTER_JOB: &str = "job";
/// The counter with the last [founding](super::meta::foundings) after which the leader has searched
/// for lost files.
pub const COUNTER_SEARCHED_FILES: &str = "searched_files";
/// The counter that ALTER SYSTEM ADOPT FILES writes. Only its version matters.
pub const COUNTER_ADOPTED_FILES: &str = "adopted_files";

/// The key of the counter that stores this [`UploadPeriod`]. Two consecutive periods are open at
/// any time, so there is one counter for even periods and one for odd periods. A period ends when a
/// later one replaces it in its counter.
pub fn upload_period(period: UploadPeriod) -> Key {
    counter(match period % 2 {
        0 => "upload_period_even",
        _ => "upload_period_odd",
    })
}

/// The key of a counter. Its value is the last number that the counter has assigned.
pub fn counter(name: &str) -> Key {
    named(Kind::Counter, name)
}

/// The key of the id that the last dropped topic with this name (`namespace.name`) had. It is
/// stored as a counter whose name contains spaces, which no real counter has.
pub fn dropped_topic(qualified_name: &str) -> Key {
    counter(&format!("dropped topic {qualified_name}"))
}

/// The key that DROP USER writes. Data with an older version belongs to an earlier user of this
/// name. It is stored like [`dropped_topic`].
pub fn dropped_user(name: &str) -> Key {
    counter(&format!("dropped user {name}"))
}

/// The key of a [deleted copy](crate::file_copies::Deleted) of a file, whose garbage had the key
/// `garbage`. It is stored like [`dropped_topic`]. The empty key gives the prefix of all of them.
pub fn deleted_copy(garbage: &[u8]) -> Key {
    counter("deleted copy").with(garbage)
}

/// The key that ends those tokens of a login that were issued in this period. It is stored like
/// [`dropped_topic`], and its value is the time of the logout in seconds.
pub fn ended_login(period: u32, login: u64) -> Key {
    let mut key = ended_logins();
    key.extend_from_slice(&period.to_be_bytes());
    key.extend_from_slice(&login.to_be_bytes());
    key
}

/// The prefix of all keys of [`ended_login`].
pub fn ended_logins() -> Key {
    counter("ended login")
}

/// The key that DROP USER writes if a table in memory exists. The name's rows in such tables are
/// void if they are older than its version. The key has only a hash of the name.
pub fn last_drop(name: &str) -> Key {
    let mut key = Kind::LastDrop.prefix();
    key.extend_from_slice(&Sha256::digest(name.as_bytes()));
    key
}

/// The key that exists as long as a temporary namespace has this id, so that no other namespace
/// gets the same id. It is stored as a counter, like that of a [dropped topic](dropped_topic).
pub fn temporary_namespace(id: NamespaceId) -> Key {
    counter(&format!("temporary namespace {id}"))
}

/// The key of what ALTER DEFAULT PRIVILEGES has set for all namespaces: 1 for private tables, and 2
/// for public ones. It is stored as a counter, like that of a [dropped topic](dropped_topic).
pub fn default_access() -> Key {
    counter("private default")
}

/// The key of a namespace.
pub fn namespace(name: &str) -> Key {
    named(Kind::Namespace, name)
}

/// The key of a table's current definition.
pub fn table(id: TableId) -> Key {
    let mut key = Kind::Table.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The key of a table's id, by the table's name.
pub fn table_name(namespace: NamespaceId, name: &str) -> Key {
    let mut key = table_name_prefix(namespace);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all table names in a namespace, which are sorted by name.
pub fn table_name_prefix(namespace: NamespaceId) -> Key {
    let mut key = Kind::TableName.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    key
}

/// The key of a table's definition in one schema version.
pub fn table_version(id: TableId, schema_version: u32) -> Key {
    let mut key = table_versions(id);
    key.extend_from_slice(&schema_version.to_be_bytes());
    key
}

/// The prefix of the keys of a table's definitions in all schema versions.
pub fn table_versions(id: TableId) -> Key {
    let mut key = Kind::TableVersion.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The key of a topic.
pub fn topic(id: TopicId) -> Key {
    let mut key = Kind::Topic.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The key of a topic's id, by the topic's name.
pub fn topic_name(namespace: NamespaceId, name: &str) -> Key {
    let mut key = topic_name_prefix(namespace);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all topic names in a namespace, which are sorted by name.
pub fn topic_name_prefix(namespace: NamespaceId) -> Key {
    let mut key = Kind::TopicName.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    key
}

/// The key of a secondary index, by its name.
pub fn index_name(namespace: NamespaceId, name: &str) -> Key {
    let mut key = index_name_prefix(namespace);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all secondary indexes in a namespace, which are sorted by name.
pub fn index_name_prefix(namespace: NamespaceId) -> Key {
    let mut key = Kind::IndexName.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    key
}

/// The key of a user.
pub fn user(name: &str) -> Key {
    named(Kind::User, name)
}

/// The key of the settings of a user name.
pub fn user_settings(name: &str) -> Key {
    named(Kind::UserSettings, name)
}

/// The key of an assigned node id.
pub fn node(id: NodeId) -> Key {
    let mut key = Kind::Node.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The key of the node id that was assigned for this nonce. A joining node creates the nonce, and
/// sends it again if it repeats its request, so that it gets only one id.
pub fn node_nonce(nonce: &[u8]) -> Key {
    let mut key = Kind::NodeNonce.prefix();
    put_bytes(&mut key, nonce);
    key
}

/// The key of a record of the audit log.
pub fn audit(section: AuditSection, index: LogIndex, ordinal: u32) -> Key {
    let mut key = audit_prefix(section);
    key.extend_from_slice(&index.to_be_bytes());
    key.extend_from_slice(&ordinal.to_be_bytes());
    key
}

/// The prefix of the keys of all records in a section of the audit log, which are in log order.
pub fn audit_prefix(section: AuditSection) -> Key {
    if section == AuditSection::Main {
        return Kind::Audit.prefix();
    }
    let mut key = Kind::BulkAudit.prefix();
    key.push(section as u8);
    key
}

/// Returns the section, the log index and the ordinal in the key of a record of the audit log.
pub fn split_audit(key: &[u8]) -> Result<(AuditSection, LogIndex, u32), MalformedKey> {
    for section in AuditSection::ALL {
        if let Some(mut rest) = key.strip_prefix(audit_prefix(section).as_slice()) {
            return Ok((section, take_u64(&mut rest)?, take_u32(&mut rest)?));
        }
    }
    Err(MalformedKey)
}

/// The key of the counter with the index of the log entry up to which records were removed from a
/// section of the audit log.
pub fn audit_removed(section: AuditSection) -> Key {
    counter(match section {
        AuditSection::Main => "audit_removed",
        AuditSection::ExecuteAs => "audit_removed_execute_as",
        AuditSection::Unprivileged => "audit_removed_unprivileged",
    })
}

/// The key of a background job.
pub fn job(id: JobId) -> Key {
    let mut key = Kind::Job.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The key of a sequence.
pub fn sequence(namespace: NamespaceId, name: &str) -> Key {
    let mut key = sequence_prefix(namespace);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all sequences in a namespace, which are sorted by name.
pub fn sequence_prefix(namespace: NamespaceId) -> Key {
    let mut key = Kind::Sequence.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    key
}

/// The key of a sequence's last position.
pub fn sequence_position(namespace: NamespaceId, name: &str) -> Key {
    let mut key = Kind::SequencePosition.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The key of an enum type or domain.
pub fn user_type(namespace: NamespaceId, name: &str) -> Key {
    let mut key = user_type_prefix(namespace);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all enum types and domains in a namespace, which are sorted by name.
pub fn user_type_prefix(namespace: NamespaceId) -> Key {
    let mut key = Kind::Type.prefix();
    key.extend_from_slice(&namespace.to_be_bytes());
    key
}

/// The key of a file's record.
pub fn file(id: FileId) -> Key {
    of_file(Kind::File, id, &[])
}

/// Returns the id of a file from its key.
pub fn split_file(key: &[u8]) -> Result<FileId, MalformedKey> {
    match split_of_file(Kind::File, key)? {
        (id, []) => Ok(id),
        _ => Err(MalformedKey),
    }
}

/// The key of a use of a file by the row or message with the key `holder`. An empty `holder` gives
/// the prefix of all uses of the file.
pub fn file_use(id: FileId, holder: &[u8]) -> Key {
    of_file(Kind::FileUse, id, holder)
}

/// Returns the arguments of [`file_use`].
pub fn split_file_use(key: &[u8]) -> Result<(FileId, &[u8]), MalformedKey> {
    split_of_file(Kind::FileUse, key)
}

/// The key of the move for which a file waits.
pub fn file_move(id: FileId) -> Key {
    of_file(Kind::FileMove, id, &[])
}

/// The key of a file's complete copy in a bucket.
pub fn file_copy(id: FileId) -> Key {
    of_file(Kind::FileCopy, id, &[])
}

pub(crate) fn of_file(kind: Kind, id: FileId, rest: &[u8]) -> Key {
    [
        &kind.prefix()[..],
        &id.period.to_be_bytes(),
        &id.number,
        rest,
    ]
    .concat()
    .into()
}

pub(crate) fn split_of_file(kind: Kind, key: &[u8]) -> Result<(FileId, &[u8]), MalformedKey> {
    let mut rest = key.strip_prefix(&kind.prefix()[..]).ok_or(MalformedKey)?;
    let id = FileId {
        period: take_u32(&mut rest)?,
        number: take_fixed(&mut rest)?,
    };
    Ok((id, rest))
}

/// The key of the privileges that a grantee has on an object.
pub fn grant(object: GrantObject, grantee: &Grantee) -> Key {
    let mut key = grants_on(object);
    let (tag, name) = match grantee {
        Grantee::Role(role) => (0, role.as_str()),
        Grantee::User(name) => (1, name.as_str()),
    };
    key.push(tag);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The prefix of the keys of all privileges on an object.
pub fn grants_on(object: GrantObject) -> Key {
    let (tag, id): (u8, u32) = match object {
        GrantObject::Namespace(id) => (1, id),
        GrantObject::Table(id) => (2, id),
        GrantObject::Topic(id) => (3, id),
    };
    let mut key = Kind::Grant.prefix();
    key.push(tag);
    key.extend_from_slice(&id.to_be_bytes());
    key
}

fn named(kind: Kind, name: &str) -> Key {
    let mut key = kind.prefix();
    put_bytes(&mut key, name.as_bytes());
    key
}
