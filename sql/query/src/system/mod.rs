//! The tables of the `system` namespace. A query that names one builds it from the snapshot's
//! catalog and the state of the node.
//!
//! [`schemas`], [`constraints`] and [`grants`] contain some of the tables, [`audit`] and
//! [`queues`] contain the largest of them, and [`rows`] converts their rows to Arrow.

mod activity;
pub mod audit;
mod by_names;
pub mod cancel;
mod constraints;
mod file_locations;
mod grants;
mod groups;
pub mod queues;
mod row_owners;
pub mod rows;
mod schedules;
mod schemas;
pub mod sequence_row;
mod statements;
mod topic_limits;
mod topic_policies;
mod users;
mod wake_ups;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::TableProvider;
use sql_catalog::allow_list::UnlistedStatement;
use sql_catalog::catalog::Catalog;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_functions::values::cast;
use storage::{Read, Snapshot};
use types::ids::{LogIndex, NodeId, Offset, PartitionId, Term, TopicId, WallTimeUs};
use types::job::JobState;
use types::pending::PendingMessage;
use types::schema::{Role, TableKind, Topic};
use types::temporary::is_temporary;
use types::value::{DataType, Value};

use activity::{ACTIVITY, activity};
pub use activity::{ActivityRow, ActivityScope, AdvisoryLockRow};
use audit::{AUDIT_LOG, AuditLog};
use constraints::{CONSTRAINTS, constraints};
use file_locations::{FILE_LOCATIONS, file_locations};
use grants::{GRANTS, grants};
pub use groups::GroupRow;
use groups::{CONSUMER_GROUPS, ConsumerGroups};
use queues::columns::{DELIVERIES, PARENTS, PENDING_MESSAGES};
use row_owners::{ROW_OWNERS, SETTINGS, settings};
use rows::{Builder, Columns, access_level, column_default, optional_number, optional_text};
use schedules::{SCHEDULES, Schedules};
use schemas::{SCHEMAS, SEQUENCES, schemas, sequences};
use topic_limits::{TOPIC_LIMITS, topic_limits};
use topic_policies::{TOPIC_POLICIES, topic_policies};
use users::{USER_SETTINGS, USERS};
pub use wake_ups::WakeUpStatus;

/// The result of [`SystemFacts::pending_messages`].
pub type PendingScan<'a> = Box<dyn Iterator<Item = storage::Result<PendingMessage>> + 'a>;

/// State of the node that the system tables show and the snapshot does not contain.
pub trait SystemFacts: Send + Sync {
    /// Returns the members of the cluster as this node sees them.
    fn cluster(&self) -> Vec<ClusterRow>;

    /// Returns the acknowledged offsets of all consumer groups.
    fn topic_offsets(&self, read: &dyn Read) -> storage::Result<Vec<TopicOffsetRow>>;

    /// Returns the partitions of one consumer group of a topic, or of all, at the time `now`.
    fn consumer_groups(
        &self,
        read: &dyn Read,
        topic: &Topic,
        group: Option<&str>,
        now: WallTimeUs,
    ) -> storage::Result<Vec<GroupRow>>;

