//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB, PARTITIONS_MAX, RESULT_MAX_BYTES};

// ---- Requests --------------------------------------------------------------------------------

/// Memory for the bodies of all requests in flight on one node. One user can use at most half of
/// it, and less while others use it. Beyond: 429 `RATE_LIMIT_EXCEEDED`, or 503 `OVERLOADED` if none
/// is free.
pub const BODIES_MAX_BYTES: usize = 256 * MIB;
/// Memory for the syntax trees of all requests on one node. One user can use at most half of it,
/// and less while others use it. Beyond: a request waits without its trees, and gets 429
/// `RATE_LIMIT_EXCEEDED` at its deadline.
pub const TREES_MAX_BYTES: usize = 512 * MIB;
/// Size up to which the trees of a request do not count, so that COMMIT and a cancel never wait.
pub const TREES_SMALL_BYTES: usize = 64 * KIB;
/// Size from which a request that would wait uses the trees of its user's request with the same
/// text. A PostgreSQL session can parse a statement twice, and would otherwise wait for itself.
pub const TREES_SHARED_BYTES: usize = MIB;
/// Memory for the parameters, plans, results and unsent responses of all requests on one node,
/// except for those within `BODY_SMALL_BYTES`. Users share it like [`TREES_MAX_BYTES`]. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`; a streamed result waits.
pub const RESULTS_MAX_BYTES: usize = 768 * MIB;
/// Part of each of these two limits that a user gets even if others have taken all of it.
pub const USER_MEMORY_MIN_BYTES: usize = MIB;
/// Size of the pieces in which a connection gets a large response.
pub const RESPONSE_PIECE_BYTES: usize = 64 * KIB;
/// Texts above `SQL_INLINE_MAX_BYTES` that a node parses at the same time, at most one for each
/// user, because the size of a tree is known only afterwards. Beyond: they wait, and users take
/// turns.
pub const LONG_TEXTS_MAX: usize = 4;
/// Number of commas up to which a thread that serves requests reads a body as JSON. Beyond: a
/// thread of its user does.
pub const INLINE_VALUES_MAX: usize = 16_384;
/// Requests with many values that a node converts at the same time, at most one for each user.
/// Beyond: they wait, and users take turns.
pub const CONVERSIONS_MAX: usize = 8;
/// Maximum number of writes in one request that appends to tables in memory. Beyond: 400
/// `INVALID_INPUT`.
pub const APPEND_WRITES_MAX: usize = 1_000;
/// Maximum number of rows in such a request. Beyond: 400 `INVALID_INPUT`.
pub const APPEND_ROWS_MAX: usize = 10_000;
/// Passwords that a node hashes or checks at the same time, at most one for each client address.
/// Each takes a core for tens of milliseconds. Others wait.
pub const PASSWORDS_AT_ONCE: usize = 2;
/// Passwords that may wait to be hashed or checked. One address can have at most half of the
/// places. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const PASSWORDS_WAITING_MAX: usize = 128;
/// Time for which a login with a wrong SCRAM proof counts towards [`PASSWORDS_AT_ONCE`]. Checking a
/// proof takes only microseconds, so an attacker could otherwise guess passwords much faster than
/// with other logins.
pub const WRONG_PROOF_MS: u64 = 50;
/// Time in which a quorum must respond for a slow statement of a PostgreSQL client to go on. It is
/// asked every `DEADLINE_DEFAULT_MS`. Beyond: `CLUSTER_UNAVAILABLE`.
pub const PG_QUORUM_WAIT_MS: u64 = 5_000;
/// Time between the end of a long poll's wait and its deadline, if the client sets no deadline.
pub const LONG_POLL_MARGIN_MS: u64 = 10_000;
/// Default wait of a long poll, unless the configured maximum is shorter.
pub const LONG_POLL_DEFAULT_MS: u64 = 5_000;
/// Shortest duration of a long poll that ends early because its node is shutting down. Without it,
/// clients would repeat such polls in a tight loop.
pub const STOPPING_POLL_MS: u64 = 200;

// ---- Rows, tables and transactions -----------------------------------------------------------

