//! Tests the statements that define tables, types and other objects.

mod alter;
mod catalog;
mod changes;
mod comments;
mod constraints;
mod domains;
mod enum_types;
mod indexes;
mod recreate;
mod row_ids;
mod sequences;
mod temporary;
mod triggers;
mod views;
