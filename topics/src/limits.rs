//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB};

// ---- Rows, tables and transactions -----------------------------------------------------------

/// Maximum number of erased messages that a claim skips in a partition. The next claim goes on.
pub const CLAIM_ERASED_MAX: u64 = 10_000;

// ---- Topics and groups -----------------------------------------------------------------------

/// Maximum number of records of fully acknowledged leases that one claim removes. A claim adds
/// fewer, so the number of records stays limited.
pub const LEASE_DONE_SWEEP_MAX: usize = 4;
/// Time without use after which a group is removed with its positions, by the log's wall time. It
/// is longer than common retention times, so a consumer that returns later has missed messages
/// anyway.
pub const GROUP_IDLE_MAX_MS: u64 = 30 * 24 * 3_600_000;
/// Interval at which the use of a group is recorded in the log, because consumers that find no
/// messages write nothing else there.
pub const GROUP_USED_STEP_MS: u64 = 24 * 3_600_000;
/// Maximum number of segments that one claim scans in a group's partition. A segment is a run of
/// offsets with the same state. The next claim continues after them.
pub const CLAIM_SCAN_MAX: usize = 1_000;
/// Maximum number of leased messages of a group's partition. Beyond: claims grant only messages
/// whose lease has expired, and in a group without options also those that were released.
pub const GROUP_IN_FLIGHT_MAX: u64 = 50_000;
/// Maximum number of released messages in a partition of a group without options, such as those
/// with a delay. Further ones count towards [`GROUP_IN_FLIGHT_MAX`]. There is at most one segment
/// of acknowledged messages between two others, so these two limits bound the number of segments.
pub const GROUP_RELEASED_MAX: u64 = 450_000;

// ---- Groups with options, and schedules -------------------------------------------------------

/// Precision with which `max_per_second` remembers the times of deliveries. They are rounded up.
pub const RATE_STEP_MS: u64 = 25;
/// Maximum number of messages that one log entry tends in a group's partition, for each kind of
/// work. The next entry continues.
pub const TEND_MAX: usize = 1_000;
/// Size of the messages after which a log entry reads no more of them for a group's partition.
pub const TEND_MAX_BYTES: usize = 8 * MIB;
/// Maximum number of messages that a change of a group's order or fairness puts into the new index
/// at once: those that are not acknowledged, up to the last one that was delivered. Beyond: 400
/// `INVALID_INPUT`.
pub const ARRANGE_MAX: usize = 50_000;
/// Maximum number of turns that one claim passes on because other partitions have used them.
/// Beyond: such turns are taken.
pub const ROUND_PASSES_MAX: usize = 10_000;
/// Number of a group's records of next turns. If two users or tenants share one, each may get a
/// turn too early.
pub const ROUND_RECORDS_MAX: u64 = 65_536;
/// Maximum number of dead jobs that one command ends because their letters are gone. The leader
/// proposes the rest.
pub const SWEEP_MAX: usize = 256;

// ---- Retention --------------------------------------------------------------------------------

/// Number of scanned messages that a copy for a queue counts as, for each [`COPY_COST_BYTES`] that
/// it begins. This limits the copies that one round of retention makes.
pub const COPY_COST: usize = 10;
/// See [`COPY_COST`].
pub const COPY_COST_BYTES: usize = 8 * KIB;
/// Maximum number of a queue's copies that one command removes for `retention_max_bytes`. The next
/// round continues.
pub const COPIES_DROP_MAX: usize = 10_000;
/// Their size. Beyond: as for [`COPIES_DROP_MAX`].
pub const COPIES_DROP_MAX_BYTES: u64 = 64 * MIB as u64;

// ---- Steps, signals and cancels ---------------------------------------------------------------

