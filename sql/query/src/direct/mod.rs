//! The direct executor runs queries that reach few rows by keys, without DataFusion's optimizer and
//! operators (`docs/adr/0090-direct-executor.md`). It gives up on everything else, also on errors,
//! and DataFusion then runs the query.
//!
//! - [`bind`] lets the binder plan a query with slots for its values, and [`kept`] caches the
//!   result. [`literals`] turns the values in a text into parameters, and [`values`] fills slots.
//! - [`draft`] flattens the plan into lists of tables and conditions, over numbered [`columns`].
//!   [`join_order`], [`prefixes`] and [`schedule`] arrange them as the steps of a [`program`].
//! - [`run`] executes the steps on a [`batch`] of rows at a time. [`scan`] reads rows, and
//!   [`groups`] sorts and aggregates them.
//!
//! Both executors can differ in the order of ties. So only the statement and its visible rows may
//! choose between them: neither the cache, nor the thread, nor the work that hidden rows cause.

mod batch;
mod bind;
pub mod binding;
mod columns;
mod draft;
mod groups;
mod join_order;
pub mod kept;
mod literals;
mod prefixes;
pub mod program;
mod run;
mod scan;
mod schedule;
mod values;
