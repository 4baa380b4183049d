//! Reads stored tables, with as few rows as a query needs.
//!
//! - [`row_reader`] reads rows and decides which are visible. [`stored_rows`] describes them, and
//!   [`row_filter`] the conditions of policies.
//! - [`provider`] lets DataFusion [`scan`] a table, and [`reader`] puts its rows into batches.
//! - [`keys`] describes the keys of a table. [`bounds`] converts filters to values, [`lookups`]
//!   converts these to ranges of one key, and [`ways`] combines such lookups. [`implied`] proves
//!   that a partial index has all rows of a query.
//! - [`ranges`] finds all rows by the way that wins a [`race`]. [`walk`] reads keys in turns.
//! - [`covering`] reads values from an index without their rows.
//! - [`first_rows`] finds the operators that need only the first rows of a table. [`index_order`]
//!   knows the ways that have their order, [`feed`] reads them in portions, and [`rounds`] runs the
//!   operators for each portion.
//! - [`search`] adds the indexes of documents and vectors to these ways and rounds.
//! - [`join_lookups`] narrows the scans of a join to the partners of its other side.

pub mod bounds;
pub mod covering;
pub mod feed;
pub mod first_rows;
pub mod implied;
pub mod index_order;
pub mod join_lookups;
pub mod keys;
mod lookups;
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
mod ways;
