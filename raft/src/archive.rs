//! Archived log entries. A node reads its committed entries for an archive. A restore applies them
//! to the state of a backup, to reach a later point in time.

mod needs;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use raft_apply::limits::APPLY_MEMORY_MAX_BYTES;
use storage::keys::{Kind, meta};
use storage::{Batch, Durability, Engine, Error, parts};
use types::command::{
    Change, CommandKind, CompareDigest, Entry, Envelope, ExpectationKind, Staged,
};
use types::ids::{LogIndex, WallTimeUs};
use types::outcome::Outcome;

use crate::limits::APPLY_RUN_MAX_BYTES;

pub(crate) use self::needs::ArchiverNeeds;
use crate::applied::AppliedState;
use crate::apply::{self, ApplyFailure};
use crate::codec;
use crate::log_store::LogHandle;
use crate::state_machine::Digests;
use crate::type_config::{LogEntry, Payload, StoredMembership};

/// A committed entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedEntry {
    /// Log index of the entry.
    pub index: LogIndex,
    /// The entry as [`codec::encode`] returns it.
    pub record: Vec<u8>,
    /// Keys of the files that the entry may add.
    pub files: Vec<Bytes>,
}

/// Returns the first entries after index `after`, up to index `upto`, which must be committed.
/// Returns nothing if the first of these entries was purged. Blocks on the disk.
pub(crate) fn read(
    log: &LogHandle,
    after: LogIndex,
    upto: LogIndex,
) -> storage::Result<Vec<ArchivedEntry>> {
    let entries = log.entries(after + 1, upto + 1, APPLY_RUN_MAX_BYTES);
    let entries = entries.map_err(|error| Error::Io {
        operation: "read",
        message: format!("the log: {error}"),
    })?;
    entries.iter().map(archived).collect()
}

fn archived(entry: &LogEntry) -> storage::Result<ArchivedEntry> {
    let index = entry.log_id.index;
    let files = match &entry.payload {
        Payload::Normal(proposal) => {
            let decoded = proposal.decode();
            let decoded = decoded.map_err(|error| corrupt(index, &error))?;
            decoded.envelopes.iter().flat_map(added_files).collect()
        }
        Payload::Blank | Payload::Membership(_) => Vec::new(),
    };
    Ok(ArchivedEntry {
        index,
        record: codec::encode(entry),
        files,
    })
}

/// Leaves out the files whose records only change. The archive or its backup has their chunks,
/// which this node may have to read from a bucket.
fn added_files(envelope: &Envelope) -> Vec<Bytes> {
    let written = file_changes(envelope).filter(|change| change.after.is_some());
    let mut keys: BTreeSet<&Bytes> = written.map(|change| &change.key).collect();
    for expected in &envelope.expectations {
        if expected.kind() == ExpectationKind::Version {
            keys.remove(&expected.key);
        }
    }
    keys.into_iter().cloned().collect()
}

/// Returns the keys of the files that the entries of an archived part remove.
pub fn removed_files(part: &[u8]) -> storage::Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    for pair in parts::split(part) {
        let LogEntry { log_id, payload } = decode(pair?.1)?;
        if let Payload::Normal(proposal) = payload {
            let entry = proposal.decode();
            let entry = entry.map_err(|error| corrupt(log_id.index, &error))?;
            let changes = entry.envelopes.iter().flat_map(file_changes);
            let removed = changes.filter(|change| change.after.is_none());
            keys.extend(removed.map(|change| change.key.clone()));
        }
    }
    Ok(keys)
}

/// Decodes an [`ArchivedEntry::record`].
fn decode(record: &[u8]) -> storage::Result<LogEntry> {
    codec::decode(&Bytes::copy_from_slice(record)).map_err(|error| Error::Corrupt {
        what: format!("the archived log: {error}"),
    })
}

fn file_changes(envelope: &Envelope) -> impl Iterator<Item = &Change> {
    let writes = commands(envelope).filter_map(|command| match command {
        CommandKind::Write(write) => Some(&write.changes),
        _ => None,
    });
    let changes = writes.flatten();
    changes.filter(|change| Kind::of(&change.key) == Some(Kind::File))
}

fn commands(envelope: &Envelope) -> impl Iterator<Item = &CommandKind> {
    let commands = envelope.commands.iter();
    commands.filter_map(|command| command.kind.as_ref())
}

/// Applies entries to a state that is being restored or recovered.
pub struct Replay {
    engine: Arc<dyn Engine>,
    applied: AppliedState,
    until: WallTimeUs,
    digests: Digests,
    /// True while the state must equal that of the original cluster, so that digests can be
    /// compared.
    is_comparable: bool,
    /// The envelopes to leave out: the index of each entry, and the position in it.
    pub(crate) skipped: BTreeSet<(LogIndex, usize)>,
    /// The envelopes that were rejected after the first skipped one, with their entries.
    pub(crate) rejected: Vec<(LogIndex, String)>,
}

impl Replay {
    /// Creates a replay that continues the state in `engine`. Entries with a time after `until` are
    /// not applied.
    pub(crate) fn new(engine: Arc<dyn Engine>, until: WallTimeUs) -> storage::Result<Replay> {
        let applied = AppliedState::load(engine.snapshot().as_ref())?;
        Ok(Replay {
            engine,
            applied,
            until,
            digests: Digests::default(),
            is_comparable: true,
            skipped: BTreeSet::new(),
            rejected: Vec::new(),
        })
    }

