//! Classifies statements by the way in which a node runs them, inside and outside of transactions.

use super::{AdvisoryLocks, Consume, ShowCancelled, Statement, TransactionModes};

/// The way in which a statement runs.
#[derive(Clone, Copy, Debug)]
pub enum Class<'a> {
    /// Any node evaluates it on a snapshot.
    Read,
    /// The leader plans it, and it commits with its transaction.
    Write,
    /// A read that selects the namespace of the following statements.
    Use(&'a str),
    /// It takes or releases locks in the leader's memory.
    Advisory(&'a AdvisoryLocks),
    /// It uses the latest state even in an open transaction, and a rollback does not undo it.
    Direct(Direct<'a>),
    /// It begins or ends a transaction, or a part of one.
    Control(Control<'a>),
    /// The session of a PostgreSQL client runs it by itself.
    OfSession,
}

/// See [`Class::Direct`].
#[derive(Clone, Copy, Debug)]
pub enum Direct<'a> {
    /// CONSUME.
    Consume(&'a Consume),
    /// EXTEND. It is the only one that a transaction of one request can contain.
    Extend,
    /// WAIT.
    Wait,
    /// SHOW STEPS or SHOW JOBS.
    Show,
    /// SHOW CANCELLED.
    ShowCancelled(&'a ShowCancelled),
}

/// See [`Class::Control`].
#[derive(Clone, Copy, Debug)]
pub enum Control<'a> {
    /// BEGIN.
    Begin(&'a TransactionModes),
    /// COMMIT.
    Commit,
    /// ROLLBACK.
    Rollback,
    /// SAVEPOINT.
    Savepoint(&'a str),
    /// RELEASE SAVEPOINT.
    Release(&'a str),
    /// ROLLBACK TO SAVEPOINT.
    RollbackTo(&'a str),
}

impl Statement {
    /// Returns the way in which the statement runs.
    pub fn class(&self) -> Class<'_> {
        use Statement::*;
        match self {
            Select(..)
            | Explain(..)
            | ExplainWrite(..)
            | ShowNamespaces
            | ShowTables { .. }
            | Describe(..)
            | ChangeOwner(..)
            | NoEffect(..) => Class::Read,
            Use(namespace) => Class::Use(namespace),
            AdvisoryLocks(locks) => Class::Advisory(locks),
            Consume(consume) => Class::Direct(Direct::Consume(consume)),
            Extend(_) => Class::Direct(Direct::Extend),
            Wait(_) => Class::Direct(Direct::Wait),
            ShowSteps(_) | ShowJobs(_) => Class::Direct(Direct::Show),
            ShowCancelled(show) => Class::Direct(Direct::ShowCancelled(show)),
            Begin(modes) => Class::Control(Control::Begin(modes)),
            Commit => Class::Control(Control::Commit),
            Rollback => Class::Control(Control::Rollback),
            Savepoint(name) => Class::Control(Control::Savepoint(name)),
            ReleaseSavepoint(name) => Class::Control(Control::Release(name)),
            RollbackTo(name) => Class::Control(Control::RollbackTo(name)),
            Chain { .. } | Session(_) => Class::OfSession,
            LeaderSelect(_) | CreateNamespace(_) | DropNamespace(_) | CreateTable(_)
            | CreateTableAs(_) | DropTables(_) | AlterTable(_) | CreateIndex(_)
            | RenameIndex(_) | Reindex(_) | DropIndex(_) | CreateView(_) | DropViews(_)
            | CreateSequence(_) | AlterSequence(_) | DropSequence(_) | CreateType(_)
            | AlterType(_) | CreateComposite(_) | AlterComposite(_) | DropType(_)
            | CreateDomain(_) | AlterDomain(_) | DropDomain(_) | Insert(_) | Update(_)
            | Delete(_) | Merge(_) | With(_) | Truncate(_) | LockTable(_) | Do(_)
            | ChangeAllowList(_) | CreateUser(_) | AlterUser(_) | DropUsers(_)
            | ChangeGrants(_) | DefaultPrivileges(_) | ExecuteAs(_) | EveryUser(_)
            | CreateTopic(_) | DropTopic(_) | ClearTopic(_) | AddSource(_) | DropSource(_)
            | SetRetention(_) | SetMessageLimit(_) | ChangeSchedule(_) | Ack(_) | Nack(_)
            | Fence(_) | StoreStep(_) | Spawn(_) | Notify(_) | Publish(_) | Redrive(_)
            | DefineGroup(_) | ResetGroup(_) | DropGroup(_) | Comment(_) | ChangePolicy(_)
            | CreateFunction(_) | DropFunction(_) | CreateTrigger(_) | DropTrigger(_)
            | SetConstraints(_) | SetSessionDefault(_) | SetUserMaxBytes(_)
            | SetUserLogBytes(_) | SetFilesTo(_) | AdoptFiles | CancelTask(_) => Class::Write,
        }
    }

    /// Returns true if any node can run the statement on a snapshot, without writing to the log.
    /// CONSUME with a GROUP writes leases, and EXECUTE AS USER writes to the audit log.
    pub fn is_read(&self) -> bool {
        match self.class() {
            Class::Read
            | Class::Use(_)
            | Class::Direct(Direct::Show | Direct::ShowCancelled(_)) => true,
            Class::Direct(Direct::Consume(consume)) => consume.group.is_none(),
            Class::Direct(Direct::Extend | Direct::Wait)
            | Class::Write
            | Class::Advisory(_)
            | Class::Control(_)
            | Class::OfSession => false,
        }
    }

    /// Returns true for WAIT and the SHOWs about jobs, which are never part of a transaction.
    pub fn runs_alone(&self) -> bool {
        self.bypasses_transaction() && !matches!(self, Statement::Consume(_) | Statement::Extend(_))
    }

    /// Returns true for [`Class::Direct`].
    pub fn bypasses_transaction(&self) -> bool {
        matches!(self.class(), Class::Direct(_))
    }
}
