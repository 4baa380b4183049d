//! Continues a CANCEL outside of a transaction in further commits, until it has ended all jobs.
//!
//! Each part stores the count so far under the request's idempotency key. So a retry, as with a new
//! leader, still returns the whole number.

use raft::apply::idempotency;
use types::command::Idempotency;
use types::outcome::{CommandResult, Outcome, Rejection};
use types::{Error, ErrorCode, Result};

use super::{Committer, Planned, Unit};
use crate::requests::call::{CallFailure, key_reused};
use crate::state::consensus::View;

/// The committed parts of a cancel.
#[derive(Default)]
pub(super) struct Cancelled {
    parts: u32,
    /// Number of the jobs that they have ended.
    pub jobs: u64,
    /// True if the next part cannot be repeated without losing `jobs`.
    is_unrecorded: bool,
}

impl Cancelled {
    /// Adds to the failure of a later part that some jobs have ended nevertheless.
    pub fn explain(&self, failure: CallFailure) -> CallFailure {
        let mut error = match failure {
            _ if self.parts == 0 => return failure,
            CallFailure::Error(error) => error,
            _ if self.is_unrecorded => {
                Error::new(ErrorCode::ClusterUnavailable, "the leader has changed")
            }
            other => return other,
        };
        let jobs = self.jobs;
        error.message = format!(
            "CANCEL has ended {jobs} job(s), but not all; send it again: {}",
            error.message
        );
        error.maybe_applied().into()
    }

    /// Returns the ordinal of the next part's record. No statement has so high a position.
    fn ordinal(&self, statement: usize) -> u32 {
        (1 << 31) | ((statement as u32) << 16) | self.parts
    }
}

impl Committer<'_, '_> {
    /// Finds the parts that an earlier request with the same idempotency key has committed.
    pub(super) fn find_parts(&mut self, unit: &Unit<'_>, view: &View) -> Result<()> {
        let key = self.cx.call.idempotency_key.as_ref();
        let Some(key) = key.filter(|_| unit.is_lone_notify()) else {
            return Ok(());
        };
        let (consensus, user) = (&self.cx.service.consensus, &self.cx.caller()?.user);
        loop {
            let (ordinal, now) = (self.cancelled.ordinal(unit.first), consensus.raft().now());
            let found = idempotency::lookup(&*view.state, user, key, ordinal, now);
            let Some(record) = consensus.stored(found)? else {
                return Ok(());
            };
            match record.answer_to(&self.request_hash()) {
                Outcome::Replayed(part) => self.add_part(part.reached.first().copied()),
                _ => return Err(key_reused()),
            }
        }
    }

    /// Returns the record for the next part of the statement at this position.
    pub(super) fn idempotency_of_part(&self, statement: usize) -> Option<Idempotency> {
        Some(Idempotency {
            key: self.cx.call.idempotency_key.clone()?,
            ordinal: self.cancelled.ordinal(statement),
            request_hash: self.request_hash(),
            ..Idempotency::default()
        })
    }

    /// Returns true if the unit is a cancel that needs another commit after this outcome.
    pub(super) fn continues_cancel(
        &mut self,
        unit: &Unit<'_>,
        planned: &Planned,
        outcome: &Outcome,
    ) -> bool {
        let is_part = planned.continues && planned.job.is_none();
        let jobs = match outcome {
            Outcome::Applied(part) if is_part => {
                part.results.iter().find_map(CommandResult::reached)
            }
            Outcome::Replayed(part) if is_part => part.reached.first().copied(),
            // More jobs have arrived since the leader has counted them.
            Outcome::Rejected(Rejection::Refused { error, .. }) => {
                return unit.is_lone_notify() && *error == topics::groups::too_many_jobs();
            }
            _ => return false,
        };
        self.add_part(jobs);
        self.cx.running.abandon_commit();
        self.cx.call.deadline.note_progress();
        true
    }

    fn add_part(&mut self, jobs: Option<u64>) {
        self.cancelled = Cancelled {
            parts: self.cancelled.parts + 1,
            jobs: jobs.unwrap_or(self.cancelled.jobs),
            is_unrecorded: self.cx.call.idempotency_key.is_none(),
        };
    }
}
