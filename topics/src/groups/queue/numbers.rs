//! The numbers of the share, the lane and the chain that a message belongs to.

use sha2::{Digest, Sha256};
use types::queue::{FairBy, GroupOptions};

use super::shares::NOBODY;
use crate::message::Message;

/// Returns the share, the lane and the chain of a message.
pub fn lists_of(
    options: &GroupOptions,
    message: Option<&Message<'_>>,
) -> storage::Result<(Option<u64>, u64, Option<u64>)> {
    let (user, key) = message.map_or(("", ""), Message::sender);
    let chain = chain_of(options, (user, key));
    let key = if options.fair_by() == FairBy::Key {
        key
    } else {
        ""
    };
    if options.max_in_flight_per_user.is_none() {
        let is_fair = options.fair_by() != FairBy::Nothing;
        return Ok((None, if is_fair { hash(user, key) } else { 0 }, chain));
    }
    let author = message
        .map(Message::author)
        .transpose()?
        .unwrap_or_default();
    let share = if author.is_empty() {
        NOBODY
    } else {
        hash(&author, "")
    };
    Ok((Some(share), hash(&author, key), chain))
}

/// Returns the chain of a message with this user and key, if it has to keep its order.
pub fn chain_of(options: &GroupOptions, (user, key): (&str, &str)) -> Option<u64> {
    (options.ordered_by_key && !key.is_empty()).then(|| hash(user, key))
}

/// Returns the number of a lane or chain. The hash is cryptographic, so that no user can choose a
/// key whose messages delay those of another user. It must never change.
pub fn hash(user: &str, key: &str) -> u64 {
    // UTF-8 never contains 0xff.
    let hasher = Sha256::new_with_prefix(user).chain_update([0xff]);
    let digest = hasher.chain_update(key).finalize();
    u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
}
