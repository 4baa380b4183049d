//! Limits concurrent requests and the memory of their bodies, per user and per address.
//!
//! A request with a valid token counts towards its user's limit, and any other request towards its
//! address's limit. The two limits are independent, so clients without a token cannot keep
//! authenticated users from being served. Users behind a proxy share its address only while they
//! log in.

mod pace;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use smol_str::SmolStr;
use types::limits::{BODY_MAX_BYTES, BODY_SMALL_BYTES};
use types::{Error, ErrorCode, Result};

pub use self::pace::Pace;
use crate::capacity::reserve::Roles;
use crate::capacity::share::{self, NoShare, Share, Shares};
use crate::limits::{
    ANONYMOUS_REQUESTS_MAX, BODIES_MAX_BYTES, FILES_IN_FLIGHT_MAX_BYTES, REQUESTS_IN_FLIGHT_MAX,
    SOCKETS_STARTING_MAX, SUBSCRIPTIONS_MAX,
};

/// Memory that a user can expect to get. Below it, a refusal ends the slow transfers of others.
const OWN_MIN_BYTES: usize = BODY_MAX_BYTES;

/// The slots for requests. Clones are cheap and share the slots.
#[derive(Clone)]
pub struct Slots {
    users: Shares<SmolStr>,
    addresses: Shares<IpAddr>,
    /// Slots for the memory of request bodies, one for each byte.
    bodies: Shares<String>,
    /// Slots for the memory of files that are being sent or received, one for each byte.
    files: Shares<String>,
    /// Slots for WebSockets, and for those whose user is not known yet.
    sockets: Shares<String>,
    new_sockets: Shares<IpAddr>,
    /// See [`Pace`].
    refusals: Arc<AtomicU64>,
}

/// The slot of one request. Dropping it makes the slot free again.
pub enum Slot {
    /// A slot of a user, with the memory of the request's body.
    User {
        share: Share<SmolStr>,
        body: Memory,
        file: Memory,
    },
    /// A slot of an address whose user is not known.
    Anonymous { _share: Share<IpAddr> },
}

/// Memory that a request can take from a common limit.
pub struct Memory {
    limit: Shares<String>,
    taken: Option<Share<String>>,
    refusals: Arc<AtomicU64>,
}

impl Slots {
    /// Returns free slots. `roles` tells who may use their reserves.
    pub fn new(roles: &Roles) -> Slots {
        Slots {
            users: Shares::of_users(REQUESTS_IN_FLIGHT_MAX, roles),
            addresses: Shares::new(ANONYMOUS_REQUESTS_MAX),
            bodies: Shares::of_users(BODIES_MAX_BYTES, roles),
            files: Shares::of_users(FILES_IN_FLIGHT_MAX_BYTES, roles),
            sockets: Shares::of_users(SUBSCRIPTIONS_MAX, roles),
            new_sockets: Shares::new(SOCKETS_STARTING_MAX),
            refusals: Arc::default(),
        }
    }

    /// Takes a slot for a request of this user. Returns OVERLOADED if no slot is free, and
    /// RATE_LIMIT_EXCEEDED if this user has too many.
    pub fn of_user(&self, user: &str) -> Result<Slot> {
        let share = self.users.take(user.into());
        let share = share.map_err(|none| refused(none, "user"))?;
        Ok(Slot::User {
            share,
            body: Memory::of(&self.bodies, &self.refusals),
            file: Memory::of(&self.files, &self.refusals),
        })
    }

    /// Takes a slot for an unauthenticated request from this address. Returns the errors of
    /// [`Slots::of_user`].
    pub fn of_address(&self, ip: IpAddr) -> Result<Slot> {
        let share = self.addresses.take(share::address(ip));
        let share = share.map_err(|none| refused(none, "address"))?;
        Ok(Slot::Anonymous { _share: share })
    }

    /// Takes a slot for a WebSocket of this user. Returns the errors of [`Slots::of_user`].
    pub fn of_socket(&self, user: &str) -> Result<Share<String>> {
        let share = self.sockets.take(user.to_owned());
        share.map_err(|none| refused(none, "user"))
    }

    /// Takes a slot for a WebSocket that has not logged in. Returns the errors of
    /// [`Slots::of_user`].
    pub fn of_new_socket(&self, ip: IpAddr) -> Result<Share<IpAddr>> {
        let share = self.new_sockets.take(share::address(ip));
        share.map_err(|none| refused(none, "address"))
    }

    /// Returns the number of slots that requests use.
    pub fn taken(&self) -> usize {
        self.users.taken() + self.addresses.taken()
    }
}

impl Slot {
    /// Returns the user, or an empty text if the user is not known.
    pub fn user(&self) -> &str {
        match self {
            Slot::User { share, .. } => share.holder(),
            Slot::Anonymous { .. } => "",
        }
    }

