//! Live rows, and the tables in memory that carry streamed answers.

pub mod live;
mod live_parents;
mod live_policies;
mod memory_tables;
