//! Queues for contended keys. Writers that conflict on a key run one after another instead of
//! rejecting each other again and again.
//!
//! A writer can pass its turn as soon as its write is proposed. The next one then plans on the
//! proposed value ([`super::prediction`]), so that many writes of a row share a log entry.
//!
//! The queues only save work. Apply checks the expectations of every write, with or without a turn.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use storage::keys::Kind;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout_at};
use types::Error;
use types::command::Change;

use crate::limits::{CONTENDED_TURN_MAX_MS, PREDICTED_ROW_MAX_BYTES};
use crate::state::consensus::too_late;

const TURN_MAX: Duration = Duration::from_millis(CONTENDED_TURN_MAX_MS);

/// The queues of all contended keys. A queue exists only while a writer is in it.
#[derive(Default)]
pub struct Contention(Mutex<HashMap<Bytes, Queue>>);

struct Queue {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Number of writers that have the turn, wait for it, or are in `passed`.
    writers: usize,
    /// Number of writers that have passed the turn and have no outcome yet.
    passed: watch::Sender<usize>,
    /// The value that the last of them has proposed, unless one has failed since then.
    proposed: Option<Bytes>,
    /// Time after which the others no longer wait for the writer that has the turn.
    turn_ends: Instant,
}

/// A writer's turn. The next writer continues when it is dropped.
pub struct Turn<'a> {
    _guard: OwnedMutexGuard<()>,
    place: Place<'a>,
    /// True if the writer may plan on a proposed value, and may pass the turn.
    pub predicts: bool,
}

/// A writer that has passed its turn. Dropping this reports that its write has failed.
pub struct Passed<'a> {
    place: Place<'a>,
    is_applied: bool,
}

/// A writer's place in a queue.
struct Place<'a> {
    contention: &'a Contention,
    key: Bytes,
}

impl Contention {
    /// Returns the first of `keys` for which writers take turns. A write of this key without a turn
    /// would conflict with theirs.
    pub fn first_contended(&self, mut keys: impl Iterator<Item: AsRef<[u8]>>) -> Option<Bytes> {
        let queues = self.queues();
        if queues.is_empty() {
            return None;
        }
        let now = Instant::now();
        let is_moving = |queue: &Queue| now < queue.turn_ends;
        let found = keys.find(|key| queues.get(key.as_ref()).is_some_and(is_moving));
        found.map(|key| Bytes::copy_from_slice(key.as_ref()))
    }

    /// Waits for the turn of a writer of `key`. Returns `None` if another writer keeps its turn for
    /// longer than [`CONTENDED_TURN_MAX_MS`]. A caller that holds a turn must not wait for a second
    /// one.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED` at the deadline. The write has changed nothing, because none of its
    /// attempts is in flight.
    pub async fn turn(
        &self,
        key: Bytes,
        deadline: std::time::Instant,
    ) -> Result<Option<Turn<'_>>, Error> {
        let deadline = Instant::from(deadline);
        let (place, turn) = self.enter(key);
        let mut turn = pin!(turn.lock_owned());
        loop {
            let turn_ends = place.with_queue(|queue| queue.turn_ends);
            if let Ok(guard) = timeout_at(turn_ends.min(deadline), &mut turn).await {
                place.with_queue(|queue| queue.turn_ends = Instant::now() + TURN_MAX);
                return Ok(Some(Turn {
                    _guard: guard,
                    place,
                    predicts: false,
                }));
            }
            if Instant::now() >= deadline {
                let message = "timed out waiting for concurrent writes to the same rows";
                return Err(too_late(message));
            }
            if place.with_queue(|queue| queue.turn_ends) == turn_ends {
                return Ok(None);
            }
        }
    }

    /// Adds a writer to the queue of `key`, and returns the lock that gives the turns.
    fn enter(&self, key: Bytes) -> (Place<'_>, Arc<tokio::sync::Mutex<()>>) {
        let mut queues = self.queues();
        let queue = queues.entry(key.clone()).or_insert_with(|| Queue {
            turn: Arc::default(),
            writers: 0,
            passed: watch::Sender::new(0),
            proposed: None,
            turn_ends: Instant::now() + TURN_MAX,
        });
        queue.writers += 1;
        let place = Place {
            contention: self,
            key,
        };
        (place, Arc::clone(&queue.turn))
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<Bytes, Queue>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> Turn<'a> {
    /// Returns the key with the value that the previous writer has proposed, but only once.
    /// Otherwise waits until the state has the earlier writes, at most until the turn ends.
    pub async fn predict_or_wait(&self, deadline: std::time::Instant) -> Option<(Bytes, Bytes)> {
        let (proposed, mut passed, turn_ends) = self.place.with_queue(|queue| {
            (
                queue.proposed.take(),
                queue.passed.subscribe(),
                queue.turn_ends,
            )
        });
        if let Some(value) = proposed.filter(|_| self.predicts) {
            return Some((self.place.key.clone(), value));
        }
        let ended = passed.wait_for(|passed| *passed == 0);
        // After a timeout, apply finds the conflict.
        drop(timeout_at(turn_ends.min(deadline.into()), ended).await);
        None
    }

    /// Returns the value with which a writer of `changes` can pass the turn. A write of a second
    /// contended key has none: it fails too often, and so would all writes that are planned on it.
    pub fn value_in<'c>(&self, changes: impl Iterator<Item = &'c Change> + Clone) -> Option<Bytes> {
        let Place { contention, key } = &self.place;
        let others = changes
            .clone()
            .map(|change| &change.key)
            .filter(|other| *other != key);
        let own = changes.filter(|change| change.key == key).last();
        let value = own?.after.clone()?;
        let is_small_row =
            Kind::of(key) == Some(Kind::Row) && value.len() <= PREDICTED_ROW_MAX_BYTES;
        (self.predicts && is_small_row && contention.first_contended(others).is_none())
            .then_some(value)
    }

    /// Ends the turn of a writer that has proposed `value` for the key.
    pub fn pass(self, value: Bytes) -> Passed<'a> {
        self.place.with_queue(|queue| {
            queue.proposed = Some(value);
            queue.passed.send_modify(|passed| *passed += 1);
        });
        Passed {
            place: self.place,
            is_applied: false,
        }
    }
}

