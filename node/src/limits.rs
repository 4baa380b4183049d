//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{FILE_LATE_CHUNKS, KIB, MIB};

// ---- Requests --------------------------------------------------------------------------------

/// Timeout for receiving a request's body, within its deadline. Beyond: 504 `DEADLINE_EXCEEDED`.
pub const BODY_READ_MAX_MS: u64 = 30_000;
/// Timeout for receiving a body on the auth routes, within the deadline. Beyond: 504
/// `DEADLINE_EXCEEDED`.
pub const AUTH_BODY_READ_MAX_MS: u64 = 10_000;
/// Bytes of a rejected request's body that are read and discarded, so that the client can read the
/// response. Beyond: the connection is closed.
pub const BODY_DISCARD_MAX_BYTES: usize = 64 * MIB;
/// Idle timeout while draining a rejected body. Beyond: the connection is closed.
pub const BODY_DISCARD_IDLE_MS: u64 = 500;
/// Total timeout for draining a rejected body. Beyond: the connection is closed.
pub const BODY_DISCARD_MAX_MS: u64 = 5_000;
/// Maximum number of connections of PostgreSQL clients that have not logged in yet. One address can
/// have at most half of them. Beyond: new ones get SQLSTATE 53300.
pub const PG_STARTING_MAX: usize = 1_024;

// ---- Rows, tables and transactions -----------------------------------------------------------

/// Memory in which `duet import` reads a file, unless `--memory-max-bytes` gives another limit. It
/// holds one row and, for Parquet, the footer and a page of each column. Beyond: the command fails
/// and inserts nothing.
pub const IMPORT_MEMORY_MAX_BYTES: usize = 512 * MIB;
/// Maximum number of cells in a row of CSV or JSON. A spreadsheet has 16,384 columns. Beyond: `duet
/// import` fails and inserts nothing.
pub const IMPORT_CELLS_MAX: usize = 20_000;
/// Number of owners for which `duet import` checks that they have an account. Beyond: further ones
/// are imported without this check.
pub const IMPORT_OWNERS_MAX: usize = 100_000;
/// Size to which the command line decompresses any file. Beyond: [`UNPACKED_RATIO_MAX`] applies.
pub const UNPACKED_SMALL_BYTES: usize = 256 * MIB;
/// Largest ratio of a file's content to its compressed size. Beyond: the command fails, and
/// suggests decompressing the file first.
pub const UNPACKED_RATIO_MAX: u64 = 500;
/// Time that a stopping node gives streamed results to end. Beyond: `CLUSTER_UNAVAILABLE`.
pub const RESULT_STOPPING_MS: u64 = 5_000;

// ---- Files -----------------------------------------------------------------------------------

/// Highest value that can be configured for `FILE_MAX_BYTES`: the names of the chunks are part of
/// a log entry. Above: the node does not start.
pub const FILE_MAX_BYTES_MAX: u64 = 64 * 1024 * MIB as u64;
/// Maximum number of files in one request. Beyond: 400 `INVALID_INPUT`.
pub const FILES_PER_REQUEST_MAX: usize = 20;
/// Longest name or media type of a file. Beyond: the upload is refused.
pub const LABEL_MAX_BYTES: usize = 255;
/// Chunks of one upload that are in memory at the same time: one is being received, one is being
/// stored, and others are being sent to voters that are slower than the majority.
pub const FILE_UPLOAD_CHUNKS: usize = 2 + FILE_LATE_CHUNKS;
/// Size of the buffer for reading a form. Beyond, if the headers of one part do not fit: 400
/// `INVALID_INPUT`.
pub const FORM_BUFFER_MAX_BYTES: usize = 256 * KIB;
/// Size of the pieces in which a connection gets a download.
pub const DOWNLOAD_PIECE_BYTES: usize = 64 * KIB;
/// Longest pause of a client during an upload. Beyond: 504 `DEADLINE_EXCEEDED`.
pub const FILE_UPLOAD_IDLE_MAX_MS: u64 = 30_000;

// ---- Topics and groups -----------------------------------------------------------------------

/// Time after which a stream without messages sends a comment, so that proxies keep it open.
pub const STREAM_KEEP_ALIVE_MS: u64 = 10_000;

// ---- The log and apply -----------------------------------------------------------------------

/// Lowest value that can be configured for `SNAPSHOT_SEND_BYTES_PER_SECOND`, at which a transfer
/// does not count as stalled. Below: the node does not start.
pub const SNAPSHOT_SEND_BYTES_PER_SECOND_MIN: u64 = 256 * KIB as u64;
/// Lowest value that can be configured for `SNAPSHOT_LOG_BYTES`. Below: the node does not start.
pub const SNAPSHOT_LOG_BYTES_MIN: u64 = 64 * KIB as u64;
/// Lowest value that can be configured for `LOG_KEEP_ENTRIES`. Below: the node does not start.
pub const LOG_KEEP_ENTRIES_MIN: u64 = 100;
/// Lowest value that can be configured for `LOG_KEEP_BYTES`. Below: the node does not start.
pub const LOG_KEEP_BYTES_MIN: u64 = 64 * KIB as u64;

