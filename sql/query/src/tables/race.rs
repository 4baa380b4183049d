//! Finds out which of several access paths has the fewest rows, by reading their keys in turns.
//!
//! This needs no statistics. It reads about as many keys of each access path as the best one has.

use sql_catalog::failure::Result;
use storage::keys::Kind;
use storage::{KeyRange, Read};
use types::schema::Table;

use super::access_paths::{self, AccessPath};
use super::reader::Span;
use super::row_reader::{RowAccess, row_key_of_entry};
use super::search::search_cursor::SearchCursor;
use super::walk::Walk;

/// Returns the number of keys for the next turn, after each access path has read `done` keys. Each
/// turn needs new iterators, so the turns grow.
pub fn turn(done: usize) -> usize {
    (done / 4).max(8)
}

/// Collects the keys of the rows that an access path finds.
pub struct KeyCursor {
    /// The lookups without an entry filter.
    walk: Walk,
    /// The other lookups that have not ended.
    searches: Vec<SearchCursor>,
    /// The prefix of the keys of the owner's rows.
    prefix: Vec<u8>,
    /// Total length of the turns so far.
    allowed: usize,
    /// True if the access path reads a search index, which may name rows that no longer exist.
    pub is_search: bool,
    /// The keys so far. They are not sorted, and may repeat.
    pub found: Vec<Vec<u8>>,
}

impl KeyCursor {
    pub fn new(access: &RowAccess, path: &AccessPath<'_>) -> KeyCursor {
        let plain = path.0.iter().filter(|lookup| lookup.entry_filter.is_none());
        KeyCursor {
            walk: Walk::new(Span::rows(access_paths::ranges(plain))),
            searches: path.0.iter().filter_map(SearchCursor::new).collect(),
            prefix: access.prefix().into(),
            allowed: 0,
            is_search: path.is_search(),
            found: Vec::new(),
        }
    }

    /// Returns a cursor for all rows of the owner.
    pub fn whole(access: &RowAccess) -> KeyCursor {
        KeyCursor {
            walk: Walk::new(Span::rows(vec![KeyRange::prefix(&access.prefix())])),
            ..KeyCursor::new(access, &AccessPath(Vec::new()))
        }
    }

    /// Reads about `count` further keys. Returns true if it has found all rows.
    fn run(&mut self, read: &dyn Read, table: &Table, count: usize) -> Result<bool> {
        // An entry filter can find more rows than its turn allows, and then waits for the other
        // cursors.
        self.allowed += count;
        let mut left = count.min(self.allowed.saturating_sub(self.found.len()));
        self.walk.visit(read, left, &mut |key, stored| {
            self.found.push(match Kind::of(key) {
                Some(Kind::Row) => key.to_vec(),
                _ => row_key_of_entry(table, key, stored)?.into(),
            });
            Ok(())
        })?;
        let mut add = |key: &[u8]| self.found.push([&self.prefix[..], key].concat());
        while let Some(search) = self.searches.last_mut()
            && search.run(read, &mut left, &mut add)?
        {
            self.searches.pop();
        }
        Ok(self.walk.has_ended() && self.searches.is_empty() && self.found.len() <= self.allowed)
    }
}

/// Gives each cursor a turn of `count` keys, and returns the position of the first one that ends.
pub fn winner(
    cursors: &mut [KeyCursor],
    read: &dyn Read,
    table: &Table,
    count: usize,
) -> Result<Option<usize>> {
    for (at, cursor) in cursors.iter_mut().enumerate() {
        if cursor.run(read, table, count)? {
            return Ok(Some(at));
        }
    }
    Ok(None)
}
