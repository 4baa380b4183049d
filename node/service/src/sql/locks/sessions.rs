//! The sessions of PostgreSQL clients that can hold advisory locks.
//!
//! A session lives in the memory of the leader that began it, as an open transaction does. The node
//! that has the client's connection names the session in each call, and tells the leader regularly
//! that the connection still exists. A leader of another term does not know the session and refuses
//! its calls, so a client cannot write after it has lost its locks. Its connection ends then.
//!
//! The locks of a session are released only when it is known for each of its writes whether it was
//! applied. The next holder therefore sees all of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use types::ids::Term;
use types::{Error, ErrorCode, Result, SqlState};

use super::{Locks, OwnedLocks};
use crate::capacity::reserve::Roles;
use crate::capacity::share::{Share, Shares};
use crate::limits::{LOCK_SESSION_SILENCE_MAX_MS, LOCK_SESSIONS_MAX};
use crate::requests::call::CallFailure;
use crate::state::consensus::{Consensus, too_late};

/// Start of the error message for a session that has lost its locks.
const LOCKS_LOST: &str = "terminating connection: its advisory locks are lost";

/// Error message of a release that has to wait for too long.
const UNSETTLED: &str =
    "advisory locks are still held, because an earlier write of their session may still be applied";

/// Interval at which the end of a session checks whether its last request has ended.
const RUNNING_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// All sessions of this node. Clones are cheap.
#[derive(Clone)]
pub struct LockSessions {
    consensus: Consensus,
    locks: Locks,
    roles: Roles,
    slots: Shares<String>,
    known: Arc<Mutex<HashMap<String, Known>>>,
}

struct Known {
    /// The user who began the session. No other user can use it.
    user: String,
    term: Term,
    /// Time at which the node that has the client's connection last reported that the client is
    /// connected.
    heard: Instant,
    /// Number of requests that are running.
    running: usize,
    /// True if a write of the session may still be applied, because its request ended before the
    /// outcome was known.
    is_uncertain: bool,
    /// True if the session is ending, so that no further request may run.
    is_ending: bool,
    _locks: OwnedLocks,
    _slot: Share<String>,
}

impl LockSessions {
    /// Creates an empty list of sessions, which keep their locks in `locks`.
    pub fn new(consensus: Consensus, locks: Locks, roles: Roles) -> LockSessions {
        LockSessions {
            consensus,
            locks,
            slots: Shares::of_users(LOCK_SESSIONS_MAX, &roles),
            roles,
            known: Arc::default(),
        }
    }

    /// Begins a session.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if the user has too many sessions.
    pub fn begin(&self, id: &str, user: &str, term: Term) -> Result<()> {
        self.forget_before(term);
        let role = self.roles.of(user);
        let mut known = self.known.lock();
        // The request can be a retry.
        if known.contains_key(id) {
            return Ok(());
        }
        let slot = self.slots.take(user.to_owned()).map_err(|_| {
            let message = "too many sessions have advisory locks; end one of them first";
            Error::new(ErrorCode::RateLimitExceeded, message)
        })?;
        let locks = self.locks.of_owner(id, role);
        let ending = locks.ending();
        let session = Known {
            user: user.to_owned(),
            term,
            heard: Instant::now(),
            running: 0,
            is_uncertain: false,
            is_ending: false,
            _locks: locks,
            _slot: slot,
        };
        known.insert(id.to_owned(), session);
        tokio::spawn(self.clone().expire(id.to_owned(), ending));
        Ok(())
    }

    /// Releases the locks of sessions that began in earlier terms. They cannot write any more.
    pub fn forget_before(&self, term: Term) {
        self.known.lock().retain(|_, session| session.term >= term);
    }

    /// Ends the sessions of the users who are locked out.
    pub fn end_locked_out(&self, is_locked_out: impl Fn(&str) -> bool) {
        for (id, session) in self.known.lock().iter() {
            if is_locked_out(&session.user) {
                let (sessions, id) = (self.clone(), id.clone());
                tokio::spawn(async move { sessions.end(&id).await });
            }
        }
    }

    /// Registers a running request of the session. The session does not end before the request
    /// does.
    ///
    /// # Errors
    /// WRITE_CONFLICT with SQLSTATE 57P01 if the session has ended.
    pub fn enter(&self, id: &str, user: &str, term: Term) -> Result<InSession> {
        let mut known = self.known.lock();
        let session = known.get_mut(id);
        let is_own = |session: &&mut Known| {
            session.user == user && session.term == term && !session.is_ending
        };
        let lost = || match self.locks.was_ended(id) {
            true => session_ended_by_dba(),
            false => locks_lost(),
        };
        let session = session.filter(is_own).ok_or_else(lost)?;
        session.running += 1;
        session.heard = Instant::now();
        Ok(InSession {
            sessions: self.clone(),
            id: id.to_owned(),
            is_certain: false,
        })
    }

