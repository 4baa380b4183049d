//! Lets a `dba` take locks from the role `user` (`docs/adr/0055-reserves.md`).
//!
//! The `dba` becomes a holder at once, so that no other user gets the lock first, but goes on only
//! when the users have released it. After [`DBA_WAIT_MAX_MS`], their transactions and sessions are
//! ended. These release their locks as always, when the outcome of their writes is known.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};
use tokio::time::timeout_at;
use types::schema::Role;
use types::{Error, ErrorCode};

use super::{Client, Locks, Table, Waiting, Wanted};
use crate::limits::{DBA_WAIT_MAX_MS, ENDED_BY_DBA_MAX};
use crate::sql::activity::Canceller;

/// See [`DBA_WAIT_MAX_MS`].
const DBA_WAIT_MAX: Duration = Duration::from_millis(DBA_WAIT_MAX_MS);

/// A transaction, a session or a statement that can hold locks.
pub(super) struct Owner {
    role: Role,
    /// The user and the process id, once it has asked for an advisory lock.
    pub(super) client: Option<(String, i32)>,
    /// True if a `dba` has ended it.
    is_ended: bool,
    /// Tells a transaction or a session to end.
    ending: Arc<Notify>,
    /// Its latest request.
    request: Canceller,
    /// The time at which its current request began.
    busy_since: Option<Instant>,
    /// The duration of its earlier requests.
    busy_for: Duration,
}

impl Owner {
    pub(super) fn new(role: Role, ending: Arc<Notify>) -> Owner {
        Owner {
            role,
            client: None,
            is_ended: false,
            ending,
            request: Canceller::default(),
            busy_since: None,
            busy_for: Duration::ZERO,
        }
    }

    /// Returns the time by which writers measure their wait for the owner. For a `dba`, it stops
    /// during requests, so that a migration keeps its locks for as long as it works.
    pub(super) fn clock(&self, now: Instant) -> Instant {
        match self.role >= Role::Dba {
            true => self.busy_since.unwrap_or(now) - self.busy_for,
            false => now,
        }
    }

    /// Notes the end of a request.
    pub(super) fn become_idle(&mut self) {
        let since = self.busy_since.take();
        self.busy_for += since.map_or(Duration::ZERO, |since| since.elapsed());
    }
}

/// Returns the error for a transaction or a statement that a `dba` has ended.
pub fn ended_by_dba() -> Error {
    let message = "the transaction was rolled back, because an administrator needed one of its \
                   locks; nothing of it was committed, so start it again";
    Error::new(ErrorCode::WriteConflict, message)
}

/// Locks for which a `dba` still waits. Dropping this releases them.
struct Queued<'a> {
    locks: &'a Locks,
    owner: &'a str,
    wanted: &'a [Wanted],
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        for wanted in self.wanted {
            self.locks.release(self.owner, wanted);
        }
    }
}

impl Locks {
    /// Notes the request that runs for an owner, so that it ends with the owner. Returns false if a
    /// `dba` has ended the owner already.
    pub(in crate::sql) fn enter(&self, owner: &str, request: Canceller) -> bool {
        let mut table = self.table.lock();
        table.owners.get_mut(owner).is_none_or(|owner| {
            owner.request = request;
            owner.busy_since.get_or_insert_with(Instant::now);
            !owner.is_ended
        })
    }

    /// Returns true if a `dba` has recently ended this owner.
    pub fn was_ended(&self, owner: &str) -> bool {
        let table = self.table.lock();
        table.ended.iter().any(|ended| **ended == *owner)
    }

    /// Takes all `wanted` locks if `owner` is a `dba`, and only the role `user` is in the way.
    /// Otherwise, and at the deadline, takes none and returns false.
    pub async fn take_from_users(
        &self,
        (client, owner): (&Client, &Arc<str>),
        wanted: &[Wanted],
        deadline: Instant,
    ) -> bool {
        let Some(blocked) = self.table.lock().queue(client, owner, wanted) else {
            return false;
        };
        let mut queued = Queued {
            locks: self,
            owner,
            wanted,
        };
        let _waiting = Waiting {
            locks: self,
            client,
        };
        let (due, mut left) = (Instant::now() + DBA_WAIT_MAX, blocked.as_slice());
        let mut has_ended_all = false;
        while let [first, rest @ ..] = left {
            let Some(mut released) = self.table.lock().await_users(client, first) else {
                left = rest;
                continue;
            };
            let now = Instant::now();
            if now >= deadline {
                return false;
            }
            if now >= due {
                // Later rounds only find writers that have stopped waiting for the `dba`.
                let keys = if has_ended_all { &left[..1] } else { left };
                self.table.lock().end_users(client, keys);
                has_ended_all = true;
            }
            let next = if now < due { due } else { now + DBA_WAIT_MAX };
            let until = deadline.min(next);
            let _timed_out = timeout_at(until.into(), released.changed()).await.is_err();
        }
        queued.wanted = &[];
        true
    }
}

