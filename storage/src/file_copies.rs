//! The records of files in buckets (docs/adr/0084).
//!
//! A copy of a file is named by one record at a time, and never returns to an earlier one:
//!
//! 1. [`Kind::FileMove`]: the leader may write its objects.
//! 2. [`Kind::FileCopy`]: the objects are complete, so nodes need not keep the chunks.
//! 3. [`Kind::FileGarbage`]: the leader may delete the objects. This can also follow a move.
//! 4. [`Deleted`]: the leader deletes the objects again, because a late write can bring one back.

use types::file::{FileId, FileRecord};
use types::files_to::{FilesTo, HOME, PlaceNumber};
use types::ids::{LogIndex, Version, WallTimeUs};

use crate::check::{Fields, each, under, versioned, violation};
use crate::keys::{Kind, catalog, meta};
use crate::{Batch, Error, KeyRange, Read, Result, ensure};

/// The position of a complete [`walk`]. It sorts after all keys.
pub const WALKED: &[u8] = &[0xff];

/// The objects of one file in one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileCopy {
    /// The file.
    pub file: FileId,
    /// The place. Only a move can have [`HOME`], and then there are no objects.
    pub place: PlaceNumber,
    /// The log index at which the move was created. It is in the names of the objects.
    pub attempt: LogIndex,
}

impl FileCopy {
    /// Returns the value of its [`Kind::FileCopy`].
    pub fn to_bytes(self) -> Vec<u8> {
        [&self.place.to_be_bytes()[..], &self.attempt.to_be_bytes()].concat()
    }

    /// Returns the key of its [`Kind::FileGarbage`].
    pub fn garbage_key(self) -> Vec<u8> {
        catalog::of_file(Kind::FileGarbage, self.file, &self.to_bytes()).into()
    }

    /// Returns the key of its [`Deleted`].
    pub fn deleted_key(self) -> Vec<u8> {
        catalog::deleted_copy(&self.garbage_key()).into()
    }

    /// Decodes a record of [`Kind::FileMove`].
    pub fn of_move(key: &[u8], stored: &[u8]) -> Result<FileCopy> {
        let (version, place) = versioned(stored)?;
        Ok(FileCopy {
            file: split(Kind::FileMove, key)?.0,
            place: u32::from_be_bytes(fixed(place)?),
            attempt: version.index,
        })
    }

    fn from_bytes(file: FileId, bytes: &[u8]) -> Result<FileCopy> {
        let (place, attempt) = bytes.split_at(bytes.len().min(size_of::<PlaceNumber>()));
        Ok(FileCopy {
            file,
            place: u32::from_be_bytes(fixed(place)?),
            attempt: u64::from_be_bytes(fixed(attempt)?),
        })
    }
}

/// A copy whose objects are to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Garbage {
    /// The copy.
    pub copy: FileCopy,
    /// The number of its objects, if it was complete.
    pub chunks: u32,
    /// The version of the record.
    pub version: Version,
}

impl Garbage {
    /// Decodes a record of [`Kind::FileGarbage`].
    pub fn of(key: &[u8], stored: &[u8]) -> Result<Garbage> {
        let (file, copy) = split(Kind::FileGarbage, key)?;
        let (version, chunks) = versioned(stored)?;
        Ok(Garbage {
            copy: FileCopy::from_bytes(file, copy)?,
            chunks: u32::from_be_bytes(fixed(chunks)?),
            version,
        })
    }

    /// Returns the value of the record for a copy of this file.
    pub fn value(file: &FileRecord) -> Vec<u8> {
        (file.chunk_names().count() as u32).to_be_bytes().to_vec()
    }
}

/// A copy whose objects were deleted once. Its record is a counter, which earlier releases ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// The objects, and the version of this record.
    pub garbage: Garbage,
    /// The time of the deletion, rounded down to a minute.
    pub at: WallTimeUs,
}

impl Deleted {
    const MINUTE_US: i64 = 60_000_000;

