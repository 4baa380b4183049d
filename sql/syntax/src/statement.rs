//! Parsed statements. The names in them have not been looked up yet.

mod advisory;
mod allow_list;
mod class;
mod comments;
mod composite_types;
mod cron;
mod do_block;
mod domains;
mod enum_types;
mod explain;
mod given;
mod grants;
mod kinds;
mod lock_table;
mod locking;
mod merge;
mod no_effect;
mod owner;
mod policies;
mod queues;
mod session;
mod steps;
mod tables;
mod transactions;
mod triggers;
mod views;
mod with;

use sqlparser::ast;
use types::command::Position;
use types::grant::Privilege;
use types::ids::{Offset, PartitionId};
use types::message_limit::MessageLimit;
use types::schema::{PayloadMode, Role, RowOp};

pub use self::advisory::*;
pub use self::allow_list::*;
pub use self::class::{Class, Control, Direct};
pub use self::comments::*;
pub use self::composite_types::*;
pub use self::cron::*;
pub use self::do_block::*;
pub use self::domains::*;
pub use self::enum_types::*;
pub use self::explain::*;
pub use self::given::*;
pub use self::grants::*;
pub use self::lock_table::*;
pub use self::merge::*;
pub use self::no_effect::*;
pub use self::owner::*;
pub use self::policies::*;
pub use self::queues::*;
pub use self::session::*;
pub use self::steps::*;
pub use self::tables::*;
pub use self::transactions::*;
pub use self::triggers::*;
pub use self::views::*;
pub use self::with::*;
use crate::names::QualifiedName;

/// A setting with the value that new sessions get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionDefault {
    /// `default_transaction_isolation`.
    Isolation(Isolation),
    /// `json_as_json`.
    JsonAsJson(JsonAsJson),
}

/// The values of `json_as_json`. The setting has no effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonAsJson {
    /// `off`.
    Off,
    /// `on`.
    On,
    /// `all`, which names what clients always see.
    #[default]
    All,
}

impl JsonAsJson {
    /// Returns the value of the setting `json_as_json`.
    pub const fn name(self) -> &'static str {
        match self {
            JsonAsJson::Off => "off",
            JsonAsJson::On => "on",
            JsonAsJson::All => "all",
        }
    }
}

