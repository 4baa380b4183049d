//! Takes numbers from sequences for statements.
//!
//! The leader plans all statements that write. It hands out positions from its memory
//! ([`SequenceCounters`]), so concurrent statements take different numbers without a conflict. Each
//! plan expects that the records of its sequences are unchanged, and raises the stored position of
//! each sequence to the last position that the plan has taken. `docs/adr/0014-sequences.md`
//! explains why no number repeats.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use storage::Snapshot;
use storage::keys::catalog as keys;
use types::ids::Version;
use types::sequence::{Sequence, TakenNumber};
use types::{Error, ErrorCode, Result, SqlState};

use crate::catalog::{Catalog, Found, PROVISIONAL_INDEX, sequence_position};
use crate::failure::Failure;
use crate::limits::SESSION_SEQUENCES_MAX;
use crate::{temporary, work};

/// The positions that this node has handed out as the leader.
///
/// There is an entry of about 100 bytes for each sequence that was used since the node started.
/// Entries are never removed, because plans that took numbers may not be applied yet.
#[derive(Debug)]
pub struct SequenceCounters {
    catalog: Catalog,
    /// For each sequence, by the key of its record: the version of the record, and the last
    /// position.
    last: Mutex<BTreeMap<Vec<u8>, (Version, u64)>>,
}

impl SequenceCounters {
    /// Returns counters that have not handed out any positions yet.
    pub fn new(catalog: Catalog) -> SequenceCounters {
        SequenceCounters {
            catalog,
            last: Mutex::default(),
        }
    }

    /// Returns the last position that was stored or handed out. `stored` is the position in the
    /// snapshot in which the sequence was found.
    pub fn last(&self, found: &Found<Sequence>, stored: u64) -> u64 {
        last_of(&lock(&self.last), found, stored)
    }

    /// Takes the next position. Returns `None` if the sequence has ended.
    fn take(&self, found: &Found<Sequence>, stored: u64) -> Option<u64> {
        let mut last = lock(&self.last);
        let position = last_of(&last, found, stored) + 1;
        found.record.number(position)?;
        match last.get_mut(&found.key[..]) {
            // The sequence was altered after this snapshot, so the plan will be rejected.
            Some((version, _)) if *version > found.version => {}
            Some(known) => *known = (found.version, position),
            None => {
                last.insert(found.key.to_vec(), (found.version, position));
            }
        }
        Some(position)
    }
}

fn last_of(last: &BTreeMap<Vec<u8>, (Version, u64)>, found: &Found<Sequence>, stored: u64) -> u64 {
    match last.get(&found.key[..]) {
        Some((version, position)) if *version == found.version => stored.max(*position),
        _ => stored,
    }
}

/// The numbers that one client session takes from sequences. A session runs one statement at a
/// time.
#[derive(Default)]
pub struct SequenceSession {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Option<Running>,
    known: Known,
    spare: Spare,
    failure: Option<storage::Error>,
}

/// The numbers that `currval` and `lastval` return.
#[derive(Default)]
struct Known {
    /// The last number of each sequence. The sequence that was used last is the last one.
    numbers: Vec<TakenNumber>,
    /// True if the numbers have changed since the last call of
    /// [`SequenceSession::take_numbers`].
    have_changed: bool,
}

impl Known {
    /// Returns the last number of a sequence.
    fn of(&self, found: &Found<Sequence>) -> Option<i64> {
        let mut numbers = self.numbers.iter().rev();
        let known = numbers.find(|known| is_of(known, found));
        known.map(|known| known.number)
    }

    /// Remembers the last number of a sequence. `is_latest` is true if `lastval` returns it from
    /// now on.
    fn set(&mut self, found: &Found<Sequence>, number: i64, is_latest: bool) {
        self.have_changed = true;
        // Most statements use only one sequence.
        if let Some(last) = self.numbers.last_mut()
            && last.is_latest
            && is_of(last, found)
        {
            last.number = number;
            return;
        }
        let at = self.numbers.iter().position(|known| is_of(known, found));
        let was_latest = at.is_some_and(|at| self.numbers.remove(at).is_latest);
        if is_latest {
            for known in &mut self.numbers {
                known.is_latest = false;
            }
        }
        if self.numbers.len() >= SESSION_SEQUENCES_MAX {
            self.numbers.remove(0);
        }
        self.numbers.push(TakenNumber {
            sequence: Bytes::copy_from_slice(&first_key(found)),
            created_at: found.record.created_at,
            number,
            is_latest: is_latest || was_latest,
        });
    }
}