    /// Decodes a record with the key [`FileCopy::deleted_key`].
    pub fn of(key: &[u8], stored: &[u8]) -> Result<Deleted> {
        let key = key
            .get(catalog::deleted_copy(&[]).len()..)
            .unwrap_or_default();
        let (garbage, minute) = stored.split_at(stored.len().saturating_sub(size_of::<u32>()));
        Ok(Deleted {
            garbage: Garbage::of(key, garbage)?,
            at: i64::from(u32::from_be_bytes(fixed(minute)?)) * Deleted::MINUTE_US,
        })
    }

    /// Returns the value of the record for this number of objects and the time of their deletion.
    pub fn value(chunks: u32, at: WallTimeUs) -> Vec<u8> {
        let minute = u32::try_from(at / Deleted::MINUTE_US).unwrap_or_default();
        [chunks.to_be_bytes(), minute.to_be_bytes()].concat()
    }
}

/// The copies that began before the last recovery, unless an operator has adopted them since. The
/// old cluster may still need their objects, so the leader deletes none of them.
#[derive(Clone, Copy, Debug)]
pub struct Inherited {
    /// The log index of the recovery, or 0 if nothing is inherited.
    before: LogIndex,
}

impl Inherited {
    /// Finds these copies in a state.
    pub fn of(read: &dyn Read) -> Result<Inherited> {
        let foundings = read.get(&meta::foundings())?.unwrap_or_default();
        let founded = foundings
            .last_chunk()
            .copied()
            .map_or(0, u64::from_be_bytes);
        let adopted = match read.get(&catalog::counter(catalog::COUNTER_ADOPTED_FILES))? {
            Some(stored) => versioned(&stored)?.0.index,
            None => 0,
        };
        let before = if adopted < founded { founded } else { 0 };
        Ok(Inherited { before })
    }

    /// Returns true if the copy is one of them.
    pub fn contains(self, copy: FileCopy) -> bool {
        copy.attempt < self.before
    }
}

fn split(kind: Kind, key: &[u8]) -> Result<(FileId, &[u8])> {
    catalog::split_of_file(kind, key).map_err(|error| violation(error.to_string()))
}

fn fixed<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    let wrong = |_| violation("a record about the copy of a file has a wrong length");
    bytes.try_into().map_err(wrong)
}

/// Returns the setting and its version. Both are their defaults if it was never set.
pub fn setting(read: &dyn Read) -> Result<(Version, FilesTo)> {
    let Some(stored) = read.get(&meta::files_to())? else {
        return Ok(Default::default());
    };
    let (version, bytes) = versioned(&stored)?;
    let setting = FilesTo::from_bytes(bytes).ok_or_else(|| violation("files_to is damaged"))?;
    Ok((version, setting))
}

/// Returns the key of the first file that the leader has not compared with the current setting.
pub fn walk(read: &dyn Read) -> Result<Vec<u8>> {
    let (version, setting) = setting(read)?;
    if setting.places.is_empty() {
        return Ok(WALKED.to_vec());
    }
    if let Some(stored) = read.get(&meta::walked_files())? {
        let (of_setting, next) = versioned(versioned(&stored)?.1)?;
        if of_setting == version {
            return Ok(next.to_vec());
        }
    }
    Ok(Kind::File.prefix().into())
}

/// Returns the complete copy of a file, if it is in a bucket.
pub fn complete(read: &dyn Read, file: FileId) -> Result<Option<FileCopy>> {
    let stored = read.get(&catalog::file_copy(file))?;
    (stored.map(|of| FileCopy::from_bytes(file, versioned(&of)?.1))).transpose()
}

/// Returns the move for which a file waits, if any.
pub fn moving(read: &dyn Read, file: FileId) -> Result<Option<FileCopy>> {
    let key = catalog::file_move(file);
    let stored = read.get(&key)?;
    stored.map(|of| FileCopy::of_move(&key, &of)).transpose()
}

/// Returns true if the copy is complete or may still become so.
pub fn is_live(read: &dyn Read, copy: FileCopy) -> Result<bool> {
    Ok(complete(read, copy.file)? == Some(copy) || moving(read, copy.file)? == Some(copy))
}

/// Returns the complete copy of a file, or else its garbage, which a running backup may need.
pub fn readable(read: &dyn Read, file: FileId) -> Result<Vec<FileCopy>> {
    if let Some(copy) = complete(read, file)? {
        return Ok(vec![copy]);
    }
    under(read, &catalog::of_file(Kind::FileGarbage, file, &[]))
        .map(|pair| pair.and_then(|(key, stored)| Ok(Garbage::of(&key, &stored)?.copy)))
        .collect()
}

