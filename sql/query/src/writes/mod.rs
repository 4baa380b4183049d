//! Evaluates the expressions of statements that write, and finds the rows that they affect.

pub mod eval;
pub mod expressions;
pub mod joined;
pub mod over_rows;
mod planned_keys;
mod remainder;
pub mod scan;
mod triggers;
mod view_calls;
pub mod with_tables;
