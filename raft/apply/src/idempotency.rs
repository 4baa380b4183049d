//! Stores the responses of requests with idempotency keys, so that a request that is sent twice is
//! applied only once.
//!
//! A record is identified by the actor, the key and the ordinal of the statement. It holds the
//! response and a hash of the request. Rejections are not stored, so a rejected request can be
//! tried again.
//!
//! A record expires when it is [`IDEMPOTENCY_KEEP_MS`] old by both the lease time and the wall
//! time, because the wall time alone can jump. Every envelope with a key removes some expired
//! records, more than it adds, so their number stays bounded.

use bytes::Bytes;
use prost::Message;
use storage::check::Fields;
use storage::keys::{Kind, meta, topics as keys};
use storage::{Batch, Direction, Error, KeyRange, Read};
use types::Feature;
use types::command::Idempotency;
use types::ids::{LeaseTimeMs, LogIndex, WallTimeUs};
use types::limits::IDEMPOTENCY_KEEP_MS;
use types::outcome::{AppendedRange, CommandResult, Outcome, Rejection, Replayed};

use super::context::{EntryContext, Stamps};
use crate::limits::IDEMPOTENCY_SWEEP_MAX;

/// The stored response of a request.
#[derive(Clone, PartialEq, Message)]
pub struct StoredAnswer {
    /// SHA-256 of the request.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_hash: Bytes,
    /// Index of the entry that applied the request.
    #[prost(uint64, tag = "2")]
    pub index: LogIndex,
    /// The response as it was planned. Empty if it was too large.
    #[prost(bytes = "bytes", tag = "3")]
    pub answer: Bytes,
    /// The messages that the request appended.
    #[prost(message, repeated, tag = "4")]
    pub messages: Vec<AppendedRange>,
    /// Wall time of the entry that applied the request.
    #[prost(int64, tag = "5")]
    pub wall_time: WallTimeUs,
    /// Lease time of the entry that applied the request. 0 if the entry's version of apply was
    /// below `Feature::KeysByLeaseTime.version()`.
    #[prost(uint64, tag = "6")]
    pub lease_time: LeaseTimeMs,
    /// The counts of the request's signals and cancels, which replace the planned ones in `answer`.
    /// Empty before `Feature::StoredCounts`.
    #[prost(uint64, repeated, tag = "7")]
    pub reached: Vec<u64>,
}

impl StoredAnswer {
    /// The outcome of a repeated request. It is rejected if its hash differs from the stored one.
    pub fn answer_to(&self, request_hash: &[u8]) -> Outcome {
        if self.request_hash != request_hash {
            return Outcome::Rejected(Rejection::KeyReused);
        }
        Outcome::Replayed(Replayed {
            index: self.index,
            answer: self.answer.clone(),
            messages: self.messages.clone(),
            reached: self.reached.clone(),
        })
    }

    fn is_expired(&self, now: Stamps) -> bool {
        let age_ms = now.lease_time.saturating_sub(self.lease_time);
        let by_lease_time = self.lease_time == 0 || age_ms >= IDEMPOTENCY_KEEP_MS;
        is_old(self.wall_time, now.wall_time) && by_lease_time
    }
}

/// Returns the stored response for a key, unless it has expired at `now`. Planners use it too, to
/// respond to a repeated request without planning it again.
pub fn lookup(
    read: &dyn Read,
    actor: &str,
    key: &str,
    ordinal: u32,
    now: Stamps,
) -> storage::Result<Option<StoredAnswer>> {
    let stored = load(read, &keys::idempotency(actor, key, ordinal))?;
    Ok(stored.filter(|stored| !stored.is_expired(now)))
}

/// Returns the outcome of an envelope whose key has a stored response. None if the envelope has to
/// be applied.
pub(super) fn repeated_outcome(
    read: &dyn Read,
    actor: &str,
    idempotency: &Idempotency,
    now: Stamps,
) -> storage::Result<Option<Outcome>> {
    let Idempotency {
        key,
        ordinal,
        request_hash,
        ..
    } = idempotency;
    let stored = lookup(read, actor, key, *ordinal, now)?;
    Ok(stored.map(|stored| stored.answer_to(request_hash)))
}

/// Stores the response of an applied envelope, replaces an expired response of the same key, and
/// removes some other expired ones.
pub(super) fn store(
    batch: &mut Batch,
    context: &mut EntryContext,
    actor: &str,
    idempotency: &Idempotency,
    results: &[CommandResult],
) -> storage::Result<()> {
    let Idempotency {
        key,
        ordinal,
        request_hash,
        answer,
    } = idempotency;
    let record_key = keys::idempotency(actor, key, *ordinal);
    if let Some(old) = load(batch, &record_key)? {
        // Delete the age key of the expired record. Otherwise the next sweep would find it and
        // remove the new record too early.
        batch.delete(keys::idempotency_age(old.wall_time, actor, key, *ordinal));
    }
    let record = StoredAnswer {
        request_hash: request_hash.clone(),
        index: context.index,
        answer: answer.clone(),
        messages: results.iter().flat_map(written).cloned().collect(),
        wall_time: context.wall_time,
        lease_time: match Feature::KeysByLeaseTime.is_in(context.apply_version) {
            true => context.lease_time,
            false => 0,
        },
        reached: match Feature::StoredCounts.is_in(context.apply_version) {
            true => results.iter().filter_map(CommandResult::reached).collect(),
            false => Vec::new(),
        },
    };
    batch.put(record_key, record.encode_to_vec());
    let age_key = keys::idempotency_age(context.wall_time, actor, key, *ordinal);
    let swept = batch.get(&meta::idempotency_swept())?;
    if swept.is_some_and(|swept| *age_key < *swept) {
        // The wall time went back, which happens after a wrong clock was corrected. The next sweep
        // has to begin here, or it would skip this record.
        batch.put(meta::idempotency_swept(), age_key.clone());
    }
    batch.put(age_key, []);
    if !context.has_swept {
        context.has_swept = sweep(batch, context.stamps())?;
    }
    Ok(())
}

