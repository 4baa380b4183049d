//! The limits of this crate, and those that several crates share. A change here rebuilds the whole
//! server, so a limit of one crate belongs in the `limits.rs` of that crate.
//!
//! Each constant has its unit in its name. In its comment, the word "Beyond" is followed by what
//! happens when the limit is exceeded: the error that a request gets, or the work that has to wait.

pub const KIB: usize = 1024;
pub const MIB: usize = 1024 * KIB;

// ---- Requests --------------------------------------------------------------------------------

/// Largest JSON body. In a request with SQL, each string and each number counts as one byte.
/// Beyond: 413 `BODY_TOO_LARGE`.
pub const BODY_MAX_BYTES: usize = 8 * MIB;
/// Largest JSON body of a request with SQL. It holds the largest row in hexadecimal. Beyond: 413
/// `BODY_TOO_LARGE`.
pub const SQL_BODY_MAX_BYTES: usize = 2 * ROW_MAX_BYTES + BODY_MAX_BYTES;
/// Largest JSON body of the auth routes, which need no token. Beyond: 413 `BODY_TOO_LARGE`.
pub const AUTH_BODY_MAX_BYTES: usize = 16 * KIB;
/// Size up to which a body does not count towards `BODIES_MAX_BYTES`. The limit on concurrent
/// requests is enough for small bodies.
pub const BODY_SMALL_BYTES: usize = 16 * KIB;
/// Largest SQL text of one request. Beyond: 400 `INVALID_SQL`.
pub const SQL_MAX_BYTES: usize = MIB;
/// Maximum number of statements in one request. Beyond: 400 `INVALID_SQL`.
pub const STATEMENTS_MAX: usize = 1_000;
/// Deepest nesting of expressions and queries. Beyond: 400 `INVALID_SQL`.
pub const SQL_DEPTH_MAX: usize = 64;
/// Maximum number of joins and set operations (UNION, …) per statement. Beyond: 400 `INVALID_SQL`.
pub const SQL_SET_OPERATIONS_MAX: usize = 256;
/// Deepest nesting of constructs that double the work at each level: of subqueries, of parentheses
/// in FROM and COALESCE, and of joins before their conditions. Beyond: 400 `INVALID_SQL`.
pub const SQL_DOUBLING_DEPTH_MAX: usize = 10;
/// Maximum number of parameters bound to one statement, as in PostgreSQL. Beyond: 400
/// `INVALID_PARAMETER`.
pub const PARAMS_MAX: usize = 65_535;
/// Maximum number of parameters in a statement that Duet itself builds, as for COPY or an import.
/// Servers of every release accept that many. Beyond: further rows go into the next statement.
pub const BATCH_PARAMS_MAX: usize = 10_000;
/// Largest name, and largest value, of a setting of a PostgreSQL client. Beyond: SQLSTATE 54000.
pub const PG_SETTING_MAX_BYTES: usize = KIB;
/// Maximum number of rows that COPY inserts at once. Further rows follow in the same transaction.
pub const PG_COPY_INSERT_ROWS: usize = 2_000;
/// Size of the values after which COPY inserts them, even if there are fewer than
/// [`PG_COPY_INSERT_ROWS`] rows.
pub const PG_COPY_INSERT_BYTES: usize = MIB;
/// Longest name of a namespace, table, column, topic, group, user or consumer, and longest id,
/// in UTF-8 bytes. Beyond: 400 `INVALID_INPUT`.
pub const NAME_MAX_BYTES: usize = 255;
/// Longest `Idempotency-Key`. Beyond: 400 `INVALID_INPUT`.
pub const IDEMPOTENCY_KEY_MAX_BYTES: usize = 255;
/// Longest password. Beyond: 400 `INVALID_INPUT`.
pub const PASSWORD_MAX_BYTES: usize = 1024;
/// Shortest password. Below: 400 `INVALID_INPUT`.
pub const PASSWORD_MIN_BYTES: usize = 8;
/// Longest deadline that a request can set.
pub const DEADLINE_MAX_MS: u64 = 600_000;
/// Default deadline of a request.
pub const DEADLINE_DEFAULT_MS: u64 = 30_000;

