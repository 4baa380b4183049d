//! Counts the memory that a connection holds. All connections of a node share one limit, so that no
//! user can exhaust the node.

use std::sync::Arc;

use parking_lot::Mutex;
use service::capacity::share::{NoShare, Share, Shares};
use types::{Error, ErrorCode, Result, SqlState};

use crate::limits::PG_CONNECTION_BYTES;

/// The memory of one connection. Clones share one count.
#[derive(Clone)]
pub struct Memory(Arc<Mutex<Taken>>);

struct Taken {
    share: Share<String>,
    /// Total size of the parts.
    bytes: usize,
}

/// A part of a connection's memory. Dropping this value frees the memory.
pub struct Held {
    memory: Memory,
    bytes: usize,
}

impl Memory {
    /// Takes the minimum that counts for every connection. `limit` has a slot for each byte.
    ///
    /// # Errors
    /// OVERLOADED if there are too many connections, and RATE_LIMIT_EXCEEDED if this user has too
    /// many.
    pub fn new(limit: &Shares<String>, user: &str) -> Result<Memory> {
        let taken = limit.take(user.to_owned()).and_then(|mut share| {
            share.grow_to(PG_CONNECTION_BYTES)?;
            Ok(Taken { share, bytes: 0 })
        });
        let taken = taken.map_err(|none| match none {
            // If `own` is 1, the user has only the slot that was taken above. Then other users have
            // used up the limit.
            NoShare::HasMany(own) if own > 1 => Error::new(
                ErrorCode::RateLimitExceeded,
                format!(
                    "too many connections for role \"{user}\" on this node; close some of them"
                ),
            ),
            NoShare::HasMany(_) | NoShare::AllTaken => too_many_clients(),
        });
        Ok(Memory(Arc::new(Mutex::new(taken?))))
    }

    /// Takes memory.
    ///
    /// # Errors
    /// OVERLOADED if too little is free, and RATE_LIMIT_EXCEEDED if this user has too much.
    pub fn hold(&self, bytes: usize) -> Result<Held> {
        let mut held = self.nothing();
        held.resize(bytes)?;
        Ok(held)
    }

    /// Returns a part without memory, which can grow.
    pub fn nothing(&self) -> Held {
        Held {
            memory: self.clone(),
            bytes: 0,
        }
    }
}

impl Held {
    /// Returns the size of this part.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the size of this part. If it grows, this can return the errors of [`Memory::hold`],
    /// and the size then stays the same.
    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        if bytes == self.bytes {
            return Ok(());
        }
        let mut taken = self.memory.0.lock();
        let total = (taken.bytes - self.bytes).saturating_add(bytes);
        let slots = total.max(PG_CONNECTION_BYTES);
        taken.share.shrink_to(slots);
        taken.share.grow_to(slots).map_err(refused)?;
        taken.bytes = total;
        self.bytes = bytes;
        Ok(())
    }

    /// Makes the memory free again.
    pub fn free(&mut self) {
        // Only growing can fail.
        drop(self.resize(0));
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.free();
    }
}

/// Returns the error for a client that cannot connect. It begins with PostgreSQL's text.
pub fn too_many_clients() -> Error {
    let message = "sorry, too many clients already; try again later or on another node";
    Error::new(ErrorCode::Overloaded, message)
}

/// The texts begin with the words by which `errors.rs` finds the SQLSTATE.
fn refused(none: NoShare) -> Error {
    match none {
        NoShare::AllTaken => SqlState::OutOfMemory.error(
            ErrorCode::Overloaded,
            "out of memory for PostgreSQL clients on this node; try again later",
        ),
        NoShare::HasMany(own) => SqlState::OutOfMemory.error(
            ErrorCode::RateLimitExceeded,
            format!(
                "out of memory: this user's connections already hold {own} bytes on this node; \
                 close portals, prepared statements or connections"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1024;

    #[test]
    fn a_user_with_many_connections_leaves_memory_to_others() {
        let limit = Shares::new(100 * PG_CONNECTION_BYTES);
        let greedy: Vec<Memory> =
            std::iter::from_fn(|| Memory::new(&limit, "mallory").ok()).collect();
        assert_eq!(greedy.len(), 50);
        let error = Memory::new(&limit, "mallory").err().expect("has too many");
        let text = "too many connections for role \"mallory\"";
        assert!(error.message.starts_with(text), "{error:?}");
        // These connections still work, but cannot hold more than each has.
        let small = greedy[0].hold(PG_CONNECTION_BYTES);
        let more = greedy[0].hold(KIB).err().map(|error| error.code);
        assert_eq!(more, Some(ErrorCode::RateLimitExceeded));
        let other = Memory::new(&limit, "bob").expect("has a fair part");
        assert!(other.hold(20 * PG_CONNECTION_BYTES).is_ok());
        drop((small, greedy, other));
        assert_eq!(limit.taken(), 0);

        let all = Shares::new(PG_CONNECTION_BYTES);
        let error = Memory::new(&all, "bob").err().expect("has too few slots");
        assert_eq!(error, too_many_clients());
    }

    #[test]
    fn memory_is_given_back() {
        let limit = Shares::new(100 * PG_CONNECTION_BYTES);
        let memory = Memory::new(&limit, "bob").expect("is free");
        let mut one = memory.hold(40 * PG_CONNECTION_BYTES).expect("is free");
        assert!(memory.hold(20 * PG_CONNECTION_BYTES).is_err());
        assert!(one.resize(60 * PG_CONNECTION_BYTES).is_err());
        assert_eq!(one.bytes(), 40 * PG_CONNECTION_BYTES);
        one.resize(2 * PG_CONNECTION_BYTES).expect("is less");
        assert_eq!(limit.taken(), 2 * PG_CONNECTION_BYTES);
        drop(one);
        assert_eq!(limit.taken(), PG_CONNECTION_BYTES);
        drop(memory);
        assert_eq!(limit.taken(), 0);
    }
}