/// Time after which a transaction that stays open between requests is rolled back if it gets no
/// statement, unless it has run statements that have neither changed nor locked anything.
pub const TRANSACTION_IDLE_MAX_MS: u64 = 60_000;
/// Maximum number of transactions that are open at the leader. Each user gets a share. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const TRANSACTIONS_OPEN_MAX: usize = 256;
/// Maximum number of savepoints of one transaction. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SAVEPOINTS_MAX: usize = 1_000;
/// Maximum number of locked rows that the leader remembers. Beyond: other transactions do not wait
/// for further locked rows, and fail when they commit if they conflict.
pub const ROW_LOCKS_MAX: usize = 100_000;
/// Number of committed locks on unchanged rows that the leader remembers at least. Beyond: an older
/// transaction that locks or changes a row has to move to a later state, or gets SQLSTATE 40001.
pub const COMMITTED_LOCKS_MAX: usize = 450_000;
/// Longest time for which writers wait for one transaction that has locked or changed their rows.
/// For that of a `dba`, only the time between its requests counts.
/// Beyond: they go on, and the first of them to commit wins.
pub const WRITER_WAIT_MAX_MS: u64 = 3_000;
/// Longest time for which a `dba` waits for locks of the role `user`. Beyond: their transactions
/// and sessions are ended.
pub const DBA_WAIT_MAX_MS: u64 = 3_000;
/// Maximum number of transactions and sessions of which the leader remembers that a `dba` has ended
/// them. Beyond: the errors of the oldest ones do not name this reason.
pub const ENDED_BY_DBA_MAX: usize = 2_048;
/// Maximum number of times that a transaction moves to a later state to run one statement again.
/// Beyond: it stays, and its COMMIT returns 409 `WRITE_CONFLICT`.
pub const STATEMENT_MOVES_MAX: u32 = 8;
/// Maximum number of advisory locks of one session or transaction. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const ADVISORY_LOCKS_MAX: usize = 1_000;
/// Maximum number of advisory locks for which the leader remembers the time of their last release.
/// A transaction that takes a lock later than its snapshot must be repeated if another client has
/// released that lock in between. Beyond: all times are replaced by the current one, so a
/// transaction may have to be repeated although no other client had the lock.
pub const ADVISORY_RELEASES_MAX: usize = 10_000;
/// Maximum number of sessions with advisory locks. Each user gets a share. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const LOCK_SESSIONS_MAX: usize = 1_024;
/// Time after which a session loses its advisory locks if the leader hears nothing from its node.
pub const LOCK_SESSION_SILENCE_MAX_MS: u64 = 30_000;
/// Time after which the temporary tables of a session are dropped if the leader hears nothing from
/// its node.
pub const TEMPORARY_SESSION_SILENCE_MAX_MS: u64 = 30_000;
/// Largest Envelope in a log entry, in encoded bytes. Beyond: the leader stages it first.
pub const ENVELOPE_MAX_BYTES: usize = 4 * MIB;
/// Size of the pieces in which the leader stages an Envelope. Each is one write to the log.
pub const STAGED_PIECE_BYTES: usize = MIB;
/// Size of the changes that a transaction keeps in the leader's memory between its statements.
/// Beyond: they are written to disk, within `QUERY_DISK_MAX_BYTES`.
pub const TRANSACTION_MEMORY_MAX_BYTES: usize = 4 * MIB;
/// Time for which the leader runs the steps of one background job before it continues with the next
/// job.
pub const JOB_TURN_MS: u64 = 200;
/// Maximum number of owners that commit in one step of EXECUTE AS EVERY USER. There are fewer after
/// a step that fails, or takes longer than [`JOB_TURN_MS`].
pub const JOB_STEP_OWNERS_MAX: usize = 256;
/// Maximum number of entries in the field `copied` of a request. Beyond: 400 `INVALID_INPUT`.
pub const REQUEST_COPIES_MAX: usize = 1_000;
/// The stored files of a user, with deleted ones that are not removed yet, may take this many times
/// `user_max_bytes`. An upload beyond it: 400 `VALUE_TOO_LARGE`.
pub const USER_FILES_FACTOR: u64 = 2;
/// Interval at which the leader looks for background jobs to start or to continue.
pub const JOB_LOOK_INTERVAL_MS: u64 = 1_000;
/// Interval at which a request checks whether its background job has ended.
pub const JOB_WAIT_INTERVAL_MS: u64 = 20;
/// Longest time until the leader looks for expired rows again. It looks earlier if it knows that a
/// row will expire earlier.
pub const EXPIRY_INTERVAL_MS: u64 = 1_000;
/// Pause after removing all expired rows, so that rows which expire one after the other do not need
/// a log entry each.
pub const EXPIRY_PAUSE_MS: u64 = 50;
/// Interval at which the leader searches for expired rows from the beginning. Other searches begin
/// where the last one ended, and miss rows that had already expired when they were committed. This
/// search is slower, because it reads the tombstones of removed rows.
pub const EXPIRY_RESTART_MS: u64 = 600_000;
/// Largest result whose values are sent to a PostgreSQL client without converting them to JSON
/// first. Larger results wait for the client as JSON, which takes less memory.
pub const RESULT_VALUES_MAX_BYTES: usize = 16 * KIB;
/// Streamed results that one node sends at the same time. Beyond: they wait, and users take turns.
pub const RESULT_STREAMS_MAX: usize = 64;
/// Streamed results that one node sends to one user at the same time. Beyond: they wait.
pub const RESULT_STREAMS_PER_USER_MAX: usize = 8;
/// Maximum number of streamed results that wait for one user. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const RESULT_STREAMS_WAITING_PER_USER_MAX: usize = 64;
/// Longest duration of a streamed result, because the snapshot of its query keeps old versions of
/// all rows. Beyond: `DEADLINE_EXCEEDED`.
pub const RESULT_STREAM_MAX_MS: u64 = 24 * 3_600_000;

