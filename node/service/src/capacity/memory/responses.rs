//! Keeps large responses until their clients have read them.
//!
//! A connection gets copies of small pieces. The node can therefore free a response although its
//! connection is stalled, and need not close a connection that a proxy shares between users.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use sql::work::for_another_thread;
use types::Result;
use types::limits::{BODY_SMALL_BYTES, RESULT_STALL_MAX_MS};

use super::pool::{Charge, Pool};
use crate::limits::RESPONSE_PIECE_BYTES;
use crate::state::consensus::too_late;

/// The large unsent responses of a node. Clones are cheap and share them.
#[derive(Clone)]
pub struct Responses(Arc<Inner>);

struct Inner {
    pool: Pool,
    is_locked_out: Box<dyn Fn(&str) -> bool + Send + Sync>,
    next: AtomicU64,
    by_number: Mutex<HashMap<u64, Kept>>,
}

struct Kept {
    user: String,
    /// The bytes that the connection has not got yet.
    rest: Bytes,
    /// The time at which the connection got its last piece.
    read_at: Instant,
    _charge: Charge,
}

/// Keeps a response until it is dropped.
struct Place {
    responses: Arc<Inner>,
    number: u64,
}

/// A response, or a part of a streamed one, as an iterator of its pieces. Its memory counts until
/// this value and all pieces are dropped. It ends with an error if the node has freed it.
#[derive(Default)]
pub struct Unsent {
    /// All bytes, if they do not count.
    uncounted: Option<Bytes>,
    place: Option<Arc<Place>>,
}

struct Piece {
    bytes: Vec<u8>,
    _place: Arc<Place>,
}

impl Responses {
    /// Returns an empty list, whose memory counts towards `pool`.
    pub(crate) fn new(
        pool: Pool,
        is_locked_out: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Responses {
        Responses(Arc::new(Inner {
            pool,
            is_locked_out: Box::new(is_locked_out),
            next: AtomicU64::new(0),
            by_number: Mutex::default(),
        }))
    }

    /// Keeps a response for a user. One within [`BODY_SMALL_BYTES`] does not count.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if the user's requests hold too much memory.
    pub fn keep(&self, user: &str, bytes: Bytes) -> Result<Unsent> {
        if bytes.len() <= BODY_SMALL_BYTES {
            return Ok(bytes.into());
        }
        let mut charge = self.0.pool.charge(user);
        charge.resize(bytes.len())?;
        Ok(self.insert(user, bytes, charge))
    }

    /// Waits for memory, and keeps a copy of bytes that the statement on this thread has made.
    pub(crate) async fn keep_copy(&self, user: &str, bytes: &[u8]) -> Unsent {
        let mut charge = for_another_thread(|| self.0.pool.charge(user));
        charge.wait_for(bytes.len()).await;
        for_another_thread(|| self.insert(user, Bytes::copy_from_slice(bytes), charge))
    }

    fn insert(&self, user: &str, rest: Bytes, charge: Charge) -> Unsent {
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let kept = Kept {
            user: user.to_owned(),
            rest,
            read_at: Instant::now(),
            _charge: charge,
        };
        self.0.by_number.lock().insert(number, kept);
        // The user may have been locked out while the response was made.
        if (self.0.is_locked_out)(user) {
            self.0.by_number.lock().remove(&number);
        }
        let responses = Arc::clone(&self.0);
        Unsent {
            uncounted: None,
            place: Some(Arc::new(Place { responses, number })),
        }
    }

    /// Frees the responses of the users who are locked out.
    pub(crate) fn end_locked_out(&self) {
        let mut all = self.0.by_number.lock();
        all.retain(|_, kept| !(self.0.is_locked_out)(&kept.user));
    }

    /// Frees the responses whose clients have stalled, if a request has found no memory since the
    /// last call.
    pub(crate) fn end_stalled(&self) {
        if self.0.pool.take_shortage() {
            let stall_max = Duration::from_millis(RESULT_STALL_MAX_MS);
            let mut all = self.0.by_number.lock();
            all.retain(|_, kept| kept.read_at.elapsed() < stall_max);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // Free the bytes after the lock is released.
        let _kept = self.responses.by_number.lock().remove(&self.number);
    }
}

impl From<Bytes> for Unsent {
    fn from(bytes: Bytes) -> Unsent {
        Unsent {
            uncounted: Some(bytes),
            place: None,
        }
    }
}

impl Iterator for Unsent {
    type Item = Result<Bytes>;

    fn next(&mut self) -> Option<Result<Bytes>> {
        let Some(place) = self.place.take() else {
            return self.uncounted.take().map(Ok);
        };
        let piece = {
            let mut all = place.responses.by_number.lock();
            let Some(Kept { rest, read_at, .. }) = all.get_mut(&place.number) else {
                return Some(Err(too_late("the response was not read in time")));
            };
            *read_at = Instant::now();
            self.place = (rest.len() > RESPONSE_PIECE_BYTES).then(|| Arc::clone(&place));
            rest.split_to(rest.len().min(RESPONSE_PIECE_BYTES))
        };
        Some(Ok(Bytes::from_owner(Piece {
            bytes: piece.to_vec(),
            _place: place,
        })))
    }
}

impl fmt::Debug for Unsent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Unsent")
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
