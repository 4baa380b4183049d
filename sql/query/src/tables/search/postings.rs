//! Intersects and unites the postings of lexemes.
//!
//! The postings of one lexeme are sorted by primary key, so an intersection seeks past those that
//! another operand lacks. Those of a prefix must first be read whole. That happens in turns, and
//! meanwhile an intersection goes on without the prefix.

use std::collections::VecDeque;

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::Kind;
use storage::search::with_kind;
use storage::{KeyRange, Read};

use super::words::Words;
use crate::tables::reader::Span;
use crate::tables::walk::Walk;

/// Maximum number of postings of a lexeme that are read ahead.
const AHEAD_MAX: usize = 512;
/// A list reads this many keys for each seek since its last read, because an iterator costs as much
/// as dozens of keys.
const AHEAD_GROWTH: usize = 4;

/// Finds the rows with the same leading values that may have some words.
pub struct Postings {
    root: Cursor,
    /// The smallest primary key that may still be found.
    next: Vec<u8>,
}

impl Postings {
    /// `head` is the key of the rows' entries, without the primary key.
    pub fn new(head: &[u8], words: &Words) -> Postings {
        let [postings, pending] =
            [Kind::Posting, Kind::Pending].map(|of| with_kind(head.to_vec(), of));
        // Rows with too many lexemes or with outdated postings may match any search.
        let root = Cursor::Any(vec![
            Cursor::new(&postings, words),
            Cursor::new(&postings, &Words::Lexeme(Vec::new())),
            Cursor::Sorted(List::new(pending)),
        ]);
        Postings {
            root,
            next: Vec::new(),
        }
    }

    /// Reads about `left` further keys, and subtracts them. Calls `each` with the primary keys that
    /// it finds, whose rows need not exist. Returns true at the end.
    pub fn run(
        &mut self,
        read: &dyn Read,
        left: &mut usize,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<bool> {
        let loaded = self.root.load(read, *left)?;
        let (is_ready, mut spent, mut has_ended) = (self.root.is_ready(), 0, false);
        while is_ready && spent < *left && !has_ended {
            match self.root.seek(read, &self.next, &mut spent)? {
                None => has_ended = true,
                Some(key) if key == self.next => {
                    each(key);
                    self.next.push(0);
                }
                Some(key) => self.next = key.to_vec(),
            }
        }
        *left = left.saturating_sub(loaded + spent);
        Ok(has_ended)
    }
}

enum Cursor {
    Sorted(List),
    /// The postings of a prefix. Their lexemes begin at `start`.
    Loading {
        walk: Walk,
        start: usize,
        keys: Vec<Vec<u8>>,
    },
    All(Vec<Cursor>),
    Any(Vec<Cursor>),
}

impl Cursor {
    fn new(head: &[u8], words: &Words) -> Cursor {
        let each = |parts: &[Words]| parts.iter().map(|of| Cursor::new(head, of)).collect();
        match words {
            Words::Lexeme(lexeme) => Cursor::Sorted(List::new([head, lexeme, &[0]].concat())),
            Words::Prefix(prefix) => Cursor::Loading {
                walk: Walk::new(Span::rows(vec![KeyRange::prefix(&[head, prefix].concat())])),
                start: head.len(),
                keys: Vec::new(),
            },
            Words::All(parts) => Cursor::All(each(parts)),
            Words::Any(parts) => Cursor::Any(each(parts)),
        }
    }

    /// Returns true if [`Cursor::seek`] can exclude rows.
    fn is_ready(&self) -> bool {
        match self {
            Cursor::Sorted(_) => true,
            Cursor::Loading { .. } => false,
            Cursor::All(parts) => parts.iter().any(Cursor::is_ready),
            Cursor::Any(parts) => parts.iter().all(Cursor::is_ready),
        }
    }

    fn is_loading(&self) -> bool {
        match self {
            Cursor::Sorted(_) => false,
            Cursor::Loading { .. } => true,
            Cursor::All(parts) | Cursor::Any(parts) => parts.iter().any(Cursor::is_loading),
        }
    }

    /// Reads about `count` postings of prefixes, and returns their number.
    fn load(&mut self, read: &dyn Read, count: usize) -> Result<usize> {
        match self {
            Cursor::Sorted(_) => Ok(0),
            Cursor::Loading { walk, start, keys } => {
                let known = keys.len();
                walk.visit(read, count, &mut |key, _| {
                    let mut parts = key[*start..].splitn(2, |byte| *byte == 0);
                    keys.extend(parts.nth(1).map(<[u8]>::to_vec));
                    Ok(())
                })?;
                let loaded = keys.len() - known;
                if walk.has_ended() {
                    keys.sort_unstable();
                    let keys = std::mem::take(keys).into();
                    *self = Cursor::Sorted(List {
                        keys,
                        prefix: None,
                        used: 0,
                    });
                }
                Ok(loaded)
            }
            Cursor::All(parts) | Cursor::Any(parts) => {
                let loading = parts.iter().filter(|part| part.is_loading()).count();
                let share = count.div_ceil(loading.max(1));
                parts.iter_mut().map(|part| part.load(read, share)).sum()
            }
        }
    }

