//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB};

// ---- The log and apply -----------------------------------------------------------------------

/// Size after which the batcher adds no more Envelopes to a log entry. One Envelope can be larger.
pub const ENTRY_MAX_BYTES: usize = MIB;
/// Number of applied requests that a node remembers, to tell a client whether its request was
/// applied. Older requests are unknown.
pub const RECENT_REQUESTS_MAX: usize = 100_000;
/// Maximum number of log entries that the batcher has proposed and that are not applied yet.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 2;
/// Envelopes that may wait in the batcher. Beyond: 503 `OVERLOADED`.
pub const BATCHER_QUEUE_MAX: usize = 16_384;
/// Bytes that may wait in the batcher. Beyond: 503 `OVERLOADED`.
pub const BATCHER_QUEUE_MAX_BYTES: usize = 64 * MIB;
/// Entries that may be committed and not yet applied. Beyond: new writes get 503 `OVERLOADED`.
pub const APPLY_LAG_MAX_ENTRIES: u64 = 20_000;
/// Size of the entries that a follower has committed and not yet applied. Beyond: further entries
/// from the leader wait.
pub const APPLY_BACKLOG_MAX_BYTES: u64 = 128 * MIB as u64;
/// Maximum number of entries that apply processes in one run. A run is one storage batch.
pub const APPLY_RUN_MAX_ENTRIES: usize = 1_000;
/// Maximum size of the entries that apply processes in one run.
pub const APPLY_RUN_MAX_BYTES: usize = 4 * MIB;
/// Maximum size of the log entries in one replication message. A single entry can be larger.
pub const REPLICATION_READ_MAX_BYTES: usize = MIB;
/// Maximum number of changes that wait for the log's writer thread. Beyond: the Raft task waits.
pub const LOG_WRITER_QUEUE_MAX: usize = 4_096;
/// Size after which the log's writer thread adds no more changes to one write and fsync.
pub const LOG_WRITE_GROUP_MAX_BYTES: usize = 8 * MIB;
/// Memory for the latest entries of the log. Beyond: entries that are durable are read from the
/// disk.
pub const LOG_TAIL_MAX_BYTES: usize = 16 * MIB;
/// Maximum number of the latest log entries in memory, because a small entry takes much more memory
/// than its bytes. Beyond: entries that are durable are read from the disk.
pub const LOG_TAIL_MAX_ENTRIES: usize = 8_192;
/// Longest time for which the log's marker may be behind the log. The marker is a lower bound of
/// the durable log, which reveals a log that has lost its end.
pub const LOG_MARKER_INTERVAL_MS: u64 = 200;
/// Longest time that a planned transfer of the leadership waits for open transactions. Beyond: they
/// are rolled back, and their next statement gets 409 `WRITE_CONFLICT`.
pub const TRANSFER_DELAY_MAX_MS: u64 = 3_000;
/// Maximum size of the chunks in which a snapshot is sent to another node.
pub const SNAPSHOT_CHUNK_BYTES: usize = MIB;
/// Bytes of a received file after which it is synced. Syncing more at once would delay other users
/// of the disk.
pub const SNAPSHOT_SYNC_BYTES: u64 = 4 * MIB as u64;
/// Default rate at which a snapshot is sent to one node, so that log entries and requests are not
/// delayed.
pub const SNAPSHOT_SEND_BYTES_PER_SECOND: u64 = 32 * MIB as u64;
/// Longest time without progress in a snapshot transfer. Beyond: the transfer is interrupted and
/// started again. Files that are complete are not sent again.
pub const SNAPSHOT_STALL_MAX_MS: u64 = 30_000;
/// Size of the files of an older build that one snapshot reads to add their hashes. Beyond: later
/// snapshots add them. A follower cannot reuse a file without a hash for another snapshot.
pub const SNAPSHOT_REHASH_BYTES: u64 = 1_024 * MIB as u64;
/// Default growth of the log after which a new snapshot is taken.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 * MIB as u64;
/// Age of the last snapshot after which a new one is taken if there are new entries. It limits the
/// number of entries that a node applies again when it starts.
pub const SNAPSHOT_MAX_AGE_MS: u64 = 3_600_000;
/// Default number of entries that stay in the log after a snapshot even if no member needs them.
pub const LOG_KEEP_ENTRIES: u64 = 10_000;
/// Default size of the log beyond which entries of a snapshot are purged, even if there are fewer
/// than [`LOG_KEEP_ENTRIES`]. Entries that are not in a snapshot are never purged.
pub const LOG_KEEP_BYTES: u64 = 256 * MIB as u64;
/// Default size up to which the log is kept for members that are behind, receive a snapshot, or do
/// not respond. Beyond: the oldest entries are purged, and such a member needs a further snapshot.
pub const LOG_CATCH_UP_BYTES: u64 = 4_096 * MIB as u64;
/// Time for which the log is kept for a member that does not respond. Beyond: it needs a snapshot.
pub const MEMBER_SILENCE_MAX_MS: u64 = 600_000;
/// Time after an archiver's last request or report for which a node keeps the entries that it still
/// needs. Beyond: they can be purged, and the archive gets a gap.
pub const ARCHIVER_SILENCE_MAX_MS: u64 = 600_000;
/// Maximum size of the log that a node keeps for an archiver. Beyond: as after its silence.
pub const ARCHIVER_LOG_MAX_BYTES: u64 = 4_096 * MIB as u64;
/// A node records the size of the log each time it has grown by this many bytes. Sizes of parts of
/// the log are therefore wrong by at most about this much.
pub const LOG_BYTES_STEP: u64 = 64 * KIB as u64;

