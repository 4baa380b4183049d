//! Finds out which of several ways has the fewest rows, by reading their keys in turns.
//!
//! This needs no statistics. It reads about as many keys of each way as the best one has.

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::Kind;
use storage::{Direction, KeyRange, Pair, Read};
use types::schema::Table;

use super::reader::Path;
use super::row_reader::row_key_of_entry;

/// Returns the number of keys for the next turn, after each way has read `done` keys. Each turn
/// needs new iterators, so the turns grow.
pub fn turn(done: usize) -> usize {
    (done / 4).max(8)
}

/// A path that is read in parts.
pub struct Walk {
    /// The remaining ranges. The next one is last.
    ranges: Vec<KeyRange>,
    direction: Direction,
}

impl Walk {
    pub fn new(mut path: Path) -> Walk {
        path.ranges.reverse();
        Walk {
            ranges: path.ranges,
            direction: path.direction,
        }
    }

    /// Returns true if all pairs have been read.
    pub fn has_ended(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Calls `each` with up to `count` further pairs. A range without pairs counts as one.
    pub fn read(
        &mut self,
        read: &dyn Read,
        mut count: usize,
        each: &mut dyn FnMut(Pair) -> Result<()>,
    ) -> Result<()> {
        while count > 0
            && let Some(mut range) = self.ranges.pop()
        {
            let (mut taken, mut last) = (0_usize, None);
            for pair in read.scan(&range, self.direction).take(count) {
                let pair = pair?;
                work::step(1)?;
                taken += 1;
                if taken == count {
                    last = Some(pair.0.clone());
                }
                each(pair)?;
            }
            work::step(1)?;
            count -= taken.max(1);
            let Some(mut last) = last else { continue };
            match self.direction {
                Direction::Forward => {
                    last.push(0);
                    range.start = last;
                }
                Direction::Reverse => range.end = Some(last),
            }
            if !range.is_empty() {
                self.ranges.push(range);
            }
        }
        Ok(())
    }
}

/// Collects the keys of the rows in some ranges of rows or of index entries.
pub struct Runner {
    walk: Walk,
    /// The keys so far. They are not sorted, and may repeat.
    pub found: Vec<Vec<u8>>,
}

impl Runner {
    pub fn new(ranges: Vec<KeyRange>) -> Runner {
        Runner {
            walk: Walk::new(Path::rows(ranges)),
            found: Vec::new(),
        }
    }

    /// Reads up to `count` further keys. Returns true if it has found all rows.
    fn run(&mut self, read: &dyn Read, table: &Table, count: usize) -> Result<bool> {
        self.walk.read(read, count, &mut |(key, stored)| {
            self.found.push(match Kind::of(&key) {
                Some(Kind::Row) => key,
                _ => row_key_of_entry(table, &key, &stored)?,
            });
            Ok(())
        })?;
        Ok(self.walk.has_ended())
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
