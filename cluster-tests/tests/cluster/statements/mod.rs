//! SQL statements, their values and their results.

mod array_params;
mod differential;
pub mod files;
mod other_clients;
mod reads;
mod row_expiry;
mod rows_read;
pub mod search_indexes;
mod sequences;
mod sql_files;
mod sql_statements;
mod sql_types;
mod streamed_results;