// ---- Files -----------------------------------------------------------------------------------

/// Memory for the chunks of all uploads and downloads in flight on one node. One user can use at
/// most half of it, and less while others use it. Beyond: 429 `RATE_LIMIT_EXCEEDED`, or 503
/// `OVERLOADED` if none is free.
pub const FILES_IN_FLIGHT_MAX_BYTES: usize = 256 * MIB;
/// Longest time in which an upload or a download must move [`TRANSFER_STEP_BYTES`] once another
/// user has found no memory. Beyond: it ends.
pub const TRANSFER_STEP_MAX_MS: u64 = 5_000;
/// See [`TRANSFER_STEP_MAX_MS`].
pub const TRANSFER_STEP_BYTES: usize = 512 * KIB;
/// Longest time until a majority has stored a chunk. Beyond: 503 `CLUSTER_UNAVAILABLE`.
pub const FILE_CHUNK_STORE_MAX_MS: u64 = 15_000;
/// Timeout for sending one chunk to another node, or for getting one from there. Also the timeout
/// for reading or writing one on this node's disk.
pub const FILE_CHUNK_SEND_MAX_MS: u64 = 10_000;
/// Threads of a node that read chunks for users at the same time. The same number of other threads
/// write chunks. A stalled disk blocks them until it works again. Beyond: reads and writes wait,
/// and get 503 `OVERLOADED` after [`FILE_CHUNK_SEND_MAX_MS`].
pub const FILE_THREADS_MAX: usize = 32;
/// Maximum number of threads that read chunks for one user, and maximum number that write them.
/// Beyond: the same as for [`FILE_THREADS_MAX`].
pub const FILE_THREADS_PER_USER_MAX: usize = 8;
/// Chunks that a node stores or reads for other nodes at the same time. Beyond: they wait.
pub const FILE_CHUNKS_SERVED_MAX: usize = 16;
/// Interval at which a node looks for chunks that it lacks, and for chunks that no file needs.
pub const FILE_REPAIR_INTERVAL_MS: u64 = 10_000;
/// Interval at which a learner looks for chunks that it lacks. It is short, because a learner
/// becomes a voter only when it has all chunks.
pub const FILE_REPAIR_LEARNER_INTERVAL_MS: u64 = 200;
/// Minimum length of the pause after a search for chunks, as a multiple of its duration.
pub const FILE_REPAIR_PAUSE_FACTOR: u32 = 20;
/// The same for a sweep. It rests for half of its own duration, so it works a tenth of the time.
pub const FILE_SWEEP_PAUSE_FACTOR: u32 = 4;
/// Highest rate at which a node fetches missing chunks, so that requests are not delayed.
pub const FILE_REPAIR_BYTES_PER_SECOND: u64 = 32 * MIB as u64;
/// Bytes of records that one step of the sweep or of the index of files reads. A pause follows.
pub const FILE_SWEEP_STEP_BYTES: usize = 4 * MIB;
/// Records that one such step changes. Further steps change the rest.
pub const FILE_SWEEP_RECORDS: usize = 100;
/// Timeout of a request to the bucket of files. Beyond: 503 `CLUSTER_UNAVAILABLE` for a download.
pub const BUCKET_REQUEST_MAX_MS: u64 = 10_000;
/// In-flight requests of a node to one bucket. Beyond: they wait.
pub const BUCKET_REQUESTS_MAX: usize = 64;
/// The same for one user, and for the node's own work.
pub const BUCKET_REQUESTS_PER_USER: usize = 8;
/// Files that the leader copies at the same time. It deletes as many, and a backup reads as many.
pub const BUCKET_FILES_IN_FLIGHT: usize = 4;
/// Files that the leader moves or deletes for one log entry. Further steps do the rest.
pub const BUCKET_STEP_FILES: usize = 100;
/// Such a step takes no further files once they have this size.
pub const BUCKET_STEP_BYTES: u64 = 64 * MIB as u64;
/// Files that one step compares with a new `files_to`, or objects that it compares with the state.
pub const BUCKET_WALK_FILES: usize = 500;
/// Interval at which the leader looks for files to move or to delete, also after a failure.
pub const BUCKET_LOOK_INTERVAL_MS: u64 = 1_000;
/// Longest pause after a step whose writes or deletes were refused, since each request can cost
/// money. Also the longest pause after a search that has found only garbage which must wait.
pub const BUCKET_PAUSE_MAX_MS: u64 = 30_000;
/// Time after which the leader deletes objects a second time, and forgets their names. Beyond: an
/// object that a late write creates is only reported.
pub const BUCKET_DELETE_AGAIN_MS: u64 = 86_400_000;
/// Time for which a backup repeats the read of a chunk from a bucket. Beyond: the backup fails.
pub const BUCKET_BACKUP_RETRY_MS: u64 = 15_000;
/// Interval at which each node checks that it reaches the bucket.
pub const BUCKET_CHECK_INTERVAL_MS: u64 = 10_000;
/// Timeout for asking a member about its backups. Beyond: objects are deleted regardless of them.
pub const BUCKET_HELD_MAX_MS: u64 = 5_000;