    /// Returns the messages with these offsets that a group with options is not done with in a
    /// partition, in offset order. They have users and keys only if `with_senders` is set.
    fn pending_messages<'a>(
        &self,
        _read: &'a dyn Read,
        _place: (TopicId, &'a str, PartitionId),
        _offsets: Range<Offset>,
        _with_senders: bool,
    ) -> storage::Result<PendingScan<'a>> {
        Ok(Box::new(std::iter::empty()))
    }

    /// Returns the user whose purge erases the message under this key. Empty if there is none.
    fn author(&self, _read: &dyn Read, _key: &[u8]) -> storage::Result<String> {
        Ok(String::new())
    }

    /// Returns false if the job of the dead letter with this mark has ended with its group.
    fn has_job(&self, _read: &dyn Read, _mark: &[u8]) -> storage::Result<bool> {
        Ok(true)
    }

    /// Returns the partition of that job, if it needs a copy of its message to return.
    fn copy_needed(&self, _read: &dyn Read, _mark: &[u8]) -> storage::Result<Option<PartitionId>> {
        Ok(None)
    }

    /// Returns the approximate size of a partition's unfinished jobs.
    fn unfinished_bytes(
        &self,
        _read: &dyn Read,
        _of: (TopicId, PartitionId),
    ) -> storage::Result<u64> {
        Ok(0)
    }

    /// Returns `OVERLOADED` while many dead letters of earlier releases wait for their conversion.
    fn check_conversion(&self, _read: &dyn Read) -> storage::Result<types::Result<()>> {
        Ok(Ok(()))
    }

    /// Returns the time at which the server was started.
    fn started_at(&self) -> WallTimeUs;

    /// Returns the activity of all members that respond. Blocks while it waits for them.
    fn activity(&self, _scope: &ActivityScope) -> types::Result<Vec<ActivityRow>> {
        Ok(Vec::new())
    }

    /// Returns the advisory locks of the clients in a scope. Blocks while it waits for the members.
    fn advisory_locks(&self, _scope: &ActivityScope) -> types::Result<Vec<AdvisoryLockRow>> {
        Ok(Vec::new())
    }

    /// Returns the statements that the members have collected. Blocks while it waits for them.
    fn unlisted_statements(&self) -> types::Result<BTreeSet<UnlistedStatement>> {
        Ok(BTreeSet::new())
    }

    /// Returns the leader's status of wake-ups. Blocks while it waits for the members.
    fn wake_ups(&self) -> types::Result<Vec<WakeUpStatus>> {
        Ok(Vec::new())
    }

    /// Cancels a statement or an idle transaction on any member, and returns true if there is one.
    /// Blocks while it waits for the members.
    fn cancel(&self, _pid: i32, _scope: &ActivityScope) -> types::Result<bool> {
        Ok(false)
    }
}

/// A row of `system.cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRow {
    /// Id of the node.
    pub node_id: NodeId,
    /// Role of the node: leader, follower, learner, candidate or unreachable.
    pub role: String,
    /// Status of the node: active or unreachable.
    pub status: String,
    /// Address for other nodes.
    pub rpc_addr: String,
    /// Address for clients.
    pub api_addr: String,
    /// True for the node that runs the query.
    pub is_self: bool,
    /// True for the leader.
    pub is_leader: bool,
    /// Raft term, if known.
    pub current_term: Option<Term>,
    /// Log index of the last applied entry, if known.
    pub last_applied_log: Option<LogIndex>,
    /// Log index of the latest snapshot, if known.
    pub snapshot_index: Option<LogIndex>,
    /// Number of log entries that the node is behind the leader, if known.
    pub replication_lag: Option<u64>,
    /// Host name of the machine, if known.
    pub hostname: Option<String>,
    /// Version of the server, if known.
    pub version: Option<String>,
}

/// A row of `system.topic_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOffsetRow {
    /// Qualified name of the topic: `namespace.name`.
    pub topic_id: String,
    /// Name of the consumer group.
    pub group_id: String,
    /// Number of the partition.
    pub partition_id: PartitionId,
    /// The group has acknowledged all messages up to this offset, including it. None if it has not
    /// acknowledged the first message.
    pub last_acked_offset: Option<Offset>,
    /// Time at which `last_acked_offset` changed, if known.
    pub updated_at: Option<WallTimeUs>,
}