// ---- Rows, tables and transactions -----------------------------------------------------------

/// Largest encoded row. Beyond: 400 `VALUE_TOO_LARGE`.
pub const ROW_MAX_BYTES: usize = 16 * MIB;
/// Largest transaction that inserts into tables in memory, in encoded bytes. Beyond: 400
/// `VALUE_TOO_LARGE`.
pub const RELAYED_TRANSACTION_MAX_BYTES: usize = 16 * MIB;
/// Time after which a transaction that stays open between requests is rolled back even if it gets
/// statements. Its records in the audit log have the time of BEGIN, which must not be further back
/// than the longest deadline.
pub const TRANSACTION_MAX_MS: u64 = DEADLINE_MAX_MS;
/// Interval at which the node of a client tells the leader that a session with temporary tables
/// still exists. The leader looks for ended sessions at the same interval.
pub const TEMPORARY_SESSION_INTERVAL_MS: u64 = 5_000;
/// Maximum number of rows that one plan may change, including those that foreign keys change.
/// Beyond: an UPDATE or DELETE runs as a background job or in rounds where it can; otherwise 400
/// `VALUE_TOO_LARGE`.
pub const ROWS_PER_STATEMENT_MAX: usize = 50_000;
/// Total size of the stored rows that one plan may change. Beyond: the same as for
/// [`ROWS_PER_STATEMENT_MAX`].
pub const ROWS_PER_STATEMENT_MAX_BYTES: usize = 64 * MIB;
/// Maximum number of rows in a table for which the statement itself builds an index or checks a
/// constraint. Beyond: a background job does it.
pub const ROWS_AT_ONCE_MAX: usize = 1_000;
/// Most files and rows that one log entry counts for `user_max_bytes`. The next entry continues.
pub const BYTE_COUNT_STEP_RECORDS: u32 = 4_096;
/// Most bytes that such an entry reads, apart from its last row.
pub const BYTE_COUNT_STEP_BYTES: u32 = 4 << 20;
/// Maximum number of columns of a table. Beyond: 400 `INVALID_INPUT`.
pub const COLUMNS_MAX: usize = 512;
/// Maximum number of labels of an enum type. Beyond: 400 `INVALID_INPUT`.
pub const ENUM_LABELS_MAX: usize = 1_000;
/// Maximum number of elements of an array in a column. Beyond: 400 `VALUE_TOO_LARGE`.
pub const ARRAY_ELEMENTS_MAX: usize = 100_000;
/// Maximum number of dimensions of a VECTOR, as in pgvector. Beyond: 400 `TYPE_MISMATCH`.
pub const VECTOR_DIMENSIONS_MAX: u32 = 16_000;
/// Longest lexeme of a TSVECTOR or TSQUERY, as in PostgreSQL. Beyond: 400 `TYPE_MISMATCH`, but
/// functions such as `to_tsvector` skip the word.
pub const LEXEME_MAX_BYTES: usize = 2_046;
/// Highest position of a lexeme, as in PostgreSQL. Later words get this position.
pub const LEXEME_POSITION_MAX: u16 = 16_383;
/// Maximum number of positions of one lexeme, as in PostgreSQL. Further ones are dropped.
pub const LEXEME_POSITIONS_MAX: usize = 256;
/// Largest distance in a phrase of a TSQUERY, as in PostgreSQL. Beyond: 400 `TYPE_MISMATCH`.
pub const LEXEME_DISTANCE_MAX: u16 = 16_384;
/// Largest size of the lexemes and positions of a TSVECTOR or TSQUERY, as in PostgreSQL. Beyond:
/// 400 `TYPE_MISMATCH`.
pub const SEARCH_VALUE_MAX_BYTES: usize = MIB - 1;
/// Maximum number of lexemes and operators of a TSQUERY, and of the parentheses and operators that
/// are open at one place in its text. Beyond: 400 `TYPE_MISMATCH`.
pub const TSQUERY_NODES_MAX: usize = 32_767;
/// Maximum number of dimensions of an array, as in PostgreSQL. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const ARRAY_DIMENSIONS_MAX: usize = 6;
/// Maximum number of characters in a column of type NAME. Beyond: the value is refused, while
/// PostgreSQL truncates it. A cast to NAME truncates a text to this number of bytes.
pub const NAME_COLUMN_MAX_CHARS: u32 = 63;
/// Maximum number of subscripts in the assignments to one column, as in `SET a[1] = 5, a[2] = 6`.
/// Beyond: 400 `INVALID_SQL`.
pub const ASSIGNED_SUBSCRIPTS_MAX: usize = 32;
/// Deepest nesting of views that read other views. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const VIEW_DEPTH_MAX: usize = 16;
/// Longest body of a function. Beyond: 400 `INVALID_SQL`.
pub const FUNCTION_MAX_BYTES: usize = 16 * KIB;
/// Maximum number of levels of AND, OR, NOT and subqueries around a part of a policy's condition.
/// Beyond: 400 `INVALID_INPUT`. With the policies of the tables that it reads, there can be four
/// times as many. Beyond, statements fail with `SQL_EXECUTION_ERROR`.
pub const POLICY_DEPTH_MAX: usize = 12;
/// Largest response to one request. Beyond: 400 `SQL_EXECUTION_ERROR`, which suggests LIMIT.
pub const RESULT_MAX_BYTES: usize = 64 * MIB;
/// Size of the parts in which a streamed result is sent. A larger row is a part of its own.
pub const RESULT_PART_BYTES: usize = 256 * KIB;
/// Largest row of a streamed result, in memory. Beyond: `SQL_EXECUTION_ERROR`.
pub const RESULT_ROW_MAX_BYTES: usize = 2 * ROW_MAX_BYTES;
/// Longest time for which the client of a streamed result may stop reading. Beyond: the query ends
/// and the result stays incomplete, because the snapshot of a running query keeps old versions of
/// all rows.
pub const RESULT_STALL_MAX_MS: u64 = 60_000;
/// Memory of all statements that run on threads of their own. This includes memory that
/// `QUERY_MEMORY_MAX_BYTES` does not count, such as the results of functions. Both limits are
/// divided between users in the same way. Beyond: 400 `SQL_EXECUTION_ERROR`. An UPDATE becomes a
/// background job if it can.
pub const STATEMENT_MEMORY_MAX_BYTES: usize = 1024 * MIB;

