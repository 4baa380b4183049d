//! Memory that users share, and for which they can wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use sql::shares::{Share, Shares};
use tokio::sync::Notify;
use types::{ErrorCode, Result, SqlState};

use crate::capacity::reserve::Roles;
use crate::limits::USER_MEMORY_MIN_BYTES;

/// A limit on memory, which is divided as in [`Shares`]. Clones are cheap and share it.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

struct Inner {
    shares: Shares,
    roles: Roles,
    /// A larger charge counts as this size, so that any request can run alone. No second charge of
    /// this size fits beside it.
    charge_max_bytes: usize,
    /// Two concurrent attempts could refuse each other, and then wait although the memory is free.
    taking: Mutex<()>,
    freed: Notify,
    /// Set when a charge cannot grow.
    is_short: AtomicBool,
}

/// Memory that a user has taken from a pool. Dropping this value frees it.
pub struct Charge {
    pool: Arc<Inner>,
    share: Arc<Share>,
    bytes: usize,
}

impl Pool {
    /// Returns a pool with this many free bytes.
    pub fn new(max_bytes: usize, roles: Roles) -> Pool {
        Pool(Arc::new(Inner {
            shares: Shares::new(max_bytes),
            roles,
            charge_max_bytes: max_bytes / 8 * 3,
            taking: Mutex::default(),
            freed: Notify::new(),
            is_short: AtomicBool::new(false),
        }))
    }

    /// Returns true if a charge could not grow since the last call.
    pub fn take_shortage(&self) -> bool {
        self.0.is_short.swap(false, Ordering::Relaxed)
    }

    /// Returns an empty charge of a user.
    pub fn charge(&self, user: &str) -> Charge {
        Charge {
            pool: Arc::clone(&self.0),
            share: self.0.shares.of(user, self.0.roles.of(user)),
            bytes: 0,
        }
    }
}

impl Charge {
    /// Changes the size of the charge.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if it cannot grow that far. It keeps its size then.
    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        if self.try_resize(bytes) {
            return Ok(());
        }
        let message = format!(
            "out of memory: the request needs {bytes} bytes, and this user's requests already \
             hold {} on this node; read their responses, or send fewer at the same time",
            self.share.own()
        );
        Err(SqlState::OutOfMemory.error(ErrorCode::RateLimitExceeded, message))
    }

    /// Waits until the charge can have this size, and changes it.
    pub async fn wait_for(&mut self, bytes: usize) {
        let pool = Arc::clone(&self.pool);
        loop {
            let freed = pool.freed.notified();
            if self.try_resize(bytes) {
                return;
            }
            freed.await;
        }
    }

    fn try_resize(&mut self, bytes: usize) -> bool {
        let bytes = bytes.min(self.pool.charge_max_bytes);
        if bytes < self.bytes {
            self.share.give_back(self.bytes - bytes);
            self.pool.freed.notify_waiters();
        } else if bytes > self.bytes {
            let (more, _taking) = (bytes - self.bytes, self.pool.taking.lock());
            if self.share.own() + more <= USER_MEMORY_MIN_BYTES {
                self.share.add(more);
            } else if !self.share.take(more) {
                self.pool.is_short.store(true, Ordering::Relaxed);
                return false;
            }
        }
        self.bytes = bytes;
        true
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.try_resize(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use types::limits::MIB;
    use types::schema::Role;

    use super::*;

    #[test]
    fn a_request_of_any_size_runs_alone() {
        let pool = Pool::new(64 * MIB, Roles::new(|_| Role::User));
        let (mut first, mut second) = (pool.charge("ann"), pool.charge("bob"));
        first.resize(100 * MIB).unwrap();
        let mut waiting = Box::pin(second.wait_for(100 * MIB));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn every_user_gets_the_minimum() {
        let pool = Pool::new(8 * MIB, Roles::new(|_| Role::User));
        let mut all: Vec<_> = (0..10).map(|n| pool.charge(&n.to_string())).collect();
        for charge in &mut all {
            charge.resize(USER_MEMORY_MIN_BYTES).unwrap();
        }
        assert!(pool.charge("0").resize(1).is_err());
    }
}