/// Maximum number of steps and waits of a message. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEPS_MAX: usize = 1_000;
/// Size of their results together. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEPS_MAX_BYTES: usize = 8 * MIB;
/// Size of the steps that one nack can move to dead letters, or one reset take from them, in
/// entries before version 15 of apply. Beyond: 400 `INVALID_INPUT`.
pub const NACK_STEPS_MAX_BYTES: usize = 64 * MIB;
/// Maximum number of a message's signals that no wait has used. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNALS_MAX: usize = 100;
/// Size of their values together. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNALS_MAX_BYTES: usize = 256 * KIB;
/// Maximum number of the queued jobs, of the descendants and of the dead jobs of a key that one
/// cancel ends in a group. Beyond: 400 `VALUE_TOO_LARGE`, unless further cancels follow.
pub const NOTIFY_READ_MAX: usize = 10_000;
/// Size of their messages. Beyond: as for [`NOTIFY_READ_MAX`].
pub const NOTIFY_READ_MAX_BYTES: usize = 16 * MIB;
/// Number of the jobs of others that apply passes in a key, beyond those that the leader needed.
/// These jobs stay, so a user could make apply read them again and again. Beyond: the search ends.
pub const NOTIFY_PASSED_MAX: usize = 200;
/// Size of their messages, in entries before version 15 of apply.
pub const NOTIFY_PASSED_MAX_BYTES: usize = MIB;
/// Maximum number of the jobs of others that the leader passes in a key. Beyond: 400
/// `VALUE_TOO_LARGE`.
pub const NOTIFY_PASSES_MAX: u64 = 10_000;
/// Size of a passed message that counts as a further one.
pub const NOTIFY_PASS_BYTES: usize = 8 * KIB;
/// Number of a key's latest attempts among which SHOW JOBS finds failures. It omits older ones.
pub const JOBS_ATTEMPTS_MAX: usize = 1_000;
/// Time for which a lease lasts after its last message was cancelled.
pub const CANCEL_GRACE_MS: u64 = 10_000;

// ---- Child jobs -------------------------------------------------------------------------------

/// Maximum number of a child's ancestors. Beyond: 400 `VALUE_TOO_LARGE`.
pub const CHILD_DEPTH_MAX: u32 = 8;
/// Maximum number of a job's unfinished descendants, all of which a cancel ends in its own commit.
/// Beyond: 400 `VALUE_TOO_LARGE`.
pub const DESCENDANTS_MAX: u64 = 5_000;
/// Size of the outcomes of a job's children together. Beyond: a child with a result has failed.
pub const OUTCOMES_MAX_BYTES: usize = 4 * MIB;
/// Size of the error in an outcome. Beyond: it is cut off.
pub const OUTCOME_ERROR_MAX_BYTES: usize = KIB;
/// Maximum number of children that the waits of one command name. Beyond: 400 `INVALID_INPUT`.
pub const JOINED_MAX: usize = 10_000;
/// Maximum number of children that one command examines after their group has lost messages. The
/// next one continues.
pub const REVIEW_MAX: usize = 100;

// ---- The history of deliveries ----------------------------------------------------------------

/// Maximum number of the steps and waits that a delivery lists. Beyond: it only counts them.
pub const HISTORY_STEPS_MAX: usize = 100;
/// Maximum number of deliveries that one command removes from a history that is already beyond a
/// limit. The next command of the group continues.
pub const HISTORY_TRIM_MAX: usize = 1_000;

// ---- Live rows -------------------------------------------------------------------------------

/// Time for which the change log of a table keeps a change. Beyond: a subscriber that has missed it
/// gets `reset`.
pub const CHANGES_KEPT_MS: u64 = 3_600_000;
/// Size of a table's change log, with the rows before and after each change. Beyond: the oldest
/// changes are removed.
pub const CHANGES_KEPT_MAX_BYTES: u64 = 256 * MIB as u64;
/// Time without a subscriber after which a table's change log is stopped.
pub const CHANGES_UNUSED_MS: u64 = 24 * 3_600_000;

// ---- Identity providers and API keys ---------------------------------------------------------

/// Counts of other users that each new count examines, and removes if they are outdated.
pub const MESSAGE_COUNTS_SWEPT: usize = 4;
