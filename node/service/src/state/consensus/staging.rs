//! Writes an envelope that is too large for a log entry to the state, piece by piece. Other writes
//! go on between the pieces. The envelope that is finally proposed only names its parts.

use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use raft::{ProposeError, Proposed, Raft};
use sql::Spill;
use storage::KeyRange;
use storage::keys::{Kind, staged as keys};
use tokio::task::block_in_place;
use types::command::{
    APPLY_VERSION_MIN, Change, CommandKind, DeleteRange, Envelope, RequireVersion, Staged, Write,
};
use types::ids::Term;
use types::{Error, ErrorCode};

use super::{Consensus, disk_full, malformed};
use crate::limits::{ENVELOPE_MAX_BYTES, LARGE_REMOVAL_SPACE_FACTOR, STAGED_PIECE_BYTES};
use crate::requests::call::CallFailure;

/// Pause before the removal of parts is proposed again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The parts of an envelope in the state, if it has any. Dropping this removes them.
pub(super) struct Staging(Option<(Raft, Term, u64)>);

/// The progress of an envelope that is being staged.
struct Progress {
    /// True if one of the parts that are known so far makes the state larger.
    grows: bool,
    /// Size of all parts, in bytes.
    bytes: usize,
    /// Size of the pieces that are staged, in bytes.
    staged_bytes: usize,
}

impl Progress {
    /// Returns DISK_FULL unless the next piece may be written to full disks with this free space.
    fn check_on_full_disks(&self, free_bytes: u64) -> Result<(), Error> {
        if self.grows {
            return Err(disk_full());
        }
        // The log and the state have the staged pieces already.
        let all = LARGE_REMOVAL_SPACE_FACTOR * self.bytes as u64;
        let needed = all.saturating_sub(2 * self.staged_bytes as u64);
        if needed <= free_bytes {
            return Ok(());
        }
        let message = format!(
            "the cluster's disks are nearly full: this transaction needs {needed} bytes, and a \
             node has only {free_bytes}; delete fewer rows at a time"
        );
        Err(Error::new(ErrorCode::DiskFull, message))
    }
}

impl Consensus {
    /// Moves the expectations and commands of a large envelope to the state, after those in
    /// `spill`. Leaves other envelopes as they are.
    ///
    /// # Errors
    /// Those of a proposal. The envelope has certainly not been applied then.
    pub(super) async fn stage(
        &self,
        spill: Option<Box<Spill>>,
        envelope: &mut Envelope,
        deadline: Instant,
    ) -> Result<Staging, CallFailure> {
        if spill.is_none() && envelope.encoded_len() <= ENVELOPE_MAX_BYTES {
            return Ok(Staging(None));
        }
        let staged = Box::pin(self.stage_parts(spill, envelope, deadline)).await;
        staged.map_err(|failure| match failure {
            CallFailure::Error(error) => CallFailure::Error(Error {
                maybe_applied: false,
                ..error
            }),
            CallFailure::NotLeader | CallFailure::Lost(_) => CallFailure::NotLeader,
        })
    }

