//! Reads stored tables, with as few rows as a query needs.
//!
//! - [`provider`] lets DataFusion scan a table, and [`reader`] reads its rows. [`stored_rows`]
//!   describes them.
//! - [`keys`] describes the keys of a table, and [`ranges`] converts filters to ranges of keys.
//!   [`implied`] proves that a partial index has all rows of a query.
//! - [`index_order`] reads rows in the order of a key, so that they need no sort.

pub mod implied;
pub mod index_order;
pub mod join_lookups;
pub mod keys;
pub mod provider;
pub mod ranges;
pub mod reader;
pub mod stored_rows;
