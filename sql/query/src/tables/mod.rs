//! Reads stored tables, with as few rows as a query needs.
//!
//! - [`row_reader`] reads rows and decides which are visible. [`stored_rows`] describes them, and
//!   [`row_filter`] the conditions of policies.
//! - [`provider`] lets DataFusion scan a table, and [`reader`] puts its rows into batches.
//! - [`keys`] describes the keys of a table, and [`ranges`] converts filters to ranges of keys.
//!   [`implied`] proves that a partial index has all rows of a query, and [`indexed_rows`] finds
//!   the rows of index entries.
//! - [`index_order`] reads rows in the order of a key, so that they need no sort.

pub mod implied;
pub mod index_order;
mod indexed_rows;
pub mod join_lookups;
pub mod keys;
pub mod provider;
pub mod ranges;
pub mod reader;
pub mod row_filter;
pub mod row_reader;
pub mod stored_rows;