/// Returns true if the number was taken from this sequence.
fn is_of(known: &TakenNumber, found: &Found<Sequence>) -> bool {
    known.created_at == found.record.created_at && *known.sequence == *first_key(found)
}

/// Returns the key that the record of a sequence had when it was created.
fn first_key(found: &Found<Sequence>) -> Cow<'_, [u8]> {
    match &found.record.first_name {
        Some((namespace, name)) => Cow::Owned(keys::sequence(*namespace, name).into()),
        None => Cow::Borrowed(&found.key),
    }
}

/// Positions that an interrupted attempt to run the statement has taken, and that its next attempt
/// uses, with the version of the sequence's record.
type Spare = BTreeMap<Bytes, (Version, VecDeque<u64>)>;

/// The running statement.
struct Running {
    read: Arc<dyn Snapshot>,
    counters: Arc<SequenceCounters>,
    writes: bool,
    /// The namespace with the temporary sequences of the client's session.
    temporary: Option<String>,
    /// For each name in the statement, the path of its last search, and its index in `used`.
    names: BTreeMap<String, (Vec<String>, usize)>,
    used: Vec<Used>,
    /// True if `lastval` has been called.
    is_latest_read: bool,
    /// True if that was earlier than in PostgreSQL, for example for several rows at once.
    is_latest_read_early: bool,
    spare: Spare,
}

/// A sequence that the running statement uses.
struct Used {
    found: Found<Sequence>,
    /// The record after `setval`.
    replaced: Option<Sequence>,
    /// The last position that is stored, or that the statement took after `setval`.
    last: u64,
    /// The positions that the statement has taken, in order.
    taken: Vec<u64>,
    spare: VecDeque<u64>,
    /// True if `currval` or `lastval` has returned its number.
    is_read: bool,
    /// True if they have returned it earlier than PostgreSQL would, for example for several rows at
    /// once. The statement must then not take another number.
    is_read_early: bool,
}

/// The effect of a statement on one sequence.
#[derive(Debug)]
pub struct SequenceUse {
    /// The sequence.
    pub found: Found<Sequence>,
    /// The new record, if `setval` was called. Its positions start again at 1.
    pub replaced: Option<Sequence>,
    /// The last position that the statement has taken, if any.
    pub position: Option<u64>,
}

impl SequenceSession {
    /// Adds the numbers that earlier requests of the client's session have taken. Has no effect if
    /// this session knows some already, because those are newer.
    pub fn remember(&self, numbers: &[TakenNumber]) {
        let mut state = lock(&self.state);
        if state.known.numbers.is_empty() {
            state.known.numbers = numbers.to_vec();
        }
    }

    /// Returns all numbers that later requests of the client's session have to know. Returns none
    /// if they have not changed since the last call.
    pub fn take_numbers(&self) -> Vec<TakenNumber> {
        let mut state = lock(&self.state);
        match std::mem::take(&mut state.known.have_changed) {
            true => state.known.numbers.clone(),
            false => Vec::new(),
        }
    }

    /// Begins a statement, which looks up sequences in `read`. It can take numbers only if `writes`
    /// is true. `temporary` is the namespace with the temporary sequences of the client's session.
    pub fn begin(
        &self,
        read: &Arc<dyn Snapshot>,
        counters: &Arc<SequenceCounters>,
        writes: bool,
        temporary: Option<&str>,
    ) {
        let mut state = lock(&self.state);
        let spare = std::mem::take(&mut state.spare);
        state.running = Some(Running {
            read: Arc::clone(read),
            counters: Arc::clone(counters),
            writes,
            temporary: temporary.map(str::to_owned),
            names: BTreeMap::new(),
            used: Vec::new(),
            is_latest_read: false,
            is_latest_read_early: false,
            spare,
        });
    }

