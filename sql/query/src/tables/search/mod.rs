//! Finds rows by the indexes of documents and vectors; see `docs/adr/0083-searches-by-index.md`.
//!
//! - A [`entry_filter`] is the part of a lookup that such an index adds to its leading values. It
//!   has the [`words`] of a text search, which [`postings`] finds, or thresholds for [`scores`].
//!   [`search_cursor`] finds its rows.
//! - [`nearest`] returns the rows with the best scores first. [`codes`] bounds the distances.

pub mod codes;
pub mod entry_filter;
pub mod nearest;
mod postings;
pub mod scores;
pub mod search_cursor;
mod words;
