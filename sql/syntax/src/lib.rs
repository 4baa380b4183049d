//! Parses SQL text into [`statement::Statement`]s, and searches and changes their syntax trees.
//!
//! This crate uses sqlparser and no other part of DataFusion. It knows neither the catalog nor the
//! caller, so the names in a statement are not looked up yet.

pub mod array_names;
pub mod calls;
pub mod column_names;
mod limits;
pub mod names;
pub mod numbered_names;
pub mod param;
pub mod parse;
pub mod row_subqueries;
pub mod set_returning;
pub mod statement;
pub mod unicode_escapes;
pub mod unsupported;
pub mod visitors;
pub mod with_order;

pub use parse::parse;

/// Lets tests measure memory.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;