/// One statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// SELECT, VALUES or WITH … SELECT.
    Select(Box<ast::Query>),
    /// A query that only the leader can run: it changes sequences with `nextval` or `setval`, locks
    /// rows, or belongs to a statement which changes rows.
    LeaderSelect(Box<ast::Query>),
    /// A query that only takes or releases advisory locks.
    AdvisoryLocks(Box<AdvisoryLocks>),
    /// EXPLAIN of a query.
    Explain(Box<ast::Query>, ExplainOptions),
    /// EXPLAIN of INSERT, UPDATE or DELETE.
    ExplainWrite(Box<Statement>, ExplainOptions),
    /// SHOW NAMESPACES.
    ShowNamespaces,
    /// SHOW TABLES.
    ShowTables {
        /// The namespace after IN or FROM. `None` stands for the session's namespace, or for all if
        /// the session has none.
        namespace: Option<String>,
    },
    /// DESCRIBE a table.
    Describe(QualifiedName),
    /// USE a namespace.
    Use(String),
    /// CREATE NAMESPACE.
    CreateNamespace(CreateNamespace),
    /// DROP NAMESPACE.
    DropNamespace(DropNamespace),
    /// CREATE TABLE.
    CreateTable(Box<CreateTable>),
    /// CREATE TABLE … AS.
    CreateTableAs(Box<CreateTableAs>),
    /// DROP TABLE.
    DropTables(DropRelations),
    /// ALTER TABLE.
    AlterTable(Box<AlterTable>),
    /// CREATE INDEX.
    CreateIndex(Box<CreateIndex>),
    /// ALTER INDEX … RENAME TO.
    RenameIndex(RenameIndex),
    /// REINDEX TABLE or REINDEX INDEX.
    Reindex(Reindex),
    /// DROP INDEX.
    DropIndex(DropObject),
    /// CREATE VIEW.
    CreateView(Box<CreateView>),
    /// DROP VIEW.
    DropViews(DropRelations),
    /// CREATE SEQUENCE.
    CreateSequence(Box<CreateSequence>),
    /// ALTER SEQUENCE.
    AlterSequence(Box<AlterSequence>),
    /// DROP SEQUENCE.
    DropSequence(DropObject),
    /// CREATE TYPE.
    CreateType(CreateType),
    /// ALTER TYPE.
    AlterType(AlterType),
    /// CREATE TYPE for a composite type.
    CreateComposite(CreateComposite),
    /// ALTER TYPE for the fields of a composite type.
    AlterComposite(AlterComposite),
    /// DROP TYPE.
    DropType(DropObject),
    /// CREATE DOMAIN.
    CreateDomain(Box<CreateDomain>),
    /// ALTER DOMAIN.
    AlterDomain(Box<AlterDomain>),
    /// DROP DOMAIN.
    DropDomain(DropObject),
    /// INSERT.
    Insert(Box<Insert>),
    /// UPDATE.
    Update(Box<Update>),
    /// DELETE.
    Delete(Box<Delete>),
    /// MERGE.
    Merge(Box<Merge>),
    /// WITH, if the clause or the statement after it changes rows.
    With(Box<WithStatement>),
    /// TRUNCATE.
    Truncate(Truncate),
    /// LOCK TABLE.
    LockTable(LockTable),
    /// DO.
    Do(DoBlock),
    /// CREATE USER.
    CreateUser(CreateUser),
    /// ALTER USER.
    AlterUser(AlterUser),
    /// DROP USER.
    DropUsers(DropUsers),
    /// GRANT or REVOKE.
    ChangeGrants(ChangeGrants),
    /// ALTER DEFAULT PRIVILEGES.
    DefaultPrivileges(DefaultPrivileges),
    /// EXECUTE AS USER.
    ExecuteAs(ExecuteAs),
    /// EXECUTE AS EVERY USER.
    EveryUser(EveryUser),
    /// CREATE TOPIC.
    CreateTopic(CreateTopic),
    /// DROP TOPIC.
    DropTopic(DropObject),
    /// CLEAR TOPIC.
    ClearTopic(QualifiedName),
    /// ALTER TOPIC … ADD SOURCE.
    AddSource(Box<AddSource>),
    /// ALTER TOPIC … DROP SOURCE.
    DropSource(DropSource),
    /// ALTER TOPIC … SET RETENTION or CLEAR RETENTION.
    SetRetention(SetRetention),
    /// ALTER TOPIC … SET LIMIT or DROP LIMIT.
    SetMessageLimit(SetMessageLimit),
    /// CREATE, ALTER or DROP SCHEDULE.
    ChangeSchedule(Box<ChangeSchedule>),
    /// CONSUME.
    Consume(Consume),
    /// ACK.
    Ack(Ack),
    /// NACK.
    Nack(Nack),
    /// EXTEND.
    Extend(Extend),
    /// FENCE: the transaction commits only while a lease lasts.
    Fence(Fence),
    /// ALLOW STATEMENT, DROP STATEMENT, or a change of `user_statements`.
    ChangeAllowList(ChangeAllowList),
    /// STEP.
    StoreStep(Box<StoreStep>),
    /// SPAWN.
    Spawn(Box<Spawn>),
    /// SHOW STEPS.
    ShowSteps(LeasedMessage),
    /// WAIT.
    Wait(Box<Wait>),
    /// SHOW CANCELLED.
    ShowCancelled(ShowCancelled),
    /// SHOW JOBS, which has the clauses of CANCEL.
    ShowJobs(Box<Notify>),
    /// CANCEL TASK, with the id of a background job.
    CancelTask(u32),
    /// SIGNAL or CANCEL.
    Notify(Box<Notify>),
    /// PUBLISH.
    Publish(Box<Publish>),
    /// REDRIVE.
    Redrive(Redrive),
    /// CREATE CONSUMER GROUP or ALTER CONSUMER GROUP.
    DefineGroup(Box<DefineGroup>),
    /// RESET CONSUMER GROUP.
    ResetGroup(ResetGroup),
    /// DROP CONSUMER GROUP.
    DropGroup(DropGroup),
    /// ALTER … OWNER TO.
    ChangeOwner(ChangeOwner),
    /// COMMENT ON.
    Comment(Box<SetComment>),
    /// VACUUM, ANALYZE or CREATE EXTENSION.
    NoEffect(NoEffect),
    /// CREATE, ALTER or DROP POLICY.
    ChangePolicy(Box<ChangePolicy>),
    /// CREATE FUNCTION.
    CreateFunction(Box<CreateFunction>),
    /// DROP FUNCTION.
    DropFunction(Box<DropFunction>),
    /// CREATE TRIGGER.
    CreateTrigger(Box<CreateTrigger>),
    /// DROP TRIGGER.
    DropTrigger(Box<DropTrigger>),
    /// SET CONSTRAINTS.
    SetConstraints(SetConstraints),
    /// ALTER SYSTEM for a setting that sessions can change.
    SetSessionDefault(SessionDefault),
    /// ALTER SYSTEM SET user_max_bytes, or RESET for `None`.
    SetUserMaxBytes(Option<u64>),
    /// ALTER SYSTEM SET user_log_bytes_per_hour, or RESET for `None`.
    SetUserLogBytes(Option<u64>),
    /// ALTER SYSTEM SET files_to, or RESET for `None`.
    SetFilesTo(Option<String>),
    /// ALTER SYSTEM ADOPT FILES.
    AdoptFiles,
    /// BEGIN.
    Begin(TransactionModes),
    /// COMMIT.
    Commit,
    /// ROLLBACK.
    Rollback,
    /// COMMIT AND CHAIN, or ROLLBACK AND CHAIN if `commits` is false. Only PostgreSQL clients can
    /// send it.
    Chain {
        /// True for COMMIT.
        commits: bool,
    },
    /// SAVEPOINT, with its name.
    Savepoint(String),
    /// RELEASE SAVEPOINT.
    ReleaseSavepoint(String),
    /// ROLLBACK TO SAVEPOINT.
    RollbackTo(String),
    /// SET, SHOW, LISTEN and the other statements about the session of a PostgreSQL client.
    Session(Box<SessionStatement>),
}