impl Passed<'_> {
    /// Reports that the write was applied.
    pub fn applied(mut self) {
        self.is_applied = true;
    }
}

impl Drop for Passed<'_> {
    fn drop(&mut self) {
        self.place.with_queue(|queue| {
            queue.passed.send_modify(|passed| *passed -= 1);
            if !self.is_applied || *queue.passed.borrow() == 0 {
                queue.proposed = None;
            }
        });
    }
}

impl Place<'_> {
    fn with_queue<T>(&self, using: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queues = self.contention.queues();
        let queue = queues.get_mut(&self.key);
        using(queue.expect("a queue exists while it has a writer"))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = self.contention.queues();
        if let Some(queue) = queues.get_mut(&self.key) {
            queue.writers -= 1;
            if queue.writers == 0 {
                queues.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;
    use types::ErrorCode;

    use super::*;

    static ROW: Bytes = Bytes::from_static(b"row");
    const SHORT: Duration = Duration::from_millis(10);
    const LONG: Duration = Duration::from_secs(3_600);

    async fn wait(contention: &Contention, limit: Duration) -> Result<Option<Turn<'_>>, Error> {
        let deadline = std::time::Instant::now() + limit;
        contention.turn(ROW.clone(), deadline).await
    }

    /// Takes the first turn, which ends after `length`.
    async fn first(contention: &Contention, length: Duration) -> Turn<'_> {
        let turn = wait(contention, LONG).await.unwrap().unwrap();
        end_turn_after(contention, length);
        turn
    }

    fn end_turn_after(contention: &Contention, length: Duration) {
        contention.queues().get_mut(&ROW).unwrap().turn_ends = Instant::now() + length;
    }

    #[tokio::test]
    async fn a_waiting_write_fails_at_its_deadline() {
        let contention = Contention::default();
        let turn = first(&contention, LONG).await;
        let error = wait(&contention, SHORT).await.err().expect("too late");
        assert_eq!(error.code, ErrorCode::DeadlineExceeded);
        assert!(!error.maybe_applied);
        drop(turn);
        assert!(wait(&contention, LONG).await.unwrap().is_some());
    }

    #[tokio::test]
    async fn a_key_is_contended_while_its_queue_has_a_writer() {
        let contention = Contention::default();
        let keys = [Bytes::from_static(b"other"), ROW.clone()];
        assert_eq!(contention.first_contended(keys.iter()), None);
        let turn = first(&contention, LONG).await;
        let mut second = Box::pin(wait(&contention, LONG));
        assert!(poll!(&mut second).is_pending());
        drop(turn);
        assert_eq!(contention.first_contended(keys.iter()), Some(ROW.clone()));
        // The client of the second writer disconnects.
        drop(second);
        assert!(contention.queues().is_empty());
    }

    #[tokio::test]
    async fn the_next_writer_plans_on_a_proposed_value_until_a_write_fails() {
        let (contention, deadline) = (Contention::default(), std::time::Instant::now() + LONG);
        let next = async || {
            let mut turn = first(&contention, LONG).await;
            turn.predicts = true;
            turn
        };
        let failing = next().await.pass("1".into());
        let second = next().await;
        assert_eq!(
            second.predict_or_wait(deadline).await,
            Some((ROW.clone(), "1".into()))
        );
        let second = second.pass("2".into());
        drop(failing);
        let third = next().await;
        let mut waiting = pin!(third.predict_or_wait(deadline));
        assert!(poll!(&mut waiting).is_pending());
        drop(second);
        assert_eq!(waiting.await, None);
    }

    #[tokio::test]
    async fn nobody_waits_long_for_a_slow_writer() {
        let contention = Contention::default();
        let _slow = first(&contention, SHORT).await;
        assert!(wait(&contention, LONG).await.unwrap().is_none());
        assert_eq!(contention.first_contended([&ROW].into_iter()), None);
    }

    #[tokio::test]
    async fn a_writer_stays_in_a_queue_that_moves() {
        let contention = Contention::default();
        let _turn = first(&contention, SHORT).await;
        let mut waiting = Box::pin(wait(&contention, 4 * SHORT));
        assert!(poll!(&mut waiting).is_pending());
        // This is the effect of a new turn.
        end_turn_after(&contention, LONG);
        let error = waiting.await.err().expect("it waits until its deadline");
        assert_eq!(error.code, ErrorCode::DeadlineExceeded);
    }
}
