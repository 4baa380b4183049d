//! The records of the catalog: namespaces, tables, topics and users.
//!
//! Catalog records are few, rarely written, and cached when they are read. They are therefore
//! stored as JSON, which operators can read and which can get new fields. Rows, messages and log
//! entries have binary encodings.

mod foreign_keys;
mod indexes;
mod policies;
mod relayed;
mod routes;
mod triggers;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::foreign_keys::{CheckTime, ForeignKey, ReferenceAction};
pub use self::indexes::{
    GIN, INDEXED_EXPRESSION, Index, Indexed, KeyComments, KeyOrder, Staleness,
};
pub use self::policies::{Policy, Predicate, Subquery, column_mark, marked_column};
pub use self::routes::{PayloadMode, Route, RowOp};
pub use self::triggers::{Trigger, TriggerFunction};
use crate::Feature;
use crate::command::APPLY_VERSION_MIN;
use crate::enum_type::EnumType;
use crate::ids::{ColumnId, JobId, LogIndex, NamespaceId, TableId, TopicId, WallTimeUs};
use crate::temporary::{OnCommit, TemporarySession, is_temporary};
use crate::user_type::Domain;
use crate::value::DataType;

/// The namespace that every new cluster has.
pub const PUBLIC_NAMESPACE: &str = "public";

/// A namespace of tables and topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespace {
    /// Id of the namespace.
    pub id: NamespaceId,
    /// Name, in lower case unless it was quoted.
    pub name: String,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// The session that has its temporary tables here. `None` for all other namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<TemporarySession>,
    /// True if ALTER DEFAULT PRIVILEGES makes its new SHARED tables private.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_private_default: bool,
    /// True if that statement makes them public. At most one of the two fields is true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_public_default: bool,
    /// The functions for triggers, in the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<TriggerFunction>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// Determines who owns the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableKind {
    /// Every user has separate rows in the same table.
    User,
    /// All users share the same rows.
    Shared,
    /// Every user has separate rows, which are only inserted and expire.
    Stream,
}

impl TableKind {
    /// Returns true if each row belongs to a user.
    pub fn has_owner(self) -> bool {
        match self {
            TableKind::User | TableKind::Stream => true,
            TableKind::Shared => false,
        }
    }

    /// The name in SQL and in the system tables.
    pub fn as_str(self) -> &'static str {
        match self {
            TableKind::User => "USER",
            TableKind::Shared => "SHARED",
            TableKind::Stream => "STREAM",
        }
    }
}

/// Determines who can use a SHARED table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessLevel {
    /// Everybody can read. The role `service` and higher roles can write.
    Public,
    /// Only the role `service` and higher roles.
    Private,
    /// The same as `Private`.
    Restricted,
    /// Only the role `dba` and higher roles.
    Dba,
}

/// The default of a column, which is used if an INSERT does not set it. The planner evaluates it,
/// never apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefaultExpr {
    /// A literal, as SQL text.
    Literal(String),
    /// `NOW()` or `CURRENT_TIMESTAMP`.
    Now,
    /// `ULID()`.
    Ulid,
    /// `UUID_V7()`.
    UuidV7,
    /// `GEN_RANDOM_UUID()`.
    UuidV4,
    /// `SNOWFLAKE_ID()`.
    SnowflakeId,
    /// `CURRENT_USER()`.
    CurrentUser,
    /// Any other expression without columns, as SQL text. It is evaluated for each row.
    Expression(String),
    /// `nextval('sequence')`, with the namespace in the name. SERIAL columns have it too.
    NextVal(String),
    /// The next number of the sequence of an identity column.
    Identity {
        /// The sequence, as in [`DefaultExpr::NextVal`].
        sequence: String,
        /// True for GENERATED ALWAYS: an INSERT cannot set the column.
        always: bool,
    },
}

/// Largest length of a VARCHAR(n) or CHAR(n) column, in characters, as in PostgreSQL.
pub const TEXT_LENGTH_MAX: u32 = 10_485_760;

/// Number of decimal places of a second that times have, unless their column declares fewer.
pub const SECOND_DIGITS_MAX: u8 = 6;

