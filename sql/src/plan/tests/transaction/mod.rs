//! Tests transactions, their locks and their conflicts.

mod conflicts;
mod loads;
mod locking;
mod lost_writes;
mod transactions;