const NAMESPACES: Columns = &[
    ("namespace_id", DataType::Text),
    ("name", DataType::Text),
    ("created_at", DataType::Timestamp),
];
const TABLES: Columns = &[
    ("table_id", DataType::Text),
    ("namespace_id", DataType::Text),
    ("table_name", DataType::Text),
    ("table_type", DataType::Text),
    ("access_level", DataType::Text),
    ("schema_version", DataType::BigInt),
    ("created_at", DataType::Timestamp),
    ("ttl_seconds", DataType::BigInt),
    ("durable", DataType::Boolean),
];
const COLUMNS: Columns = &[
    ("namespace_id", DataType::Text),
    ("table_name", DataType::Text),
    ("column_name", DataType::Text),
    ("ordinal_position", DataType::Int),
    ("data_type", DataType::Text),
    ("is_nullable", DataType::Boolean),
    ("is_primary_key", DataType::Boolean),
    ("column_default", DataType::Text),
];
const VIEWS: Columns = &[
    ("namespace_id", DataType::Text),
    ("view_name", DataType::Text),
    ("definition", DataType::Text),
];
const TOPICS: Columns = &[
    ("topic_id", DataType::Text),
    ("namespace_id", DataType::Text),
    ("name", DataType::Text),
    ("partitions", DataType::Int),
    ("retention_seconds", DataType::BigInt),
    ("retention_max_bytes", DataType::BigInt),
    ("routes", DataType::Text),
    ("created_at", DataType::Timestamp),
    ("updated_at", DataType::Timestamp),
];
const TOPIC_OFFSETS: Columns = &[
    ("topic_id", DataType::Text),
    ("group_id", DataType::Text),
    ("partition_id", DataType::Int),
    ("last_acked_offset", DataType::BigInt),
    ("updated_at", DataType::Timestamp),
];
const CLUSTER: Columns = &[
    ("node_id", DataType::BigInt),
    ("role", DataType::Text),
    ("status", DataType::Text),
    ("rpc_addr", DataType::Text),
    ("api_addr", DataType::Text),
    ("is_self", DataType::Boolean),
    ("is_leader", DataType::Boolean),
    ("current_term", DataType::BigInt),
    ("last_applied_log", DataType::BigInt),
    ("snapshot_index", DataType::BigInt),
    ("replication_lag", DataType::BigInt),
    ("hostname", DataType::Text),
    ("version", DataType::Text),
];
const JOBS: Columns = &[
    ("job_id", DataType::BigInt),
    ("statement", DataType::Text),
    ("status", DataType::Text),
    ("rows_done", DataType::BigInt),
    ("error", DataType::Text),
    ("started_by", DataType::Text),
    ("started_at", DataType::Timestamp),
    ("updated_at", DataType::Timestamp),
];

/// All system tables, sorted by name.
const SYSTEM_TABLES: [(&str, Columns); 29] = [
    ("activity", ACTIVITY),
    ("allowed_statements", statements::ALLOWED),
    ("audit_log", AUDIT_LOG),
    ("cluster", CLUSTER),
    ("columns", COLUMNS),
    ("constraints", CONSTRAINTS),
    ("consumer_groups", CONSUMER_GROUPS),
    ("deliveries", DELIVERIES),
    ("file_locations", FILE_LOCATIONS),
    ("grants", GRANTS),
    ("jobs", JOBS),
    ("namespaces", NAMESPACES),
    ("parents", PARENTS),
    ("pending_messages", PENDING_MESSAGES),
    ("row_owners", ROW_OWNERS),
    ("schedules", SCHEDULES),
    ("schemas", SCHEMAS),
    ("sequences", SEQUENCES),
    ("settings", SETTINGS),
    ("tables", TABLES),
    ("topic_limits", TOPIC_LIMITS),
    ("topic_offsets", TOPIC_OFFSETS),
    ("topic_policies", TOPIC_POLICIES),
    ("topics", TOPICS),
    ("unlisted_statements", statements::UNLISTED),
    ("user_settings", USER_SETTINGS),
    ("users", USERS),
    ("views", VIEWS),
    ("wake_ups", wake_ups::WAKE_UPS),
];

/// Returns true if users with this role may read a table of `system`.
pub fn may_read(name: &str, role: Role) -> bool {
    role >= least_role(name)
}

fn least_role(name: &str) -> Role {
    match name {
        "audit_log"
        | "file_locations"
        | "jobs"
        | "row_owners"
        | "topic_limits"
        | "topic_policies"
        | "user_settings"
        | "wake_ups"
        | "allowed_statements"
        | "unlisted_statements" => Role::Dba,
        "deliveries" | "parents" | "pending_messages" => Role::Service,
        _ => Role::User,
    }
}