/// An INSERT statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Insert {
    /// The table to insert into.
    pub table: QualifiedName,
    /// The alias of the table in the statement.
    pub alias: Option<String>,
    /// The listed columns. `None` stands for all columns, in their order.
    pub columns: Option<Vec<String>>,
    /// OVERRIDING … VALUE.
    pub overriding: Option<Overriding>,
    /// True for WITHOUT MESSAGES: the sources of topics ignore the insertion of these rows.
    pub without_messages: bool,
    /// True for WITHOUT MESSAGES OR TRIGGERS: triggers do not change these rows either.
    pub without_triggers: bool,
    /// The text after WITHOUT MESSAGES OR TRIGGERS EXCEPT: the scheduled messages that the rows get
    /// nevertheless, as JSON.
    pub scheduled: Option<String>,
    /// The rows to insert.
    pub source: InsertSource,
    /// The ON CONFLICT clause.
    pub on_conflict: Option<OnConflict>,
    /// The result columns of RETURNING.
    pub returning: Option<Vec<ast::SelectItem>>,
}

impl Insert {
    /// The privileges that the statement needs on the table.
    pub fn privileges(&self) -> &'static [Privilege] {
        use Privilege::{Insert, Select, Update};
        match self.on_conflict.as_ref().map(|clause| &clause.action) {
            Some(ConflictAction::Update { .. }) => &[Insert, Select, Update],
            None if self.returning.is_none() => &[Insert],
            _ => &[Insert, Select],
        }
    }
}

