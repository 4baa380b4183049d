//! Converts filters to conditions for the entries of a search index.

use std::sync::Arc;

use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use sql_catalog::catalog::versioned;
use storage::search::Entry;

use super::scores::Threshold;
use super::words::Words;
use crate::tables::keys::IndexKeys;

/// The conditions that some filters set for the document or vector of an index.
pub enum EntryFilter {
    Words(Words),
    Thresholds(Vec<Threshold>),
}

impl EntryFilter {
    /// Returns `None` if the filters set none.
    pub fn of<'e>(
        index: &IndexKeys,
        filters: impl IntoIterator<Item = &'e Expr>,
    ) -> Option<Arc<EntryFilter>> {
        let indexed = &index.searched.as_ref()?.expr;
        let filters = filters.into_iter().flat_map(split_conjunction);
        if index.vector().is_some() {
            let all = Vec::from_iter(filters.filter_map(|of| Threshold::of(of, indexed)));
            return (!all.is_empty()).then(|| Arc::new(EntryFilter::Thresholds(all)));
        }
        let all = Vec::from_iter(filters.filter_map(|of| Words::of(of, indexed)));
        (!all.is_empty()).then(|| Arc::new(EntryFilter::Words(Words::All(all))))
    }

    /// Returns false if the row whose entry has this payload cannot pass the filters.
    pub fn admits(&self, payload: &[u8]) -> bool {
        match self {
            EntryFilter::Words(words) => {
                let lexemes = payload.split_inclusive(|byte| *byte == 0);
                let lexemes = Vec::from_iter(lexemes.map(|of| &of[..of.len() - 1]));
                lexemes.iter().any(|of| of.is_empty()) || words.are_in(&lexemes)
            }
            EntryFilter::Thresholds(all) => all.iter().all(|of| of.admits(payload)),
        }
    }
}

/// Splits a stored entry.
pub fn entry<'a>(key: &'a [u8], stored: &'a [u8]) -> storage::Result<Entry<'a>> {
    Entry::of(key, versioned(key, stored)?.1)
}
