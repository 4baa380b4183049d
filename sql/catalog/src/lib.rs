//! What a statement knows of a snapshot and of its caller: the catalog, permissions, the session,
//! and the limits on its work.
//!
//! This crate does not evaluate SQL, and does not know DataFusion.

pub mod allow_list;
pub mod answer;
pub mod audit;
pub mod catalog;
pub mod cron;
pub mod failure;
pub mod history;
mod limits;
pub mod locks;
pub mod message_limits;
pub mod message_tables;
pub mod permissions;
pub mod purges;
pub mod rounds;
pub mod sequences;
pub mod session;
pub mod shares;
pub mod temporary;
pub mod unexpected;
pub mod uploads;
pub mod user_types;
pub mod work;

/// Lets tests measure memory.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;

pub use limits::statement_rows_max;
