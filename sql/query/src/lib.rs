//! The query engine, which evaluates SQL expressions and reads tables, with DataFusion.
//!
//! - [`engine`] holds DataFusion's state, [`context`] and [`views`] give it the tables of one
//!   snapshot, and [`planning`] creates the plans.
//! - [`select`] runs statements that read, and [`direct`] those among them that reach few rows.
//!   [`writes`] serves the planner of those that write.
//! - [`tables`] reads stored tables. [`system`] and [`pg_catalog`] contain the tables that describe
//!   the cluster and its catalog.
//! - [`corrections`] makes DataFusion answer as PostgreSQL does. [`passes`] lists them in their
//!   order, and [`scope`] tells them what names mean.
//! - [`policies`] decides which rows of a table its policies admit.
//! - [`guards`] keeps the time and memory of queries within their [`limits`].
//!
//! This crate writes nothing, and knows nothing about the cluster, its leader or the log.

mod context;
mod corrections;
pub mod definitions;
mod direct;
mod engine;
mod formats;
mod guards;
mod limits;
mod passes;
mod pg_catalog;
mod plan_visitors;
mod planning;
mod policies;
pub mod scope;
mod select;
mod system;
mod tables;
mod views;
mod writes;

pub use corrections::syntax::ctid::is_used as uses_ctid;
pub use corrections::syntax::params;
pub use engine::{EarlierRows, QueryEngine};
pub use formats::parquet_reader::ParquetReader;
pub use formats::parquet_writer::ParquetWriter;
pub use guards::disk::QueryDisk;
pub use pg_catalog::column_names as pg_column_names;
pub use pg_catalog::{
    action_name, has_table as has_pg_table, index_keys, is_internal_index,
    is_schema as is_pg_schema, is_table as is_pg_table,
};
pub use pg_catalog::{array_of as pg_array_of, element_of as pg_element_of};
pub use policies::files::file_index;
pub use policies::{Clause, Policies, Rule};
pub use select::explained::plan_as_rows;
pub use select::live::{LiveKeys, LiveQuery, LiveRow, LiveSelect};
pub use select::live_index::{ColumnReader, Equality};
pub use select::live_sets::{LiveSet, LiveSource, SetChange};
pub use select::locked_tables::LockedTable;
pub use select::new_tables::Declared;
pub use select::streamed::{ArrowWriter, Portion, RowStream};
pub use system::rows::access_level;
pub use system::rows::column_default;
pub use system::{
    ActivityRow, ActivityScope, AdvisoryLockRow, ClusterRow, GroupRow, PendingScan, SystemFacts,
    TopicOffsetRow, WakeUpStatus, table_columns, table_names,
};
pub use tables::keys::key_of_result;
pub use tables::row_filter::{Ground, PolicySet, RowFilter};
pub use tables::row_reader::{
    COPY_TO, RowAccess, RowReader, SystemReason, other_owner, row_key_of_entry, rows_from,
};
pub use tables::search::codes::vector_code;
pub use tables::stored_rows::{Chunk, ChunkSize, StoredRow, corrupt, owner};
pub use writes::eval::CompiledExpr;
pub use writes::joined::{Joined, JoinedColumns, JoinedRow, has_window};
pub use writes::over_rows::Relation;
pub use writes::scan::{Keep, TargetRows, found_key, found_rows};
pub use writes::with_tables::WithTables;

#[cfg(test)]
mod tests;

/// Lets tests measure the memory of statements.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;
