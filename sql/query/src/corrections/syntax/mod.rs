//! Rewrites the syntax tree of a statement before it is planned, and evaluates what needs no plan.
//!
//! - [`params`] replaces parameters with their values, [`param_uses`] finds their types, and
//!   [`literal`] evaluates literals. [`number_arguments`] knows which arguments are numbers.
//! - [`result_names`] names the columns of results, [`numbered_names`] makes their names unique,
//!   and [`cast_names`] and [`operand_names`] name casts and parentheses.
//! - [`idioms`] rewrites expressions that DataFusion evaluates differently than PostgreSQL, and
//!   [`times`] the literals of intervals. [`row_subqueries`] does so for `(a, b) IN (SELECT …)`.
//! - [`each_element`] implements ANY and ALL for LIKE and for operators such as `@>`.
//! - [`group_by`] simplifies grouping sets, [`ordered_sets`] implements `percentile_disc`, and
//!   [`list_aggregates`] rewrites aggregates that collect values, such as `jsonb_agg`.
//! - [`value_lists`] gives the cells of VALUES their types, and [`arrays`] marks arrays that can
//!   have several dimensions.
//! - [`named_arguments`] completes the arguments of calls, and [`other_names`] translates calls
//!   that are casts or operators.
//! - [`set_functions`] implements set-returning functions, and [`using`] implements `JOIN … USING`.
//! - [`inner_names`] decides which table a name in a subquery means, and [`outer_names`] then
//!   writes the columns of outer queries in a form that DataFusion finds.
//! - [`repeated_columns`] finds ambiguous columns of subqueries, and [`hidden_names`] renames WITH
//!   queries that have the name of an outer one.
//! - [`from_relations`] lists the relations in FROM.
//! - [`ctid`] hides the system column that identifies rows from `*`.
//! - [`recursive_queries`] checks WITH RECURSIVE, and [`calls`] checks calls of functions.
//! - [`catalog_queries`] and [`empty_tables`] rewrite what only queries of PostgreSQL's catalog
//!   use.
//! - [`row_limit`] evaluates LIMIT and OFFSET for queries whose rows DataFusion does not count, and
//!   [`with_ties`] implements FETCH … WITH TIES.
//! - [`distinct_on`] matches DISTINCT ON with ORDER BY, and [`parentheses`] moves an ORDER BY after
//!   `(SELECT …)` into the query.
//! - [`frame_markers`] marks window frames that DataFusion does not support.
//! - [`search_cycle`] implements SEARCH and CYCLE in WITH RECURSIVE.
//! - [`hypothetical`] implements `rank(…) WITHIN GROUP` and similar aggregates.
//! - [`distinct_sets`] implements GROUP BY DISTINCT.
//! - [`having`] implements HAVING without aggregates.
//! - [`whole_rows`] finds rows of tables that are used as values, and [`listed_rows`] lists their
//!   columns where the planner cannot.
//! - [`empty_lists`] removes the column that the parser adds to `SELECT FROM t`.
//! - [`sorted_sets`] lets ORDER BY and DISTINCT ON use set-returning functions.
//! - [`unnest_aliases`] renames the values beside an UNNEST that have the names of columns.
//! - [`row_fields`] finds the fields of rows, and the columns of functions that return rows.
//! - [`filled_rows`] gives the row of a table in `jsonb_populate_record` the type of this table.
//! - [`case_columns`] lets a CASE keep types such as JSON.
//! - [`refusals`] names the missing feature if the planner reports a valid query as wrong.
//! - [`copies`] limits the size of what these rewrites create.

pub mod arrays;
pub mod calls;
pub mod case_columns;
pub mod cast_names;
mod catalog_queries;
pub mod copies;
pub mod ctid;
pub mod distinct_on;
mod distinct_sets;
mod each_element;
pub mod empty_lists;
mod empty_tables;
pub mod filled_rows;
pub mod frame_markers;
pub mod from_relations;
pub mod group_by;
pub mod having;
pub mod hidden_names;
pub mod hypothetical;
pub mod idioms;
pub mod inner_names;
mod list_aggregates;
pub mod listed_rows;
pub mod literal;
mod named_arguments;
mod number_arguments;
pub mod operand_names;
pub mod ordered_sets;
mod other_names;
pub mod outer_names;
pub mod param_uses;
pub mod params;
mod parentheses;
pub mod recursive_queries;
pub mod refusals;
pub mod repeated_columns;
pub mod result_names;
pub mod row_fields;
pub mod row_limit;
pub mod search_cycle;
pub mod set_functions;
pub mod sorted_sets;
pub mod subquery_names;
mod times;
pub mod unnest_aliases;
pub mod using;
pub mod value_lists;
pub mod whole_rows;
pub mod with_ties;
