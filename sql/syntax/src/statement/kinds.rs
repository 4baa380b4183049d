//! Tells the kinds of statements apart.

use super::{DoBlock, Statement};
use crate::names::PG_TEMP;

impl Statement {
    /// Returns false if the statement certainly changes no definition of an object.
    pub fn may_define(&self) -> bool {
        let is_about_data = matches!(
            self,
            Statement::LeaderSelect(_)
                | Statement::Insert(_)
                | Statement::Update(_)
                | Statement::Delete(_)
                | Statement::Merge(_)
                | Statement::With(_)
                | Statement::ExecuteAs(_)
                | Statement::EveryUser(_)
                | Statement::Ack(_)
                | Statement::Nack(_)
                | Statement::Extend(_)
                | Statement::Fence(_)
                | Statement::StoreStep(_)
                | Statement::Spawn(_)
                | Statement::Wait(_)
                | Statement::Notify(_)
                | Statement::Publish(_)
                | Statement::Redrive(_)
                | Statement::SetConstraints(_)
        );
        !is_about_data && !self.is_read()
    }

    /// Returns true if the statement can be a long poll.
    pub fn polls(&self) -> bool {
        matches!(self, Statement::Consume(_) | Statement::ShowCancelled(_))
    }

    /// Returns true for SIGNAL and CANCEL, also in EXECUTE AS USER.
    pub fn notifies(&self) -> bool {
        match self {
            Statement::ExecuteAs(execute) => execute.statement.notifies(),
            other => matches!(other, Statement::Notify(_)),
        }
    }

