//! The history of a group with options: a record for each delivery, within an age and a size
//! (`docs/adr/0062-history.md`).
//!
//! Records are numbered in the order of the log, so the oldest one is the first. The commands that
//! add records also remove old ones. The history therefore needs no log entry of its own.

pub(crate) mod check;

use prost::Message;
use storage::check::Fields;
use storage::keys::history::{self, HistoryKeys};
use storage::keys::{self, Kind};
use storage::{Batch, Direction, Key, KeyRange, Read, Result};
use types::history::{Delivery, Timings};
use types::ids::{TopicId, WallTimeUs};
use types::queue::GroupOptions;

use super::queue::records::History;
use super::record::{self, Group};
use crate::limits::HISTORY_TRIM_MAX;

/// Returns the waits and the durations of a group's attempts, if it has counted any.
pub fn timings(read: &dyn Read, topic: TopicId, group: &str) -> Result<Option<(Timings, Timings)>> {
    let group: Option<Group> = record::load(read, &keys::topics::group(topic, group))?;
    let history = group.and_then(|group| group.history);
    Ok(history.map(|history| (history.waits, history.durations)))
}

/// A group's history, open for changes. The caller stores [`Recorder::history`] in the [`Group`].
pub struct Recorder {
    pub history: History,
    keys: HistoryKeys,
    /// Size of the records when the history was opened, in bytes.
    opened_bytes: u64,
}

impl Recorder {
    pub fn new(topic: TopicId, group: &str, history: Option<History>) -> Recorder {
        let history = history.unwrap_or_default();
        Recorder {
            opened_bytes: history.bytes,
            history,
            keys: HistoryKeys::new(topic, group),
        }
    }

    /// Adds a record. Returns its number.
    pub fn add(&mut self, batch: &mut Batch, delivery: &Delivery) -> u64 {
        let (history, at) = (&mut self.history, delivery.recorded_at());
        history.last += 1;
        if history.bytes == 0 {
            (history.first, history.oldest_at) = (history.last, at);
        }
        history.oldest_at = history.oldest_at.min(at);
        history.newest_at = history.newest_at.max(at);
        let keys = self.keys.all(history.last, delivery);
        history.bytes += size(&keys, delivery);
        let [key, entries @ ..] = keys;
        record::store(batch, key, delivery);
        for entry in entries {
            batch.put(entry, Vec::new());
        }
        history.last
    }

    /// Changes a record, but not its message. Does nothing if the history no longer has it.
    pub fn change(
        &mut self,
        batch: &mut Batch,
        number: u64,
        change: impl FnOnce(&mut Delivery),
    ) -> Result<()> {
        if number < self.history.first.max(1) {
            return Ok(());
        }
        let key = self.keys.record(number);
        if let Some(mut delivery) = record::load::<Delivery>(batch, &key)? {
            let before = delivery.encoded_len() as u64;
            change(&mut delivery);
            let bytes = self.history.bytes + delivery.encoded_len() as u64;
            self.history.bytes = bytes.saturating_sub(before);
            record::store(batch, key, &delivery);
        }
        Ok(())
    }

    fn remove(&mut self, batch: &mut Batch, number: u64, delivery: &Delivery) {
        let keys = self.keys.all(number, delivery);
        self.history.bytes = self.history.bytes.saturating_sub(size(&keys, delivery));
        for key in keys {
            batch.delete(key);
        }
    }