/// The length of a TEXT column that was declared as VARCHAR(n) or CHAR(n), in characters. For an
/// array, this is the length of its texts. A VECTOR(n) has a length too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextLength {
    /// Values have at most this number of characters.
    Varchar(u32),
    /// Values have at most this number of characters, and are stored without spaces at their end.
    /// Clients see them padded with spaces to this length.
    Char(u32),
    /// Values are vectors with exactly this number of dimensions.
    Vector(u32),
}

/// Formats the type as SQL spells it, such as `VARCHAR(20)`.
impl fmt::Display for TextLength {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TextLength::Varchar(length) => write!(f, "VARCHAR({length})"),
            TextLength::Char(length) => write!(f, "CHAR({length})"),
            TextLength::Vector(length) => write!(f, "VECTOR({length})"),
        }
    }
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// Id of the column. It stays the same after a rename, and is never reused in the table.
    pub id: ColumnId,
    /// Name of the column.
    pub name: String,
    /// Type of the values.
    pub data_type: DataType,
    /// True for a DOUBLE column that was declared as FLOAT, and is shown as such. Columns that were
    /// declared as FLOAT before this field existed have the 32-bit type `Float`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_float: bool,
    /// True for a column that was declared as JSONB or as an array of it. Its values are stored in
    /// the format of JSONB. Columns that are older than this field keep their texts, as JSON does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_jsonb: bool,
    /// True for a column that was declared as JSON, as VARCHAR without a length, or as an array of
    /// them. PostgreSQL's catalog then shows this name, instead of JSONB or TEXT.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_own_name: bool,
    /// The length of a column that was declared as VARCHAR(n), CHAR(n) or VECTOR(n), or as an array
    /// of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length: Option<TextLength>,
    /// The precision of a column that was declared as TIMESTAMP(n), TIMESTAMPTZ(n), TIME(n) or
    /// INTERVAL(n): the number of decimal places of a second to which values are rounded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_digits: Option<u8>,
    /// The enum type of the values. `data_type` is then `Enum`, or an array of TEXT if the values
    /// are arrays of the enum type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enum_type: Option<Arc<EnumType>>,
    /// The domain of the values. The fields before this one then describe its base type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<Arc<Domain>>,
    /// True if the column can be NULL.
    pub nullable: bool,
    /// The job that checks existing rows for NULL, so that the column can become NOT NULL. Until it
    /// ends, the column is nullable for readers, but writes cannot store NULL in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_by: Option<JobId>,
    /// The value if an INSERT does not set the column. Without a default it is NULL.
    pub default: Option<DefaultExpr>,
    /// SQL text of the expression that computes a generated column from the other columns of its
    /// row. The planner evaluates it whenever the row is written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<String>,
    /// The value of the column in rows that are older than the column, as an encoded field. None
    /// for NULL.
    pub missing: Option<Vec<u8>>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl Column {
    /// Returns the length of a CHAR(n) column.
    pub fn char_length(&self) -> Option<u32> {
        match self.length {
            Some(TextLength::Char(length)) => Some(length),
            _ => None,
        }
    }

    /// Returns true if a write can store NULL in the column.
    pub fn takes_null(&self) -> bool {
        self.nullable && self.checked_by.is_none()
    }

    /// Returns true if the values are arrays of an enum type.
    pub fn is_enum_array(&self) -> bool {
        self.enum_type.is_some() && matches!(self.data_type, DataType::Array(_))
    }
}

/// A CHECK constraint. Rows for which the condition is false cannot be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// Name of the constraint, unique in the table.
    pub name: String,
    /// SQL text of the condition over the columns of a row.
    pub condition: String,
    /// True if the condition also depends on the time or the session, as `born <= CURRENT_DATE`
    /// and `at::date` do. A row that satisfied it when it was written may violate it later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub depends_on_session: bool,
    /// True for NOT VALID: rows that are older than the constraint may violate it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_valid: bool,
    /// The job that checks existing rows. New writes must already satisfy the constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_by: Option<JobId>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl Check {
    /// Returns true if all rows satisfied the constraint when they were checked.
    pub fn is_valid(&self) -> bool {
        self.checked_by.is_none() && !self.not_valid
    }
}

