//! Transactions beside each other.

pub mod concurrent_writers;
mod hot_rows;
mod interleavings;
mod isolation;
mod locked_checks;
mod lost_writes;
pub mod open_transactions;