    /// Returns `from` if that row may match. Otherwise returns a later primary key before which no
    /// row matches, or `None` at the end. Adds the number of keys that it reads to `spent`.
    fn seek<'a>(
        &'a mut self,
        read: &dyn Read,
        mut from: &'a [u8],
        spent: &mut usize,
    ) -> Result<Option<&'a [u8]>> {
        match self {
            Cursor::Sorted(list) => list.seek(read, from, spent),
            Cursor::Loading { .. } => Ok(Some(from)),
            Cursor::All(parts) => {
                for part in parts {
                    match part.seek(read, from, spent)? {
                        Some(key) => from = key,
                        None => return Ok(None),
                    }
                }
                Ok(Some(from))
            }
            Cursor::Any(parts) => {
                work::step(1)?;
                let mut first: Option<&[u8]> = None;
                for part in parts {
                    if let Some(key) = part.seek(read, from, spent)? {
                        first = Some(first.map_or(key, |first| first.min(key)));
                    }
                }
                Ok(first)
            }
        }
    }
}

/// Primary keys in ascending order.
struct List {
    /// Those that have been read and not passed.
    keys: VecDeque<Vec<u8>>,
    /// The bytes before them in storage. `None` if there are no further ones.
    prefix: Option<Vec<u8>>,
    /// Number of seeks that have moved since the last read. Reading ahead only pays if it is high.
    used: usize,
}

impl List {
    fn new(prefix: Vec<u8>) -> List {
        List {
            keys: VecDeque::new(),
            prefix: Some(prefix),
            used: 0,
        }
    }

    fn seek(&mut self, read: &dyn Read, from: &[u8], spent: &mut usize) -> Result<Option<&[u8]>> {
        let known = self.keys.len();
        while self.keys.front().is_some_and(|key| key.as_slice() < from) {
            self.keys.pop_front();
        }
        self.used += usize::from(self.keys.len() < known);
        if let Some(prefix) = self.prefix.take_if(|_| self.keys.is_empty()) {
            let mut range = KeyRange::prefix(&prefix);
            range.start.extend_from_slice(from);
            let count = (AHEAD_GROWTH * std::mem::take(&mut self.used)).clamp(2, AHEAD_MAX);
            let mut walk = Walk::new(Span::rows(vec![range]));
            walk.visit(read, count, &mut |key, _| {
                self.keys.push_back(key[prefix.len()..].to_vec());
                Ok(())
            })?;
            *spent += self.keys.len().max(1);
            self.prefix = (!walk.has_ended()).then_some(prefix);
        }
        Ok(self.keys.front().map(Vec::as_slice))
    }
}

#[cfg(test)]
mod tests {
    use types::opaque::search::tsquery::{Query, TSQUERY};

    use super::*;
    use crate::tests::fixture::Database;

    const ROWS: u16 = 3_000;

    fn words(query: &str) -> Option<Words> {
        Words::of_query(&Query::read(&(TSQUERY.parse)(query).unwrap()).unwrap())
    }

    fn put(database: &Database, kind: Kind, middle: &str, row: u16) {
        let key = [&kind.prefix()[..], middle.as_bytes(), &row.to_be_bytes()].concat();
        database.put(key, Vec::new());
    }

    /// The lexeme `m7` is in the rows whose numbers are multiples of 7.
    fn multiples() -> Database {
        let database = Database::new();
        for step in [1, 2, 3, 7, 500, 501] {
            for row in (0..ROWS).step_by(step) {
                put(&database, Kind::Posting, &format!("m{step}\0"), row);
            }
        }
        database
    }

    /// Returns the rows, and the number of turns of 8 keys.
    fn search(database: &Database, query: &str) -> (Vec<u16>, usize) {
        let mut postings = Postings::new(&Kind::Search.prefix(), &words(query).unwrap());
        let (read, mut rows, mut turns) = (database.snapshot(), Vec::new(), 1);
        let mut add = |key: &[u8]| rows.push(u16::from_be_bytes(key.try_into().unwrap()));
        while !postings.run(&*read, &mut 8, &mut add).unwrap() {
            turns += 1;
        }
        (rows, turns)
    }

    #[test]
    fn postings_are_intersected_and_united() {
        let database = multiples();
        for (query, steps) in [
            ("m2 & m3", &[6_u16][..]),
            ("m2 <-> m7:A & !m3", &[14]),
            ("m2 & m7 | m3 & (m500 | m7)", &[14, 1_500, 21]),
            ("m50:* | m7", &[500, 501, 7]),
            ("m1 & absent", &[]),
            ("", &[]),
        ] {
            let rows = (0..ROWS).filter(|row| steps.iter().any(|of| row.is_multiple_of(*of)));
            assert_eq!(search(&database, query).0, Vec::from_iter(rows), "{query}");
        }
        assert!(words("m2 | !m3").is_none());
    }

    #[test]
    fn the_rarest_operand_decides_the_work() {
        let database = multiples();
        for query in [
            "m1 & m500",
            "m500 & (m1 | m2)",
            "m:* & m500",
            "m:* & m500:*",
        ] {
            let (rows, turns) = search(&database, query);
            assert_eq!(rows, [0, 500, 1_000, 1_500, 2_000, 2_500], "{query}");
            assert!(turns < 10, "{query}: {turns}");
        }
    }

    #[test]
    fn rows_without_current_postings_are_always_found() {
        let database = Database::new();
        put(&database, Kind::Posting, "\0", 5);
        put(&database, Kind::Pending, "", 3);
        assert_eq!(search(&database, "a & b:*").0, [3, 5]);
    }
}
