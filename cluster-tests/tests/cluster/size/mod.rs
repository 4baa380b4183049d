//! Large tables, transactions, logs and states.

mod age;
mod far_behind;
mod large_deletes;
mod large_state;
mod large_tables;
mod large_transactions;
pub mod steady;