// ---- Topics and groups -----------------------------------------------------------------------

/// Size of the payloads after which the response to a consume request gets no further messages. The
/// response has at least one message, if there are any.
pub const CONSUME_MAX_BYTES: usize = 8 * MIB;
/// Maximum number of claim ids that the leader remembers. Each user gets a share. Beyond: it
/// forgets that user's oldest, whose messages return only when their lease ends.
pub const CLAIM_IDS_MAX: usize = 100_000;
/// Time for which the leader remembers a claim id. Beyond: as for [`CLAIM_IDS_MAX`].
pub const CLAIM_ID_KEEP_MS: u64 = 600_000;
/// Maximum number of partitions in one request for the latest offsets. Beyond: 400 `INVALID_INPUT`.
pub const LATEST_OFFSETS_MAX: usize = PARTITIONS_MAX as usize;
/// Size after which the result of the SQL statement CONSUME without a group gets no further
/// messages. The result has at least one message, if there are any. It shows payloads as arrays of
/// numbers, which take several times the size of the payload.
pub const SQL_CONSUME_MAX_BYTES: usize = 16 * MIB;
/// Stored size of the messages after which CONSUME with a group leases no further ones.
pub const SQL_CLAIM_MAX_BYTES: usize = 4 * MIB;
/// Largest message in the result of CONSUME. It leaves room for the rest of a response. Beyond: 400
/// `SQL_EXECUTION_ERROR`, and a group counts a failed attempt.
pub const SQL_MESSAGE_MAX_BYTES: usize = RESULT_MAX_BYTES - 16 * KIB;
/// Maximum number of message streams that are open on one node. Beyond: 503 `OVERLOADED`. One user
/// can have at most half of them, and fewer while others have some. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const STREAMS_OPEN_MAX: usize = 2_048;
/// Maximum number of messages that a stream reads at once.
pub const STREAM_READ_MAX: u32 = 100;
/// Maximum size of the messages that a stream reads at once. A single message can be larger.
pub const STREAM_READ_MAX_BYTES: usize = MIB;
/// Pause between the arrival of a message and the next read of a stream. A busy topic wakes the
/// stream with every write, so several messages can arrive in the pause and be read together.
pub const STREAM_PAUSE_MS: u64 = 5;
/// Pause between the arrival of a message and the notification of a PostgreSQL client that uses
/// LISTEN, so that several messages need only one notification.
pub const ARRIVALS_PAUSE_MS: u64 = 20;
/// Interval at which the leader looks for messages beyond the retention limits of their topics.
pub const RETENTION_INTERVAL_MS: u64 = 1_000;
/// Maximum number of messages that retention scans in one round over all topics. The next round
/// continues where this one has ended.
pub const RETENTION_SCAN_MAX: usize = 50_000;
/// Pause of retention after a jump of the wall clock, so that an operator can correct the clock.
pub const RETENTION_PAUSE_MS: u64 = 600_000;
/// Interval at which the leader looks for groups that are unused for too long.
pub const GROUP_IDLE_INTERVAL_MS: u64 = 3_600_000;
/// Maximum number of unused groups that are removed in one round. Others wait for the next one.
pub const GROUPS_REMOVED_MAX: usize = 1_000;

