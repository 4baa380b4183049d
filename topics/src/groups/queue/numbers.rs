//! The numbers of the share, the lane and the chain that a message belongs to.

use sha2::{Digest, Sha256};
use types::queue::{FairBy, GroupOptions};

use crate::message::Message;

/// The holder of the messages without a user or a tenant. It has no load.
pub const NOBODY: u64 = 0;

/// The lists that a message belongs to.
#[derive(PartialEq, Eq)]
pub struct Lists {
    /// The user or the tenant towards whose cap it counts, if the group has one.
    pub holder: Option<u64>,
    pub lane: u64,
    pub chain: Option<u64>,
    pub priority: u32,
}

/// Returns the lists of a message.
pub fn lists_of(options: &GroupOptions, message: Option<&Message<'_>>) -> storage::Result<Lists> {
    let (user, key) = message.map_or(("", ""), Message::sender);
    let notes = message.map(Message::notes).transpose()?.unwrap_or_default();
    let (tenant, priority) = (notes.tenant.as_str(), notes.priority);
    let author = if user.is_empty() { &notes.writer } else { user };
    let (holder, lane) = match (options.cap(), options.fair_by()) {
        (None, FairBy::Nothing) => (None, 0),
        (None, FairBy::User) => (None, hash(user, "")),
        (None, FairBy::Key) => (None, hash(user, key)),
        (None, FairBy::Tenant) => (None, hash(tenant, "")),
        (Some(_), fair_by) => {
            let is_tenant = options.max_in_flight_per_tenant.is_some();
            let holder = if is_tenant { tenant } else { author };
            let lane = match fair_by {
                FairBy::Key if is_tenant => hash_of(&[tenant, user, key]),
                FairBy::Key => hash(author, key),
                FairBy::User if is_tenant => hash(tenant, author),
                FairBy::Tenant => hash(holder, tenant),
                FairBy::Nothing | FairBy::User => hash(holder, ""),
            };
            let is_nobody = holder.is_empty();
            (
                Some(if is_nobody { NOBODY } else { hash(holder, "") }),
                lane,
            )
        }
    };
    Ok(Lists {
        holder,
        lane: with_priority(lane, priority),
        chain: chain_of(options, (user, key)),
        priority,
    })
}

/// Returns the number of a lane or a share for a priority. Applying it twice undoes it.
pub fn with_priority(number: u64, priority: u32) -> u64 {
    number ^ u64::from(priority)
}

/// Returns the chain of a message with this user and key, if it has to keep its order.
pub fn chain_of(options: &GroupOptions, (user, key): (&str, &str)) -> Option<u64> {
    (options.ordered_by_key && !key.is_empty()).then(|| hash(user, key))
}

/// Returns the number of a lane or chain. The hash is cryptographic, so that no user can choose a
/// key whose messages delay those of another user. It must never change.
pub fn hash(user: &str, key: &str) -> u64 {
    hash_of(&[user, key])
}

fn hash_of(parts: &[&str]) -> u64 {
    let mut hasher = Sha256::new();
    for (at, part) in parts.iter().enumerate() {
        // UTF-8 never contains 0xff.
        hasher.update(&[0xff][..at.min(1)]);
        hasher.update(part);
    }
    let digest = hasher.finalize();
    u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
}