/// A table. The record under its id is the current definition. Older definitions are stored under
/// the id and the schema version, while rows or messages of that version exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// Id of the table.
    pub id: TableId,
    /// Id of the namespace.
    pub namespace_id: NamespaceId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique in the namespace.
    pub name: String,
    /// Determines who owns the rows.
    pub kind: TableKind,
    /// Determines who can use a SHARED table.
    pub access: AccessLevel,
    /// Time after its last write at which a row expires. Every STREAM table has one. See
    /// [`crate::row::WRITTEN_AT`].
    pub ttl_seconds: Option<u64>,
    /// See [`Table::is_relayed`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub relayed: bool,
    /// Incremented when columns or names change.
    pub schema_version: u32,
    /// The columns, in the order of `SELECT *`.
    pub columns: Vec<Column>,
    /// Id of the next new column.
    pub next_column_id: ColumnId,
    /// The columns of the primary key, in order. Empty if the table has none. The key of a row then
    /// ends with a row id, which grows with time and is not a column.
    pub primary_key: Vec<ColumnId>,
    /// See [`Table::key_name`]. `None` stands for the name of the table with `_pkey`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_name: Option<String>,
    /// Secondary indexes.
    pub indexes: Vec<Index>,
    /// CHECK constraints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
    /// Foreign keys to this or to other tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_keys: Vec<ForeignKey>,
    /// The tables that have a foreign key to this one. The list may also contain tables that no
    /// longer have one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub referenced_by: Vec<TableId>,
    /// The routes to topics.
    pub routes: Vec<Route>,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// See [`Table::storage_id`]. `None` stands for the table's own id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_id: Option<TableId>,
    /// The job that is rewriting the table. Until it ends, writes wait and the rows do not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewrite: Option<TableRewrite>,
    /// The query, if this is a view. A view has no rows, primary key, indexes or routes. Its `kind`
    /// and `access` follow from the tables that it reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<View>,
    /// ON COMMIT of a temporary table. `None` if it keeps its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_commit: Option<OnCommit>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// The comments on the primary key.
    #[serde(default, skip_serializing_if = "KeyComments::is_empty")]
    pub key_comments: KeyComments,
    /// True after ENABLE ROW LEVEL SECURITY: the role `user` can only use the rows that `policies`
    /// admit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub row_security: bool,
    /// The policies, in the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Policy>,
    /// The triggers, in the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Trigger>,
    /// True after DISABLE TRIGGER ALL: changes of the table's rows run no actions of foreign keys,
    /// and their references are checked when the transaction ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspends_keys: bool,
}

/// The query of a view. It runs whenever a statement uses the view, with the permissions of the
/// user who runs the statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The SELECT as SQL text.
    pub query: String,
    /// The namespace for unqualified names in the query.
    pub namespace: Option<String>,
    /// The tables and views that the query names, without system tables.
    pub sources: Vec<ViewSource>,
    /// WITH CHECK OPTION: rows that are written through the view must satisfy its WHERE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_option: Option<CheckOption>,
}

/// Determines whether WITH CHECK OPTION also applies to the views that a view reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOption {
    /// Their conditions are checked only if they have the option themselves.
    Local,
    /// Their conditions are always checked.
    Cascaded,
}

impl CheckOption {
    /// The keyword in SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            CheckOption::Local => "LOCAL",
            CheckOption::Cascaded => "CASCADED",
        }
    }
}

/// A table or view that the query of a view names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewSource {
    /// Namespace of the table when the view was created.
    pub namespace: String,
    /// Name of the table when the view was created. The query keeps it after a rename.
    pub name: String,
    /// Id of the table.
    pub table_id: TableId,
    /// Schema version of the table when the view was created. The query sees the columns of this
    /// version, under their names in this version.
    pub schema_version: u32,
    /// The columns that the query uses, so that they cannot be dropped.
    pub columns: Vec<ColumnId>,
}

/// A job that copies all rows of a table to other keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRewrite {
    /// The job.
    pub job: JobId,
    /// The value of [`Table::storage_id`] after the job.
    pub storage_id: TableId,
}

impl Table {
    /// The lowest version of apply whose builds follow the whole definition. Older builds would
    /// ignore a part of it. See [`crate::command::RequireVersion`].
    pub fn apply_version(&self) -> u32 {
        match self.suspends_keys {
            true => Feature::SuspendedKeys.version(),
            false => APPLY_VERSION_MIN,
        }
    }