// ---- Groups with options, and schedules -------------------------------------------------------

/// Interval at which the leader looks for expired leases and for scheduled messages that are due.
pub const DUE_INTERVAL_MS: u64 = 100;

// ---- The audit log ----------------------------------------------------------------------------

/// Records of the audit log that the leader counts in one step.
pub const AUDIT_SCAN_MAX: usize = 20_000;
/// Interval at which the leader checks the audit log for records to remove.
pub const AUDIT_INTERVAL_MS: u64 = 10_000;

// ---- Backups ----------------------------------------------------------------------------------

/// Highest rate at which a node sends a backup, in MiB/s, unless the request has another one.
pub const BACKUP_DEFAULT_MIB_PER_SECOND: u64 = 64;
/// Number of names of chunks that a backup reads from the state before it sends the chunks.
pub const BACKUP_CHUNKS_LISTED_MAX: usize = 1_024;

// ---- Monitoring of replicas -------------------------------------------------------------------

/// Interval at which the leader writes the lease time to the log while a lease or a delay ends
/// soon.
pub const LEASE_TIME_RECORD_MS: u64 = 2_000;
/// Longest such interval, while the next end is far away.
pub const LEASE_TIME_RECORD_MAX_MS: u64 = 300_000;

// ---- Disk -------------------------------------------------------------------------------------

/// Free space that a transaction above [`ENVELOPE_MAX_BYTES`] needs on a full disk, in multiples of
/// its size: for the log, its parts, its messages, and a margin. It must only remove data. Beyond:
/// 503 `DISK_FULL`.
pub const LARGE_REMOVAL_SPACE_FACTOR: u64 = 4;

// ---- Planning, forwarding, serving -----------------------------------------------------------

