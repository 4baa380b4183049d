//! The rules of the catalog's records, except for those of tables.

use prost::Message;
use sql_catalog::catalog::decode;
use sql_catalog::failure::Result;
use sql_query::definitions::topics::as_table;
use storage::check::{Fields, versioned, violation};
use storage::ensure;
use storage::keys::catalog as keys;
use types::command::{AuditSection, EXECUTE_AS_ACTION};
use types::file::{ChunkName, FileRecord};
use types::grant::{Grant, GrantObject, Grantee, PUBLIC};
use types::job::{Job, JobWork};
use types::limits::FILE_CHUNK_BYTES;
use types::schema::{AuditRecord, Namespace, User};
use types::sequence::Sequence;
use types::temporary::is_temporary;
use types::user_settings::UserSettings;
use types::user_type::TypeRecord;

use super::state::{State, number, record};
use super::tables::policies;

pub(super) fn counter(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let name = Fields::of(key).name()?;
    number(stored)?;
    if key.starts_with(&keys::ended_logins()) {
        let is_valid = key.len() == keys::ended_login(0, 0).len();
        ensure!(is_valid, "the key is invalid");
    }
    let id = name.rsplit(' ').next().and_then(|id| id.parse().ok());
    if let Some(id) = id.filter(|id| key == keys::temporary_namespace(*id)) {
        let exists = state.namespaces.contains_key(&id);
        ensure!(exists, "the temporary namespace {id} does not exist");
    }
    Ok(())
}

pub(super) fn namespace(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let Namespace {
        id,
        name,
        session,
        functions,
        has_private_default,
        has_public_default,
        ..
    } = record(key, stored)?;
    ensure!(
        !(has_private_default && has_public_default),
        "the new tables of {name} are both private and public"
    );
    ensure!(
        key == keys::namespace(&name),
        "it has the record of {name:?}"
    );
    state.namespace(id, &name)?;
    let is_sorted = functions.is_sorted_by(|a, b| a.name < b.name);
    ensure!(is_sorted, "the functions of {name} are not in order");
    for function in &functions {
        let is_valid = sql_syntax::parse::function_body(&function.body).is_ok();
        ensure!(is_valid, "function {} has an invalid body", function.name);
    }
    if session.is_none() {
        return state.assigned(keys::COUNTER_NAMESPACE, id);
    }
    let is_reserved = is_temporary(id) && state.has(&keys::temporary_namespace(id))?;
    ensure!(
        is_reserved,
        "the id of the temporary namespace {name} is not reserved"
    );
    Ok(())
}

pub(super) fn topic(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let topic = state.topic(Fields::of(key).u32()?)?;
    let (id, name) = (topic.id, topic.qualified_name());
    ensure!(key == keys::topic(id), "it has the record of topic {id}");
    state.assigned(keys::COUNTER_TOPIC, id)?;
    state.namespace(topic.namespace_id, &topic.namespace)?;
    let name_key = keys::topic_name(topic.namespace_id, &topic.name);
    let is_named = state.has_value(&name_key, &id.to_be_bytes())?;
    ensure!(is_named, "the name {name} does not lead to the topic");
    for source in &topic.sources {
        let table = state.table(*source)?;
        let has_route = table.routes.iter().any(|route| route.topic_id == id);
        ensure!(has_route, "source {} has no route to {name}", table.name);
    }
    for source in &topic.former_sources {
        state.assigned(keys::COUNTER_TABLE, *source)?;
    }
    policies(state, &as_table(&topic))
}

pub(super) fn topic_name(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let id = versioned(stored)?.1.try_into();
    let id = u32::from_be_bytes(id.map_err(|_| violation("the value is not an id"))?);
    let topic = state.topic(id)?;
    let is_own = key == keys::topic_name(topic.namespace_id, &topic.name);
    ensure!(is_own, "it leads to topic {}", topic.qualified_name());
    Ok(())
}

pub(super) fn user(_: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let User { name, .. } = record(key, stored)?;
    ensure!(key == keys::user(&name), "it has the record of {name:?}");
    Ok(())
}

/// The name needs no account.
pub(super) fn user_settings(_: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let name = Fields::of(key).name()?;
    let settings: UserSettings = record(key, stored)?;
    ensure!(key == keys::user_settings(&name), "the key is invalid");
    let is_default = settings == UserSettings::default();
    ensure!(!is_default, "the default settings need no record");
    let locks_root = name == "root" && settings.is_locked_out;
    ensure!(!locks_root, "root is locked out");
    Ok(())
}

/// The key has a SHA-256, and the value only a version.
pub(super) fn last_drop(_: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    ensure!(key.len() == keys::last_drop("").len(), "the key is invalid");
    ensure!(versioned(stored)?.1.is_empty(), "the value is not empty");
    Ok(())
}

