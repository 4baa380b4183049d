//! Plans the leader's changes of the records about buckets. These functions only read the state.

use prost::Message;
use storage::check::{under, versioned, violation};
use storage::file_copies::{self as copies, Deleted, FileCopy, Garbage, Inherited, WALKED};
use storage::keys::{Kind, catalog as keys, meta};
use storage::{Direction, KeyRange, Read, Result, Scan};
use types::command::{Envelope, Expectation};
use types::file::{FileId, FileRecord, UploadPeriod};
use types::files_to::{FilesTo, HOME, PlaceNumber};
use types::ids::{LogIndex, Version, WallTimeUs};

use super::{PROBE_PREFIX, SIGN, copy_of};
use crate::files::index::Edit;
use crate::files::repair::{file_of, load, record};
use crate::limits::{
    BUCKET_DELETE_AGAIN_MS, BUCKET_STEP_BYTES, BUCKET_STEP_FILES, BUCKET_WALK_FILES,
};

/// The work of one step.
pub(super) struct Page<T> {
    pub items: Vec<T>,
    /// The key at which the next step begins, or `None` at the end.
    pub next: Option<Vec<u8>>,
    /// The setting in the state that was read, and its version.
    pub setting: FilesTo,
    pub version: Version,
}

impl<T> Page<T> {
    fn new(state: &dyn Read) -> Result<Page<T>> {
        let (version, setting) = copies::setting(state)?;
        Ok(Page {
            items: Vec::new(),
            next: None,
            setting,
            version,
        })
    }
}

/// A file that waits for its move.
pub(super) struct Move {
    pub copy: FileCopy,
    pub record: FileRecord,
    /// The number of its first chunks that are known to be at the destination.
    pub arrived: usize,
}

impl Move {
    pub fn has_arrived(&self) -> bool {
        self.arrived == self.record.chunk_names().count()
    }
}

fn scan(state: &dyn Read, kind: Kind, start: Vec<u8>) -> Scan<'_> {
    let end = KeyRange::prefix(&kind.prefix()).end;
    state.scan(
        &KeyRange {
            start: start.into(),
            end,
        },
        Direction::Forward,
    )
}

impl Edit {
    fn expect(&mut self, state: &dyn Read, key: Vec<u8>) -> Result<()> {
        self.expectations.push(unchanged(state, key)?);
        Ok(())
    }

    fn replace(&mut self, state: &dyn Read, key: Vec<u8>, after: Option<Vec<u8>>) -> Result<()> {
        self.set(key.clone(), after, unchanged(state, key)?);
        Ok(())
    }

    /// Lists the objects of a copy for deletion.
    fn discard(&mut self, copy: Option<FileCopy>, file: &FileRecord) {
        if let Some(copy) = copy.filter(|copy| copy.place != HOME) {
            self.change(copy.garbage_key(), Some(Garbage::value(file)));
        }
    }

    fn if_changed(self) -> Option<Envelope> {
        (!self.changes.is_empty()).then(|| self.into_envelope())
    }
}

fn unchanged(state: &dyn Read, key: Vec<u8>) -> Result<Expectation> {
    Ok(match state.get(&key)? {
        Some(stored) => Expectation::version(key, versioned(&stored)?.0),
        None => Expectation::absent(key),
    })
}

/// Gives the next files the moves that a new setting requires. Returns `None` after the last one.
pub(crate) fn walk(state: &dyn Read) -> Result<Option<Envelope>> {
    let from = copies::walk(state)?;
    if from == WALKED {
        return Ok(None);
    }
    let (version, FilesTo { current, .. }) = copies::setting(state)?;
    let (mut edit, mut files) = (Edit::default(), scan(state, Kind::File, from));
    edit.expect(state, meta::files_to().into())?;
    for pair in files.by_ref().take(BUCKET_WALK_FILES) {
        let (key, stored) = pair?;
        let file = file_of(&key)?;
        let place = copies::complete(state, file)?.map_or(HOME, |copy| copy.place);
        let moving = copies::moving(state, file)?;
        if moving.map_or(place, |copy| copy.place) != current {
            let after = (place != current).then(|| current.to_be_bytes().to_vec());
            edit.replace(state, keys::file_move(file).into(), after)?;
            edit.discard(moving, &record(&key, &stored)?.1);
            edit.expect(state, keys::file_copy(file).into())?;
            edit.expectations.push(Expectation::exists(key));
        }
    }
    let next = files.next().transpose()?;
    let next = next.map_or(WALKED.to_vec(), |(key, _)| key);
    let position = [&version.to_bytes()[..], &next].concat();
    edit.replace(state, meta::walked_files().into(), Some(position))?;
    Ok(edit.if_changed())
}