/// The values that OVERRIDING … VALUE lets an INSERT replace in identity columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    /// OVERRIDING SYSTEM VALUE: the statement also sets columns that are GENERATED ALWAYS.
    System,
    /// OVERRIDING USER VALUE: all identity columns get numbers of their sequences. The values that
    /// the statement has for them are ignored.
    User,
}

/// The source of an INSERT's rows.
#[derive(Clone, Debug, PartialEq)]
pub enum InsertSource {
    /// VALUES.
    Values(Vec<Vec<InsertValue>>),
    /// A query.
    Query(Box<ast::Query>),
    /// DEFAULT VALUES, which inserts one row.
    DefaultValues,
}

/// A value in VALUES or SET.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "most values are expressions: boxing each would cost more than it saves"
)]
pub enum InsertValue {
    /// An expression.
    Expr(ast::Expr),
    /// DEFAULT: the default of the column.
    Default,
}

/// An ON CONFLICT clause.
#[derive(Clone, Debug, PartialEq)]
pub struct OnConflict {
    /// The key in parentheses, which must be the primary key or that of a unique index. `None`
    /// stands for all of these keys.
    pub target: Option<ConflictTarget>,
    /// The action for a row that conflicts.
    pub action: ConflictAction,
}

/// The key that ON CONFLICT names.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictTarget {
    /// ON CONSTRAINT: the name of the primary key or of a UNIQUE constraint. The other fields are
    /// then empty.
    pub constraint: Option<String>,
    /// The values in parentheses.
    pub values: Vec<IndexedValue>,
    /// WHERE: a unique index with a condition of its own also counts if it contains all rows for
    /// which this condition is true.
    pub condition: Option<ast::Expr>,
}

/// The action of INSERT for a row that conflicts with an existing one.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "there is one in a statement")]
pub enum ConflictAction {
    /// DO NOTHING.
    Nothing,
    /// DO UPDATE SET. The expressions can refer to `excluded.column`.
    Update {
        /// The assignments of SET.
        assignments: Vec<Assignment>,
        /// The condition of WHERE.
        selection: Option<ast::Expr>,
    },
}

/// An assignment `column = value`.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    /// The column.
    pub column: String,
    /// Its new value.
    pub value: InsertValue,
}

/// An UPDATE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// The table to update.
    pub table: QualifiedName,
    /// The alias of the table in the statement.
    pub alias: Option<String>,
    /// The assignments of SET.
    pub assignments: Vec<Assignment>,
    /// FROM: other tables and queries that the statement reads.
    pub from: Vec<ast::TableWithJoins>,
    /// The condition of WHERE.
    pub selection: Option<ast::Expr>,
    /// The result columns of RETURNING.
    pub returning: Option<Vec<ast::SelectItem>>,
}

/// A DELETE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Delete {
    /// The table to delete from.
    pub table: QualifiedName,
    /// The alias of the table in the statement.
    pub alias: Option<String>,
    /// USING: other tables and queries that the statement reads.
    pub using: Vec<ast::TableWithJoins>,
    /// The condition of WHERE.
    pub selection: Option<ast::Expr>,
    /// The result columns of RETURNING.
    pub returning: Option<Vec<ast::SelectItem>>,
}

/// A TRUNCATE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncate {
    /// The tables.
    pub tables: Vec<QualifiedName>,
    /// RESTART IDENTITY. The sequences of the tables' columns start again.
    pub restarts: bool,
    /// CASCADE. Also truncates the tables that reference a truncated one.
    pub cascade: bool,
}

/// A CREATE USER statement. `Debug` omits the password.
#[derive(Clone, PartialEq, Eq)]
pub struct CreateUser {
    /// The name of the new user.
    pub name: Given<String>,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// The password in plain text. The planner hashes it. A user without a password cannot log in.
    pub password: Option<Given<String>>,
    /// ROLE. The default is `user`.
    pub role: Role,
    /// EMAIL: the email address.
    pub email: Option<Given<String>>,
}