/// Removes the record under this key if `user` has sent its request. If another actor has run
/// a statement as that user, only the response is removed, so a repeated request has no effect.
pub(super) fn purge(batch: &mut Batch, user: &str, record_key: &[u8]) -> storage::Result<()> {
    let Some(mut record) = load(batch, record_key)? else {
        return Ok(());
    };
    let mut fields = Fields::of(record_key);
    let (actor, key, ordinal) = (fields.name()?, fields.name()?, fields.u32()?);
    let field = format!("\"as_user\":{}", serde_json::Value::from(user));
    if actor == user {
        batch.delete(keys::idempotency_age(record.wall_time, user, &key, ordinal));
        batch.delete(record_key.to_vec());
    } else if String::from_utf8_lossy(&record.answer).contains(&field) {
        record.answer.clear();
        batch.put(record_key.to_vec(), record.encode_to_vec());
    }
    Ok(())
}

fn written(result: &CommandResult) -> &[AppendedRange] {
    match result {
        CommandResult::Written(ranges) => ranges,
        CommandResult::NothingToClaim
        | CommandResult::Granted(_)
        | CommandResult::Acknowledged { .. }
        | CommandResult::Extended { .. }
        | CommandResult::NodeRegistered(_)
        | CommandResult::Step(_)
        | CommandResult::Reached(_)
        | CommandResult::Done => &[],
    }
}

/// Removes the oldest expired records, at most [`IDEMPOTENCY_SWEEP_MAX`]. The next sweep continues
/// where this one ends. Otherwise every sweep would first read the tombstones of all earlier ones.
///
/// Returns true if no expired record is left. The rest of the entry then needs no sweep: it has the
/// same time stamps, so the records that it adds have not expired.
fn sweep(batch: &mut Batch, now: Stamps) -> storage::Result<bool> {
    let mut ages = KeyRange::prefix(&Kind::IdempotencyAge.prefix());
    if let Some(swept) = batch.get(&meta::idempotency_swept())? {
        ages.start = swept.into();
    }
    let oldest: Vec<_> = batch
        .scan(&ages, Direction::Forward)
        .take(IDEMPOTENCY_SWEEP_MAX)
        .collect::<storage::Result<_>>()?;
    let mut is_done = oldest.len() < IDEMPOTENCY_SWEEP_MAX;
    let mut swept = None;
    for (age_key, _) in oldest {
        let (at, record_key) =
            keys::split_idempotency_age(&age_key).map_err(|error| Error::Corrupt {
                what: format!("an idempotency key: {error}"),
            })?;
        if !is_old(at, now.wall_time) {
            is_done = true;
            break;
        }
        // By wall time this record has expired, but not by lease time: the wall time has jumped.
        if load(batch, &record_key)?.is_some_and(|stored| !stored.is_expired(now)) {
            is_done = true;
            break;
        }
        batch.delete(age_key.clone());
        batch.delete(record_key);
        swept = Some(age_key);
    }
    if let Some(mut last) = swept {
        // Start the next sweep at the key right after the last removed one.
        last.push(0);
        batch.put(meta::idempotency_swept(), last);
    }
    Ok(is_done)
}

fn load(read: &dyn Read, record_key: &[u8]) -> storage::Result<Option<StoredAnswer>> {
    let Some(bytes) = read.get(record_key)? else {
        return Ok(None);
    };
    StoredAnswer::decode(Bytes::from(bytes))
        .map(Some)
        .map_err(|error| Error::Corrupt {
            what: format!("an idempotency record: {error}"),
        })
}

fn is_old(stored: WallTimeUs, now: WallTimeUs) -> bool {
    let keep_us = i64::try_from(IDEMPOTENCY_KEEP_MS * 1000).unwrap_or(i64::MAX);
    now.saturating_sub(stored) >= keep_us
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use storage::{Scan, Snapshot};
    use types::command::Entry;

    use super::*;

    /// An empty state that counts its scans.
    #[derive(Default)]
    struct Scans(AtomicUsize);

    impl Read for Scans {
        fn lookup(&self, _key: &[u8]) -> storage::Result<Option<std::borrow::Cow<'_, [u8]>>> {
            Ok(None)
        }

        fn scan<'a>(&'a self, _range: &KeyRange, _direction: Direction) -> Scan<'a> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::new(std::iter::empty())
        }
    }

    #[test]
    fn an_entry_looks_for_expired_records_until_there_are_none() {
        let scans = Arc::new(Scans::default());
        let mut batch = Batch::new(Arc::clone(&scans) as Arc<dyn Snapshot>);
        let mut store_all = |lease_time: LeaseTimeMs, records: usize| {
            let entry = Entry {
                apply_version: Feature::KeysByLeaseTime.version(),
                lease_time,
                wall_time: i64::try_from(lease_time).unwrap() * 1_000,
                ..Entry::default()
            };
            let mut context = EntryContext::new(1, &entry);
            for record in 0..records {
                let idempotency = Idempotency {
                    key: format!("{lease_time} {record}"),
                    ..Idempotency::default()
                };
                store(&mut batch, &mut context, "ann", &idempotency, &[]).unwrap();
            }
            scans.0.swap(0, Ordering::Relaxed)
        };
        assert_eq!(store_all(1, 2 * IDEMPOTENCY_SWEEP_MAX), 1);
        // Two sweeps remove the expired records, and the third one finds no more.
        assert_eq!(store_all(1 + IDEMPOTENCY_KEEP_MS, 9), 3);
    }
}
