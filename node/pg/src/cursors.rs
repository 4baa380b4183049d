//! Cursors, from which a client fetches a result in parts. They are the portals (`handler.rs`) of
//! clients that use SQL instead of the protocol's messages, and hold their rows in the same way.
//!
//! DECLARE runs the whole query. A cursor therefore shows the state of its transaction at that
//! moment, whatever the transaction changes later.

use std::collections::BTreeMap;
use std::ops::Range;

use sql::statement::Movement;
use types::{Error, ErrorCode, Result, SqlState};

use super::memory::{Held, Memory};
use super::results::ResultRows;
use crate::limits::PG_PREPARED_MAX;

/// The cursors of a connection, by name.
#[derive(Default)]
pub struct Cursors {
    by_name: BTreeMap<String, Cursor>,
    /// Number of cursors that the client has declared, including closed ones.
    declared: usize,
}

struct Cursor {
    rows: ResultRows,
    /// Number of the current row, from 1. It is 0 before the first row, and one more than the
    /// number of rows after the last one.
    position: usize,
    /// True if the cursor can also move backward.
    is_scrollable: bool,
    /// True for WITH HOLD. Such a cursor outlives the transaction that has declared it.
    is_holdable: bool,
    /// Number of cursors that the client had declared before this one.
    number: usize,
    _held: Held,
}

impl Cursors {
    /// Adds a cursor.
    ///
    /// # Errors
    /// SQL_EXECUTION_ERROR if there is one of this name, VALUE_TOO_LARGE if there are too many, and
    /// those of [`Memory::hold`].
    pub fn add(
        &mut self,
        name: String,
        mut rows: ResultRows,
        is_scrollable: bool,
        is_holdable: bool,
        memory: &Memory,
    ) -> Result<()> {
        if self.by_name.contains_key(&name) {
            let message = format!("cursor \"{name}\" already exists");
            return Err(SqlState::DuplicateCursor.failed(message));
        }
        if self.by_name.len() >= PG_PREPARED_MAX {
            let message = "the connection has too many cursors; CLOSE some of them";
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        let bytes = size_of::<Cursor>() + name.len() + rows.share();
        let cursor = Cursor {
            rows,
            position: 0,
            is_scrollable,
            is_holdable,
            number: self.declared,
            _held: memory.hold(bytes)?,
        };
        self.by_name.insert(name, cursor);
        self.declared += 1;
        Ok(())
    }

    /// Returns the rows of a cursor.
    ///
    /// # Errors
    /// INVALID_SQL if there is no cursor of this name.
    pub fn rows(&self, name: &str) -> Result<&ResultRows> {
        let cursor = self.by_name.get(name);
        cursor
            .map(|cursor| &cursor.rows)
            .ok_or_else(|| missing(name))
    }

    /// Moves a cursor and returns the rows that it fetches. They count towards `memory` again,
    /// because a client can fetch the same rows for many portals.
    ///
    /// # Errors
    /// INVALID_SQL if there is no cursor of this name, or if it cannot move backward. Those of
    /// [`Memory::hold`]. The cursor then does not move.
    pub fn fetch(&mut self, name: &str, movement: Movement, memory: &Memory) -> Result<ResultRows> {
        let cursor = self.by_name.get_mut(name);
        let cursor = cursor.ok_or_else(|| missing(name))?;
        let before = cursor.position;
        let mut rows = cursor.fetch(movement)?;
        let held = rows.hold(memory);
        if held.is_err() {
            cursor.position = before;
        }
        held.map(|()| rows)
    }

    /// Closes a cursor, or all of them if there is no name.
    ///
    /// # Errors
    /// Those of [`Cursors::rows`].
    pub fn close(&mut self, name: Option<&str>) -> Result<()> {
        let Some(name) = name else {
            self.by_name.clear();
            return Ok(());
        };
        let closed = self.by_name.remove(name);
        closed.map(drop).ok_or_else(|| missing(name))
    }

    /// Returns the number of cursors that the client has declared. Transactions and savepoints
    /// remember it.
    pub fn declared(&self) -> usize {
        self.declared
    }

    /// Closes the cursors that were declared after a savepoint. `declared` is the number of cursors
    /// that the client had declared when it set the savepoint.
    pub fn roll_back_to(&mut self, declared: usize) {
        self.by_name.retain(|_, cursor| cursor.number < declared);
    }

    /// Closes the cursors that end with a transaction. These are all without HOLD and, after a
    /// rollback, those that the transaction has declared. `declared` is the number of cursors that
    /// the client had declared when the transaction began.
    pub fn end_transaction(&mut self, declared: usize, is_committed: bool) {
        if !is_committed {
            self.roll_back_to(declared);
        }
        self.by_name.retain(|_, cursor| cursor.is_holdable);
    }
}

impl Cursor {
    fn fetch(&mut self, movement: Movement) -> Result<ResultRows> {
        let count = self.rows.count();
        let is_on_row = (1..=count).contains(&self.position);
        let is_backward = match movement {
            Movement::Rows(0) | Movement::Relative(0) => is_on_row,
            Movement::Rows(rows) | Movement::Relative(rows) => rows < 0,
            Movement::Absolute(row) => {
                let is_passed = usize::try_from(row).is_ok_and(|row| row <= self.position);
                row < 0 || (is_passed && self.position > 0)
            }
        };
        if is_backward && !self.is_scrollable {
            let message = "cursor can only scan forward; declare it with SCROLL to move backward";
            return Err(SqlState::WrongState.invalid(message));
        }
        if let Movement::Absolute(row) = movement {
            self.position = if row < 0 { count + 1 } else { 0 };
        }
        let rows = match movement {
            Movement::Rows(rows) => rows,
            Movement::Relative(row) | Movement::Absolute(row) => {
                let _skipped = self.pass(row - row.signum());
                row.signum()
            }
        };
        let passed = match rows {
            0 if is_on_row && self.position > 0 => self.position - 1..self.position,
            _ => self.pass(rows),
        };
        Ok(match rows < 0 {
            true => self.rows.part(passed.rev()),
            false => self.rows.part(passed),
        })
    }

