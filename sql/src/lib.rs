//! The SQL layer: turns SQL text into rows, or into commands to replicate.
//!
//! [`parse`] turns the text of a request into [`Statement`]s. [`plan`] turns a statement that
//! writes into a [`Plan`]: physical commands, and expectations about the data that was read. Every
//! expression is evaluated there, once. [`query`] runs statements that only read. `OVERVIEW.md`
//! follows a statement through the files.
//!
//! Only this crate uses sqlparser, DataFusion, Arrow and Parquet. It works on a snapshot for one
//! caller, and knows nothing about the cluster, its leader or the log.

pub mod answer;
mod array_names;
pub mod audit;
pub mod catalog;
mod erased;
mod expiry;
pub mod failure;
pub mod locks;
pub mod names;
pub mod parse;
pub mod permissions;
pub mod plan;
pub mod query;
pub mod recreate;
pub mod sequences;
pub mod session;
pub mod settings;
pub mod shares;
pub mod statement;
pub mod temporary;
pub mod time_zone;
mod unicode_escapes;
mod unsupported;
pub mod uploads;
pub mod user_types;
mod visitors;
mod with_order;
pub mod work;

pub use answer::{Answer, ResultColumn, Rows};
pub use catalog::{Catalog, Found};
pub use failure::{Failure, Result};
pub use locks::{IfLocked, OtherLocks, RowLock, RowLocks};
pub use parse::{Parsed, ParsedText, StatementCache, file_names, parse, split};
pub use permissions::Permissions;
pub use plan::{
    Ahead, CurrentGrants, DeferredReference, Description, DueMessages, DueSearch, ExpirySearch,
    JobPlan, Load, LoadedRows, Mark, NextExpiry, Plan, Planner, ReadAhead, StepInput, Transaction,
    after_rollback, attach_request, default_isolation, job_answer, overlay, runs_query,
};
pub use query::{
    ArrowWriter, LiveFilter, LiveQuery, LiveRow, LiveSelect, Portion, QueryDisk, QueryEngine,
    RowStream, forget_regexes, number,
};
pub use sequences::SequenceSession;
pub use session::{Entropy, Inject, Param, PasswordHasher, Session};
pub use statement::Statement;
pub use time_zone::TimeZone;
pub use uploads::Uploads;

/// Lets tests measure the memory of statements.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;
