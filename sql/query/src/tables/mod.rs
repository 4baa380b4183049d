//! Reads stored tables, with as few rows as a query needs.
//!
//! - [`row_reader`] reads rows and decides which are visible. [`stored_rows`] describes them, and
//!   [`row_filter`] the conditions of policies.
//! - [`provider`] lets DataFusion [`scan`] a table, and [`reader`] puts its rows into batches.
//! - [`keys`] describes the keys of a table. [`bounds`] converts filters to values, [`lookups`]
//!   converts these to ranges of one key, and [`access_paths`] combines such lookups. [`implied`]
//!   proves that a partial index has all rows of a query.
//! - [`ranges`] finds all rows by the access path that wins a [`race`]. [`walk`] reads keys in
//!   turns.
//! - [`covering`] reads values from an index without their rows.
//! - [`first_rows`] finds the operators that need only the first rows of a table. [`index_order`]
//!   knows the access paths that have their order, [`ordered_cursor`] reads them in batches, and
//!   [`rounds`] runs the operators for each batch.
//! - [`search`] adds the indexes of documents and vectors to these access paths and rounds.
//! - [`join_lookups`] narrows the scans of a join to the partners of its other side.

mod access_paths;
pub mod bounds;
pub mod covering;
pub mod first_rows;
pub mod implied;
pub mod index_order;
pub mod join_lookups;
pub mod keys;
pub mod lookups;
pub mod ordered_cursor;
pub mod provider;
mod race;
pub mod ranges;
pub mod reader;
pub mod rounds;
pub mod row_filter;
pub mod row_reader;
mod scan;
pub mod search;
pub mod stored_rows;
mod walk;