    /// Counts the memory of the request's body, of which `bytes` have arrived. The memory is free
    /// again with the slot. Returns OVERLOADED or RATE_LIMIT_EXCEEDED if there is too little.
    pub fn hold_body(&mut self, bytes: usize) -> Result<()> {
        match self {
            Slot::User { share, body, .. } if bytes > BODY_SMALL_BYTES => {
                body.grow_to(bytes, share.holder())
            }
            // Without a token, bodies are small.
            Slot::User { .. } | Slot::Anonymous { .. } => Ok(()),
        }
    }

    /// Returns the measure for a transfer whose client may pause for `idle_max`.
    pub fn pace(&self, idle_max: Duration) -> Pace {
        match self {
            Slot::User { file, .. } => Pace::new(Arc::clone(&file.refusals), idle_max),
            Slot::Anonymous { .. } => Pace::new(Arc::default(), idle_max),
        }
    }

    /// Counts the memory for parts of files that the request sends or receives. Returns the errors
    /// of [`Slot::hold_body`].
    pub fn hold_file(&mut self, bytes: usize) -> Result<()> {
        match self {
            Slot::User { share, file, .. } => file.grow_to(bytes, share.holder()),
            Slot::Anonymous { .. } => Ok(()),
        }
    }
}

impl Memory {
    fn of(limit: &Shares<String>, refusals: &Arc<AtomicU64>) -> Memory {
        Memory {
            limit: limit.clone(),
            taken: None,
            refusals: Arc::clone(refusals),
        }
    }

    fn grow_to(&mut self, bytes: usize, user: &str) -> Result<()> {
        let grown = match &mut self.taken {
            Some(taken) => taken.grow_to(bytes),
            None => self.limit.take(user.to_owned()).and_then(|mut first| {
                first.grow_to(bytes)?;
                self.taken = Some(first);
                Ok(())
            }),
        };
        grown.map_err(|none| match none {
            // A user who holds less than one request may is not the cause.
            NoShare::AllTaken | NoShare::HasMany(..OWN_MIN_BYTES) => {
                self.refusals.fetch_add(1, Ordering::Relaxed);
                Error::new(
                    ErrorCode::Overloaded,
                    "this node has too little memory for more request bodies; try again later",
                )
            }
            NoShare::HasMany(own) => Error::new(
                ErrorCode::RateLimitExceeded,
                format!(
                    "this user already has requests with {own} bytes in flight on this node; wait \
                     for some of them"
                ),
            ),
        })
    }
}

fn refused(none: NoShare, holder: &str) -> Error {
    match none {
        NoShare::AllTaken => Error::new(
            ErrorCode::Overloaded,
            "this node has too many in-flight requests; try again later",
        ),
        NoShare::HasMany(own) => Error::new(
            ErrorCode::RateLimitExceeded,
            format!(
                "this {holder} already has {own} in-flight requests on this node; wait for some of them"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use types::schema::Role;

    use super::*;

    #[test]
    fn one_user_leaves_memory_for_the_bodies_of_others() {
        let slots = Slots::new(&Roles::new(|_| Role::Service));
        let hold = |user: &str| -> Result<Slot> {
            let mut slot = slots.of_user(user)?;
            for part in 1..=8 {
                slot.hold_body(BODY_MAX_BYTES / 8 * part)?;
            }
            Ok(slot)
        };
        let mut held = Vec::new();
        let error = loop {
            match hold("mallory") {
                Ok(slot) => held.push(slot),
                Err(error) => break error,
            }
        };
        assert_eq!(error.code, ErrorCode::RateLimitExceeded, "{error}");
        assert_eq!(held.len(), BODIES_MAX_BYTES / BODY_MAX_BYTES / 2);
        assert!(hold("bob").is_ok());
        let small = slots
            .of_user("mallory")
            .map(|mut slot| slot.hold_body(BODY_SMALL_BYTES));
        assert_eq!(small, Ok(Ok(())));
        held.pop();
        assert!(hold("mallory").is_ok());
    }

    #[test]
    fn a_body_that_cannot_grow_ends_the_slow_transfers_of_others() {
        let slots = Slots::new(&Roles::new(|_| Role::Service));
        let (mut held, mut error) = (Vec::new(), None);
        for user in 0..1_000 {
            let mut slot = slots.of_user(&format!("user{user}")).unwrap();
            let mut frames = (1..=64).map(|count| slot.hold_body(BODY_MAX_BYTES / 64 * count));
            error = frames.find_map(Result::err);
            held.push(slot);
            if error.is_some() {
                break;
            }
        }
        assert_eq!(error.unwrap().code, ErrorCode::Overloaded);
        assert_eq!(slots.refusals.load(Ordering::Relaxed), 1);
    }
}