impl std::fmt::Debug for CreateUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreateUser")
            .field("name", &self.name)
            .field("role", &self.role)
            .field("email", &self.email)
            .finish_non_exhaustive()
    }
}

/// An ALTER USER statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterUser {
    /// The user to change.
    pub name: Given<String>,
    /// The change.
    pub change: UserChange,
}

/// A change of ALTER USER. `Debug` omits the password.
#[derive(Clone, PartialEq, Eq)]
pub enum UserChange {
    /// SET PASSWORD, in plain text.
    Password(Given<String>),
    /// SET ROLE.
    Role(Role),
    /// SET EMAIL.
    Email(Option<Given<String>>),
    /// True for LOGIN, false for NOLOGIN.
    Login(bool),
    /// SET user_max_bytes, or none for RESET.
    MaxBytes(Option<u64>),
}

impl std::fmt::Debug for UserChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            UserChange::Password(_) => f.write_str("Password(…)"),
            UserChange::Role(role) => f.debug_tuple("Role").field(role).finish(),
            UserChange::Email(email) => f.debug_tuple("Email").field(email).finish(),
            UserChange::Login(may) => f.debug_tuple("Login").field(may).finish(),
            UserChange::MaxBytes(bytes) => f.debug_tuple("MaxBytes").field(bytes).finish(),
        }
    }
}

/// A DROP USER statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropUsers {
    /// The users to drop.
    pub names: Vec<Given<String>>,
    /// True for PURGE, which also erases the messages of the one user in `names`.
    pub purges: bool,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
}

/// An EXECUTE AS USER statement.
#[derive(Clone, Debug, PartialEq)]
pub struct ExecuteAs {
    /// The user whose rows the statement reads and writes. There may be no account with this name.
    pub user: Given<String>,
    /// True for WITHOUT POLICIES.
    pub ignores_policies: bool,
    /// The SELECT, INSERT, UPDATE, DELETE, PUBLISH, SIGNAL or CANCEL to run.
    pub statement: Box<Statement>,
}

/// An EXECUTE AS EVERY USER statement.
#[derive(Clone, Debug, PartialEq)]
pub struct EveryUser {
    /// The SELECT, INSERT, UPDATE or DELETE to run. Only a SELECT returns rows.
    pub statement: Box<Statement>,
    /// SQL text of that statement, for a background job.
    pub text: String,
}

impl EveryUser {
    /// Returns true if the statement is a query.
    pub fn is_query(&self) -> bool {
        matches!(
            *self.statement,
            Statement::Select(_) | Statement::LeaderSelect(_)
        )
    }
}

/// A CREATE TOPIC statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTopic {
    /// The name of the new topic.
    pub name: QualifiedName,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// PARTITIONS: the number of partitions.
    pub partitions: u32,
    /// The limits in WITH (retention_seconds = …, retention_max_bytes = …).
    pub retention: Retention,
}

/// The retention of a topic. A limit that is `None` stays unchanged, or is unlimited for a new
/// topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// `retention_seconds`. `Some(None)` stands for NULL, which removes the limit.
    pub seconds: Option<Option<u64>>,
    /// `retention_max_bytes`. `Some(None)` stands for NULL, which removes the limit.
    pub max_bytes: Option<Option<u64>>,
}

/// An ALTER TOPIC … ADD SOURCE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct AddSource {
    /// The topic.
    pub topic: QualifiedName,
    /// The table. Without a namespace, it is in the topic's namespace.
    pub table: QualifiedName,
    /// The kind of change that produces messages.
    pub op: RowOp,
    /// WHERE: only rows that match produce messages.
    pub filter: Option<ast::Expr>,
    /// WITH (payload = …). The default is `full`.
    pub payload: PayloadMode,
    /// KEY: the values of the message key. Empty for the primary key.
    pub key: Vec<ast::Expr>,
    /// DELIVER AT: the time at which the message is appended.
    pub deliver_at: Option<ast::Expr>,
    /// TENANT: the tenant of the message.
    pub tenant: Option<ast::Expr>,
    /// PRIORITY: the priority of the message.
    pub priority: Option<ast::Expr>,
    /// WITH (backfill = true): the existing rows produce messages too.
    pub backfills: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
}

