//! Limits how many statements run at the same time. Users take turns, no matter how many statements
//! each of them has waiting. If all turns are taken, a user without one gets a spare turn.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use crate::capacity::reserve::limit_for;

/// The limits.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Running statements of all users together, with the reserve for higher roles.
    pub running: usize,
    /// Further statements, of users who have no other one running. They have a reserve too.
    pub spare: usize,
    /// Running statements of one user.
    pub running_per_user: usize,
    /// Waiting statements of one user.
    pub waiting_per_user: usize,
}

/// Decides which waiting statement runs next. Clones share the limits.
#[derive(Clone, Debug)]
pub struct Turns {
    bounds: Bounds,
    state: Arc<Mutex<State>>,
}

/// Invariant: a user waits only at the own limit, or at the common limit for the user's role.
/// A user without a running statement waits only if there is no spare turn either.
#[derive(Debug, Default)]
struct State {
    taken: Counts,
    /// Users with a running or waiting statement.
    users: BTreeMap<String, User>,
    /// Users with a waiting statement, in the order of their turns.
    next: VecDeque<String>,
}

/// A number of turns of each kind.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    regular: usize,
    spare: usize,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Regular,
    Spare,
}

impl Counts {
    fn of(&mut self, kind: Kind) -> &mut usize {
        match kind {
            Kind::Regular => &mut self.regular,
            Kind::Spare => &mut self.spare,
        }
    }
}

#[derive(Debug, Default)]
struct User {
    running: usize,
    /// The user starts a statement only while fewer than this run in total.
    all_max: Counts,
    waiting: VecDeque<oneshot::Sender<Turn>>,
}

impl User {
    /// Returns the kind of turn that the user can take now, if any.
    fn free_turn(&self, taken: Counts, per_user: usize) -> Option<Kind> {
        if self.running < per_user && taken.regular < self.all_max.regular {
            return Some(Kind::Regular);
        }
        (self.running == 0 && taken.spare < self.all_max.spare).then_some(Kind::Spare)
    }
}

/// Permission to run a statement. Dropping it lets the next one run.
#[derive(Debug)]
pub struct Turn {
    turns: Turns,
    user: String,
    kind: Kind,
}

impl Turns {
    /// Creates the limits, with no statement running.
    pub fn new(bounds: Bounds) -> Turns {
        Turns {
            bounds,
            state: Arc::default(),
        }
    }

    /// Waits for a turn.
    ///
    /// # Errors
    /// `RATE_LIMIT_EXCEEDED` if the user has [`Bounds::waiting_per_user`] waiting statements.
    pub async fn take(&self, user: &str, role: Role) -> Result<Turn> {
        let waiting = {
            let mut state = self.state();
            let taken = state.taken;
            let entry = state.users.entry(user.to_owned()).or_default();
            entry.all_max = Counts {
                regular: limit_for(role, self.bounds.running),
                spare: limit_for(role, self.bounds.spare),
            };
            if let Some(kind) = entry.free_turn(taken, self.bounds.running_per_user) {
                entry.running += 1;
                *state.taken.of(kind) += 1;
                return Ok(self.turn(user, kind));
            }
            entry.waiting.retain(|waiting| !waiting.is_closed());
            if entry.waiting.len() >= self.bounds.waiting_per_user {
                let message = format!(
                    "user {user} already has {} waiting statements; wait for some of them",
                    self.bounds.waiting_per_user
                );
                return Err(Error::new(ErrorCode::RateLimitExceeded, message));
            }
            let (sender, receiver) = oneshot::channel();
            entry.waiting.push_back(sender);
            if !state.next.iter().any(|name| name == user) {
                state.next.push_back(user.to_owned());
            }
            receiver
        };
        waiting.await.map_err(|_| {
            let message = "a waiting statement was dropped from the queue";
            Error::new(ErrorCode::InternalError, message)
        })
    }

    /// Returns the limits.
    pub fn bounds(&self) -> Bounds {
        self.bounds
    }

    /// Returns the number of running statements.
    pub fn running(&self) -> usize {
        let taken = self.state().taken;
        taken.regular + taken.spare
    }

    fn turn(&self, user: &str, kind: Kind) -> Turn {
        Turn {
            turns: self.clone(),
            user: user.to_owned(),
            kind,
        }
    }

    /// Ends one turn of `user` and grants the turns that are free now.
    fn give_back(&self, user: &str, kind: Kind) {
        let mut refused = Vec::new();
        let mut state = self.state();
        state.end(user, kind);
        while let Some((user, kind, waiting)) = state.start_next(self.bounds.running_per_user) {
            // Dropping a turn takes the lock, so keep a turn that nobody waits for until the lock
            // is released.
            if let Err(turn) = waiting.send(self.turn(&user, kind)) {
                refused.push(turn);
                break;
            }
        }
        drop(state);
        drop(refused);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The state is consistent even after a panic, because no method can panic between its
        // changes.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn end(&mut self, user: &str, kind: Kind) {
        *self.taken.of(kind) -= 1;
        if let Some(entry) = self.users.get_mut(user) {
            entry.running -= 1;
            if entry.running == 0 && entry.waiting.is_empty() {
                self.users.remove(user);
            }
        }
    }

