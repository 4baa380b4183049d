//! Files that a request contains, and the periods in which uploads are valid.
//!
//! The chunks of an upload are on the disks of the nodes before the state contains the file. A node
//! may remove unknown chunks only when no later log entry can refer to them. Every upload therefore
//! begins in a numbered period, and the first row that refers to its file expects that this period
//! is still open. When a node has applied the end of the period, it removes the chunks of files
//! that the state does not contain.
//!
//! Two periods are open at any time. At regular intervals, the leader begins a new period, which
//! ends the older one of the two. The state has one counter for periods with even numbers and one
//! for those with odd numbers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use storage::Read;
use storage::keys::catalog as keys;
use types::command::{Change, Expectation};
use types::file::{FileId, FileRecord, UploadPeriod};
use types::ids::Version;

use crate::catalog::{corrupt, unchanged, versioned};

/// The files that a request contains. A statement refers to them as `FILE('name')`.
#[derive(Debug, Default)]
pub struct Uploads {
    /// The files by their names in the statement. Their records do not belong to a table yet.
    files: BTreeMap<String, (FileId, FileRecord)>,
    /// The cells that refer to the files.
    cells: BTreeSet<String>,
}

impl Uploads {
    /// Creates the files of a request. The keys are their names in the statement.
    pub fn new(files: BTreeMap<String, (FileId, FileRecord)>) -> Uploads {
        let cell = |(id, record): &(FileId, FileRecord)| record.reference(*id).to_json();
        Uploads {
            cells: files.values().map(cell).collect(),
            files,
        }
    }

    /// Returns the names of the files in the statement.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Returns the cell that refers to the file with this name.
    pub fn cell(&self, name: &str) -> Option<String> {
        let (id, record) = self.files.get(name)?;
        Some(record.reference(*id).to_json())
    }

    /// Returns true if the text is a cell that refers to one of the files.
    pub fn has_cell(&self, text: &str) -> bool {
        self.cells.contains(text)
    }

    /// Returns bytes that depend only on the names and the contents of the files. They are the same
    /// if a client repeats its request, although the files then have other ids.
    pub fn content(&self) -> Vec<u8> {
        let mut content = Vec::new();
        for (part, (_, file)) in &self.files {
            for field in [
                part.as_bytes(),
                file.name.as_bytes(),
                file.mime.as_bytes(),
                &file.sha256,
            ] {
                content.extend_from_slice(&(field.len() as u64).to_be_bytes());
                content.extend_from_slice(field);
            }
        }
        content
    }

    /// Returns the file with this id.
    pub fn record(&self, id: FileId) -> Option<&FileRecord> {
        let mut files = self.files.values();
        files.find(|(own, _)| *own == id).map(|(_, record)| record)
    }
}

/// Returns the period in which uploads begin now.
pub fn current_period(read: &dyn Read) -> storage::Result<UploadPeriod> {
    Ok(last(read, 0)?.1.max(last(read, 1)?.1))
}

/// Returns the first upload period that has not ended. Earlier periods get no new files.
pub fn first_open(read: &dyn Read) -> storage::Result<UploadPeriod> {
    Ok(last(read, 0)?.1.min(last(read, 1)?.1))
}

/// Returns the expectation that a period is still open when the plan is applied. Returns `None` if
/// it has ended.
pub fn expect_open(read: &dyn Read, period: UploadPeriod) -> storage::Result<Option<Expectation>> {
    let (version, last) = last(read, period)?;
    Ok((last == period).then(|| expect_same(period, version)))
}

/// Returns the change that begins the next period, and the expectation that it is the next one.
pub fn begin_next(read: &dyn Read) -> storage::Result<(Expectation, Change)> {
    let next = current_period(read)?.saturating_add(1);
    let (version, _) = last(read, next)?;
    let change = Change {
        key: keys::upload_period(next).into(),
        after: Some(Bytes::copy_from_slice(&u64::from(next).to_be_bytes())),
        event: None,
    };
    Ok((expect_same(next, version), change))
}

/// Returns the latest period with the same counter as `period`. If the counter has no value yet,
/// this is period 0 or 1.
fn last(read: &dyn Read, period: UploadPeriod) -> storage::Result<(Version, UploadPeriod)> {
    let key = keys::upload_period(period);
    let Some(stored) = read.get(&key)? else {
        return Ok((Version::default(), period % 2));
    };
    let (version, number) = versioned(&key, &stored)?;
    let number = number.first_chunk::<8>().map(|n| u64::from_be_bytes(*n));
    let number = number.and_then(|number| UploadPeriod::try_from(number).ok());
    let number = number.ok_or_else(|| corrupt(&key, "the value is not an upload period"))?;
    Ok((version, number))
}

/// Expects that the counter of `period` still has this version. The default version stands for a
/// counter without a value, because no value can have it.
fn expect_same(period: UploadPeriod, version: Version) -> Expectation {
    let key = keys::upload_period(period);
    let is_set = version != Version::default();
    let same = is_set.then(|| unchanged(&key, version)).flatten();
    same.unwrap_or_else(|| Expectation::absent(key))
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Durability, Engine, Op};

    use super::*;

    /// Applies the beginning of the next period as log entry `index`.
    fn begin(engine: &MemoryEngine, index: u64) {
        let (expectation, change) = begin_next(&*engine.snapshot()).unwrap();
        assert_eq!(expectation.key, change.key);
        let version = Version { index, ordinal: 0 };
        let value = [&version.to_bytes()[..], &change.after.unwrap()].concat();
        let put = Op::put(change.key.to_vec(), value);
        engine.write(&[put], Durability::Flushed).unwrap();
    }

    #[test]
    fn a_repeated_upload_has_the_same_content() {
        let upload = |number, sha256| {
            let id = FileId {
                period: 1,
                number: [number; 16],
            };
            let record = FileRecord {
                sha256: Bytes::from_static(sha256),
                ..FileRecord::default()
            };
            Uploads::new(BTreeMap::from([("a".to_owned(), (id, record))])).content()
        };
        assert_eq!(upload(1, b"same"), upload(2, b"same"));
        assert_ne!(upload(1, b"same"), upload(1, b"other"));
    }

    #[test]
    fn two_periods_are_open_at_any_time() {
        let engine = MemoryEngine::new();
        for current in 1..6 {
            let state = engine.snapshot();
            assert_eq!(current_period(&*state).unwrap(), current);
            let open = (0..9).filter(|period| expect_open(&*state, *period).unwrap().is_some());
            assert_eq!(open.collect::<Vec<_>>(), [current - 1, current]);
            assert_eq!(first_open(&*state).unwrap(), current - 1);
            begin(&engine, u64::from(current));
        }
    }

    #[test]
    fn the_end_of_a_period_breaks_the_expectation_of_its_uploads() {
        let engine = MemoryEngine::new();
        let of = |period| expect_open(&*engine.snapshot(), period).unwrap();
        let first = of(1);
        assert_eq!(first, Some(Expectation::absent(keys::upload_period(1))));
        begin(&engine, 5);
        assert_eq!(of(1), first, "the period after it has begun");
        let version = Version {
            index: 5,
            ordinal: 0,
        };
        let second = Expectation::version(keys::upload_period(2), version);
        assert_eq!(of(2), Some(second));
        begin(&engine, 6);
        assert_eq!(of(1), None);
    }
}