pub(super) fn audit(state: &State<'_>, key: &[u8], line: &[u8]) -> Result<()> {
    let AuditRecord { action, .. } = decode::<AuditRecord>(key, line)?;
    let (section, ..) = keys::split_audit(key).map_err(|_| violation("the key is invalid"))?;
    let is_kept = sql_catalog::audit::kept(state.read, section)?.contains(key);
    ensure!(is_kept, "retention has passed the line");
    let belongs = match section {
        // Earlier versions of apply have stored all actions here.
        AuditSection::Main => true,
        AuditSection::ExecuteAs => action == EXECUTE_AS_ACTION,
        AuditSection::Unprivileged => action != EXECUTE_AS_ACTION,
    };
    ensure!(belongs, "a line of {action:?} is in section {section:?}");
    Ok(())
}

pub(super) fn job(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let job: Job = record(key, stored)?;
    ensure!(
        key == keys::job(job.id),
        "it has the record of job {}",
        job.id
    );
    state.assigned(keys::COUNTER_JOB, job.id)?;
    // The table of a load may exist only in its transaction. A rebuild ends by itself.
    if !job.is_running() || matches!(job.work, JobWork::Load { .. } | JobWork::RebuildIndexes) {
        return Ok(());
    }
    if let JobWork::Purge { user } = &job.work {
        let is_marked = storage::purges::is_unfinished(state.read, user)?;
        ensure!(is_marked, "user {user:?} is not marked as being purged");
    } else if let JobWork::EveryUser(work) = &job.work {
        // The job ends by itself if one of its tables is dropped.
        for (table, _) in &work.tables {
            state.assigned(keys::COUNTER_TABLE, *table)?;
        }
        ensure!(
            work.failure.is_some() != work.failed.is_empty(),
            "the job's failure does not match its failed owners"
        );
    } else {
        let table = state.table(job.table_id)?;
        let is_known = table.jobs().any(|id| id == job.id);
        ensure!(
            is_known,
            "table {} does not know the job",
            table.qualified_name()
        );
    }
    Ok(())
}

pub(super) fn sequence(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let sequence: Sequence = record(key, stored)?;
    let (namespace, name) = (sequence.namespace_id, &sequence.name);
    ensure!(
        key == keys::sequence(namespace, name),
        "it has the record of {name:?}"
    );
    state.namespace(namespace, &sequence.namespace)?;
    if let Some(owner) = sequence.owner {
        let table = state.table(owner.table_id)?;
        let is_owned = table.namespace_id == namespace && table.column(owner.column_id).is_some();
        ensure!(
            is_owned,
            "the column that owns sequence {name} does not exist"
        );
    }
    Ok(())
}

/// The sequence need not exist: a transaction that created it and was rolled back leaves its
/// position, which the next sequence of that name removes.
pub(super) fn sequence_position(_: &State<'_>, _: &[u8], stored: &[u8]) -> Result<()> {
    Ok(number(stored).map(drop)?)
}

/// Nothing needs to refer to a file, because the leader removes unused files later.
pub(super) fn file(_: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let id = keys::split_file(key).map_err(|error| violation(error.to_string()))?;
    let file = file_record(stored)?;
    let chunks = file.size.div_ceil(FILE_CHUNK_BYTES as u64);
    let has_all = file.chunks.len() as u64 == chunks * size_of::<ChunkName>() as u64;
    ensure!(
        has_all,
        "file {id} does not name the {chunks} chunks of its size"
    );
    Ok(())
}

pub(super) fn file_record(stored: &[u8]) -> storage::Result<FileRecord> {
    FileRecord::decode(versioned(stored)?.1).map_err(|error| violation(error.to_string()))
}

pub(super) fn grant(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let Grant {
        object,
        grantee,
        privileges,
        has_usage,
        ..
    } = record(key, stored)?;
    ensure!(
        key == keys::grant(object, &grantee),
        "it has the record of another grant"
    );
    let may_close = matches!(object, GrantObject::Namespace(_)) && grantee == PUBLIC;
    ensure!(
        has_usage.is_none() || may_close,
        "{grantee:?} cannot have USAGE on {object:?}"
    );
    let is_empty = privileges.is_empty() && has_usage.is_none();
    let applies = !is_empty && privileges.is_subset(&object.privileges());
    ensure!(applies, "{privileges:?} are no privileges on {object:?}");
    let exists = match object {
        GrantObject::Namespace(id) => state.namespaces.contains_key(&id),
        GrantObject::Table(id) => state.has(&keys::table(id))?,
        GrantObject::Topic(id) => state.has(&keys::topic(id))?,
    };
    ensure!(
        exists,
        "the object of the grant, {object:?}, does not exist"
    );
    if let Grantee::User(name) = grantee {
        ensure!(
            state.has(&keys::user(&name))?,
            "user {name:?} does not exist"
        );
    }
    Ok(())
}

pub(super) fn user_type(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let record: TypeRecord = record(key, stored)?;
    let (of, namespace) = (&record.definition, record.namespace_id);
    let name = of.qualified_name();
    ensure!(
        key == keys::user_type(namespace, of.name()),
        "it has the record of {name}"
    );
    state.namespace(namespace, of.namespace())?;
    state.assigned(keys::COUNTER_TYPE, of.id())?;
    let is_alone = state.types.get(&of.id()) == Some(&record);
    ensure!(is_alone, "another type has the id of {name}");
    for id in of.used_types() {
        ensure!(
            state.types.contains_key(&id),
            "type {id}, which {name} uses, does not exist"
        );
    }
    Ok(())
}
