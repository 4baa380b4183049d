//! The SQL layer: turns SQL text into rows, or into commands to replicate.
//!
//! [`parse`] turns the text of a request into [`Statement`]s. [`plan`] turns a statement that
//! writes into a [`Plan`]: physical commands, and expectations about the data that was read. Every
//! expression is evaluated there, once. [`query`] runs statements that only read. `OVERVIEW.md`
//! follows a SELECT through the files, and `WRITES.md` a write.
//!
//! This crate contains the planner, and exports what other layers need of the crates below it. It
//! works on a snapshot for one caller, and knows nothing about the cluster, its leader or the log.

pub mod check;
mod limits;
pub mod plan;
pub mod recreate;

pub use plan::{
    Ahead, CancelPoll, CheckedReferences, CurrentGrants, DeferredReference, Description,
    DueMessages, DueSearch, ExpirySearch, Firing, GivenType, JobPlan, LeftTimes, Load, LoadedRows,
    Mark, NextExpiry, Plan, Planner, ReadAhead, Selection, ShownJobs, Spill, SpillSpace, StepInput,
    Transaction, after_rollback, attach_request, attempted, attempted_by_text, attempted_by_words,
    default_isolation, defined_tables, every_user_params, job_answer, overlay, runs_query,
    session_defaults, skip_owner, steps_min,
};
pub use sql_catalog::answer::{Answer, Columns, ResultColumn, Rows};
pub use sql_catalog::catalog::{Catalog, Found, PROVISIONAL_INDEX};
pub use sql_catalog::failure::{Failure, Result};
pub use sql_catalog::locks::{IfLocked, OtherLocks, RowLock, RowLocks};
pub use sql_catalog::permissions::Permissions;
pub use sql_catalog::rounds::{OwnersStep, Round, Rounds};
pub use sql_catalog::sequences::SequenceSession;
pub use sql_catalog::session::{Entropy, Inject, Param, PasswordHasher, Session};
pub use sql_catalog::uploads::Uploads;
pub use sql_catalog::{
    allow_list, answer, audit, catalog, cron, permissions, purges, sequences, shares, temporary,
    uploads, work,
};
pub use sql_functions::postgres::{forget_regexes, quote_ident};
pub use sql_functions::time_zone::TimeZone;
pub use sql_functions::values::datetime::zone_data::ZoneData;
pub use sql_functions::values::numbers::number;
pub use sql_functions::{search, settings, time_zone, values};
pub use sql_query as query;
pub use sql_query::{
    ArrowWriter, LiveKeys, LiveQuery, LiveRow, LiveSelect, Portion, QueryDisk, QueryEngine,
    RowStream,
};
pub use sql_syntax::parse::{Parsed, ParsedText, StatementCache, file_names, split};
pub use sql_syntax::statement::Statement;
pub use sql_syntax::{names, param, parse, statement};

/// Lets tests measure the memory of statements.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;