/// Maximum number of digits of a NUMERIC on each side of the decimal point, so that no calculation
/// takes long. Beyond: 400 `TYPE_MISMATCH` or `SQL_EXECUTION_ERROR`.
pub const NUMERIC_DIGITS_MAX: usize = 1_000;

/// Largest result of one call of a text function, over all rows of a batch. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const FUNCTION_RESULT_MAX_BYTES: usize = 64 * MIB;

// ---- Files -----------------------------------------------------------------------------------

/// Bytes of a file's content in one chunk. The last chunk of a file can be smaller. Existing files
/// have chunks of this size, so it must never change.
pub const FILE_CHUNK_BYTES: usize = 4 * MIB;
/// Default for the largest file. Beyond: 413 `BODY_TOO_LARGE`.
pub const FILE_MAX_BYTES: u64 = 1024 * MIB as u64;
/// Chunks that an upload still sends to slow voters after a majority has stored them. Beyond: the
/// voter fetches the chunk later.
pub const FILE_LATE_CHUNKS: usize = 2;
/// Longest time for an upload without a deadline of its own. Beyond: 504 `DEADLINE_EXCEEDED`.
pub const FILE_UPLOAD_MAX_MS: u64 = 3_600_000;
/// Default interval at which the leader looks for files that no row or message refers to. A file is
/// removed when two searches in a row have found no reference to it. Uploads that take longer than
/// this interval can fail, because their chunks may be removed.
pub const FILE_SWEEP_INTERVAL_MS: u64 = FILE_UPLOAD_MAX_MS;