    async fn stage_parts(
        &self,
        spill: Option<Box<Spill>>,
        envelope: &mut Envelope,
        deadline: Instant,
    ) -> Result<Staging, CallFailure> {
        let (id, term) = (ulid::Ulid::generate().random() as u64, envelope.term);
        let staging = Staging(Some((self.raft.clone(), term, id)));
        let last = Envelope {
            expectations: std::mem::take(&mut envelope.expectations),
            commands: std::mem::take(&mut envelope.commands),
            ..Envelope::default()
        };
        let mut progress = Progress {
            grows: block_in_place(|| raft::grows(&last)),
            bytes: last.encoded_len() + spill.as_deref().map_or(0, Spill::encoded_len),
            staged_bytes: 0,
        };
        let mut parts = spill
            .iter()
            .flat_map(|spill| spill.parts())
            .chain([Ok(last)]);
        let (mut number, mut files, mut version) = (0, Write::default(), APPLY_VERSION_MIN);
        while let Some(part) = block_in_place(|| parts.next()) {
            let mut part = self.stored(part)?;
            block_in_place(|| raft::apply::check_form(&part)).map_err(|error| malformed(&error))?;
            version = version.max(part.apply_version());
            let bytes = Bytes::from(block_in_place(|| {
                progress.grows = progress.grows || raft::grows(&part);
                take_files(&mut part, &mut files.changes);
                part.encode_to_vec()
            }));
            drop(part);
            // An empty part has one piece too.
            for (piece, start) in (0..).zip((0..bytes.len().max(1)).step_by(STAGED_PIECE_BYTES)) {
                if self.raft.growth_refused() {
                    progress.check_on_full_disks(self.raft.least_free_bytes())?;
                }
                let end = bytes.len().min(start + STAGED_PIECE_BYTES);
                progress.staged_bytes += end - start;
                let change = Change {
                    key: keys::piece(id, number, piece).into(),
                    after: Some(bytes.slice(start..end)),
                    event: None,
                };
                let write = Write {
                    changes: vec![change],
                    ..Write::default()
                };
                let piece = writing(term, write);
                self.outcome(self.raft.propose_before(piece, deadline).await)?;
            }
            number += 1;
        }
        envelope.staged = Some(Staged { id, parts: number });
        let required = CommandKind::RequireVersion(RequireVersion {
            apply_version: version,
        });
        envelope.commands = vec![required.into(), CommandKind::Write(files).into()];
        if envelope.encoded_len() > ENVELOPE_MAX_BYTES {
            let message = "the transaction adds or copies too many files; split it";
            return Err(CallFailure::new(ErrorCode::ValueTooLarge, message));
        }
        Ok(staging)
    }
}

/// Moves the changes of the records of files out of a part. They stay in the log entry, where the
/// archive of the log looks for the files that it has to keep.
fn take_files(part: &mut Envelope, files: &mut Vec<Change>) {
    for command in &mut part.commands {
        if let Some(CommandKind::Write(write)) = &mut command.kind {
            let is_file = |change: &mut Change| Kind::of(&change.key) == Some(Kind::File);
            files.extend(write.changes.extract_if(.., is_file));
        }
    }
}

fn writing(term: Term, write: Write) -> Envelope {
    Envelope {
        term,
        commands: vec![CommandKind::Write(write).into()],
        ..Envelope::default()
    }
}

impl Staging {
    /// Takes the result of the envelope's proposal. If it has an outcome, apply has removed the
    /// parts.
    pub(super) fn end(
        mut self,
        proposed: Result<Proposed, ProposeError>,
    ) -> Result<Proposed, ProposeError> {
        self.0.take_if(|_| proposed.is_ok());
        proposed
    }
}

impl Drop for Staging {
    /// The removal follows the envelope in the log, if that was proposed. If this node loses the
    /// leadership, the first entry of the next leader removes the parts.
    fn drop(&mut self) {
        let Some((raft, term, id)) = self.0.take() else {
            return;
        };
        let range = KeyRange::prefix(&keys::envelope(id));
        let write = Write {
            delete_ranges: vec![DeleteRange {
                start: range.start.into(),
                end: range.end.unwrap_or_default().into(),
            }],
            ..Write::default()
        };
        let removal = writing(term, write);
        tokio::spawn(async move {
            while let Err(ProposeError::Overloaded) = raft.propose(removal.clone()).await {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_takes_only_a_removal_that_fits() {
        let fits = |grows, staged_bytes, free_bytes| {
            let progress = Progress {
                grows,
                bytes: 100,
                staged_bytes,
            };
            progress.check_on_full_disks(free_bytes).is_ok()
        };
        assert!(fits(false, 0, 400) && !fits(false, 0, 399));
        assert!(fits(false, 50, 300), "its own pieces do not end it");
        assert!(!fits(true, 0, u64::MAX));
    }
}