/// Maximum number of times that the leader plans a statement again after apply has rejected it.
/// Beyond: 409 `WRITE_CONFLICT`.
pub const REPLAN_MAX: u32 = 64;
/// Number of conflicts on rows after which a write locks them before it is planned again.
pub const ROW_CONFLICTS_MAX: u32 = 8;
/// The same for a write of more than [`FEW_ROWS_MAX`] rows, which also locks their prefix.
pub const MANY_ROWS_CONFLICTS_MAX: u32 = 2;
/// Maximum number of existing rows in a write that is likely to win by being planned again.
pub const FEW_ROWS_MAX: usize = 16;
/// Number of slow attempts after which a migration gives up, because each of them holds up other
/// writers. Beyond: SQLSTATE 40001.
pub const MIGRATION_CONFLICTS_MAX: u32 = 3;
/// Duration from which an attempt counts as slow. Any write locks its rows after one such conflict.
pub const SLOW_ATTEMPT_MS: u64 = 1_000;
/// Longest time for which writers of a contended row wait for one other writer. Beyond: they
/// continue without a turn, and the first commit wins.
pub const CONTENDED_TURN_MAX_MS: u64 = 1_000;
/// Largest contended row whose proposed value the next writer plans on. Beyond: this writer waits
/// for the commit.
pub const PREDICTED_ROW_MAX_BYTES: usize = 16 * KIB;
/// Number of other keys that such a plan can read. Beyond: it is made again after the commit.
pub const PREDICTED_READS_MAX: usize = 64;
/// Maximum number of requests that one node has forwarded to the leader and that wait for its
/// response. Beyond: 503 `OVERLOADED`.
pub const FORWARD_IN_FLIGHT_MAX: usize = 8_192;
/// Part of a forwarded request's remaining time that is reserved for returning the response, in
/// percent. The leader's deadline is earlier by this time, but at most by
/// [`FORWARD_MARGIN_MAX_MS`].
pub const FORWARD_MARGIN_PERCENT: u32 = 10;
/// Longest time that is reserved for returning a response; see [`FORWARD_MARGIN_PERCENT`].
pub const FORWARD_MARGIN_MAX_MS: u64 = 100;
/// Longest time by which progress extends the deadline of a request. It is a year, and only keeps
/// times from overflowing. Beyond: `DEADLINE_EXCEEDED`.
pub const DEADLINE_EXTENSION_MAX_MS: u64 = 365 * 24 * 3_600_000;
/// Size of the parts in which the leader sends a response to another node. Each fits into a message
/// (`RPC_MESSAGE_MAX_BYTES`).
pub const FORWARD_PART_BYTES: usize = MIB;
/// HTTP requests with a token that one node serves at the same time. Beyond: 503 `OVERLOADED`. One
/// user can have at most half of them, and fewer while others have some. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 16_384;
/// Commits of a worker that travel in one request. Beyond: `INVALID_INPUT`, and none runs.
pub const COMMITS_MAX: usize = 256;
/// HTTP requests without a known user, such as logins, that one node serves at the same time. They
/// are counted separately. One address can have at most half of them. Beyond: the same errors as
/// for [`REQUESTS_IN_FLIGHT_MAX`].
pub const ANONYMOUS_REQUESTS_MAX: usize = 2_048;
/// Maximum number of statements that run on separate threads at the same time. These are queries
/// other than simple ones of few rows, and writes that take long to plan. Beyond: they wait, and
/// users take turns. The slow reads of subscriptions have as many threads of their own.
pub const QUERIES_RUNNING_MAX: usize = 64;
/// Threads beyond [`QUERIES_RUNNING_MAX`], and beyond [`RESULT_STREAMS_MAX`], for users who have no
/// other one. Beyond: they wait too.
pub const SPARE_THREADS_MAX: usize = 192;
/// Statements of one user that run on separate threads at the same time. Beyond: they wait.
pub const QUERIES_RUNNING_PER_USER_MAX: usize = 8;
/// Statements of one user that wait for a separate thread. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const QUERIES_WAITING_PER_USER_MAX: usize = 1_024;
/// Maximum number of threads that wait for the next statement after a short one. Beyond: they end.
pub const WORKERS_IDLE_MAX: usize = 8;
/// Maximum time for which a thread waits for the next statement. Beyond: the thread ends.
pub const WORKERS_IDLE_MAX_MS: u64 = 10_000;
/// Maximum duration of a statement after which its thread waits for the next one. Beyond: the
/// thread ends, because the statement may have used much of its stack, which would stay in memory.
pub const WORKER_KEPT_MAX_MS: u64 = 20;
/// Time for which the thread of a statement has normal priority. After that it has a lower
/// priority.
pub const QUERY_PRIORITY_MS: u64 = 1_000;
/// The same for the role `user`, while more threads run than one user can have. It is also the
/// interval at which a running statement checks this.
pub const QUERY_CROWDED_PRIORITY_MS: u64 = 50;
/// Largest response that is stored with an idempotency key. Beyond: a repeated request gets only
/// the receipt: the log index of the write and its messages.
pub const IDEMPOTENCY_ANSWER_MAX_BYTES: usize = 64 * KIB;
/// Largest response that is always stored. The larger ones of a user may take `user_max_bytes` a
/// day. Beyond: as for [`IDEMPOTENCY_ANSWER_MAX_BYTES`].
pub const IDEMPOTENCY_ANSWER_FREE_BYTES: usize = KIB;
/// Width of the slots in which the leader adds up bytes for `user_log_bytes_per_hour`. They count
/// for up to this much longer than an hour.
pub const LOG_BYTES_SLOT_SECONDS: u64 = 300;
/// Largest envelope of cancels that passes that limit. Ten cancels with the longest keys fit.
/// Beyond: it is refused like other writes.
pub const FREE_CANCELS_MAX_BYTES: usize = 64 * KIB;

