//! The query engine, which evaluates SQL expressions and reads tables.
//!
//! Each folder is a layer. Its files use only the folders before it and two modules: [`expr_types`]
//! determines the types of expressions, and [`failure`] converts DataFusion's errors, with the
//! texts in [`messages`]:
//!
//! - [`values`] converts values between types, and [`assignment`] does so for columns.
//! - [`limits`] limits the time and memory of queries.
//! - [`postgres`] and [`functions`] implement functions.
//! - [`tables`] reads stored tables.
//! - [`system`] and [`pg_catalog`] contain the tables that describe the cluster and its catalog.
//! - [`syntax`] rewrites statements before they are planned, and [`rewrite`] rewrites their plans.
//!
//! The files in this folder use these layers to plan and run queries:
//!
//! - [`engine`] runs SELECT through DataFusion on a snapshot, and [`planning`] creates its plans.
//! - [`lookup`] answers a simple SELECT of few rows without DataFusion. [`plain_select`] recognises
//!   such queries, and [`conditions`] their conditions.
//! - [`live`] checks the queries of subscriptions, and tests single rows for them.
//! - [`locking`] runs queries with FOR UPDATE, and [`locked_tables`] finds their tables.
//! - [`describe`] determines the types of a query's parameters without running it.
//! - [`eval`] evaluates expressions over the rows of one table, for UPDATE SET, WHERE, RETURNING
//!   and route filters. [`expressions`] plans them. [`over_rows`] evaluates those with subqueries.
//! - [`scan`] finds the rows that an UPDATE or DELETE affects, and [`joined`] joins them with other
//!   relations.
//! - [`context`] resolves names for DataFusion's planner, [`relations`] calls the planner,
//!   [`views`] plans the queries of views, and [`planned_keys`] plans the keys of tables.
//!   [`grouped_keys`] plans queries that group rows by a primary key.
//! - [`join_lookups`] lets joins find rows by their keys.
//! - [`explained`] shows the plans of queries.
//! - [`running`] runs queries, and [`streamed`] returns their rows piece by piece. [`new_tables`]
//!   runs those whose results become tables.
//! - [`parquet_writer`] writes results to files, and [`parquet_reader`] reads rows from files.
//! - [`view_calls`] finds the aggregates and similar calls that make a view read-only.
//! - [`pg_typeof`] names the types of expressions.
//! - [`with_tables`] contains the rows of a statement's WITH queries that have already run.

mod assignment;
mod conditions;
mod context;
mod describe;
mod engine;
mod eval;
mod explained;
mod expr_types;
mod expressions;
mod failure;
mod functions;
mod grouped_keys;
mod incomplete_rows;
mod join_lookups;
mod joined;
mod limits;
mod live;
mod locked_tables;
mod locking;
mod lookup;
mod messages;
mod new_tables;
mod over_rows;
mod parquet_reader;
mod parquet_writer;
mod pg_catalog;
mod pg_typeof;
mod plain_select;
mod planned_keys;
mod planning;
mod postgres;
mod relations;
mod rewrite;
mod running;
mod scan;
mod streamed;
mod syntax;
mod system;
mod tables;
mod values;
mod view_calls;
mod views;
mod windows;
mod with_tables;

pub(crate) use assignment::assign;
pub use engine::QueryEngine;
pub use eval::CompiledExpr;
pub(crate) use explained::plan_as_rows;
pub use joined::{Joined, JoinedColumns, JoinedRow, has_window};
pub use limits::disk::QueryDisk;
pub use live::{LiveFilter, LiveQuery, LiveRow, LiveSelect};
pub use locked_tables::LockedTable;
pub use new_tables::Declared;
pub use over_rows::Relation;
pub use parquet_reader::ParquetReader;
pub use parquet_writer::ParquetWriter;
pub(crate) use pg_catalog::{
    action_name, has_table as has_pg_table, index_keys, is_internal_index,
    is_schema as is_pg_schema, is_table as is_pg_table,
};
pub use pg_catalog::{array_of as pg_array_of, element_of as pg_element_of};
pub use postgres::forget_regexes;
pub(crate) use postgres::quote_ident;
pub use scan::{Chunk, ChunkSize, Keep, StoredRow, TargetRows, found_key, rows_from};
pub use streamed::{ArrowWriter, Portion, RowStream};
pub(crate) use syntax::arrays::{is_with_part, with_part};
pub(crate) use syntax::ctid::is_used as uses_ctid;
pub(crate) use syntax::result_names::item as result_item;
pub(crate) use syntax::result_names::of_expr as result_name;
pub(crate) use syntax::set_functions::names_column;
pub(crate) use syntax::sorted_sets::has_rows as has_set_function;
pub(crate) use syntax::using::constraint as join_constraint;
pub use syntax::{params, row_subqueries};
pub(crate) use system::rows::access_level;
pub use system::rows::column_default;
pub use system::{
    ActivityRow, ActivityScope, ClusterRow, GroupRow, SystemFacts, TopicOffsetRow, table_columns,
    table_names,
};
pub use tables::keys::key_of_result;
pub use tables::stored_rows::{corrupt, owner};
pub use values::array_text::to_text as array_text;
pub use values::cast;
pub(crate) use values::cast_pairs::is_assignable;
pub use values::datetime::is_relative as is_relative_time;
pub use values::numbers::number;
pub(crate) use values::wire_types::of_column as column_pg_type;
pub(crate) use values::{composites, datetime, enums, interval};
pub use with_tables::WithTables;

#[cfg(test)]
pub(crate) mod tests;

/// Returns the value of a literal.
#[cfg(test)]
pub(crate) fn literal_value(
    expr: &datafusion::sql::sqlparser::ast::Expr,
) -> Option<types::value::Value> {
    syntax::literal::value(expr, &[]).ok().flatten()
}