    /// Returns the time of the oldest write whose row has not expired at `now`. Returns `None` if
    /// the table has no TTL.
    pub fn oldest_write(&self, now: WallTimeUs) -> Option<WallTimeUs> {
        let ttl_us = self.ttl_seconds?.saturating_mul(1_000_000);
        Some(now.saturating_sub(i64::try_from(ttl_us).unwrap_or(i64::MAX)))
    }

    /// The background jobs that work on the table.
    pub fn jobs(&self) -> impl Iterator<Item = JobId> {
        let builds = self
            .indexes
            .iter()
            .filter_map(|of| of.built_by.or(of.rebuilt_by));
        let columns = self.columns.iter().filter_map(|column| column.checked_by);
        let checks = self.checks.iter().filter_map(|check| check.checked_by);
        let foreign_keys = self.foreign_keys.iter().filter_map(|key| key.checked_by);
        let rewrite = self.rewrite.map(|rewrite| rewrite.job);
        let constraints = checks.chain(foreign_keys);
        let backfills = self.routes.iter().filter_map(|route| route.backfilled_by);
        let rows = backfills.chain(rewrite);
        builds.chain(columns).chain(constraints).chain(rows)
    }

    /// Returns true if a route of the table has DELIVER AT.
    pub fn schedules_messages(&self) -> bool {
        self.routes.iter().any(|route| route.deliver_at.is_some())
    }

    /// The id in the keys of the table's rows and index entries. It differs from the id of the
    /// table after a statement that has rewritten all rows.
    pub fn storage_id(&self) -> TableId {
        self.storage_id.unwrap_or(self.id)
    }

    /// The name with its namespace: `namespace.name`.
    pub fn qualified_name(&self) -> String {
        [&self.namespace, ".", &self.name].concat()
    }

    /// The name of the primary key's constraint. It stays the same when the table is renamed.
    pub fn key_name(&self) -> String {
        let name = self.key_name.clone();
        name.unwrap_or_else(|| format!("{}_pkey", self.name))
    }

    /// The type in the system tables: `VIEW`, or the name of the kind.
    pub fn type_name(&self) -> &'static str {
        match self.view {
            Some(_) => "VIEW",
            None => self.kind.as_str(),
        }
    }

    /// Returns true if the table or view belongs to a session. No other session can use it.
    pub fn is_temporary(&self) -> bool {
        is_temporary(self.namespace_id)
    }

    /// Returns true if the table was created with a PRIMARY KEY.
    pub fn has_primary_key(&self) -> bool {
        !self.primary_key.is_empty()
    }

    /// The column with this id.
    pub fn column(&self, id: ColumnId) -> Option<&Column> {
        self.columns.iter().find(|c| c.id == id)
    }

    /// The column with this name.
    pub fn column_named(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|c| c.name == name)
    }
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    /// Id of the topic.
    pub id: TopicId,
    /// Id of the namespace.
    pub namespace_id: NamespaceId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique in the namespace.
    pub name: String,
    /// Number of partitions, which never changes.
    pub partitions: u32,
    /// Time after which messages are removed.
    pub retention_seconds: Option<u64>,
    /// Maximum size of a partition. Beyond it, the oldest messages are removed.
    pub retention_max_bytes: Option<u64>,
    /// Tables with a route to this topic. The routes are in the records of the tables.
    pub sources: Vec<TableId>,
    /// Other tables whose messages the topic may still have, in ascending order: earlier sources,
    /// and those of topics whose dead letters it got. Some may be dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_sources: Vec<TableId>,
    /// True if the topic has ever had a group with options or a source with DELIVER AT, or was a
    /// dead-letter topic. Only then can it have the keys of queues.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_queue_keys: bool,
    /// True if the topic has ever had a limit on the messages of users. Only then can it have the
    /// keys of such limits and of their counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_user_limits: bool,
    /// True if the topic has ever had a schedule. Only then can it have the keys of schedules.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_schedules: bool,
    /// The policies for its jobs, in the order of their names. Their commands are SELECT for SHOW
    /// JOBS, UPDATE for SIGNAL, and DELETE for CANCEL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Policy>,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// Time of the last change.
    pub updated_at: WallTimeUs,
}