// ---- Live rows -------------------------------------------------------------------------------

/// Interval at which the leader looks for change logs to shorten or stop.
pub const CHANGES_INTERVAL_MS: u64 = 5_000;
/// Maximum number of subscriptions to rows on one node, and of its WebSockets. Beyond: 503
/// `OVERLOADED`. One user can have at most half of them, and fewer while others have some. Beyond:
/// 429 `RATE_LIMIT_EXCEEDED`.
pub const SUBSCRIPTIONS_MAX: usize = 32_768;
/// Memory for the events that the subscribers of one node have not received yet. One user can use
/// at most half of it. Beyond: subscriptions wait.
pub const LIVE_MEMORY_MAX_BYTES: usize = 256 * MIB;
/// Memory that the condition and the policies of a subscription can take before they count towards
/// [`LIVE_MEMORY_MAX_BYTES`]. If they do not fit there: 429 `RATE_LIMIT_EXCEEDED`.
pub const LIVE_QUERY_FREE_BYTES: usize = 32 * KIB;
/// The same for the texts of its request, with the URL and the headers.
pub const LIVE_TEXTS_FREE_BYTES: usize = 4 * KIB;
/// Maximum number of subscriptions of one user that read at the same time on a node. Beyond: they
/// wait for their turn.
pub const LIVE_READS_PER_USER_MAX: usize = 2;
/// Maximum number of rows or changes that a subscription reads at once.
pub const LIVE_READ_MAX: usize = 256;
/// Size after which a subscription reads no further rows or changes at once.
pub const LIVE_READ_MAX_BYTES: usize = 128 * KIB;
/// Largest number of last rows with which a subscription can begin. Beyond: 400 `INVALID_INPUT`.
pub const LIVE_LAST_MAX: usize = 10_000;
/// Maximum number of rows with which a subscription of a WebSocket begins, since it sorts them.
/// Beyond: `UNSUPPORTED`.
pub const LIVE_SORTED_MAX: usize = 100_000;
/// Maximum number of rows that the policies of a subscription newly admit at once. Beyond: a reset.
pub const LIVE_ADMITTED_MAX: usize = 100_000;
/// Memory for the rows that have joined the sets of a subscription's policies since its last read.
/// Beyond: a reset.
pub const LIVE_NEW_MEMBERS_MAX_BYTES: usize = 8 * MIB;
/// Maximum number of changes of such tables that a node keeps for its subscriptions. Beyond: those
/// that lack the oldest get `reset`.
pub const RELAY_CHANGES_MAX: usize = 131_072;
/// Time between two removals of such rows that have expired.
pub const RELAY_EXPIRY_INTERVAL_MS: u64 = 250;
/// Time after which a node that has no such rows to send says that it is alive.
pub const RELAY_KEEP_ALIVE_MS: u64 = 1_000;
/// Time for which a node may send nothing. Beyond: its rows are requested from the other nodes.
pub const RELAY_SILENCE_MAX_MS: u64 = 3_000;
/// Maximum number of subscriptions in one stream of events. Beyond: 400 `INVALID_INPUT`.
pub const LIVE_STREAM_SUBSCRIPTIONS_MAX: usize = 100;
/// Maximum number of WebSockets on one node that have not logged in. One address can have at most
/// half of them. Beyond: 503 `OVERLOADED` or 429 `RATE_LIMIT_EXCEEDED`.
pub const SOCKETS_STARTING_MAX: usize = 1_024;

// ---- Identity providers and API keys ---------------------------------------------------------