// ---- Disk -------------------------------------------------------------------------------------

/// Default for the free space below which a node's disk counts as full, in percent of the file
/// system. [`DISK_RESERVE_MIN_BYTES`] and [`DISK_RESERVE_MAX_BYTES`] limit it. While the voters
/// with free space form no quorum, writes that grow the state get 503 `DISK_FULL`.
pub const DISK_RESERVE_PERCENT: u64 = 5;
/// Smallest default reserve; see [`DISK_RESERVE_PERCENT`].
pub const DISK_RESERVE_MIN_BYTES: u64 = 512 * MIB as u64;
/// Largest default reserve; see [`DISK_RESERVE_PERCENT`].
pub const DISK_RESERVE_MAX_BYTES: u64 = 10 * 1024 * MIB as u64;
/// Largest default reserve on a small file system, in percent. It overrides
/// [`DISK_RESERVE_MIN_BYTES`].
pub const DISK_RESERVE_SMALL_PERCENT: u64 = 20;
/// Free space beyond the reserve at which a full disk no longer counts as full, in percent of the
/// reserve.
pub const DISK_RECOVERY_PERCENT: u64 = 10;

// ---- Storage ----------------------------------------------------------------------------------

/// By default, the state's block cache has one of so many bytes of a node's memory. So have the
/// tables in memory.
pub const MEMORY_PER_CACHE_BYTE: u64 = 16;
/// Least default of `--memory-tables-bytes`.
pub const MEMORY_TABLES_DEFAULT_MIN_BYTES: usize = 256 * MIB;
/// Least value of `--cache-bytes` and `--memory-tables-bytes`. Below: the node does not start.
pub const CACHE_MIN_BYTES: usize = 16 * MIB;

// ---- Planning, forwarding, serving -----------------------------------------------------------

/// Interval at which a node checks whether its certificate files were replaced. New files are used
/// once two checks in a row have found the same content.
pub const TLS_FILES_LOOK_INTERVAL_MS: u64 = 5_000;
/// Time for which a node waits for each step of a connection on which it tries new certificate
/// files. Beyond: the other member counts as stopped.
pub const TLS_TRIAL_STEP_MAX_MS: u64 = 2_000;
/// Concurrent TLS handshakes on each listener. One client address can have at most half of them.
/// Beyond: connections wait.
pub const TLS_HANDSHAKES_MAX: usize = 512;
/// Timeout of a TLS handshake. Beyond: the connection is closed.
pub const TLS_HANDSHAKE_MAX_MS: u64 = 10_000;
/// Maximum number of topics with their own metrics in `/metrics`. Beyond: `duet_topics_left_out`
/// counts the others.
pub const METRICS_TOPICS_MAX: usize = 200;
/// Maximum number of consumer group positions with their own metrics in `/metrics`. A group has one
/// position for each partition. Beyond: `duet_topic_groups_left_out` counts the others.
pub const METRICS_GROUPS_MAX: usize = 1_000;
/// Maximum number of schedules in `/metrics`. A table has one for each topic to which it sends with
/// DELIVER AT. Beyond: those that are least overdue are left out.
pub const METRICS_SCHEDULES_MAX: usize = 200;
/// Time for which the text of `/metrics` is cached.
pub const METRICS_KEEP_MS: u64 = 250;
/// Longest wait for a quorum if this node's state refuses the token of a request for `/metrics`.
/// Beyond: the response has no names.
pub const METRICS_TOKEN_WAIT_MS: u64 = 1_000;
/// Maximum number of records of each kind that are read for `/metrics`: partitions, positions of
/// groups, and leases. Beyond: the others are not counted.
pub const METRICS_SCAN_MAX: usize = 20_000;
/// Length of a socket's accept queue, in connections.
pub const LISTEN_BACKLOG: u32 = 4_096;
/// Pause of a listener after the system has failed to accept a connection.
pub const ACCEPT_PAUSE_MS: u64 = 200;
/// File descriptors that are reserved for storage and for connections to other nodes, besides those
/// for table files. Together they are at most a quarter of the process's limit. If no others are
/// left, new client connections wait to be accepted. One client address can use at most half of the
/// others, and fewer while other addresses use some. Beyond: its new connections are closed.
pub const FILES_RESERVED: u64 = 256;
/// Number of file descriptors that the system should allow a node, so that it can serve thousands
/// of clients. Below: the node logs a warning when it starts.
pub const FILES_ADVISED: u64 = 16_384;
/// Timeout of an HTTP/1.1 connection until it has received the headers of its next request. Beyond:
/// it is closed. Many clients close idle connections after 90 s. This is longer, so that they do
/// not send a request on a connection that is being closed.
pub const NEXT_REQUEST_MAX_MS: u64 = 100_000;
/// Entries at the end of `X-Forwarded-For` that a node reads. Beyond: they are ignored, and the
/// last one that was read counts as the client.
pub const PROXY_HOPS_MAX: usize = 16;
/// Time between pings on an HTTP/2 connection.
pub const HTTP2_PING_INTERVAL_MS: u64 = 30_000;
/// Timeout of the response to an HTTP/2 ping. Beyond: the connection is closed.
pub const HTTP2_PING_MAX_MS: u64 = 20_000;

