//! Divides memory between users.
//!
//! The statements of one user can hold at most as much memory as is still free. A single user can
//! therefore use half of the memory, and several users share it more evenly. There is always some
//! left for the next user. The role `user` shares only the part of [`limit_for`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use types::schema::Role;

use crate::limits::RESERVE_DIVISOR;

/// Returns how much of a shared limit may be in use after somebody with this role has taken a part.
/// The rest is reserved for higher roles (`docs/adr/0055-reserves.md`).
pub fn limit_for(role: Role, limit: usize) -> usize {
    match role {
        Role::User => limit - limit / RESERVE_DIVISOR,
        Role::Service | Role::Dba | Role::System => limit,
    }
}

/// Memory that all users share.
#[derive(Debug)]
pub struct Shares {
    max_bytes: usize,
    total: Arc<AtomicUsize>,
    users: Mutex<BTreeMap<String, Weak<Share>>>,
}

impl Shares {
    /// Creates the limit. No user holds any memory yet.
    pub fn new(max_bytes: usize) -> Shares {
        Shares {
            max_bytes,
            total: Arc::default(),
            users: Mutex::default(),
        }
    }

    /// Returns the share of a user. All statements of the user count towards the same share.
    pub fn of(&self, user: &str, role: Role) -> Arc<Share> {
        // A panic cannot leave the map inconsistent, because every change is one insert or retain.
        let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = users.get(user).and_then(Weak::upgrade) {
            return share;
        }
        users.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Share {
            max_bytes: limit_for(role, self.max_bytes),
            role,
            total: Arc::clone(&self.total),
            own: AtomicUsize::new(0),
        });
        users.insert(user.to_owned(), Arc::downgrade(&share));
        share
    }

    /// Returns the number of bytes that all users hold.
    pub fn total(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }
}

/// The memory that the statements of one user hold, in bytes.
#[derive(Debug)]
pub struct Share {
    /// Limit for all users together, as it applies to this role.
    max_bytes: usize,
    role: Role,
    total: Arc<AtomicUsize>,
    own: AtomicUsize,
}

impl Share {
    /// Adds `bytes` to the memory that the user holds. Returns false, and adds nothing, if this
    /// would exceed the limit.
    pub fn take(&self, bytes: usize) -> bool {
        if bytes > self.max_bytes {
            return false;
        }
        self.add(bytes);
        // If two statements take memory at the same time, both may be refused, but they never
        // exceed the limit.
        let is_allowed = self.own().saturating_add(self.total()) <= self.max_bytes;
        if !is_allowed {
            self.give_back(bytes);
        }
        is_allowed
    }

    /// Adds `bytes` to the memory that the user holds, even beyond the limit.
    pub fn add(&self, bytes: usize) {
        self.own.fetch_add(bytes, Ordering::Relaxed);
        self.total.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts `bytes` from the memory that the user holds.
    pub fn give_back(&self, bytes: usize) {
        self.own.fetch_sub(bytes, Ordering::Relaxed);
        self.total.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Returns the role that the user had when the first of the running statements began.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Returns the number of bytes that the user's statements hold.
    pub fn own(&self) -> usize {
        self.own.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that the statements of all users hold.
    pub fn total(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that other users have left free.
    pub fn left_by_others(&self) -> usize {
        let others = self.total().saturating_sub(self.own());
        self.max_bytes.saturating_sub(others)
    }

    /// Returns the number of bytes that the user's statements can hold while no other user runs
    /// statements.
    pub fn max_bytes(&self) -> usize {
        self.max_bytes / 2
    }
}