// ---- Topics and groups -----------------------------------------------------------------------

/// Maximum number of partitions of a topic. Beyond: 400 `INVALID_INPUT`.
pub const PARTITIONS_MAX: u32 = 1024;
/// Maximum number of messages in the response to one consume request. Beyond: 400 `INVALID_INPUT`.
pub const CONSUME_LIMIT_MAX: u32 = 10_000;
/// Default for the maximum number of messages in the response to a consume request.
pub const CONSUME_LIMIT_DEFAULT: u32 = 100;
/// Default duration of a lease.
pub const LEASE_DEFAULT_MS: u64 = 60_000;
/// Longest lease. Beyond: 400 `INVALID_INPUT`.
pub const LEASE_MAX_MS: u64 = 3_600_000;
/// Time for which the record of a fully acknowledged lease is kept, so that the acknowledgement can
/// be repeated if its response was lost. After that, a repeated acknowledgement without an
/// `Idempotency-Key` gets `LEASE_LOST`.
pub const LEASE_DONE_KEEP_MS: u64 = 60_000;
/// Maximum number of `abandoned_claims` in a consume request. Beyond: 400 `INVALID_INPUT`.
pub const ABANDONED_CLAIMS_MAX: usize = 64;
/// Longest delay of a nack. Beyond: 400 `INVALID_INPUT`.
pub const NACK_DELAY_MAX_MS: u64 = 43_200_000;
/// Maximum number of offsets named in one ack or nack. Beyond: 400 `INVALID_INPUT`.
pub const ACK_OFFSETS_MAX: usize = 10_000;

// ---- Groups with options, and schedules -------------------------------------------------------

/// Default of `max_deliveries` for a group with a dead-letter topic.
pub const DELIVERIES_DEFAULT: u32 = 5;
/// Default of `backoff_ms` for a group with a dead-letter topic.
pub const BACKOFF_DEFAULT_MS: u64 = 1_000;
/// Default of `backoff_max_ms`.
pub const BACKOFF_MAX_DEFAULT_MS: u64 = 300_000;
/// Size of the error that a nack stores. The rest of the text is cut off.
pub const NACK_ERROR_MAX_BYTES: usize = 4 * KIB;

// ---- Steps, signals and cancels ---------------------------------------------------------------

/// Longest name of a step, a wait or a signal. Beyond: 400 `INVALID_INPUT`.
pub const STEP_NAME_MAX_BYTES: usize = 256;
/// Longest note of a step. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEP_NOTE_MAX_BYTES: usize = 200;
/// Largest result of a step, as JSON. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEP_RESULT_MAX_BYTES: usize = MIB;
/// Longest timeout of a wait: 366 days. Beyond: 400 `INVALID_INPUT`.
pub const WAIT_MAX_MS: u64 = 366 * 24 * 3_600_000;
/// Largest value of a signal, as JSON. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNAL_VALUE_MAX_BYTES: usize = 64 * KIB;

// ---- The history of deliveries ----------------------------------------------------------------

/// Default of `history_seconds`: 7 days.
pub const HISTORY_DEFAULT_SECONDS: u64 = 7 * 24 * 3_600;
/// Default of `history_max_bytes`. Beyond: the group removes its oldest deliveries.
pub const HISTORY_DEFAULT_BYTES: u64 = 64 * MIB as u64;

// ---- The audit log ----------------------------------------------------------------------------

/// Time for which records of the audit log are kept: 90 days.
pub const AUDIT_KEEP_MS: u64 = 90 * 24 * 3_600_000;
/// Maximum number of records in the main section of the audit log, about 250 bytes each. Beyond:
/// the oldest ones of that section are removed.
pub const AUDIT_LINES_MAX: usize = 5_000_000;
/// Maximum number of records of EXECUTE AS USER. Beyond: the oldest of them are removed.
pub const AUDIT_EXECUTE_AS_LINES_MAX: usize = 5_000_000;
/// Maximum number of other records of roles below `dba`. Beyond: the oldest of them are removed.
pub const AUDIT_UNPRIVILEGED_LINES_MAX: usize = 5_000_000;
/// Records of the audit log that are removed together.
pub const AUDIT_PART_LINES: usize = 1_000;