    /// Moves by a number of rows, backward if it is negative, and returns the indexes of the rows
    /// that the cursor passes or reaches.
    fn pass(&mut self, rows: i64) -> Range<usize> {
        let count = self.rows.count();
        let rows_max = usize::try_from(rows.unsigned_abs()).unwrap_or(usize::MAX);
        if rows > 0 {
            let start = self.position.min(count);
            let end = start.saturating_add(rows_max).min(count);
            let is_end = end - start < rows_max;
            self.position = if is_end { count + 1 } else { end };
            return start..end;
        }
        if rows == 0 {
            return 0..0;
        }
        let end = self.position.saturating_sub(1);
        let start = end.saturating_sub(rows_max);
        let is_start = end - start < rows_max;
        self.position = if is_start { 0 } else { start + 1 };
        start..end
    }
}

fn missing(name: &str) -> Error {
    let message = format!("cursor \"{name}\" does not exist");
    SqlState::UndefinedCursor.invalid(message)
}

#[cfg(test)]
mod tests {
    use service::capacity::share::Shares;

    use super::*;
    use crate::limits::PG_CONNECTION_BYTES;

    fn rows() -> ResultRows {
        let json = r#"{"rows":[["a"],["b"],["c"]],"row_count":3}"#;
        let result: api::results::EncodedResult = serde_json::from_str(json).expect("is a result");
        result.try_into().unwrap()
    }

    fn memory(limit: &Shares<String>) -> Memory {
        Memory::new(limit, "bob").expect("is free")
    }

    fn declare(cursors: &mut Cursors, name: &str, is_holdable: bool, memory: &Memory) {
        let added = cursors.add(name.to_owned(), rows(), true, is_holdable, memory);
        added.expect("is new");
    }

    #[test]
    fn rows_that_are_fetched_again_need_more_memory() {
        let memory = memory(&Shares::new(10 * PG_CONNECTION_BYTES));
        let mut cursors = Cursors::default();
        declare(&mut cursors, "c", false, &memory);
        let mut fetched = Vec::new();
        while let Ok(rows) = cursors.fetch("c", Movement::Absolute(2), &memory) {
            fetched.push(rows);
            assert!(fetched.len() < PG_CONNECTION_BYTES, "the memory is limited");
        }
        assert!(cursors.fetch("c", Movement::Rows(1), &memory).is_err());
        drop(fetched);
        let next = cursors.fetch("c", Movement::Rows(1), &memory);
        let next = next.and_then(ResultRows::texts);
        assert_eq!(next.expect("is free again"), ["c"]);
    }

