//! Lets DROP USER … PURGE reach text that is not stored under its user's name.

use storage::keys::catalog::dropped_user;
use storage::{Read, purges};
use types::ids::{Version, WallTimeUs};

/// The name under which a stored response is filed if it may have the text of any user. Each purge
/// also erases the responses of this name. No user has it, because it has a control character.
pub const ANYBODY: &str = "\nanybody";

/// Returns true if PURGE is erasing a user, or has done so after this time.
pub fn is_purged_since(read: &dyn Read, user: &str, since: WallTimeUs) -> storage::Result<bool> {
    let stored = read.get(&dropped_user(user))?;
    let mark = stored.as_deref().and_then(Version::split);
    // The time is the end of a purge. A plain DROP USER replaces it with the creation of that
    // account, which lies between all earlier purges and the account's statements.
    let time = mark.and_then(|(_, time)| <[u8; 8]>::try_from(time).ok());
    Ok(time
        .is_some_and(|time| time == purges::UNFINISHED || since < WallTimeUs::from_be_bytes(time)))
}
