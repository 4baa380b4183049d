//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::MIB;

/// Maximum number of rows that one statement can lock with FOR UPDATE or FOR SHARE. Apply checks
/// that they are unchanged. Beyond: 400 `VALUE_TOO_LARGE`.
pub const ROW_LOCKS_PER_STATEMENT_MAX: usize = 10_000;
/// Maximum number of sequences whose last number a session remembers for `currval`. Beyond: it
/// forgets the sequence that it has not used for the longest time.
pub const SESSION_SEQUENCES_MAX: usize = 100;

/// The role `user` leaves this fraction of each shared limit, an eighth, to `service` and higher.
/// Beyond: the errors of that limit.
pub const RESERVE_DIVISOR: usize = 8;
/// Maximum memory of a statement on a thread that serves requests. Beyond: the statement is started
/// again on a separate thread.
pub const STATEMENT_INLINE_MAX_BYTES: usize = 64 * MIB;

/// Returns [`types::limits::ROWS_PER_STATEMENT_MAX`] for the rows that an UPDATE, a DELETE or a
/// change of a table reads. Tests lower it with `DUET_TEST_STATEMENT_ROWS`, which a release
/// ignores.
pub fn statement_rows_max() -> usize {
    static MAX: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {
        let lowered = std::env::var("DUET_TEST_STATEMENT_ROWS").ok();
        let lowered = lowered.filter(|_| cfg!(debug_assertions));
        (lowered.and_then(|rows| rows.parse().ok()))
            .unwrap_or(types::limits::ROWS_PER_STATEMENT_MAX)
    });
    *MAX
}