    /// Index of the last entry in the state.
    pub fn position(&self) -> LogIndex {
        self.applied.index()
    }

    /// The wall time of the last applied entry that has one.
    pub fn wall_time(&self) -> WallTimeUs {
        self.applied.wall_time
    }

    /// Applies the entries of an archived part, except for those that the state already contains.
    /// The part is a list of pairs as [`parts::split`] returns them, each with an
    /// [`ArchivedEntry::record`] as its value. Returns true if it reached an entry with a time
    /// after `until`, which completes the restore. Blocks on the disk. After an error, the state
    /// cannot be used.
    pub fn apply(&mut self, part: &[u8]) -> Result<bool, ApplyFailure> {
        self.apply_entries(parts::split(part).map(|pair| decode(pair?.1)))
    }

    /// Index of the first entry that the state lacks.
    pub(crate) fn next_index(&self) -> LogIndex {
        self.applied.last.map_or(0, |last| last.index + 1)
    }

    /// Like [`Replay::apply`], for decoded entries.
    pub(crate) fn apply_entries(
        &mut self,
        entries: impl Iterator<Item = storage::Result<LogEntry>>,
    ) -> Result<bool, ApplyFailure> {
        let mut batch = Batch::with_digest(self.engine.snapshot(), self.applied.digest);
        let mut is_complete = false;
        for entry in entries {
            let entry = entry?;
            let (index, last) = (entry.log_id.index, self.position());
            if index < self.next_index() {
                continue;
            }
            if index > self.next_index() {
                return Err(ApplyFailure::OutOfOrder { index, last });
            }
            if !self.apply_entry(&mut batch, entry)? {
                is_complete = true;
                break;
            }
            // A small entry can change many postings.
            if batch.size_bytes() > APPLY_MEMORY_MAX_BYTES {
                self.write_early(&mut batch)?;
            }
        }
        self.applied.digest = batch.digest();
        batch.put(meta::applied(), self.applied.encode());
        self.engine.write(&batch.into_ops(), Durability::Flushed)?;
        Ok(is_complete)
    }

    fn write_early(&self, batch: &mut Batch) -> storage::Result<()> {
        self.engine.write(&batch.take_ops(), Durability::Flushed)?;
        batch.rebase(self.engine.snapshot());
        Ok(())
    }

    /// Applies the next entry. Returns false if its time is after `until`.
    fn apply_entry(&mut self, batch: &mut Batch, entry: LogEntry) -> Result<bool, ApplyFailure> {
        let LogEntry { log_id, payload } = entry;
        let index = log_id.index;
        match payload {
            Payload::Blank => apply::begin_term(batch)?,
            Payload::Membership(membership) => {
                self.applied.membership = StoredMembership::new(Some(log_id), membership);
            }
            Payload::Normal(proposal) => {
                let entry = proposal.decode();
                let mut entry =
                    entry.map_err(|source| ApplyFailure::Undecodable { index, source })?;
                if entry.wall_time > self.until {
                    return Ok(false);
                }
                self.leave_out(index, &mut entry);
                let mut write_early = |batch: &mut Batch| self.write_early(batch);
                let members = self.applied.members();
                let outcomes =
                    apply::apply_entry_writing(batch, index, &entry, &members, &mut write_early)?;
                for (at, (envelope, outcome)) in entry.envelopes.iter().zip(outcomes).enumerate() {
                    let follows = self
                        .skipped
                        .first()
                        .is_some_and(|first| *first < (index, at));
                    if follows && matches!(outcome, Outcome::Rejected(_)) {
                        self.rejected
                            .push((index, apply::describe(batch, envelope)));
                    }
                }
                self.compare_digests(&entry)?;
                self.applied.lease_time = self.applied.lease_time.max(entry.lease_time);
                self.applied.wall_time = entry.wall_time;
                self.applied.stamped = index;
                self.applied.apply_version = self.applied.apply_version.max(entry.apply_version);
            }
        }
        self.applied.last = Some(log_id);
        if Digests::is_marked(index) {
            self.digests.add([(index, batch.digest())]);
        }
        Ok(true)
    }

    /// Empties the skipped envelopes of an entry. Apply still removes their staged parts.
    fn leave_out(&mut self, index: LogIndex, entry: &mut Entry) {
        for (at, envelope) in entry.envelopes.iter_mut().enumerate() {
            if self.skipped.contains(&(index, at)) {
                self.is_comparable = false;
                *envelope = Envelope {
                    staged: envelope.staged.take().map(|of| Staged { parts: 0, ..of }),
                    ..Envelope::default()
                };
            }
        }
    }

    /// Compares the digest of this state with that of the original cluster, if the entry contains
    /// one.
    fn compare_digests(&mut self, entry: &Entry) -> storage::Result<()> {
        for command in entry.envelopes.iter().flat_map(commands) {
            match command {
                // A backup contains no node ids, so this entry can assign another id than in the
                // original cluster.
                CommandKind::RegisterNode(_) => self.is_comparable = false,
                CommandKind::CompareDigest(CompareDigest { index, digest })
                    if self.is_comparable
                        && self.digests.at(*index).is_some_and(|own| own != *digest) =>
                {
                    let reason = "the restored state differs from that of the cluster";
                    return Err(corrupt(*index, &reason));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn corrupt(index: LogIndex, reason: &dyn std::fmt::Display) -> Error {
    Error::Corrupt {
        what: format!("log entry {index}: {reason}"),
    }
}
