//! Limits on the time and memory of queries.
//!
//! - [`checkpoints`] and [`ignored_nulls`] make queries cancellable, and [`memory`] limits the
//!   memory that their operators reserve.
//! - [`disk`] lets queries write to disk what does not fit into memory. Joins can do so only if
//!   [`sorted_joins`] has replaced them.
//! - [`bounded`] and [`windows`] limit the size of the results of functions. [`results`] checks the
//!   memory of the whole statement after each expression that may have a large result.
//! - [`constants`] and [`portions`] limit the number of rows for which an operator copies values.
//! - [`expansion`] limits the size of the plans that the optimizer creates, and how deeply
//!   subqueries nest. [`tables`], [`with_queries`] and [`grouping_sets`] limit the size of the
//!   plans that the planner creates.
//! - [`long_lists`] keeps the time of planning `IN (…)` linear.
//! - [`recursion`] limits how often WITH RECURSIVE repeats its query, and [`work_tables`] holds the
//!   rows of each round. [`repeated_queries`] refuses WITH queries that would return other rows at
//!   each use.

pub mod checkpoints;
pub mod constants;
pub mod disk;
pub mod expansion;
pub mod grouping_sets;
mod ignored_nulls;
pub mod long_lists;
pub mod memory;
mod portions;
pub mod recursion;
pub mod repeated_queries;
pub mod results;
pub mod sorted_joins;
pub mod tables;
pub mod windows;
pub mod with_queries;
pub mod work_tables;