/// Returns the next moves to the current place. A file stays on the disks until the log is
/// `archived` up to its record, so that an outage of the bucket does not stop the archive.
pub(super) fn moves(
    state: &dyn Read,
    from: Vec<u8>,
    archived: Option<LogIndex>,
) -> Result<Page<Move>> {
    let (mut page, mut bytes) = (Page::new(state)?, 0);
    for (count, pair) in scan(state, Kind::FileMove, from).enumerate() {
        let (key, stored) = pair?;
        if count == BUCKET_STEP_FILES || bytes >= BUCKET_STEP_BYTES {
            page.next = Some(key);
            break;
        }
        let copy = FileCopy::of_move(&key, &stored)?;
        if copy.place == page.setting.current {
            let key = keys::file(copy.file);
            let missing = || violation(format!("the file {} of a move is missing", copy.file));
            let (version, record) = record(&key, &state.get(&key)?.ok_or_else(missing)?)?;
            let waits = copy.place != HOME && archived.is_some_and(|last| last < version.index);
            if waits || record.lost {
                continue;
            }
            bytes += record.size;
            page.items.push(Move {
                copy,
                record,
                arrived: 0,
            });
        }
    }
    Ok(page)
}

/// Ends the moves whose chunks have arrived. `state` is newer than the page.
pub(super) fn finish(state: &dyn Read, page: &Page<Move>) -> Result<Option<Envelope>> {
    let mut edit = Edit::default();
    // Under another setting, even a brief one, nodes may have evicted the chunks that came home.
    let is_current = copies::setting(state)?.0 == page.version;
    edit.expect(state, meta::files_to().into())?;
    for moved in &page.items {
        let (copy, file) = (moved.copy, moved.copy.file);
        if !copies::is_live(state, copy)? {
            // Its objects may have been deleted before the last one was written.
            edit.discard(Some(copy), &moved.record);
        } else if is_current && moved.has_arrived() && copies::moving(state, file)? == Some(copy) {
            let after = (copy.place != HOME).then(|| copy.to_bytes());
            edit.replace(state, keys::file_move(file).into(), None)?;
            edit.replace(state, keys::file_copy(file).into(), after)?;
            edit.discard(copies::complete(state, file)?, &moved.record);
        }
    }
    Ok(edit.if_changed())
}

/// The log indexes up to which nobody needs the garbage.
#[derive(Clone, Copy)]
pub(super) struct Unheld {
    /// For files that are removed. Only backups need these.
    pub removed: LogIndex,
    /// For files that have moved. A member that is behind knows only their earlier copies, and the
    /// cluster may have to be recovered from it.
    pub moved: LogIndex,
}

/// Returns the next garbage that nobody needs.
pub(super) fn garbage(state: &dyn Read, from: Vec<u8>, until: Unheld) -> Result<Page<Garbage>> {
    let (mut page, mut records) = (Page::new(state)?, scan(state, Kind::FileGarbage, from));
    let inherited = Inherited::of(state)?;
    for pair in records.by_ref().take(BUCKET_STEP_FILES) {
        let (key, stored) = pair?;
        let garbage = Garbage::of(&key, &stored)?;
        let last = match state.get(&keys::file(garbage.copy.file))? {
            Some(_) => until.moved,
            None => until.removed,
        };
        if garbage.version.index <= last && !inherited.contains(garbage.copy) {
            page.items.push(garbage);
        }
    }
    page.next = records.next().transpose()?.map(|(key, _)| key);
    Ok(page)
}