    /// Returns the kind of the statement, as metrics and the audit log spell it.
    pub fn kind(&self) -> &'static str {
        match self {
            Statement::Select(_) | Statement::LeaderSelect(_) | Statement::AdvisoryLocks(_) => {
                "SELECT"
            }
            Statement::Explain(..) | Statement::ExplainWrite(..) => "EXPLAIN",
            Statement::ShowNamespaces => "SHOW NAMESPACES",
            Statement::ShowTables { .. } => "SHOW TABLES",
            Statement::Describe(_) => "DESCRIBE",
            Statement::Use(_) => "USE",
            Statement::CreateNamespace(_) => "CREATE NAMESPACE",
            Statement::DropNamespace(_) => "DROP NAMESPACE",
            Statement::CreateTable(_) | Statement::CreateTableAs(_) => "CREATE TABLE",
            Statement::DropTables(_) => "DROP TABLE",
            Statement::AlterTable(_) => "ALTER TABLE",
            Statement::CreateIndex(_) => "CREATE INDEX",
            Statement::RenameIndex(_) => "ALTER INDEX",
            Statement::Reindex(_) => "REINDEX",
            Statement::DropIndex(_) => "DROP INDEX",
            Statement::CreateView(_) => "CREATE VIEW",
            Statement::DropViews(_) => "DROP VIEW",
            Statement::CreateSequence(_) => "CREATE SEQUENCE",
            Statement::AlterSequence(_) => "ALTER SEQUENCE",
            Statement::DropSequence(_) => "DROP SEQUENCE",
            Statement::CreateType(_) | Statement::CreateComposite(_) => "CREATE TYPE",
            Statement::AlterType(_) | Statement::AlterComposite(_) => "ALTER TYPE",
            Statement::DropType(_) => "DROP TYPE",
            Statement::CreateDomain(_) => "CREATE DOMAIN",
            Statement::AlterDomain(_) => "ALTER DOMAIN",
            Statement::DropDomain(_) => "DROP DOMAIN",
            Statement::Insert(_) => "INSERT",
            Statement::Update(_) => "UPDATE",
            Statement::Delete(_) => "DELETE",
            Statement::Merge(_) => "MERGE",
            Statement::With(with) => with.statement.kind(),
            Statement::Truncate(_) => "TRUNCATE",
            Statement::LockTable(_) => "LOCK TABLE",
            Statement::Do(_) => "DO",
            Statement::CreateUser(_) => "CREATE USER",
            Statement::AlterUser(_) => "ALTER USER",
            Statement::DropUsers(_) => "DROP USER",
            Statement::ChangeGrants(change) if change.is_grant => "GRANT",
            Statement::ChangeGrants(_) => "REVOKE",
            Statement::DefaultPrivileges(_) => "ALTER DEFAULT PRIVILEGES",
            Statement::ChangePolicy(change) => change.kind(),
            Statement::CreateFunction(_) => "CREATE FUNCTION",
            Statement::DropFunction(_) => "DROP FUNCTION",
            Statement::CreateTrigger(_) => "CREATE TRIGGER",
            Statement::DropTrigger(_) => "DROP TRIGGER",
            Statement::ExecuteAs(_) => "EXECUTE AS USER",
            Statement::EveryUser(_) => "EXECUTE AS EVERY USER",
            Statement::CreateTopic(_) => "CREATE TOPIC",
            Statement::DropTopic(_) => "DROP TOPIC",
            Statement::ClearTopic(_) => "CLEAR TOPIC",
            Statement::ChangeSchedule(change) => change.kind(),
            Statement::AddSource(_)
            | Statement::DropSource(_)
            | Statement::SetRetention(_)
            | Statement::SetMessageLimit(_) => "ALTER TOPIC",
            Statement::Consume(_) => "CONSUME",
            Statement::Ack(_) => "ACK",
            Statement::Nack(_) => "NACK",
            Statement::Extend(_) => "EXTEND",
            Statement::Fence(_) => "FENCE",
            Statement::StoreStep(_) => "STEP",
            Statement::Spawn(_) => "SPAWN",
            Statement::ShowSteps(_) => "SHOW STEPS",
            Statement::ShowJobs(_) => "SHOW JOBS",
            Statement::ChangeAllowList(change) => change.kind(),
            Statement::Wait(_) => "WAIT",
            Statement::ShowCancelled(_) => "SHOW CANCELLED",
            Statement::Notify(notify) => notify.kind(),
            Statement::CancelTask(_) => "CANCEL TASK",
            Statement::Publish(_) => "PUBLISH",
            Statement::Redrive(_) => "REDRIVE",
            Statement::DefineGroup(define) if define.creation.is_some() => "CREATE CONSUMER GROUP",
            Statement::DefineGroup(_) => "ALTER CONSUMER GROUP",
            Statement::ResetGroup(_) => "RESET CONSUMER GROUP",
            Statement::DropGroup(_) => "DROP CONSUMER GROUP",
            Statement::ChangeOwner(_) => "ALTER OWNER",
            Statement::Comment(_) => "COMMENT",
            Statement::NoEffect(statement) => statement.kind,
            Statement::SetConstraints(_) => "SET CONSTRAINTS",
            Statement::SetSessionDefault(_)
            | Statement::SetUserMaxBytes(_)
            | Statement::SetFilesTo(_)
            | Statement::AdoptFiles
            | Statement::SetUserLogBytes(_) => "ALTER SYSTEM",
            Statement::Begin(_) => "BEGIN",
            Statement::Commit | Statement::Chain { commits: true } => "COMMIT",
            Statement::Rollback | Statement::RollbackTo(_) | Statement::Chain { .. } => "ROLLBACK",
            Statement::Savepoint(_) => "SAVEPOINT",
            Statement::ReleaseSavepoint(_) => "RELEASE",
            Statement::Session(statement) => statement.kind(),
        }
    }

    /// Returns the tag of the statement's result without a number of rows. It is PostgreSQL's if
    /// the statement exists there.
    pub fn tag(&self) -> &'static str {
        match self {
            Statement::CreateNamespace(_) => "CREATE SCHEMA",
            Statement::DropNamespace(_) => "DROP SCHEMA",
            Statement::CreateTableAs(create) if create.with_data => "SELECT",
            Statement::CreateTableAs(_) => "CREATE TABLE AS",
            Statement::AlterTable(alter) => alter.tag,
            Statement::Do(DoBlock {
                drops: Some(tag), ..
            }) => tag,
            Statement::Truncate(_) => "TRUNCATE TABLE",
            Statement::CreateUser(_) => "CREATE ROLE",
            Statement::AlterUser(_) => "ALTER ROLE",
            Statement::DropUsers(_) => "DROP ROLE",
            Statement::ExecuteAs(execute) => execute.statement.tag(),
            Statement::EveryUser(every) => every.statement.tag(),
            Statement::ChangeOwner(change) => change.tag,
            Statement::ShowNamespaces
            | Statement::ShowTables { .. }
            | Statement::Describe(_)
            | Statement::ShowSteps(_)
            | Statement::ShowJobs(_)
            | Statement::Wait(_)
            | Statement::ShowCancelled(_)
            | Statement::Notify(_)
            | Statement::Consume(_) => "SELECT",
            other => other.kind(),
        }
    }

    /// Returns true if `is_meant` holds for this statement, or for one that runs as a part of it.
    pub fn runs_any(&self, is_meant: fn(&Statement) -> bool) -> bool {
        let runs = |part: &Statement| part.runs_any(is_meant);
        is_meant(self)
            || match self {
                Statement::Do(block) => block.has(&runs),
                Statement::ExecuteAs(execute) => runs(&execute.statement),
                Statement::EveryUser(every) => runs(&every.statement),
                Statement::With(with) => with.statements().any(runs),
                Statement::CreateNamespace(create) => create.elements.iter().any(runs),
                _ => false,
            }
    }

    /// Returns true if the text of the statement may contain a password or another secret.
    pub fn holds_password(&self) -> bool {
        self.runs_any(|of| match of {
            Statement::DefineGroup(define) => define.changes.affects_wake_ups(),
            _ => matches!(of, Statement::CreateUser(_) | Statement::AlterUser(_)),
        })
    }

    /// Returns true if the statement creates a temporary table, view or sequence.
    pub fn creates_temporary(&self) -> bool {
        let (is_temporary, name) = match self {
            Statement::CreateTable(create) => (create.temporary, &create.name),
            Statement::CreateTableAs(create) => (create.table.temporary, &create.table.name),
            Statement::CreateView(create) => (create.temporary, &create.name),
            Statement::CreateSequence(create) => (create.temporary, &create.name),
            Statement::Do(block) => return block.has(&Statement::creates_temporary),
            _ => return false,
        };
        is_temporary || name.namespace.as_deref() == Some(PG_TEMP)
    }
}
