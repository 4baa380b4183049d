//! Plans the statements that change rows, such as INSERT and MERGE, and their clauses.

mod alias;
pub(super) mod assignments;
pub(super) mod delete;
pub(super) mod insert;
pub(super) mod insert_returning;
pub(super) mod joined;
pub(super) mod merge;
mod reads;
mod released_keys;
pub(super) mod returning;
pub(super) mod rounds;
mod subqueries;
pub(super) mod truncate;
pub(super) mod update;
mod upsert;
pub(super) mod view_writes;
pub(super) mod with;