// ---- Live rows -------------------------------------------------------------------------------

/// Interval at which a stream of tables sends a comment. Clients probe a node that has been silent
/// for 2 s.
pub const LIVE_KEEP_ALIVE_MS: u64 = 1_500;
/// Time in which a WebSocket must send a token. Beyond: `auth_error`.
pub const SOCKET_LOGIN_MAX_MS: u64 = 3_000;
/// Time for which a WebSocket may send nothing, not even a pong. Beyond: it is closed.
pub const SOCKET_SILENCE_MAX_MS: u64 = 60_000;
/// Largest message on a WebSocket. Beyond: `MESSAGE_TOO_LARGE`. At twice the size, it is closed.
pub const SOCKET_MESSAGE_MAX_BYTES: usize = MIB;
/// Maximum number of messages in a second on a WebSocket. Beyond: `RATE_LIMIT_EXCEEDED`.
pub const SOCKET_MESSAGES_PER_SECOND_MAX: u32 = 250;
/// Maximum number of subscriptions on a WebSocket. Beyond: `SUBSCRIPTION_LIMIT_EXCEEDED`.
pub const SOCKET_SUBSCRIPTIONS_MAX: usize = 100;
/// Size after which a batch of first rows on a WebSocket gets no further rows.
pub const SOCKET_BATCH_MAX_BYTES: usize = 4 * MIB;

// ---- Identity providers and API keys ---------------------------------------------------------

/// Largest document of an identity provider. Beyond: its keys are not updated.
pub const PROVIDER_DOCUMENT_MAX_BYTES: usize = MIB;
/// Timeout for a request to an identity provider. Beyond: its keys are not updated.
pub const PROVIDER_REQUEST_MAX_MS: u64 = 5_000;

// ---- Backups ---------------------------------------------------------------------------------

/// Number of consecutive backups that together read all the parts that they share.
pub const BACKUP_VERIFY_ROUNDS: u64 = 7;
/// Parts of files that a backup asks the node not to send. Their ids fit into the body of one
/// request, and they hold about 3 TB. Beyond: the node sends the others.
pub const BACKUP_KNOWN_PARTS_MAX: usize = 400_000;

// ---- `duet cluster` --------------------------------------------------------------------------

/// Longest time in which a learner makes no progress. Beyond: `replace` and `promote` fail.
pub const LEARNER_STALL_MAX_MS: u64 = 600_000;

// ---- Migrations and `duet dev` ---------------------------------------------------------------

/// Timeout of the request for a migration, which the progress of a background job starts again.
/// Beyond: a transaction fails, and a file without one goes on in another attempt.
pub const MIGRATION_REQUEST_MAX_MS: u64 = 600_000;
/// Maximum number of attempts of a request after temporary errors. Beyond: `duet migrate` fails.
pub const MIGRATION_ATTEMPTS_MAX: u32 = 60;
/// Maximum number of those attempts that end with `WRITE_CONFLICT`. Beyond: the same.
pub const MIGRATION_CONFLICTS_MAX: u32 = 3;
/// Maximum number of ignored files that `duet migrate` names. Beyond: it counts the rest.
pub const MIGRATION_IGNORED_NAMES_MAX: usize = 10;
/// Time for which the run that applies a file may show no sign of life. Beyond: other runs report
/// the file as interrupted.
pub const MIGRATION_SILENCE_MAX_MS: u64 = 10_000;
/// Time in which the node of `duet dev` must become ready. Beyond: `duet dev` fails.
pub const DEV_START_MAX_MS: u64 = 120_000;
/// Time in which a process of `duet dev` must end after SIGTERM. Beyond: it is killed.
pub const DEV_STOP_MAX_MS: u64 = 3_000;
/// Longest line that `duet dev` prints for a process. Beyond: the rest gets a line of its own.
pub const DEV_LINE_MAX_BYTES: usize = 64 * KIB;

/// Time for connecting to a `wake_url`. Beyond: the wake-up has failed.
pub const WAKE_CONNECT_MAX_MS: u64 = 10_000;
/// Time for a wake-up with its response, in which the function works. Beyond: it has failed.
pub const WAKE_REQUEST_MAX_MS: u64 = 15 * 60_000;
/// Maximum size of the response to a wake-up. Beyond: the node closes the connection.
pub const WAKE_RESPONSE_MAX_BYTES: usize = 64 * 1024;

/// Size of a request with several commits. Beyond: `BODY_TOO_LARGE`, and none runs.
pub const COMMITS_BODY_MAX_BYTES: usize = 1024 * KIB;
/// Size up to which the outcomes of commits are sent together. Beyond: another chunk begins.
pub const COMMITS_CHUNK_BYTES: usize = 16 * KIB;