/// Returns the names of the system tables.
pub fn table_names() -> impl Iterator<Item = &'static str> {
    SYSTEM_TABLES.iter().map(|(name, _)| *name)
}

/// Returns the columns of a system table, or None if there is no table of this name.
///
/// # Errors
/// `PERMISSION_DENIED` if the session's role may not read the table.
pub fn table_columns(name: &str, session: &Session<'_>) -> types::Result<Option<Columns>> {
    // The result of EXECUTE AS USER is meant for its target, but the caller keeps their own role.
    // Releases have let it read the tables of the role `dba`.
    let role = match session.is_acting && least_role(name) == Role::Service {
        true => Role::User,
        false => session.role,
    };
    if !may_read(name, role) {
        let least = least_role(name).as_str();
        let message = format!("permission denied for table {name}: reading requires role {least}");
        return Err(types::Error::new(
            types::ErrorCode::PermissionDenied,
            message,
        ));
    }
    let found = SYSTEM_TABLES.iter().find(|(known, _)| *known == name);
    Ok(found.map(|(_, columns)| *columns))
}

/// Returns a system table, or None if there is no table of this name or [`queues::table`] has it.
///
/// # Errors
/// `PERMISSION_DENIED` if the session's role may not read the table.
pub fn table(
    name: &str,
    snapshot: &Arc<dyn Snapshot>,
    catalog: &Catalog,
    facts: &Arc<dyn SystemFacts>,
    session: &Session<'_>,
) -> Result<Option<Arc<dyn TableProvider>>> {
    table_columns(name, session).map_err(|error| DataFusionError::External(Box::new(error)))?;
    let read = snapshot.as_ref();
    let builder = match name {
        "namespaces" => namespaces(read, catalog, session),
        "schemas" => schemas(read, catalog, session),
        "sequences" => sequences(read, catalog, session),
        "tables" => tables(read, catalog, session),
        "columns" => columns(read, catalog, session),
        "constraints" => constraints(read, catalog, session),
        "file_locations" => file_locations(read),
        "grants" => grants(read, catalog, session),
        "views" => views(read, catalog, session),
        "user_settings" => return Ok(Some(users::settings(snapshot, catalog))),
        "users" => return Ok(Some(users::accounts(snapshot, catalog, session))),
        "topics" => topics(read, catalog, session),
        "topic_limits" => topic_limits(read, catalog),
        "topic_policies" => topic_policies(read, catalog),
        "topic_offsets" => topic_offsets(read, catalog, facts, session),
        "consumer_groups" => {
            let groups = ConsumerGroups::new(snapshot, catalog, facts, session);
            return Ok(Some(Arc::new(groups)));
        }
        "schedules" => {
            let schedules = Schedules::new(snapshot, catalog, session);
            let schedules =
                schedules.map_err(|error| DataFusionError::External(Box::new(error)))?;
            return Ok(Some(Arc::new(schedules)));
        }
        "allowed_statements" => statements::allowed(read),
        "unlisted_statements" => {
            let rows = statements::unlisted(&**facts);
            Ok(rows.map_err(|error| DataFusionError::External(Box::new(error)))?)
        }
        "wake_ups" => {
            let known = wake_ups::ask(&**facts);
            let known = known.map_err(|error| DataFusionError::External(Box::new(error)))?;
            wake_ups::rows(read, &known)
        }
        "cluster" => Ok(cluster(facts, session)),
        "jobs" => jobs(read, catalog),
        "settings" => settings(read),
        "row_owners" => return Ok(Some(row_owners::table(snapshot, catalog))),
        "activity" => {
            let scope = ActivityScope::of(session);
            let rows = activity::ask(&**facts, &scope);
            let rows = rows.map_err(|error| DataFusionError::External(Box::new(error)))?;
            activity(rows, read, catalog, &scope)
        }
        "audit_log" => return Ok(Some(Arc::new(AuditLog::new(Arc::clone(snapshot))))),
        _ => return Ok(None),
    };
    let builder = builder.map_err(|error| DataFusionError::External(Box::new(error)))?;
    Ok(Some(Arc::new(builder.table()?)))
}