    #[test]
    fn a_cursor_returns_the_rows_that_it_passes() {
        let memory = memory(&Shares::new(10 * PG_CONNECTION_BYTES));
        let mut cursors = Cursors::default();
        declare(&mut cursors, "c", false, &memory);
        let second = cursors.add("c".into(), rows(), true, false, &memory);
        assert_eq!(
            second.expect_err("exists").message,
            "cursor \"c\" already exists"
        );
        for (movement, expected) in [
            (Movement::Rows(0), vec![]),
            (Movement::Rows(2), vec!["a", "b"]),
            (Movement::Rows(0), vec!["b"]),
            (Movement::Rows(i64::MAX), vec!["c"]),
            (Movement::Rows(1), vec![]),
            (Movement::Relative(0), vec![]),
            (Movement::Rows(-2), vec!["c", "b"]),
            (Movement::Rows(-i64::MAX), vec!["a"]),
            (Movement::Rows(-1), vec![]),
            (Movement::Relative(3), vec!["c"]),
            (Movement::Relative(-2), vec!["a"]),
            (Movement::Absolute(-1), vec!["c"]),
            (Movement::Absolute(2), vec!["b"]),
            (Movement::Absolute(i64::MIN), vec![]),
            (Movement::Absolute(9), vec![]),
            (Movement::Absolute(0), vec![]),
            (Movement::Rows(1), vec!["a"]),
        ] {
            let rows = cursors.fetch("c", movement, &memory).expect("exists");
            assert_eq!(rows.count(), expected.len(), "{movement:?}");
            assert_eq!(rows.texts().expect("are texts"), expected, "{movement:?}");
        }
        cursors.close(Some("c")).expect("exists");
        assert!(cursors.close(Some("c")).is_err() && cursors.rows("c").is_err());
    }

    #[test]
    fn a_rollback_closes_the_cursors_after_its_savepoint() {
        let memory = memory(&Shares::new(10 * PG_CONNECTION_BYTES));
        let mut cursors = Cursors::default();
        declare(&mut cursors, "a", false, &memory);
        declare(&mut cursors, "b", false, &memory);
        let savepoint = cursors.declared();
        cursors.close(Some("b")).expect("exists");
        declare(&mut cursors, "b", false, &memory);
        cursors.roll_back_to(savepoint);
        assert!(cursors.rows("a").is_ok() && cursors.rows("b").is_err());
    }

    #[test]
    fn holdable_cursors_outlive_the_transaction_that_commits_them() {
        let memory = memory(&Shares::new(10 * PG_CONNECTION_BYTES));
        let mut cursors = Cursors::default();
        declare(&mut cursors, "held", true, &memory);
        declare(&mut cursors, "other", false, &memory);
        cursors.end_transaction(0, true);
        assert!(cursors.rows("held").is_ok() && cursors.rows("other").is_err());
        let begin = cursors.declared();
        declare(&mut cursors, "new", true, &memory);
        cursors.end_transaction(begin, false);
        assert!(cursors.rows("held").is_ok() && cursors.rows("new").is_err());
    }

    #[test]
    fn the_number_and_the_names_of_cursors_are_limited() {
        let limit = Shares::new(40 * PG_CONNECTION_BYTES);
        let memory = memory(&limit);
        let mut cursors = Cursors::default();
        let long = "x".repeat(40 * PG_CONNECTION_BYTES);
        assert!(cursors.add(long, rows(), true, false, &memory).is_err());
        for at in 0..PG_PREPARED_MAX {
            declare(&mut cursors, &at.to_string(), false, &memory);
        }
        let error = cursors.add("more".into(), rows(), true, true, &memory);
        let code = error.expect_err("is too many").code;
        assert_eq!(code, ErrorCode::ValueTooLarge);
        cursors.close(None).expect("closes all");
        assert_eq!(limit.taken(), PG_CONNECTION_BYTES);
    }
}
