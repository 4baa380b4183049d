//! The records of logins that a logout has ended.
//!
//! The key of a record has the login's id, and a period in which its tokens were issued. A request
//! therefore needs one lookup, and the records of expired tokens are one range of keys. ADR 0100
//! has the reasons.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::keys::catalog;
use storage::{Direction, KeyRange, Read};
use types::command::{Change, DeleteRange, Write};

use super::tokens::REFRESH_SECONDS;
use crate::requests::call::Caller;

/// Length of a period, in seconds. It exceeds the life of every token by a day, so only the tokens
/// of the current period and of the previous one can be valid.
const PERIOD_SECONDS: i64 = REFRESH_SECONDS + 24 * 3_600;

fn period_of(seconds: i64) -> u32 {
    u32::try_from(seconds.max(0) / PERIOD_SECONDS).unwrap_or(u32::MAX)
}

/// Returns the key that a logout writes to end the caller's token, or none if it has no login.
pub fn key(caller: &Caller) -> Option<storage::Key> {
    let login = caller.login()?;
    Some(catalog::ended_login(period_of(caller.issued_at), login))
}

/// Returns true if a logout has ended the caller's token in this state.
pub(super) fn has_ended(state: &dyn Read, caller: &Caller) -> storage::Result<bool> {
    key(caller).map_or(Ok(false), |key| Ok(state.lookup(&key)?.is_some()))
}

/// Returns the write that ends all tokens of a login, or none if they have ended. It also removes
/// the records of tokens that have expired. Both times are in seconds since 1970.
pub(super) fn plan(
    state: &dyn Read,
    login: u64,
    issued_at: i64,
    now: i64,
) -> storage::Result<Option<Write>> {
    // A token is from the future if the clock was wrong when it was issued.
    let (current, of_token) = (period_of(now), period_of(issued_at.max(now)));
    // A refresh that is concurrent with this logout can issue tokens in the next period.
    let around = |period: u32| period.saturating_sub(1)..=period.saturating_add(1);
    let periods: BTreeSet<u32> = around(current).chain(around(of_token)).collect();
    let mut write = Write::default();
    for period in periods {
        let key = catalog::ended_login(period, login);
        if state.get(&key)?.is_none() {
            write.changes.push(Change {
                key: key.into(),
                after: Some(Bytes::copy_from_slice(&now.to_be_bytes())),
                event: None,
            });
        }
    }
    if write.changes.is_empty() {
        return Ok(None);
    }
    let start = catalog::ended_logins();
    let end = catalog::ended_login(current.saturating_sub(1), 0);
    let expired = KeyRange::new(&start[..], &end[..]);
    let first = state.scan(&expired, Direction::Forward).next();
    if first.transpose()?.is_some() {
        let (start, end) = (start.into(), end.into());
        write.delete_ranges.push(DeleteRange { start, end });
    }
    Ok(Some(write))
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Batch, Engine};

    use super::*;
    use crate::requests::call::Credentials;

    fn log_out(state: &mut Batch, login: u64, now: i64) {
        let write = plan(state, login, now, now)
            .unwrap()
            .expect("has an effect");
        for DeleteRange { start, end } in write.delete_ranges {
            state.delete_range(KeyRange::new(&start[..], &end[..]));
        }
        for change in write.changes {
            state.put(change.key.to_vec(), change.after.unwrap().to_vec());
        }
        assert!(plan(state, login, now, now).unwrap().is_none());
    }

    fn is_refused(state: &Batch, login: u64, issued_at: i64) -> bool {
        let caller = Caller {
            user: "ann".into(),
            issued_at,
            credentials: Some(Credentials {
                hash: 0,
                login: Some(login),
            }),
            expires_at: None,
            ip: None,
            claims: None,
        };
        has_ended(state, &caller).unwrap()
    }

    #[test]
    fn a_record_lasts_until_the_tokens_of_its_login_have_expired() {
        for now in [100 * PERIOD_SECONDS, 101 * PERIOD_SECONDS - 1] {
            let mut state = Batch::new(MemoryEngine::new().snapshot());
            log_out(&mut state, 1, now);
            for issued_at in [now - REFRESH_SECONDS - 60, now, now + 60] {
                assert!(is_refused(&state, 1, issued_at) && !is_refused(&state, 2, issued_at));
            }
            log_out(&mut state, 2, now + REFRESH_SECONDS + 120);
            assert!(is_refused(&state, 1, now) && is_refused(&state, 1, now + 60));
            log_out(&mut state, 3, now + 4 * PERIOD_SECONDS);
            let all = KeyRange::prefix(&catalog::ended_logins());
            assert!(!is_refused(&state, 1, now));
            assert_eq!(state.scan(&all, Direction::Forward).count(), 3);
        }
    }
}