/// Lists the namespaces. Administrators also see those with the temporary tables of sessions, but
/// not the tables.
fn namespaces(
    read: &dyn Read,
    catalog: &Catalog,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut table = Builder::new(NAMESPACES);
    let temporary = match session.role >= Role::Dba {
        true => catalog.temporary_namespaces(read)?,
        false => Vec::new(),
    };
    for namespace in catalog.all_namespaces(read)?.into_iter().chain(temporary) {
        let namespace = namespace.record;
        table.rows.push(vec![
            text(&namespace.name),
            text(&namespace.name),
            Value::Timestamp(namespace.created_at),
        ]);
    }
    Ok(table)
}

/// Lists the tables that the session may read.
fn tables(read: &dyn Read, catalog: &Catalog, session: &Session<'_>) -> storage::Result<Builder> {
    let mut rows = Builder::new(TABLES);
    let permissions = Permissions::new(read, catalog, session);
    for table in permissions.visible(catalog.all_tables(read)?)? {
        let table = table.record;
        rows.rows.push(vec![
            Value::Text(table.qualified_name()),
            text(&table.namespace),
            text(&table.name),
            text(table.type_name()),
            match table.kind {
                TableKind::Shared => text(access_level(table.access)),
                TableKind::User | TableKind::Stream => Value::Null,
            },
            number(table.schema_version),
            Value::Timestamp(table.created_at),
            optional_number(table.ttl_seconds),
            Value::Boolean(!table.is_relayed()),
        ]);
    }
    Ok(rows)
}

/// Lists the columns of the tables that the session may read.
fn columns(read: &dyn Read, catalog: &Catalog, session: &Session<'_>) -> storage::Result<Builder> {
    let mut rows = Builder::new(COLUMNS);
    let permissions = Permissions::new(read, catalog, session);
    for table in permissions.visible(catalog.all_tables(read)?)? {
        let table = table.record;
        for (position, column) in (1..).zip(&table.columns) {
            let in_key = table.primary_key.contains(&column.id);
            rows.rows.push(vec![
                text(&table.namespace),
                text(&table.name),
                text(&column.name),
                Value::Int(position),
                Value::Text(cast::column_type(column)),
                Value::Boolean(column.nullable && !in_key),
                Value::Boolean(in_key),
                column_default(column),
            ]);
        }
    }
    Ok(rows)
}

/// Lists the queries of the views that the session may read.
fn views(read: &dyn Read, catalog: &Catalog, session: &Session<'_>) -> storage::Result<Builder> {
    let mut rows = Builder::new(VIEWS);
    let permissions = Permissions::new(read, catalog, session);
    for table in permissions.visible(catalog.all_tables(read)?)? {
        let table = table.record;
        if let Some(view) = &table.view {
            rows.rows.push(vec![
                text(&table.namespace),
                text(&table.name),
                text(&view.query),
            ]);
        }
    }
    Ok(rows)
}

