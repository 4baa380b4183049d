//! Limits the size of the messages in a lease, so that its response can have all of them.

use std::ops::{ControlFlow, Range};

use storage::{Direction, KeyRange, Read, keys};
use types::Feature;
use types::command::Claim;
use types::ids::{Offset, PartitionId};

use super::queue::records::Place;
use crate::limits::CLAIM_ERASED_MAX;
use crate::{ApplyContext, fetch, message};

/// The space that is left in a lease. The first message always fits. Once a message has not fitted,
/// no other one does, so that none overtakes it.
pub struct Budget<'a> {
    place: Place<'a>,
    /// In stored bytes. None if there is no limit.
    left: Option<u64>,
    is_empty: bool,
}

impl<'a> Budget<'a> {
    /// Returns the space for a claim in a partition.
    pub fn new(at: ApplyContext, command: &'a Claim, partition: PartitionId) -> Budget<'a> {
        let applies = Feature::ClaimBytes.is_in(at.apply_version) && command.limit > 1;
        Budget {
            place: (command.topic_id, &command.group, partition),
            left: Some(command.max_bytes).filter(|max| applies && *max > 0),
            is_empty: true,
        }
    }

    /// Takes the space for a message of a queue. Returns false if it does not fit.
    pub fn take_one(&mut self, read: &dyn Read, offset: Offset) -> storage::Result<bool> {
        if self.left.is_none() {
            return Ok(true);
        }
        let (topic, group, partition) = self.place;
        let fetched = fetch::fetch_one(read, (topic, group), partition, offset)?;
        Ok(fetched.is_none_or(|fetched| self.take(fetched.raw())))
    }

    /// Takes the space for the first messages of a range, which the partition must have. Returns
    /// the number of those that fit.
    pub fn take_range(&mut self, read: &dyn Read, range: Range<Offset>) -> storage::Result<u64> {
        if self.left.is_none() || range.is_empty() {
            return Ok(range.end - range.start);
        }
        let key = |offset| keys::topics::message(self.place.0, self.place.2, offset);
        let messages = KeyRange::new(key(range.start), key(range.end));
        let mut count = 0;
        read.visit(&messages, Direction::Forward, &mut |_, stored| {
            if !self.take(stored) {
                return ControlFlow::Break(());
            }
            count += 1;
            ControlFlow::Continue(())
        })?;
        Ok(count)
    }

    /// Takes the space for at most `wanted` messages at the start of a range, in which some may be
    /// erased. Returns the lengths of consecutive runs, each with true if it is erased.
    pub fn take_runs(
        &mut self,
        read: &dyn Read,
        range: Range<Offset>,
        wanted: u64,
    ) -> storage::Result<Vec<(u64, bool)>> {
        let mut runs: Vec<(u64, bool)> = Vec::new();
        if range.is_empty() {
            return Ok(runs);
        }
        let key = |offset| keys::topics::message(self.place.0, self.place.2, offset);
        let messages = KeyRange::new(key(range.start), key(range.end));
        let (mut taken, mut skipped, mut left) = (0, 0, range.end - range.start);
        let mut add = |stored: &[u8]| {
            if left == 0 || taken == wanted || skipped == CLAIM_ERASED_MAX {
                return ControlFlow::Break(());
            }
            let is_erased = message::is_erased(stored);
            if is_erased {
                skipped += 1;
            } else if self.take(stored) {
                taken += 1;
            } else {
                left = 0;
                return ControlFlow::Break(());
            }
            match runs.last_mut() {
                Some((len, erased)) if *erased == is_erased => *len += 1,
                _ => runs.push((1, is_erased)),
            }
            left -= 1;
            ControlFlow::Continue(())
        };
        read.visit(&messages, Direction::Forward, &mut |_, stored| add(stored))?;
        // If the range ends early, its missing messages count as empty ones.
        while add(&[]).is_continue() {}
        Ok(runs)
    }

    fn take(&mut self, stored: &[u8]) -> bool {
        let (left, bytes) = (self.left.unwrap_or(u64::MAX), stored.len() as u64);
        self.left = Some(left.saturating_sub(bytes));
        std::mem::take(&mut self.is_empty) || bytes <= left
    }
}