impl Topic {
    /// Adds tables to [`Topic::former_sources`].
    pub fn remember_sources(&mut self, tables: impl IntoIterator<Item = TableId>) {
        self.former_sources.extend(tables);
        self.former_sources.sort_unstable();
        self.former_sources.dedup();
    }

    /// The name with its namespace, `namespace.name`. Clients use it as `topic_id`.
    pub fn qualified_name(&self) -> String {
        [&self.namespace, ".", &self.name].concat()
    }
}

/// The role of a user. Each role includes the permissions of the roles before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Can read and write the user's own rows.
    User,
    /// Can also consume topics, and act as users with the role `user` or `service`.
    Service,
    /// Can also administer tables, topics, users and the cluster.
    Dba,
    /// Can do everything. This is the role of `root`.
    System,
}

impl Role {
    /// The name in SQL and in tokens.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::User => "user",
            Role::Service => "service",
            Role::Dba => "dba",
            Role::System => "system",
        }
    }

    /// Parses the name of a role, in upper or lower case.
    pub fn parse(text: &str) -> Option<Role> {
        [Role::User, Role::Service, Role::Dba, Role::System]
            .into_iter()
            .find(|role| role.as_str().eq_ignore_ascii_case(text))
    }

    /// Returns true if a user with this role can act as another user with the role `target`.
    /// Everybody can act as themselves, regardless of the role.
    pub fn may_act_as(self, target: Role) -> bool {
        match self {
            Role::System => true,
            Role::Dba => target <= Role::Dba,
            Role::Service => target <= Role::Service,
            Role::User => false,
        }
    }
}

/// A user account. Its name is also its id, which rows have as their owner and messages as their
/// `user`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Name and id.
    pub name: String,
    /// Role, which determines the permissions.
    pub role: Role,
    /// Email address.
    pub email: Option<String>,
    /// argon2id hash of the password, as a PHC string.
    pub password_hash: String,
    /// The password's SCRAM verifier. None if SCRAM was off when the password was set, or if an
    /// earlier version has written the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scram: Option<ScramVerifier>,
    /// Tokens issued before this time are invalid, in seconds since 1970. It never decreases, and
    /// each change of the role increases it. New tokens get at least this time of issue.
    pub tokens_valid_from: i64,
    /// The API keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub api_keys: Vec<crate::api_key::ApiKey>,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// Time of the last change.
    pub updated_at: WallTimeUs,
}

/// The data with which a server checks a login with SCRAM-SHA-256, in PostgreSQL's text form.
/// `Debug` does not show it, so that it never gets into a log.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramVerifier(pub String);

impl fmt::Debug for ScramVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramVerifier")
    }
}

/// Permanent attributes of a cluster. The first write of the cluster stores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// Name of the cluster, a ULID. Every call between nodes carries it.
    pub cluster_id: String,
    /// Key for signing tokens, 32 bytes.
    pub token_key: Vec<u8>,
    /// Time of creation.
    pub created_at: WallTimeUs,
}

/// The last complete backup of a cluster, or the end of its archived log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// Time at which the backup was complete, or the log was archived.
    pub finished_at: WallTimeUs,
    /// Log index of the last entry in the backup or the archive.
    pub log_index: LogIndex,
    /// Size of a backup before compression, in bytes. 0 for the log, and if it is unknown.
    #[serde(default)]
    pub bytes: u64,
    /// Time that a backup took. 0 for the log, and if it is unknown.
    #[serde(default)]
    pub duration_ms: u64,
}

/// One record of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// Wall time of the leader.
    pub timestamp: WallTimeUs,
    /// The user who sent the request.
    pub actor_user_id: String,
    /// The operation, such as `EXECUTE AS USER` or `CREATE USER`.
    pub action: String,
    /// The object of the operation.
    pub target: String,
    /// Further information. Never contains a password or a hash.
    pub details: String,
    /// Address of the client, if known.
    pub ip_address: Option<String>,
    /// The user that the actor has acted as, if any.
    pub subject_user_id: Option<String>,
}