    /// Removes the oldest records while they are beyond a limit of the group. Stops after
    /// [`HISTORY_TRIM_MAX`] records, but not before it has made up for this command's own growth.
    pub fn trim(&mut self, batch: &mut Batch, now: WallTimeUs, of: &GroupOptions) -> Result<()> {
        let (since, max_bytes) = (of.history_since(now), of.history_bytes());
        let History { first, bytes, .. } = self.history;
        if bytes == 0 || (bytes <= max_bytes && self.history.oldest_at >= since) {
            return Ok(());
        }
        if self.history.newest_at < since {
            batch.delete_range(KeyRange::prefix(self.keys.prefix()));
            (self.history.first, self.history.bytes) = (self.history.last + 1, 0);
            return Ok(());
        }
        let records = KeyRange {
            start: self.keys.record(first),
            ..KeyRange::prefix(&self.keys.records())
        };
        let (mut old, mut left) = (Vec::new(), bytes);
        for pair in batch.scan(&records, Direction::Forward) {
            let (key, stored) = pair?;
            let delivery: Delivery = record::decode(&key, &stored)?;
            let number = history::number(&key).unwrap_or_default();
            (self.history.first, self.history.oldest_at) = (number, delivery.recorded_at());
            let is_kept = left <= max_bytes && delivery.recorded_at() >= since;
            let has_grown = left > max_bytes.max(self.opened_bytes);
            if is_kept || (old.len() >= HISTORY_TRIM_MAX && !has_grown) {
                break;
            }
            left = left.saturating_sub(size(&self.keys.all(number, &delivery), &delivery));
            old.push((number, delivery));
        }
        for (number, delivery) in old {
            self.remove(batch, number, &delivery);
        }
        Ok(())
    }
}

/// Returns the size that a delivery with these keys counts for, in bytes.
fn size(keys: &[Key; 3], delivery: &Delivery) -> u64 {
    (keys.iter().map(|key| key.len()).sum::<usize>() + delivery.encoded_len()) as u64
}

/// Changes the history of a group outside of its index. Does nothing if it never had one.
fn with_recorder(
    batch: &mut Batch,
    (topic, group): (TopicId, &str),
    change: impl FnOnce(&mut Batch, &mut Recorder) -> Result<()>,
) -> Result<()> {
    let key = keys::topics::group(topic, group);
    let found: Option<Group> = record::load(batch, &key)?;
    if let Some(mut record) = found.filter(|record| record.history.is_some()) {
        let mut recorder = Recorder::new(topic, group, record.history.clone());
        change(batch, &mut recorder)?;
        if record.history.as_ref() != Some(&recorder.history) {
            record.history = Some(recorder.history);
            record::store(batch, key, &record);
        }
    }
    Ok(())
}

/// Removes the records of a group that are beyond its limits, see [`Recorder::trim`].
pub fn trim(
    batch: &mut Batch,
    now: WallTimeUs,
    group: (TopicId, &str),
    options: &GroupOptions,
) -> Result<()> {
    with_recorder(batch, group, |batch, of| of.trim(batch, now, options))
}

/// Removes the delivery whose record has this key if its message belongs to `user`.
pub fn purge(batch: &mut Batch, user: &str, key: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group) = (fields.u32()?, fields.name()?);
    let number = history::number(key).unwrap_or_default();
    with_recorder(batch, (topic, &group), |batch, recorder| {
        if key == recorder.keys.record(number)
            && let Some(delivery) = record::load::<Delivery>(batch, key)?
            && delivery.user == user
        {
            recorder.remove(batch, number, &delivery);
        }
        Ok(())
    })
}

/// Removes the histories of a topic or of a group. `prefix` is a prefix of any kind that names it.
pub fn forget_under(batch: &mut Batch, prefix: &[u8]) -> Result<()> {
    record::forget_kinds(batch, &[Kind::Delivery], prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_history_are_frozen() {
        let history = History {
            last: 1,
            first: 2,
            bytes: 3,
            oldest_at: 4,
            newest_at: 5,
            waits: Timings {
                counts: vec![0, 6],
                sum_us: 7,
            },
            durations: Timings::default(),
        };
        let group = Group {
            history: Some(history),
            ..Group::default()
        };
        let frozen = b"\x42\x14\x08\x01\x10\x02\x18\x03\x20\x04\x28\x05\
                       \x32\x06\x0a\x02\x00\x06\x10\x07\x3a\x00";
        assert_eq!(group.encode_to_vec(), frozen);
    }
}