/// Lists the topics from which the session may consume. Shows only their routes from tables that
/// the session may see.
fn topics(read: &dyn Read, catalog: &Catalog, session: &Session<'_>) -> storage::Result<Builder> {
    let mut rows = Builder::new(TOPICS);
    let permissions = Permissions::new(read, catalog, session);
    let tables = permissions.visible(catalog.all_tables(read)?)?;
    for topic in permissions.consumable(catalog.all_topics(read)?)? {
        let topic = topic.record;
        let routes: Vec<serde_json::Value> = tables
            .iter()
            .flat_map(|table| table.record.routes.iter().map(|r| (&table.record, r)))
            .filter(|(_, route)| route.topic_id == topic.id)
            .map(|(table, route)| {
                let mut shown = serde_json::json!({
                    "table_id": table.qualified_name(),
                    "op": route.op.as_str().to_ascii_lowercase(),
                    "payload_mode": route.payload.as_str(),
                    "filter_expr": route.filter,
                });
                if !route.key.is_empty() {
                    shown["key_expr"] = route.key.join(", ").into();
                }
                for (clause, text) in route.further_texts() {
                    shown[clause.to_lowercase().replace(' ', "_") + "_expr"] = text.into();
                }
                shown
            })
            .collect();
        rows.rows.push(vec![
            Value::Text(topic.qualified_name()),
            text(&topic.namespace),
            text(&topic.name),
            Value::Int(i32::try_from(topic.partitions).unwrap_or(i32::MAX)),
            optional_number(topic.retention_seconds),
            optional_number(topic.retention_max_bytes),
            Value::Text(serde_json::Value::Array(routes).to_string()),
            Value::Timestamp(topic.created_at),
            Value::Timestamp(topic.updated_at),
        ]);
    }
    Ok(rows)
}

/// Lists the consumer groups of the topics from which the session may consume.
fn topic_offsets(
    read: &dyn Read,
    catalog: &Catalog,
    facts: &Arc<dyn SystemFacts>,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut table = Builder::new(TOPIC_OFFSETS);
    let permissions = Permissions::new(read, catalog, session);
    let topics = permissions.consumable(catalog.all_topics(read)?)?;
    let topics: BTreeSet<String> = topics
        .iter()
        .map(|topic| topic.record.qualified_name())
        .collect();
    for row in facts.topic_offsets(read)? {
        if !topics.contains(&row.topic_id) {
            continue;
        }
        table.rows.push(vec![
            Value::Text(row.topic_id),
            Value::Text(row.group_id),
            Value::Int(i32::try_from(row.partition_id).unwrap_or(i32::MAX)),
            optional_number(row.last_acked_offset),
            row.updated_at.map_or(Value::Null, Value::Timestamp),
        ]);
    }
    Ok(table)
}

/// Lists the members of the cluster. Every client may see where to send requests. Internal
/// addresses, versions and the state of replication are NULL for roles below dba.
fn cluster(facts: &Arc<dyn SystemFacts>, session: &Session<'_>) -> Builder {
    let is_dba = session.role >= Role::Dba;
    let internal = |value: Value| if is_dba { value } else { Value::Null };
    let mut table = Builder::new(CLUSTER);
    for row in facts.cluster() {
        table.rows.push(vec![
            optional_number(Some(row.node_id)),
            Value::Text(row.role),
            Value::Text(row.status),
            internal(Value::Text(row.rpc_addr)),
            Value::Text(row.api_addr),
            Value::Boolean(row.is_self),
            Value::Boolean(row.is_leader),
            internal(optional_number(row.current_term)),
            internal(optional_number(row.last_applied_log)),
            internal(optional_number(row.snapshot_index)),
            internal(optional_number(row.replication_lag)),
            internal(optional_text(row.hostname.as_deref())),
            internal(optional_text(row.version.as_deref())),
        ]);
    }
    table
}

/// Lists the background jobs, oldest first. Those on temporary tables are missing, because their
/// errors can contain values that only one session may see.
fn jobs(read: &dyn Read, catalog: &Catalog) -> storage::Result<Builder> {
    let mut table = Builder::new(JOBS);
    let all = catalog.all_jobs(read)?.into_iter();
    let all = all.map(|found| found.record);
    for job in all.filter(|job| !is_temporary(job.table_id)) {
        let (status, error) = match &job.state {
            JobState::Running { .. } => ("running", None),
            JobState::Done => ("done", None),
            JobState::Failed { message, .. } => ("failed", Some(message.as_str())),
        };
        table.rows.push(vec![
            number(job.id),
            text(&job.statement),
            text(status),
            optional_number(Some(job.rows_done)),
            optional_text(error),
            text(&job.started_by),
            Value::Timestamp(job.started_at),
            Value::Timestamp(job.updated_at),
        ]);
    }
    Ok(table)
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn number(number: u32) -> Value {
    Value::BigInt(i64::from(number))
}