/// Maximum number of API keys of one user. Beyond: 400 `INVALID_INPUT`.
pub const API_KEYS_MAX: usize = 100;
/// Longest token of an identity provider. Beyond: 401 `INVALID_CREDENTIALS`.
pub const PROVIDER_TOKEN_MAX_BYTES: usize = 16 * KIB;
/// Shortest time between two updates of a provider's keys. Tokens with an unknown key wait for it.
pub const PROVIDER_PAUSE_MS: u64 = 1_000;
/// Age after which a provider's keys are updated in the background.
pub const PROVIDER_KEYS_FRESH_MS: u64 = 300_000;
/// Age up to which a provider's keys are used while it cannot be reached. Beyond: 503
/// `CLUSTER_UNAVAILABLE` for its users.
pub const PROVIDER_KEYS_STALE_MS: u64 = 24 * 3_600_000;
/// Shortest time between two log lines about tokens that were refused for the same provider and
/// reason. Refusals in between are not logged.
pub const PROVIDER_REFUSAL_PAUSE_MS: u64 = 60_000;
/// Most characters of a refused token's claim in the log. Beyond: it is cut off.
pub const PROVIDER_LOGGED_CLAIM_MAX_CHARS: usize = 200;

/// Duration from which a finished statement is listed in `system.activity`.
pub const SLOW_STATEMENT_MS: u64 = 1_000;
/// Slow statements that a node remembers. Beyond: it forgets the oldest.
pub const SLOW_STATEMENTS_MAX: usize = 100;
/// Longest text of a statement in `system.activity`. Beyond: it is cut off.
pub const ACTIVITY_TEXT_MAX_BYTES: usize = KIB;
/// Running statements that `system.activity` lists for a node. Beyond: the newest are left out.
pub const ACTIVITY_ROWS_MAX: usize = 500;
/// Time for a node to report its activity or to cancel a statement. Beyond: it is left out.
pub const ACTIVITY_WAIT_MS: u64 = 2_000;
/// Queries that wait to ask the members for their activity. Beyond: 503 `OVERLOADED`.
pub const ACTIVITY_QUESTIONS_MAX: usize = 64;

/// Maximum number of statements in a request that the allow list binds. Beyond: 403.
pub const LISTED_STATEMENTS_MAX: usize = 100;
/// Maximum size of the parameters of such a request. Beyond: 403.
pub const LISTED_PARAMS_MAX_BYTES: usize = 1 << 20;
/// Maximum size of its SQL text. Beyond: 403.
pub const LISTED_SQL_MAX_BYTES: usize = 256 << 10;
/// Its longest deadline. A longer one is shortened.
pub const LISTED_DEADLINE_MAX_MS: u64 = 10_000;
/// Maximum size of the unlisted statements that a node collects. Beyond: it forgets those that were
/// not sent for the longest time.
pub const UNLISTED_MAX_BYTES: usize = 1 << 20;
/// Same as [`UNLISTED_MAX_BYTES`], for their number.
pub const UNLISTED_MAX: usize = 1_000;

/// Shortest time between two searches for groups that have got a `wake_url`.
pub const WAKE_SEARCH_INTERVAL_MS: u64 = 500;
/// Shortest time between two wake-ups of a group.
pub const WAKE_INTERVAL_MS: u64 = 250;
/// Time after a claim in which its consumer is expected to ask again, so no wake-up is sent.
pub const WAKE_QUIET_MS: u64 = 1_000;
/// Time that a function gets to start and claim messages. After it, another wake-up is sent.
pub const WAKE_START_MS: u64 = 5_000;
/// Delay after a failed wake-up. It doubles with each further one that leads to no claim.
pub const WAKE_BACKOFF_MS: u64 = 1_000;
/// Longest such delay.
pub const WAKE_BACKOFF_MAX_MS: u64 = 60_000;
/// Maximum number of in-flight wake-ups of a group. Beyond: the next one waits.
pub const WAKE_GROUP_REQUESTS_MAX: u64 = 8;
/// Maximum number of in-flight wake-ups of a node. Beyond: the next one fails, and is repeated.
pub const WAKE_REQUESTS_MAX: usize = 512;

/// Number of accounts whose hash of the password and the role a node keeps. Beyond it, requests of
/// rare users compute that hash again.
pub const CREDENTIAL_HASHES_MAX: usize = 4_096;