/// Creates the move of a new file, and turns the copies of a removed file into garbage. Apply calls
/// this before it changes the file with this key.
pub fn follow(batch: &mut Batch, version: Version, key: &[u8], is_removed: bool) -> Result<()> {
    let (_, setting) = setting(batch)?;
    let (Ok(file), false) = (catalog::split_file(key), setting.places.is_empty()) else {
        return Ok(());
    };
    let value = |bytes: &[u8]| [&version.to_bytes()[..], bytes].concat();
    match (batch.get(key)?, is_removed) {
        (None, false) if setting.current != HOME => {
            let place = setting.current.to_be_bytes();
            batch.put(catalog::file_move(file), value(&place));
        }
        (Some(stored), true) => {
            // A malformed record must not stop apply. The listing of the bucket finds its objects.
            let record = FileRecord::from_bytes(versioned(&stored)?.1).unwrap_or_default();
            for (key, copy) in [
                (catalog::file_move(file), moving(batch, file)?),
                (catalog::file_copy(file), complete(batch, file)?),
            ] {
                let Some(copy) = copy else { continue };
                batch.delete(key);
                if copy.place != HOME {
                    batch.put(copy.garbage_key(), value(&Garbage::value(&record)));
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Removes the setting and all other records, for a restored state.
pub fn clear(batch: &mut Batch) {
    batch.delete(meta::files_to());
    batch.delete(meta::walked_files());
    batch.delete_range(KeyRange::prefix(&catalog::deleted_copy(&[])));
    for kind in [Kind::FileMove, Kind::FileCopy, Kind::FileGarbage] {
        batch.delete_range(KeyRange::prefix(&kind.prefix()));
    }
}

/// Returns the violations among these records.
pub fn violations(read: &dyn Read) -> Result<Vec<String>> {
    let (setting, walked) = match setting(read).and_then(|(_, of)| Ok((of, walk(read)?))) {
        // The rule of the damaged record reports it.
        Err(Error::Corrupt { .. }) => return Ok(Vec::new()),
        found => found?,
    };
    let has_place = |copy: FileCopy| setting.place(copy.place).is_some();
    let file_of = |key: &[u8]| -> Result<FileId> {
        let key = [&Kind::File.prefix()[..], Fields::of(key).rest()].concat();
        ensure!(read.get(&key)?.is_some(), "the file does not exist");
        Ok(split(Kind::File, &key)?.0)
    };
    let mut found = each(read, Kind::FileMove, |key, stored| {
        let from = complete(read, file_of(key)?)?.map_or(HOME, |copy| copy.place);
        let to = FileCopy::of_move(key, stored)?;
        ensure!(to.place == HOME || has_place(to), "the place is unknown");
        ensure!(to.place != from, "the file is in that place already");
        Ok(())
    })?;
    found.extend(each(read, Kind::FileCopy, |key, _| {
        let copy = complete(read, file_of(key)?)?;
        ensure!(copy.is_some_and(has_place), "the place is unknown");
        Ok(())
    })?);
    let unneeded = |copy: FileCopy| -> Result<()> {
        ensure!(has_place(copy), "the place is unknown");
        ensure!(!is_live(read, copy)?, "the file still needs this copy");
        Ok(())
    };
    found.extend(each(read, Kind::FileGarbage, |key, stored| {
        unneeded(Garbage::of(key, stored)?.copy)
    })?);
    let deleted = catalog::deleted_copy(&[]);
    found.extend(each(read, Kind::Counter, |key, stored| {
        match key.starts_with(&deleted) {
            true => unneeded(Deleted::of(key, stored)?.garbage.copy),
            false => Ok(()),
        }
    })?);
    found.extend(each(read, Kind::File, |key, _| {
        if let (Ok(file), true) = (catalog::split_file(key), *key < *walked) {
            let last = moving(read, file)?.or(complete(read, file)?);
            let follows = last.map_or(HOME, |copy| copy.place) == setting.current;
            ensure!(follows, "the file does not move to the place of files_to");
        }
        Ok(())
    })?);
    Ok(found)
}
