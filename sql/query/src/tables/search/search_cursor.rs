//! Finds the rows that a [`EntryFilter`] admits.

use std::sync::Arc;

use sql_catalog::failure::Result;
use storage::{Key, Read};

use super::entry_filter::{EntryFilter, entry};
use super::postings::Postings;
use crate::tables::lookups::Lookup;
use crate::tables::reader::Span;
use crate::tables::walk::Walk;

/// Reading this many codes takes about as long as looking up one row.
pub const CODES_PER_ROW: usize = 16;

/// Finds the rows of a lookup with an entry filter, in turns.
pub struct SearchCursor {
    entry_filter: Arc<EntryFilter>,
    /// The entries, for thresholds.
    entries: Walk,
    /// The remaining prefixes of the lookup and the search in the current one, for words.
    heads: Vec<Key>,
    postings: Option<Postings>,
}

impl SearchCursor {
    /// Returns `None` if the lookup has no entry filter.
    pub fn new(lookup: &Lookup<'_>) -> Option<SearchCursor> {
        Some(SearchCursor {
            entry_filter: lookup.entry_filter.clone()?,
            entries: Walk::new(Span::rows(lookup.ranges())),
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
        let EntryFilter::Words(words) = &*self.entry_filter else {
            let mut codes = 0;
            self.entries
                .visit(read, *left * CODES_PER_ROW, &mut |key, stored| {
                    let entry = entry(key, stored)?;
                    if self.entry_filter.admits(entry.payload) {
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