/// Returns the number of copies that are garbage, and of those among them that are [`Inherited`].
pub(super) fn count_garbage(state: &dyn Read) -> Result<(u64, u64)> {
    let (inherited, mut all, mut kept) = (Inherited::of(state)?, 0, 0);
    for pair in under(state, &Kind::FileGarbage.prefix()) {
        let (key, stored) = pair?;
        all += 1;
        kept += u64::from(inherited.contains(Garbage::of(&key, &stored)?.copy));
    }
    Ok((all, kept))
}

/// Records that garbage was deleted at `now`, unless it was listed again meanwhile.
pub(super) fn note_deleted(deleted: &[Garbage], now: WallTimeUs) -> Option<Envelope> {
    let mut edit = Edit::default();
    for garbage in deleted {
        let (key, value) = (
            garbage.copy.garbage_key(),
            Deleted::value(garbage.chunks, now),
        );
        edit.set(
            key.clone(),
            None,
            Expectation::version(key, garbage.version),
        );
        edit.change(garbage.copy.deleted_key(), Some(value));
    }
    edit.if_changed()
}

/// Returns the next deleted copies whose second deletion is due.
pub(super) fn due_again(state: &dyn Read, from: Vec<u8>, now: WallTimeUs) -> Result<Page<Garbage>> {
    let range = KeyRange {
        start: from.into(),
        ..KeyRange::prefix(&keys::deleted_copy(&[]))
    };
    let (mut page, mut records) = (Page::new(state)?, state.scan(&range, Direction::Forward));
    let inherited = Inherited::of(state)?;
    for pair in records.by_ref().take(BUCKET_STEP_FILES) {
        let (key, stored) = pair?;
        let Deleted { garbage, at } = Deleted::of(&key, &stored)?;
        // A clock that was far ahead must not keep a record for years.
        if now.abs_diff(at) / 1_000 >= BUCKET_DELETE_AGAIN_MS && !inherited.contains(garbage.copy) {
            page.items.push(garbage);
        }
    }
    page.next = records.next().transpose()?.map(|(key, _)| key);
    Ok(page)
}

/// Removes the records of [`due_again`], unless they were written again meanwhile.
pub(super) fn forget(deleted: &[Garbage]) -> Option<Envelope> {
    let mut edit = Edit::default();
    for Garbage { copy, version, .. } in deleted {
        let expected = Expectation::version(copy.deleted_key(), *version);
        edit.set(copy.deleted_key(), None, expected);
    }
    edit.if_changed()
}

/// The objects of a listing that neither a file nor its garbage explains.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Strays {
    /// Those that were written after their deletion.
    pub late: Vec<String>,
    /// Those without a record. A copy of this cluster may need them.
    pub unknown: Vec<String>,
}

/// Compares the names of some objects of a place with the records.
pub(super) fn strays(state: &dyn Read, place: PlaceNumber, names: Vec<String>) -> Result<Strays> {
    let (mut strays, inherited) = (Strays::default(), Inherited::of(state)?);
    for name in names {
        match copy_of(place, &name) {
            Some(copy) if copies::is_live(state, copy)? => {}
            Some(copy) if state.get(&copy.garbage_key())?.is_some() => {}
            Some(copy) if state.get(&copy.deleted_key())?.is_some() => {
                let is_own = !inherited.contains(copy);
                strays.late.extend(is_own.then_some(name));
            }
            None if name == SIGN || name.starts_with(PROBE_PREFIX) => {}
            _ => strays.unknown.push(name),
        }
    }
    Ok(strays)
}

/// Returns true if a file needs this copy, and is not known to be lost.
pub(super) fn is_needed(state: &dyn Read, copy: FileCopy) -> Result<bool> {
    Ok(copies::is_live(state, copy)? && load(state, copy.file)?.is_some_and(|(_, of)| !of.lost))
}

