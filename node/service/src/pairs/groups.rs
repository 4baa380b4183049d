//! Groups all statements and background steps by the records that they write.
//!
//! A new kind of statement does not compile until it is listed here. If it writes, a test then
//! asks for a case in `cases.txt`.

use std::collections::BTreeSet;

use sql::Statement;

use super::script::{Action, Step};

/// The gate runs at least one case of each group beside every other, so their number is limited.
pub const GROUPS_MAX: usize = 30;

/// The names of a kind of write and of its group.
pub type Kind = (&'static str, &'static str);

macro_rules! groups {
    (
        statements { $($group:ident: $($statement:ident),+;)+ }
        steps { $($step_group:ident: $($step:ident),+;)+ }
        without_records { $($other:ident),+ }
    ) => {
        fn of_statement(statement: &Statement) -> Option<Kind> {
            match statement {
                $($(Statement::$statement { .. } => {
                    Some((stringify!($statement), stringify!($group)))
                })+)+
                $(Statement::$other { .. })|+ => None,
            }
        }

        fn of_step(step: Step) -> Kind {
            match step {
                $($(Step::$step => (stringify!($step), stringify!($step_group)),)+)+
            }
        }

        pub fn all_kinds() -> BTreeSet<Kind> {
            BTreeSet::from([
                $($((stringify!($statement), stringify!($group)),)+)+
                $($(of_step(Step::$step),)+)+
            ])
        }
    };
}

groups! {
    statements {
        Rows: Insert, Update, Delete, Merge, With, ExecuteAs, LockTable, SetConstraints;
        AllRows: Truncate, EveryUser;
        Namespaces: CreateNamespace, DropNamespace;
        Tables: CreateTable, CreateTableAs, DropTables;
        Columns: AlterTable, Comment, Do;
        Indexes: CreateIndex, RenameIndex, Reindex, DropIndex, CancelTask;
        Views: CreateView, DropViews;
        Sequences: CreateSequence, AlterSequence, DropSequence;
        Positions: LeaderSelect;
        Types: CreateType, AlterType, CreateComposite, AlterComposite, DropType, CreateDomain,
            AlterDomain, DropDomain;
        Users: CreateUser, AlterUser, DropUsers;
        Grants: ChangeGrants, DefaultPrivileges;
        Policies: ChangePolicy;
        Triggers: CreateFunction, DropFunction, CreateTrigger, DropTrigger;
        Settings: ChangeAllowList, SetSessionDefault, SetUserMaxBytes, SetUserLogBytes;
        Files: SetFilesTo, AdoptFiles;
        Topics: CreateTopic, DropTopic, SetRetention, SetMessageLimit;
        Sources: AddSource, DropSource;
        Schedules: ChangeSchedule;
        Messages: Publish, ClearTopic;
        Leases: Consume, Ack, Nack, Extend, Fence, StoreStep, Spawn, Wait, Notify;
        Groups: DefineGroup, ResetGroup, DropGroup;
        DeadLetters: Redrive;
    }
    steps {
        Jobs: RunJob, Repair, SwitchZones;
        Expiry: ExpireRows;
        Schedules: SendDue, FireSchedules, RewindSchedules;
        Messages: Retain;
        Leases: Release;
        Groups: RemoveIdleGroups;
        DeadLetters: TendGroups;
        ChangeLogs: Follow, TendLogs;
        Files: BeginUploadPeriod, IndexFiles, SweepFiles, WalkFiles, MoveFiles, DeleteObjects;
    }
    without_records {
        Select, AdvisoryLocks, Explain, ExplainWrite, ShowNamespaces, ShowTables, Describe, Use,
        ChangeOwner, NoEffect, Begin, Commit, Rollback, Chain, Savepoint, ReleaseSavepoint,
        RollbackTo, Session, ShowSteps, ShowJobs, ShowCancelled
    }
}

/// Returns the kinds of the writes in a case.
pub fn kinds_of(action: &Action) -> Vec<Kind> {
    match action {
        Action::Sql(statements) => statements.iter().filter_map(of_statement).collect(),
        Action::Step(step) => vec![of_step(*step)],
        _ => Vec::new(),
    }
}
