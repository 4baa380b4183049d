//! Finds out which of several ways has the fewest rows, by reading their keys in turns.
//!
//! This needs no statistics. It reads about as many keys of each way as the best one has.

use sql_catalog::failure::Result;
use storage::keys::Kind;
use storage::{KeyRange, Read};
use types::schema::Table;

use super::reader::Path;
use super::row_reader::{RowAccess, row_key_of_entry};
use super::search::sifting::Sifting;
use super::walk::Walk;
use super::ways::{self, Way};

/// Returns the number of keys for the next turn, after each way has read `done` keys. Each turn
/// needs new iterators, so the turns grow.
pub fn turn(done: usize) -> usize {
    (done / 4).max(8)
}

/// Collects the keys of the rows that a way finds.
pub struct Runner {
    /// The lookups without a sieve.
    walk: Walk,
    /// The other lookups that have not ended.
    siftings: Vec<Sifting>,
    /// The prefix of the keys of the owner's rows.
    prefix: Vec<u8>,
    /// Total length of the turns so far.
    allowed: usize,
    /// True if the way reads a search index, which may name rows that no longer exist.
    pub is_sifted: bool,
    /// The keys so far. They are not sorted, and may repeat.
    pub found: Vec<Vec<u8>>,
}

impl Runner {
    pub fn new(access: &RowAccess, way: &Way<'_>) -> Runner {
        let plain = way.0.iter().filter(|lookup| lookup.sieve.is_none());
        Runner {
            walk: Walk::new(Path::rows(ways::ranges(plain))),
            siftings: way.0.iter().filter_map(Sifting::new).collect(),
            prefix: access.prefix(),
            allowed: 0,
            is_sifted: way.is_sifted(),
            found: Vec::new(),
        }
    }

    /// Returns a runner for all rows of the owner.
    pub fn whole(access: &RowAccess) -> Runner {
        Runner {
            walk: Walk::new(Path::rows(vec![KeyRange::prefix(&access.prefix())])),
            ..Runner::new(access, &Way(Vec::new()))
        }
    }

    /// Reads about `count` further keys. Returns true if it has found all rows.
    fn run(&mut self, read: &dyn Read, table: &Table, count: usize) -> Result<bool> {
        // A sieve can find more rows than its turn allows, and then waits for the other runners.
        self.allowed += count;
        let mut left = count.min(self.allowed.saturating_sub(self.found.len()));
        self.walk.visit(read, left, &mut |key, stored| {
            self.found.push(match Kind::of(key) {
                Some(Kind::Row) => key.to_vec(),
                _ => row_key_of_entry(table, key, stored)?,
            });
            Ok(())
        })?;
        let mut add = |key: &[u8]| self.found.push([&self.prefix[..], key].concat());
        while let Some(sifting) = self.siftings.last_mut()
            && sifting.run(read, &mut left, &mut add)?
        {
            self.siftings.pop();
        }
        Ok(self.walk.has_ended() && self.siftings.is_empty() && self.found.len() <= self.allowed)
    }
}

/// Gives each runner a turn of `count` keys, and returns the position of the first one that ends.
pub fn winner(
    runners: &mut [Runner],
    read: &dyn Read,
    table: &Table,
    count: usize,
) -> Result<Option<usize>> {
    for (at, runner) in runners.iter_mut().enumerate() {
        if runner.run(read, table, count)? {
            return Ok(Some(at));
        }
    }
    Ok(None)
}