/// Returns the step that ends the search for lost files after the last founding. Returns `None` if
/// that search has ended, or if the cluster has not taken over the data of another one.
pub(super) fn end_of_search(state: &dyn Read) -> Result<Option<Envelope>> {
    let Some(founding) = raft::new_cluster::foundings(state)?.pop() else {
        return Ok(None);
    };
    let (key, mut edit) = (keys::counter(keys::COUNTER_SEARCHED_FILES), Edit::default());
    let (stored, value) = (state.get(&key)?, founding.to_be_bytes().to_vec());
    if stored.is_none_or(|stored| !stored.ends_with(&value)) {
        edit.change(key.into(), Some(value));
    }
    Ok(edit.if_changed())
}

/// Returns the next files that are marked as lost, or with `all` the next files.
pub(super) fn suspects(state: &dyn Read, from: Vec<u8>, all: bool) -> Result<Page<FileId>> {
    let (mut page, mut files) = (Page::new(state)?, scan(state, Kind::File, from));
    for pair in files.by_ref().take(BUCKET_WALK_FILES) {
        let (key, stored) = pair?;
        if all || record(&key, &stored)?.1.lost {
            page.items.push(file_of(&key)?);
        }
    }
    page.next = files.next().transpose()?.map(|(key, _)| key);
    Ok(page)
}

/// A file that may be lost, as one state describes it.
pub(super) struct Suspect {
    pub record: FileRecord,
    /// Its complete copy in a bucket.
    pub copy: Option<FileCopy>,
    pub setting: FilesTo,
    /// Adds the mark `lost`, or removes it if the file has it. It has no effect once the file has
    /// moved or was removed, which also explains missing chunks.
    pub toggle: Envelope,
}

/// Describes a file, if it exists.
pub(super) fn suspect(state: &dyn Read, file: FileId) -> Result<Option<Suspect>> {
    let Some((version, record)) = load(state, file)? else {
        return Ok(None);
    };
    let toggled = FileRecord {
        lost: !record.lost,
        original_index: record.original_index.or(Some(version.index)),
        ..record.clone()
    };
    let mut edit = Edit::default();
    edit.replace(
        state,
        keys::file(file).into(),
        Some(toggled.encode_to_vec()),
    )?;
    edit.expect(state, keys::file_copy(file).into())?;
    Ok(Some(Suspect {
        record,
        copy: copies::complete(state, file)?,
        setting: copies::setting(state)?.1,
        toggle: edit.into_envelope(),
    }))
}

/// Returns true if a node may move the chunks of this file to its cache.
pub(in crate::files) fn may_release(state: &dyn Read, file: FileId) -> Result<bool> {
    Ok(copies::complete(state, file)?.is_some() && copies::setting(state)?.1.current != HOME)
}

/// Tells a node whether old files can enter or leave the bucket after a state.
#[derive(Clone, Copy, Default)]
pub(in crate::files) struct Motion {
    setting: Version,
    is_homeward: bool,
    /// No file of an earlier period moves under this setting. `None` if no file waits.
    from: Option<UploadPeriod>,
}

impl Motion {
    pub fn of(state: &dyn Read) -> Result<Motion> {
        let (version, setting) = copies::setting(state)?;
        let from = match under(state, &Kind::FileMove.prefix()).next().transpose()? {
            _ if copies::walk(state)? != WALKED => Some(0),
            Some((key, stored)) => Some(FileCopy::of_move(&key, &stored)?.file.period),
            None => None,
        };
        Ok(Motion {
            setting: version,
            is_homeward: setting.current == HOME,
            from,
        })
    }

    /// Returns the first period whose files may have moved between this state and a later one.
    /// Files that were created meanwhile do not count.
    pub fn moved_from(self, later: Motion) -> Option<UploadPeriod> {
        (self.setting != later.setting).then_some(0).or(self.from)
    }

    /// The same for files that have come home.
    pub fn returned_from(self, later: Motion) -> Option<UploadPeriod> {
        let may_return = self.is_homeward || self.setting != later.setting;
        self.moved_from(later).filter(|_| may_return)
    }
}