/// An ALTER TOPIC … DROP SOURCE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropSource {
    /// The topic.
    pub topic: QualifiedName,
    /// The table. Without a namespace, it is in the topic's namespace.
    pub table: QualifiedName,
    /// The kind of change that produced messages.
    pub op: RowOp,
    /// IF EXISTS.
    pub if_exists: bool,
}

/// An ALTER TOPIC … SET RETENTION statement. CLEAR RETENTION is the same statement with both limits
/// removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetRetention {
    /// The topic.
    pub topic: QualifiedName,
    /// The new retention.
    pub retention: Retention,
}

/// An ALTER TOPIC … SET LIMIT or DROP LIMIT statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetMessageLimit {
    /// The topic.
    pub topic: QualifiedName,
    /// The name after FOR USER. `None` for PER USER.
    pub user: Option<Given<String>>,
    /// The new limit. `None` for DROP LIMIT.
    pub limit: Option<MessageLimit>,
}

/// A CONSUME statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consume {
    /// The topic.
    pub topic: QualifiedName,
    /// PARTITION. Without a group, `None` stands for partition 0. With a group, it stands for any
    /// partition that has messages for the group.
    pub partition: Option<Given<PartitionId>>,
    /// GROUP: the name of the consumer group.
    pub group: Option<Given<String>>,
    /// FROM. The default is EARLIEST with a group, and else LATEST. A parameter is an offset.
    pub from: Given<Position>,
    /// LIMIT: the maximum number of messages.
    pub limit: Given<u32>,
    /// The options of WITH. With them, the result has more columns.
    pub options: Option<ConsumeOptions>,
}

/// An ACK statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The topic.
    pub topic: QualifiedName,
    /// GROUP: the name of the consumer group.
    pub group: Given<String>,
    /// PARTITION. The default is 0.
    pub partition: Given<PartitionId>,
    /// The messages to acknowledge.
    pub what: AckTarget,
    /// RESULT: the result of a child, as JSON.
    pub result: Option<GivenValue>,
}

/// The messages that an ACK acknowledges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AckTarget {
    /// UPTO OFFSET: all messages up to and including this offset.
    Upto(Given<Offset>),
    /// LEASE: messages of a lease.
    Lease {
        /// Its id.
        id: Given<String>,
        /// OFFSETS. Empty for all messages of the lease.
        offsets: Vec<Given<Offset>>,
    },
}

/// A NACK statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nack {
    /// The topic.
    pub topic: QualifiedName,
    /// GROUP: the name of the consumer group.
    pub group: Given<String>,
    /// PARTITION. Only its existence is checked, because the lease determines the partition.
    pub partition: Option<Given<PartitionId>>,
    /// LEASE: the id of the lease.
    pub lease_id: Given<String>,
    /// OFFSETS. Empty for all messages of the lease.
    pub offsets: Vec<Given<Offset>>,
    /// DELAY before the messages are delivered again, in ms.
    pub delay_ms: Given<u64>,
    /// The options of WITH.
    pub options: NackOptions,
}

/// A RESET CONSUMER GROUP statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetGroup {
    /// The group.
    pub group: Given<String>,
    /// The topic.
    pub topic: QualifiedName,
    /// PARTITION. `None` stands for all partitions.
    pub partition: Option<Given<PartitionId>>,
    /// TO: the new position. A parameter is an offset.
    pub to: Given<Position>,
}

/// A DROP CONSUMER GROUP statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropGroup {
    /// The group.
    pub group: Given<String>,
    /// The topic.
    pub topic: QualifiedName,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
}