    /// Prepares to run an interrupted statement again from the start, on the same snapshot. It will
    /// take the same numbers.
    pub fn restart(&self) {
        let mut state = lock(&self.state);
        let used = state.running.take().map(|running| running.used);
        let spare = used.into_iter().flatten().map(|used| {
            let Found { key, version, .. } = used.found;
            (key, (version, used.taken.into()))
        });
        state.spare = spare.collect();
    }

    /// Ends the statement. Returns the sequences that it has changed.
    pub fn finish(&self) -> Vec<SequenceUse> {
        let running = lock(&self.state).running.take();
        let used = running.into_iter().flat_map(|running| running.used);
        used.map(|used| SequenceUse {
            found: used.found,
            replaced: used.replaced,
            position: used.taken.into_iter().max(),
        })
        .filter(|used| used.replaced.is_some() || used.position.is_some())
        .collect()
    }

    /// Records that the calls of `currval` and `lastval` so far ran earlier than they would in
    /// PostgreSQL. Taking a number that would have changed their result is then an error.
    pub fn mark_reads_as_early(&self) {
        if let Some(running) = &mut lock(&self.state).running {
            running.is_latest_read_early |= running.is_latest_read;
            for used in &mut running.used {
                used.is_read_early |= used.is_read;
            }
        }
    }

    /// Returns the storage error that has ended the statement, if there is one.
    pub fn take_failure(&self) -> Option<storage::Error> {
        lock(&self.state).failure.take()
    }

    /// The function `nextval`. `name` is its argument, and `path` contains the namespaces in which
    /// a name without one is looked up.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`; `SQL_EXECUTION_ERROR` if the sequence has ended or the statement only
    /// reads.
    pub fn next(&self, name: &str, path: &[String]) -> Result<i64> {
        self.call(Some("nextval"), |running, known| {
            let at = running.find(name, path)?;
            let used = &mut running.used[at];
            if used.is_read_early || running.is_latest_read_early {
                return Err(out_of_order().into());
            }
            let number = used
                .next(&running.counters)
                .ok_or_else(|| ended(used.record()))?;
            known.set(&used.found, number, true);
            Ok(number)
        })
    }

    /// The function `setval`. If `is_called` is false, `number` is the next number that `nextval`
    /// returns. Otherwise it is the last one that was returned.
    ///
    /// # Errors
    /// The errors of [`SequenceSession::next`]; `SQL_EXECUTION_ERROR` if the number is out of
    /// bounds.
    pub fn set(&self, name: &str, path: &[String], number: i64, is_called: bool) -> Result<i64> {
        self.call(Some("setval"), |running, known| {
            let at = running.find(name, path)?;
            let used = &mut running.used[at];
            if used.is_read_early {
                return Err(out_of_order().into());
            }
            used.set(number, is_called)?;
            if is_called {
                known.set(&used.found, number, false);
            }
            Ok(number)
        })
    }

    /// The function `currval`. `rows` is the number of rows for which it is evaluated at once.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`; `SQL_EXECUTION_ERROR` if the session has not used the sequence;
    /// `INVALID_SQL` if PostgreSQL could return another number for each of the rows.
    pub fn current(&self, name: &str, path: &[String], rows: usize) -> Result<i64> {
        self.call(None, |running, known| {
            let at = running.find(name, path)?;
            running.used[at].record_read(rows)?;
            let found = &running.used[at].found;
            Ok(known.of(found).ok_or_else(|| {
                let name = &found.record.name;
                SqlState::WrongState.failed(format!(
                    "currval of sequence \"{name}\" is not yet defined in this session"
                ))
            })?)
        })
    }

    /// The function `lastval`. `rows` is the same as for [`SequenceSession::current`].
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the session has not taken a number, or if its sequence was dropped.
    pub fn latest(&self, rows: usize) -> Result<i64> {
        self.call(None, |running, known| {
            running.is_latest_read = true;
            running.is_latest_read_early |= rows > 1;
            let latest = known.numbers.iter().find(|known| known.is_latest);
            for used in &mut running.used {
                if latest.is_some_and(|latest| is_of(latest, &used.found)) {
                    used.record_read(rows)?;
                }
            }
            match latest {
                Some(latest) if running.has_sequence_of(latest)? => Ok(latest.number),
                _ => Err(SqlState::WrongState
                    .failed("lastval is not yet defined in this session")
                    .into()),
            }
        })
    }