    /// Ends a session that has no locks. Returns false if it has some.
    pub fn end_unused(&self, id: &str) -> bool {
        let is_unused = !self.locks.has_any(id);
        if is_unused {
            self.known.lock().remove(id);
        }
        is_unused
    }

    /// Ends a session and releases its locks, when all of its writes have an outcome.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if they have none by `deadline`. The session then ends later.
    pub async fn end_before(&self, deadline: Instant, id: &str) -> Result<()> {
        let ended = tokio::time::timeout_at(deadline.into(), self.end(id)).await;
        ended.map_err(|_| too_late(UNSETTLED))
    }

    async fn end(&self, id: &str) {
        if let Some(session) = self.known.lock().get_mut(id) {
            session.is_ending = true;
        }
        self.settle(id, 0).await;
        self.known.lock().remove(id);
    }

    /// Ends the session if the node that has the client's connection does not report it for
    /// `LOCK_SESSION_SILENCE_MAX_MS`, or when a `dba` ends it.
    async fn expire(self, id: String, ending: Arc<Notify>) {
        let silence_max = Duration::from_millis(LOCK_SESSION_SILENCE_MAX_MS);
        loop {
            let now = Instant::now();
            let until = match self.known.lock().get(&id) {
                None => return,
                Some(session) if session.running > 0 => now + silence_max,
                Some(session) => session.heard + silence_max,
            };
            if until <= now {
                tracing::info!(
                    session = %id,
                    "lost contact with the client of a session; releasing its advisory locks"
                );
                return self.end(&id).await;
            }
            let ended = tokio::time::timeout_at(until.into(), ending.notified()).await;
            if ended.is_ok() {
                return self.end(&id).await;
            }
        }
    }

    /// Waits until no write of the session's earlier requests can still be applied. The caller may
    /// be a running request of the session.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if one of them can still be applied at `deadline`.
    pub async fn settle_before(&self, deadline: Instant, id: &str) -> Result<()> {
        let settled = tokio::time::timeout_at(deadline.into(), self.settle(id, 1)).await;
        settled.map_err(|_| too_late(UNSETTLED))
    }

    /// Waits until the session has at most `own` running requests, and until no write of its ended
    /// requests can still be applied.
    async fn settle(&self, id: &str, own: usize) {
        let uncertain = loop {
            let known = self.known.lock().get(id).map(|session| {
                let term = session.is_uncertain.then_some(session.term);
                (session.running <= own, term)
            });
            match known {
                None => return,
                Some((true, term)) => break term,
                Some((false, _)) => tokio::time::sleep(RUNNING_CHECK_INTERVAL).await,
            }
        };
        let Some(term) = uncertain else {
            return;
        };
        self.consensus.wait_for_earlier_writes(term).await;
        if let Some(session) = self.known.lock().get_mut(id) {
            session.is_uncertain = false;
        }
    }
}

/// Returns the error for a session that has lost its locks.
pub fn locks_lost() -> Error {
    let message = format!("{LOCKS_LOST}, because the leader changed or was unreachable");
    SqlState::SessionEnded.error(ErrorCode::WriteConflict, message)
}

/// Returns the error for a session that a `dba` has ended.
pub fn session_ended_by_dba() -> Error {
    let message = format!("{LOCKS_LOST}, because an administrator needed one of them");
    SqlState::SessionEnded.error(ErrorCode::WriteConflict, message)
}

/// A running request of a session.
pub struct InSession {
    sessions: LockSessions,
    id: String,
    /// True if the request has written nothing, or if the outcome of its writes is known.
    is_certain: bool,
}

impl InSession {
    /// Ends the request with this result.
    pub fn finish<T>(mut self, result: &Result<T, CallFailure>) {
        self.is_certain = !result.as_ref().is_err_and(CallFailure::may_have_applied);
    }
}

impl Drop for InSession {
    fn drop(&mut self) {
        if let Some(session) = self.sessions.known.lock().get_mut(&self.id) {
            session.running = session.running.saturating_sub(1);
            session.heard = Instant::now();
            session.is_uncertain |= !self.is_certain;
        }
    }
}
