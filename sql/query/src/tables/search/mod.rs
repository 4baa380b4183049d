//! Finds rows by the indexes of documents and vectors; see `docs/adr/0083-searches-by-index.md`.
//!
//! - A [`Sieve`] is the part of a lookup that such an index adds to its leading values. It has the
//!   [`words`] of a text search, which [`postings`] finds, or thresholds for [`scores`].
//! - [`nearest`] returns the rows with the best scores first. [`codes`] bounds the distances.

pub mod codes;
pub mod nearest;
mod postings;
pub mod scores;
mod words;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_functions::values::opaque;
use storage::Read;
use storage::search::Entry;
use types::opaque::OpaqueType;

use self::postings::Postings;
use self::scores::Threshold;
use self::words::Words;
use super::keys::IndexKeys;
use super::lookups::Lookup;
use super::race::Walk;
use super::reader::Path;

/// Reading this many codes takes about as long as looking up one row.
const CODES_PER_ROW: usize = 16;

/// The conditions that some filters set for the document or vector of an index.
pub enum Sieve {
    Words(Words),
    Thresholds(Vec<Threshold>),
}

impl Sieve {
    /// Returns `None` if the filters set none.
    pub fn of<'e>(
        index: &IndexKeys,
        filters: impl IntoIterator<Item = &'e Expr>,
    ) -> Option<Arc<Sieve>> {
        let indexed = &index.searched.as_ref()?.expr;
        let filters = filters.into_iter().flat_map(split_conjunction);
        if index.vector().is_some() {
            let all = Vec::from_iter(filters.filter_map(|of| Threshold::of(of, indexed)));
            return (!all.is_empty()).then(|| Arc::new(Sieve::Thresholds(all)));
        }
        let all = Vec::from_iter(filters.filter_map(|of| Words::of(of, indexed)));
        (!all.is_empty()).then(|| Arc::new(Sieve::Words(Words::All(all))))
    }

    /// Returns true if the sieve can be applied to a lookup with at most `most` ranges. Postings
    /// can only be found if all values before their lexemes are known.
    pub fn suits(&self, lookup: &Lookup<'_>, most: usize) -> bool {
        let Sieve::Words(words) = self else {
            return true;
        };
        lookup.listed == lookup.parts.len() && lookup.prefixes.len() * words.count() <= most
    }

    /// Returns false if the row whose entry has this payload cannot pass the filters.
    pub fn admits(&self, payload: &[u8]) -> bool {
        match self {
            Sieve::Words(words) => {
                let lexemes = payload.split_inclusive(|byte| *byte == 0);
                let lexemes = Vec::from_iter(lexemes.map(|of| &of[..of.len() - 1]));
                lexemes.iter().any(|of| of.is_empty()) || words.are_in(&lexemes)
            }
            Sieve::Thresholds(all) => all.iter().all(|of| of.admits(payload)),
        }
    }
}

/// Finds the rows of a lookup with a sieve, in turns.
pub struct Sifting {
    sieve: Arc<Sieve>,
    /// The entries, for thresholds.
    entries: Walk,
    /// The remaining prefixes of the lookup and the search in the current one, for words.
    heads: Vec<Vec<u8>>,
    postings: Option<Postings>,
}

impl Sifting {
    /// Returns `None` if the lookup has no sieve.
    pub fn new(lookup: &Lookup<'_>) -> Option<Sifting> {
        Some(Sifting {
            sieve: lookup.sieve.clone()?,
            entries: Walk::new(Path::rows(lookup.ranges())),
            heads: lookup.prefixes.clone(),
            postings: None,
        })
    }

    /// Works about as long as it takes to read `left` keys, and subtracts them. Calls `each` with
    /// the primary keys that it finds, whose rows need not exist. Returns true at the end.
    pub fn run(
        &mut self,
        read: &dyn Read,
        left: &mut usize,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<bool> {
        let Sieve::Words(words) = &*self.sieve else {
            let mut codes = 0;
            self.entries
                .visit(read, *left * CODES_PER_ROW, &mut |key, stored| {
                    let entry = entry(key, stored)?;
                    if self.sieve.admits(entry.payload) {
                        each(entry.primary_key);
                    }
                    codes += 1;
                    Ok(())
                })?;
            *left = left.saturating_sub(1 + codes / CODES_PER_ROW);
            return Ok(self.entries.has_ended());
        };
        while let Some(head) = self.heads.last() {
            let postings = self
                .postings
                .get_or_insert_with(|| Postings::new(head, words));
            if !postings.run(read, left, each)? {
                return Ok(false);
            }
            self.postings = None;
            self.heads.pop();
        }
        Ok(true)
    }
}

/// Splits a stored entry.
pub fn entry<'a>(key: &'a [u8], stored: &'a [u8]) -> storage::Result<Entry<'a>> {
    Entry::of(key, versioned(key, stored)?.1)
}

/// Returns the stored bytes of a value, or `None` if it is NULL or has another type.
fn bytes_of(value: &ScalarValue, of: OpaqueType) -> Option<&[u8]> {
    match value {
        ScalarValue::LargeBinary(Some(bytes)) => opaque::bytes_of(bytes, of),
        _ => None,
    }
}