    /// Runs an SQL function of the current statement. `changes` is the name of the function if it
    /// changes sequences.
    fn call<T>(
        &self,
        changes: Option<&str>,
        run: impl FnOnce(&mut Running, &mut Known) -> Result<T, Failure>,
    ) -> Result<T> {
        let mut state = lock(&self.state);
        let State {
            running,
            known,
            failure,
            ..
        } = &mut *state;
        let running = running.as_mut();
        let Some(running) = running.filter(|running| running.writes || changes.is_none()) else {
            let function = changes.unwrap_or("currval");
            let message = format!("cannot execute {function}() in a read-only transaction");
            return Err(SqlState::ReadOnlyTransaction.failed(message));
        };
        run(running, known).map_err(|error| match error {
            Failure::Refused(error) => error,
            Failure::Storage(error) => {
                let refused = Error::new(ErrorCode::InternalError, error.to_string());
                *failure = Some(error);
                refused
            }
        })
    }
}

impl std::fmt::Debug for SequenceSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SequenceSession")
    }
}

impl Running {
    /// Returns the index of a sequence in `used`.
    fn find(&mut self, name: &str, path: &[String]) -> Result<usize, Failure> {
        // A trigger has another path than its statement.
        if let Some((_, at)) = self.names.get(name).filter(|(of, _)| of == path) {
            return Ok(*at);
        }
        let found = self.look_up(name, path)?;
        let known = self
            .used
            .iter()
            .position(|used| used.found.key == found.key);
        let at = match known {
            Some(at) => at,
            None => {
                let spare = self.spare.remove(&found.key[..]);
                let spare = spare.filter(|(version, _)| *version == found.version);
                self.used.push(Used {
                    last: sequence_position(&*self.read, &found.record)?,
                    found,
                    replaced: None,
                    taken: Vec::new(),
                    spare: spare.map(|(_, positions)| positions).unwrap_or_default(),
                    is_read: false,
                    is_read_early: false,
                });
                self.used.len() - 1
            }
        };
        self.names.insert(name.to_owned(), (path.to_vec(), at));
        Ok(at)
    }

    /// Returns true if the sequence from which a number was taken still exists.
    fn has_sequence_of(&self, number: &TakenNumber) -> Result<bool, Failure> {
        let (catalog, read) = (&self.counters.catalog, &*self.read);
        let found = catalog.sequence_at(read, number.sequence.to_vec())?;
        if found.is_some_and(|found| is_of(number, &found)) {
            return Ok(true);
        }
        // A renamed sequence has another key.
        let all = catalog.all_sequences(read)?;
        work::step(all.len())?;
        Ok(all.iter().any(|found| is_of(number, found)))
    }

    fn look_up(&self, text: &str, path: &[String]) -> Result<Found<Sequence>, Failure> {
        let missing = |hint: &str| {
            let message = format!("relation \"{text}\" does not exist{hint}");
            Error::new(ErrorCode::TableNotFound, message)
        };
        let (namespace, name) = split_name(text).ok_or_else(|| {
            let message = format!("invalid name syntax: \"{text}\"");
            Error::new(ErrorCode::InvalidSql, message)
        })?;
        let (namespace, own) = (namespace.as_deref(), self.temporary.as_deref());
        let current = path.iter().map(String::as_str);
        for namespace in temporary::search_path(namespace, current, own)? {
            let catalog = &self.counters.catalog;
            if let Some(found) = catalog.sequence(&*self.read, namespace, &name)? {
                return Ok(found);
            }
        }
        Err(match namespace.is_none() && path.is_empty() {
            true => missing(": no namespace is selected; write namespace.sequence"),
            false => missing(""),
        }
        .into())
    }
}

impl Used {
    fn record(&self) -> &Sequence {
        self.replaced.as_ref().unwrap_or(&self.found.record)
    }