    /// Counts the next turn as taken. Returns its user, its kind and the waiting statement.
    fn start_next(&mut self, per_user: usize) -> Option<(String, Kind, oneshot::Sender<Turn>)> {
        loop {
            let (users, taken) = (&mut self.users, self.taken);
            let (at, kind) =
                self.next.iter().enumerate().find_map(|(at, name)| {
                    Some((at, users.get(name)?.free_turn(taken, per_user)?))
                })?;
            let name = self.next.remove(at)?;
            let entry = users.get_mut(&name)?;
            entry.waiting.retain(|waiting| !waiting.is_closed());
            let Some(waiting) = entry.waiting.pop_front() else {
                if entry.running == 0 {
                    users.remove(&name);
                }
                continue;
            };
            entry.running += 1;
            *self.taken.of(kind) += 1;
            if !entry.waiting.is_empty() {
                self.next.push_back(name.clone());
            }
            return Some((name, kind, waiting));
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.give_back(&self.user, self.kind);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const BOUNDS: Bounds = Bounds {
        running: 3,
        spare: 0,
        running_per_user: 2,
        waiting_per_user: 3,
    };

    /// Takes a turn, which must be granted without waiting.
    fn taken(turns: &Turns, user: &str) -> Turn {
        let turn = turns.take(user, Role::User).now_or_never();
        turn.expect("there is a free turn").expect("a turn")
    }

    #[test]
    fn users_take_turns_regardless_of_arrival() {
        let turns = Turns::new(BOUNDS);
        let (first, _second) = (taken(&turns, "alice"), taken(&turns, "alice"));
        let mut more: Vec<_> = (0..3)
            .map(|_| Box::pin(turns.take("alice", Role::User)))
            .collect();
        for waiting in &mut more {
            assert!(
                waiting.as_mut().now_or_never().is_none(),
                "her turns are taken"
            );
        }
        let other = taken(&turns, "bob");
        let mut others = Box::pin(turns.take("carol", Role::User));
        assert!(
            others.as_mut().now_or_never().is_none(),
            "all turns are taken"
        );

        drop(other);
        let carol = others
            .now_or_never()
            .expect("carol is next")
            .expect("a turn");
        drop(first);
        let third = more.remove(0).now_or_never().expect("alice is next");
        assert!(more[0].as_mut().now_or_never().is_none());
        drop((carol, third));
        assert!(more[0].as_mut().now_or_never().is_some());
    }

    #[test]
    fn the_waiting_statements_of_a_user_are_limited() {
        let turns = Turns::new(BOUNDS);
        let _running = (taken(&turns, "alice"), taken(&turns, "alice"));
        let mut waiting: Vec<_> = (0..3)
            .map(|_| Box::pin(turns.take("alice", Role::User)))
            .collect();
        for waiting in &mut waiting {
            assert!(waiting.as_mut().now_or_never().is_none());
        }
        let refused = turns
            .take("alice", Role::User)
            .now_or_never()
            .expect("an answer");
        let error = refused.expect_err("too many wait");
        assert_eq!(error.code, ErrorCode::RateLimitExceeded);
        waiting.pop();
        assert!(
            turns.take("alice", Role::User).now_or_never().is_none(),
            "there is room again"
        );
    }

    #[test]
    fn users_leave_the_reserve_to_higher_roles() {
        let turns = Turns::new(Bounds {
            running: 8,
            ..BOUNDS
        });
        let mut users: Vec<_> = (0..7).map(|n| taken(&turns, &n.to_string())).collect();
        let mut late = Box::pin(turns.take("late", Role::User));
        assert!(late.as_mut().now_or_never().is_none());
        assert!(turns.take("worker", Role::Service).now_or_never().is_some());
        assert!(late.as_mut().now_or_never().is_none());
        users.pop();
        assert!(late.now_or_never().is_some());
    }

    #[test]
    fn a_user_without_a_turn_gets_a_spare_one() {
        let turns = Turns::new(Bounds { spare: 2, ..BOUNDS });
        let _regular = ["alice", "alice", "bob"].map(|user| taken(&turns, user));
        assert!(turns.take("bob", Role::User).now_or_never().is_none());
        let first = taken(&turns, "carol");
        let mut second = Box::pin(turns.take("carol", Role::User));
        assert!(second.as_mut().now_or_never().is_none());
        let _last = taken(&turns, "dave");
        assert!(turns.take("eve", Role::User).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_turn_is_never_lost() {
        let turns = Turns::new(BOUNDS);
        let running = [taken(&turns, "alice"), taken(&turns, "alice")];
        let mut gone = Box::pin(turns.take("alice", Role::User));
        assert!(gone.as_mut().now_or_never().is_none());
        let mut got = Box::pin(turns.take("alice", Role::User));
        assert!(got.as_mut().now_or_never().is_none());
        drop(gone);
        drop(running);
        // This statement was granted a turn, and is dropped without using it.
        drop(got);
        let state = turns.state();
        assert_eq!((state.taken.regular, state.users.len()), (0, 0));
    }
}