// ---- Monitoring of replicas -------------------------------------------------------------------

/// Number of digests that a node remembers. Older ones are unknown.
pub const DIGEST_MARKS_MAX: usize = 1_024;
/// Interval at which the leader compares the digests of all members, if a new one exists.
pub const DIGEST_COMPARE_INTERVAL_MS: u64 = 10_000;
/// Interval at which a node compares its wall clock with those of the voters.
pub const CLOCK_COMPARE_INTERVAL_MS: u64 = 2_000;
/// Lease time that passes after a node's last contact with a quorum. It covers an election, and the
/// time between two comparisons of clocks. Beyond: lease time stands still until the next contact.
pub const LEASE_TIME_WITHOUT_QUORUM_MS: u64 = 3_500;
/// Interval at which a starting node tries to compare its clock, until a majority of the voters
/// answers.
pub const CLOCK_COMPARE_RETRY_MS: u64 = 100;
/// Time after which a starting node that could not compare its clock uses it without a comparison.
pub const CLOCK_COMPARE_PATIENCE_MS: u64 = 1_000;
/// Longest round trip of a clock comparison, whose error is up to half of the round trip. Beyond:
/// the response is ignored.
pub const CLOCK_ROUND_TRIP_MAX_MS: u64 = 500;
/// Largest difference between the time that is stamped on entries and the median of the voters'
/// clocks.
pub const CLOCK_APART_MAX_MS: i64 = 1_000;
/// Change of the time of day between two comparisons that counts as a jump. Retention pauses after
/// a jump. If the log is ahead of the members' clocks by more than this, its time goes back.
pub const CLOCK_JUMP_MAX_MS: i64 = 5_000;
/// Duration of one write and fsync of the leader's log after which leadership is transferred to
/// another voter. It is about the time that an election takes after a leader has failed.
pub const LOG_STALL_MAX_MS: u64 = 1_500;

// ---- Planning, forwarding, serving -----------------------------------------------------------

/// Length of the error of a connection or a certificate in the cluster's status. Beyond: the text
/// is cut.
pub const STATUS_ERROR_MAX_CHARS: usize = 500;
/// Names of files or objects in one list of a member's status. Beyond: they are only counted.
pub const STATUS_NAMES_MAX: usize = 10;