    /// Records that the last number is read for this many rows at once.
    ///
    /// PostgreSQL evaluates one row after the other, and Duet one column after the other. The
    /// results differ if the statement takes numbers between the rows.
    fn record_read(&mut self, rows: usize) -> Result<()> {
        if rows > 1 && self.taken.len() > 1 {
            return Err(out_of_order());
        }
        self.is_read = true;
        self.is_read_early |= rows > 1;
        Ok(())
    }

    /// Takes the next number. Returns `None` if the sequence has ended.
    fn next(&mut self, counters: &SequenceCounters) -> Option<i64> {
        // No other statement can take numbers from a record that this transaction wrote.
        let is_own = self.replaced.is_some() || self.found.version.index == PROVISIONAL_INDEX;
        let position = match self.spare.pop_front() {
            Some(position) => position,
            None if is_own => self.last + 1,
            None => counters.take(&self.found, self.last)?,
        };
        let number = self.record().number(position)?;
        if is_own {
            self.last = position;
        }
        self.taken.push(position);
        Some(number)
    }

    fn set(&mut self, number: i64, is_called: bool) -> Result<()> {
        let record = self.record();
        if !(record.min..=record.max).contains(&number) {
            return Err(failed(format!(
                "setval: value {number} is out of bounds for sequence \"{}\" ({}..{})",
                record.name, record.min, record.max
            )));
        }
        self.replaced = Some(Sequence {
            last: number,
            is_called,
            ..record.clone()
        });
        self.last = 0;
        self.taken.clear();
        self.spare.clear();
        Ok(())
    }
}

fn out_of_order() -> Error {
    let message = "not supported: currval or lastval for several rows or in a subquery, if the \
                   statement also takes numbers; call nextval in a subquery and use its column";
    SqlState::Unsupported.invalid(message)
}

/// Returns the error for a sequence that has no more numbers.
pub fn ended(record: &Sequence) -> Error {
    let (which, bound) = match record.increment > 0 {
        true => ("maximum", record.max),
        false => ("minimum", record.min),
    };
    failed(format!(
        "nextval: reached {which} value of sequence \"{}\" ({bound})",
        record.name
    ))
}

/// Splits the argument of `nextval`, which is `name` or `namespace.name`. Parts without double
/// quotes fold to lower case. Returns `None` for other texts.
pub fn split_name(text: &str) -> Option<(Option<String>, String)> {
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        let (part, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_part(quoted)?,
            None => {
                let (part, after) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
                (part.trim().to_ascii_lowercase(), after)
            }
        };
        parts.push(part);
        match after.strip_prefix('.') {
            Some(next) => rest = next,
            None if after.is_empty() => break,
            None => return None,
        }
    }
    let name = parts.pop().filter(|name| !name.is_empty())?;
    let namespace = parts.pop();
    parts.is_empty().then_some((namespace, name))
}

/// Returns the name up to the closing quote, and the text after it. A quote within the name is
/// written twice.
fn quoted_part(text: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut rest = text;
    loop {
        let (part, after) = rest.split_once('"')?;
        name.push_str(part);
        match after.strip_prefix('"') {
            Some(next) => {
                name.push('"');
                rest = next;
            }
            None => return Some((name, after)),
        }
    }
}

fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

/// Ignores a poisoned lock. The state is consistent after every step, even if another thread has
/// panicked.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use sql_syntax::names::full_name;

    use super::*;

    #[test]
    fn names_are_split_and_joined() {
        let split = |text| {
            split_name(text).map(|(namespace, name)| match namespace {
                Some(namespace) => format!("{namespace}|{name}"),
                None => name,
            })
        };
        assert_eq!(split("S").as_deref(), Some("s"));
        assert_eq!(split(" Demo.S ").as_deref(), Some("demo|s"));
        assert_eq!(
            split("demo.\"My \"\"seq\"\".x\"").as_deref(),
            Some("demo|My \"seq\".x")
        );
        for wrong in ["", "a.", "a.b.c", "\"a", "\"a\"b"] {
            assert_eq!(split(wrong), None, "{wrong}");
        }
        for name in ["s", "My seq", "a\"b", "a.b", "é"] {
            let text = full_name("demo", name);
            assert_eq!(split_name(&text), Some((Some("demo".into()), name.into())));
        }
        assert_eq!(full_name("demo", "t_id_seq"), "demo.t_id_seq");
    }
}