impl Table {
    /// Returns the role of an owner, or none if it has ended.
    pub(super) fn role(&self, owner: &str) -> Option<Role> {
        self.owners.get(owner).map(|owner| owner.role)
    }

    /// Makes a `dba` a holder of locks, unless one of them is held by a higher role than `user`.
    /// Returns those that users hold.
    fn queue(
        &mut self,
        client: &Client,
        owner: &Arc<str>,
        wanted: &[Wanted],
    ) -> Option<Vec<Wanted>> {
        if self.role(owner)? < Role::Dba {
            return None;
        }
        let mut blocked = Vec::new();
        for wanted in wanted {
            let others = self.obstacles(wanted, |other| client.is(other));
            if others.iter().any(|other| !self.is_user(other)) {
                return None;
            }
            blocked.extend((!others.is_empty()).then(|| wanted.clone()));
        }
        for wanted in wanted {
            self.add(owner, wanted);
        }
        Some(blocked)
    }

    fn is_user(&self, owner: &str) -> bool {
        self.role(owner) == Some(Role::User)
    }

    /// Returns the owners with the role `user` whose locks conflict with this one.
    fn users_of(&self, client: &Client, wanted: &Wanted) -> Vec<Arc<str>> {
        self.obstacles(wanted, |other| client.is(other) || !self.is_user(other))
    }

    /// Lets the client wait for a lock. Returns its next release, or none if no user holds it.
    fn await_users(&mut self, client: &Client, wanted: &Wanted) -> Option<watch::Receiver<()>> {
        if self.users_of(client, wanted).is_empty() {
            return None;
        }
        for owner in client.owners() {
            self.waiting.insert(Arc::clone(owner), wanted.clone());
        }
        let released = &mut self.locks.get_mut(&wanted.key)?.released;
        let released = released.get_or_insert_with(|| watch::channel(()).0);
        Some(released.subscribe())
    }

    /// Ends the owners with the role `user` that hold these locks.
    fn end_users(&mut self, client: &Client, wanted: &[Wanted]) {
        let users = wanted.iter().flat_map(|of| self.users_of(client, of));
        let users: Vec<Arc<str>> = users.collect();
        for id in users {
            let Some(owner) = self.owners.get_mut(&id).filter(|owner| !owner.is_ended) else {
                continue;
            };
            tracing::info!(owner = %id, "a dba waits for a user's lock; ending its holder");
            owner.is_ended = true;
            owner.request.cancel(ended_by_dba());
            owner.ending.notify_one();
            self.ended.truncate(ENDED_BY_DBA_MAX - 1);
            self.ended.push_front(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};
    use sql::statement::AdvisoryKey;

    use super::super::{LockKey, OwnedLocks};
    use super::*;

    const WANTED: &[Wanted] = &[Wanted {
        key: LockKey::Advisory(AdvisoryKey::One(1)),
        is_shared: false,
    }];

    type Party = (Client, OwnedLocks);

    fn party(locks: &Locks, name: &str, role: Role) -> Party {
        let client = Client {
            transaction: Some(name.into()),
            session: None,
        };
        (client, locks.of_owner(name, role))
    }

    fn takes(locks: &Locks, (client, own): &Party) -> bool {
        locks.take(client, own.owner(), WANTED) == Ok(None)
    }

    async fn takes_over(locks: &Locks, (client, own): &Party) -> bool {
        let deadline = Instant::now() + 100 * DBA_WAIT_MAX;
        let taken = locks.take_from_users((client, own.owner()), WANTED, deadline);
        taken.await
    }

    #[tokio::test]
    async fn no_other_user_gets_the_lock_before_a_waiting_dba() {
        let locks = Locks::new(watch::channel(0).1);
        let [ann, bob] = ["ann", "bob"].map(|name| party(&locks, name, Role::User));
        let dba = party(&locks, "dba", Role::Dba);
        assert!(takes(&locks, &ann));
        let mut taking = pin!(takes_over(&locks, &dba));
        assert!(poll!(&mut taking).is_pending());
        assert!(takes(&locks, &ann), "she has the lock already");
        drop(ann);
        assert!(!takes(&locks, &bob));
        assert_eq!(taking.now_or_never(), Some(true));
        assert!(!locks.was_ended("ann"));
    }

    #[tokio::test]
    async fn only_a_dba_takes_over_and_only_from_users() {
        let locks = Locks::new(watch::channel(0).1);
        for (holder, waiter, result) in [
            (Role::User, Role::Service, Some(false)),
            (Role::Service, Role::System, Some(false)),
            (Role::User, Role::Dba, None),
        ] {
            let (holder, waiter) = (party(&locks, "a", holder), party(&locks, "b", waiter));
            assert!(takes(&locks, &holder));
            assert_eq!(takes_over(&locks, &waiter).now_or_never(), result);
            assert!(!waiter.1.has_any(), "a cancelled wait leaves no lock");
        }
    }
}