// ---- The log and apply -----------------------------------------------------------------------

/// Highest node id. Larger ones would lose precision in JSON. Beyond: the node cannot join.
pub const NODE_ID_MAX: u64 = (1 << 53) - 1;
/// Maximum number of Envelopes packed into one log entry.
pub const ENTRY_ENVELOPES_MAX: usize = 512;
/// Largest gRPC message between nodes: the largest forwarded request, framed.
pub const RPC_MESSAGE_MAX_BYTES: usize = SQL_BODY_MAX_BYTES + 8 * MIB;
/// Least space for which a node with a full disk compacts a deleted range or replaces its snapshot.
pub const RECLAIM_MIN_BYTES: u64 = MIB as u64;

// ---- Backups ----------------------------------------------------------------------------------

/// Largest part that can be restored. Beyond: the part is damaged.
pub const BACKUP_PART_MAX_BYTES: usize = 64 * MIB;
/// Longest time in which the client of a backup may receive nothing. Beyond: the node ends the
/// stream, because it keeps old versions of all rows meanwhile.
pub const BACKUP_STALL_MAX_MS: u64 = 600_000;

// ---- Monitoring of replicas -------------------------------------------------------------------

/// Digests are compared between nodes at entries whose index is a multiple of this.
pub const DIGEST_MARK_ENTRIES: u64 = 256;
/// Interval at which a leader asks the members for their status, and a node measures its free disk
/// space.
pub const WATCH_INTERVAL_MS: u64 = 1_000;

// ---- Storage ----------------------------------------------------------------------------------

/// Least default memory for cached blocks, indexes and filters of the state.
pub const STATE_BLOCK_CACHE_BYTES: usize = 128 * MIB;

// ---- Planning, forwarding, serving -----------------------------------------------------------

/// Longest SQL text that is parsed on a thread that serves requests. Beyond: it is parsed on a
/// separate thread.
pub const SQL_INLINE_MAX_BYTES: usize = 64 * KIB;
/// Length of the type that a parameter carries. Beyond: `INVALID_PARAMETER`.
pub const PARAM_TYPE_MAX_BYTES: usize = 80;
/// Maximum work of a statement on a thread that serves requests, in steps of about a microsecond.
/// Beyond: the statement is started again on a separate thread.
pub const STATEMENT_INLINE_STEPS: usize = 2_000;
/// Timeout of a new HTTP connection until it has received the headers of its first request. Beyond:
/// it is closed.
pub const FIRST_REQUEST_MAX_MS: u64 = 15_000;
/// Time for which the response to a request with an idempotency key is kept.
pub const IDEMPOTENCY_KEEP_MS: u64 = 24 * 3_600_000;

// ---- Live rows -------------------------------------------------------------------------------

/// Time in which a subscriber must receive its first rows, for which the node keeps a snapshot.
/// Beyond: the subscription ends with `DEADLINE_EXCEEDED`.
pub const LIVE_FIRST_ROWS_MAX_MS: u64 = 600_000;
/// Time for which a subscriber may accept no data. Beyond: its stream or WebSocket ends.
pub const LIVE_STALL_MAX_MS: u64 = 30_000;

// ---- Identity providers and API keys ---------------------------------------------------------

/// Parts into which a topic's limit for each user divides its span. The messages of one part stop
/// counting together, with the last of them.
pub const MESSAGE_COUNT_SLOTS: usize = 60;

/// Violations that a check of the state reports for each kind of record. Beyond: the rest of the
/// kind is not checked.
pub const CHECK_VIOLATIONS_MAX: usize = 20;
