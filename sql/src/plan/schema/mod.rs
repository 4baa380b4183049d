//! Plans the statements that define namespaces, tables, indexes, views and sequences.

pub(super) mod alter;
pub(super) mod column_sequences;
pub(super) mod columns;
pub(super) mod comments;
pub(super) mod constraints;
pub(super) mod create_as;
mod dependents;
pub(super) mod edits;
pub(super) mod expressions;
mod file_indexes;
pub(super) mod foreign_keys;
pub(super) mod functions;
pub(super) mod hidden_indexes;
pub(super) mod indexes;
mod likes;
pub(super) mod namespaces;
pub(super) mod owner;
pub(super) mod policies;
pub(super) mod reindex;
mod relayed;
mod retype;
pub(super) mod sequences;
pub(super) mod stale_indexes;
pub(super) mod tables;
pub(super) mod temporary;
pub(super) mod triggers;
pub(super) mod views;
