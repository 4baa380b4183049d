//! All limits of the system. Each constant has its unit in its name. In its comment, the word
//! "Beyond" is followed by what happens when the limit is exceeded: the error that a request gets,
//! or the work that has to wait.

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

// ---- Requests --------------------------------------------------------------------------------

/// Largest JSON body. In a request with SQL, each string and each number counts as one byte.
/// Beyond: 413 `BODY_TOO_LARGE`.
pub const BODY_MAX_BYTES: usize = 8 * MIB;
/// Largest JSON body of a request with SQL. It holds the largest row in hexadecimal. Beyond: 413
/// `BODY_TOO_LARGE`.
pub const SQL_BODY_MAX_BYTES: usize = 2 * ROW_MAX_BYTES + BODY_MAX_BYTES;
/// Largest JSON body of the auth routes, which need no token. Beyond: 413 `BODY_TOO_LARGE`.
pub const AUTH_BODY_MAX_BYTES: usize = 16 * KIB;
/// Memory for the bodies of all requests in flight on one node. One user can use at most half of
/// it, and less while others use it. Beyond: 429 `RATE_LIMIT_EXCEEDED`, or 503 `OVERLOADED` if none
/// is free.
pub const BODIES_MAX_BYTES: usize = 256 * MIB;
/// Size up to which a body does not count towards [`BODIES_MAX_BYTES`]. The limit on concurrent
/// requests is enough for small bodies.
pub const BODY_SMALL_BYTES: usize = 16 * KIB;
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
/// Largest SQL text of one request. Beyond: 400 `INVALID_SQL`.
pub const SQL_MAX_BYTES: usize = MIB;
/// Maximum number of statements in one request. Beyond: 400 `INVALID_SQL`.
pub const STATEMENTS_MAX: usize = 1_000;
/// Maximum number of writes in one request that appends to tables in memory. Beyond: 400
/// `INVALID_INPUT`.
pub const APPEND_WRITES_MAX: usize = 1_000;
/// Maximum number of rows in such a request. Beyond: 400 `INVALID_INPUT`.
pub const APPEND_ROWS_MAX: usize = 10_000;
/// Deepest nesting of expressions and queries. Beyond: 400 `INVALID_SQL`.
pub const SQL_DEPTH_MAX: usize = 64;
/// Maximum number of operators and keywords on the longest branch of an expression. Chains of
/// operators create trees as deep as nesting does. Beyond: 400 `INVALID_SQL`.
pub const SQL_CHAIN_MAX: usize = 1_000;
/// Maximum number of joins and set operations (UNION, …) per statement. Beyond: 400 `INVALID_SQL`.
pub const SQL_SET_OPERATIONS_MAX: usize = 256;
/// Maximum number of SELECTs in one statement, including subqueries. Each takes the planner about
/// 50 KB of memory. Beyond: 400 `INVALID_SQL`.
pub const SQL_QUERIES_MAX: usize = 2_000;
/// Maximum number of tables that the `*` and `t.*` in one SELECT stand for. A table counts once for
/// each of them. Beyond: 400 `INVALID_SQL`.
pub const SQL_WILDCARD_TABLES_MAX: usize = 512;
/// Deepest nesting of constructs that double the work at each level: of subqueries, of parentheses
/// in FROM and COALESCE, and of joins before their conditions. Beyond: 400 `INVALID_SQL`.
pub const SQL_DOUBLING_DEPTH_MAX: usize = 10;
/// Deepest nesting of blocks and IF statements in DO and in functions. Beyond: 400 `INVALID_SQL`.
pub const SQL_BLOCK_DEPTH_MAX: usize = 10;
/// Longest message of RAISE. Beyond: it is cut off.
pub const RAISE_MAX_BYTES: usize = 4 * KIB;
/// Maximum number of parameters bound to one statement. Beyond: 400 `INVALID_PARAMETER`.
pub const PARAMS_MAX: usize = 10_000;
/// Total size of the parameters in a query or an expression. A parameter counts for each place in
/// which it is used. Beyond: 400 `INVALID_PARAMETER`.
pub const PARAM_USES_MAX_BYTES: usize = 64 * MIB;
/// Largest message of a PostgreSQL client. Beyond: the connection is closed.
pub const PG_MESSAGE_MAX_BYTES: usize = SQL_BODY_MAX_BYTES;
/// Time without messages after which the system probes whether a PostgreSQL client still exists.
pub const PG_KEEP_ALIVE_INTERVAL_MS: u64 = 60_000;
/// Maximum number of prepared statements, of portals and of cursors on one connection of a
/// PostgreSQL client. Beyond: SQLSTATE 54000.
pub const PG_PREPARED_MAX: usize = 1_000;
/// Memory for all connections of PostgreSQL clients to one node. It contains unfinished messages
/// above [`BODY_SMALL_BYTES`], prepared statements, portals, results, and rows of COPY. One user
/// can use at most half of it, and less while others use it. Beyond: SQLSTATE 53200.
pub const PG_MEMORY_MAX_BYTES: usize = 512 * MIB;
/// Part of [`PG_MEMORY_MAX_BYTES`] that each connection uses from its login on. This limits a node
/// to 16,384 connections, and one user to half of them. Beyond: the login gets SQLSTATE 53300.
pub const PG_CONNECTION_BYTES: usize = 32 * KIB;
/// Maximum number of connections of PostgreSQL clients that have not logged in yet. One address can
/// have at most half of them. Beyond: new ones get SQLSTATE 53300.
pub const PG_STARTING_MAX: usize = 1_024;
/// Maximum number of settings that a PostgreSQL connection can change. Beyond: SQLSTATE 54000.
pub const PG_SETTINGS_MAX: usize = 100;
/// Largest name, and largest value, of a setting of a PostgreSQL client. Beyond: SQLSTATE 54000.
pub const PG_SETTING_MAX_BYTES: usize = KIB;
/// Longest `application_name` of a startup message. Beyond: it is cut off, as in PostgreSQL.
pub const PG_APPLICATION_NAME_MAX_BYTES: usize = 63;
/// Maximum number of topics that one connection of a PostgreSQL client can LISTEN to. Beyond:
/// SQLSTATE 54000. Each of them counts as an open stream.
pub const PG_LISTEN_MAX: usize = 100;
/// Maximum number of rows that COPY inserts at once. Further rows follow in the same transaction.
pub const PG_COPY_INSERT_ROWS: usize = 2_000;
/// Size of the values after which COPY inserts them, even if there are fewer than
/// [`PG_COPY_INSERT_ROWS`] rows.
pub const PG_COPY_INSERT_BYTES: usize = MIB;
/// Approximate size of the rows that COPY reads from a table at once.
pub const PG_COPY_PAGE_BYTES: usize = 8 * MIB;
/// Longest name of a namespace, table, column, topic, group, user or consumer, and longest id,
/// in UTF-8 bytes. Beyond: 400 `INVALID_INPUT`.
pub const NAME_MAX_BYTES: usize = 255;
/// Longest `Idempotency-Key`. Beyond: 400 `INVALID_INPUT`.
pub const IDEMPOTENCY_KEY_MAX_BYTES: usize = 255;
/// Longest password. Beyond: 400 `INVALID_INPUT`.
pub const PASSWORD_MAX_BYTES: usize = 1024;
/// Shortest password. Below: 400 `INVALID_INPUT`.
pub const PASSWORD_MIN_BYTES: usize = 8;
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
/// Longest deadline that a request can set.
pub const DEADLINE_MAX_MS: u64 = 600_000;
/// Default deadline of a request.
pub const DEADLINE_DEFAULT_MS: u64 = 30_000;
/// Time in which a quorum must respond for a slow statement of a PostgreSQL client to go on. It is
/// asked every [`DEADLINE_DEFAULT_MS`]. Beyond: `CLUSTER_UNAVAILABLE`.
pub const PG_QUORUM_WAIT_MS: u64 = 5_000;
/// Time between the end of a long poll's wait and its deadline, if the client sets no deadline.
pub const LONG_POLL_MARGIN_MS: u64 = 10_000;
/// Default wait of a long poll, unless the configured maximum is shorter.
pub const LONG_POLL_DEFAULT_MS: u64 = 5_000;
/// Shortest duration of a long poll that ends early because its node is shutting down. Without it,
/// clients would repeat such polls in a tight loop.
pub const STOPPING_POLL_MS: u64 = 200;
// ---- Rows, tables and transactions -----------------------------------------------------------

/// Largest encoded row. Beyond: 400 `VALUE_TOO_LARGE`.
pub const ROW_MAX_BYTES: usize = 16 * MIB;
/// Largest encoded row of a table in memory, with its key. Beyond: 400 `VALUE_TOO_LARGE`.
pub const RELAYED_ROW_MAX_BYTES: usize = MIB;
/// Largest transaction that inserts into tables in memory, in encoded bytes. Beyond: 400
/// `VALUE_TOO_LARGE`.
pub const RELAYED_TRANSACTION_MAX_BYTES: usize = 16 * MIB;
/// Time after which a transaction that stays open between requests is rolled back if it gets no
/// statement, unless it has run statements that have neither changed nor locked anything.
pub const TRANSACTION_IDLE_MAX_MS: u64 = 60_000;
/// Time after which a transaction that stays open between requests is rolled back even if it gets
/// statements. Its records in the audit log have the time of BEGIN, which must not be further back
/// than the longest deadline.
pub const TRANSACTION_MAX_MS: u64 = DEADLINE_MAX_MS;
/// Maximum number of transactions that are open at the leader. Each user gets a share. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const TRANSACTIONS_OPEN_MAX: usize = 256;
/// Maximum number of savepoints of one transaction. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SAVEPOINTS_MAX: usize = 1_000;
/// Maximum number of rows, index entries and ranges that a SERIALIZABLE transaction can read if it
/// also writes. Apply reads them again. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SERIALIZABLE_READS_MAX: usize = 10_000;
/// Maximum stored size of the rows and index entries that a SERIALIZABLE transaction can read if it
/// also writes. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SERIALIZABLE_READS_MAX_BYTES: usize = 4 * MIB;
/// Maximum number of rows that one statement can lock with FOR UPDATE or FOR SHARE. Apply checks
/// that they are unchanged. Beyond: 400 `VALUE_TOO_LARGE`.
pub const ROW_LOCKS_PER_STATEMENT_MAX: usize = 10_000;
/// Maximum number of locked rows that the leader remembers. Beyond: other transactions do not wait
/// for further locked rows, and fail when they commit if they conflict.
pub const ROW_LOCKS_MAX: usize = 100_000;
/// Longest time for which writers wait for one transaction that has locked or changed their rows.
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
/// Maximum number of sequences whose last number a session remembers for `currval`. Beyond: it
/// forgets the sequence that it has not used for the longest time.
pub const SESSION_SEQUENCES_MAX: usize = 100;
/// Maximum number of sessions with advisory locks. Each user gets a share. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const LOCK_SESSIONS_MAX: usize = 1_024;
/// Interval at which a client's node tells the leader that a session with advisory locks exists.
pub const LOCK_SESSION_INTERVAL_MS: u64 = 5_000;
/// Time after which a session loses its advisory locks if the leader hears nothing from its node.
pub const LOCK_SESSION_SILENCE_MAX_MS: u64 = 30_000;
/// Maximum number of sessions with temporary tables. One user can have at most half of them, and
/// fewer while others have some. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const TEMPORARY_SESSIONS_MAX: usize = 512;
/// Maximum number of temporary tables and views of one session, and maximum number of its temporary
/// sequences. One log entry must be able to drop them all. The last CREATE TABLE can exceed the
/// limit with the sequences of its columns. Beyond: 400 `VALUE_TOO_LARGE`.
pub const TEMPORARY_TABLES_MAX: usize = 100;
/// Interval at which the node of a client tells the leader that a session with temporary tables
/// still exists. The leader looks for ended sessions at the same interval.
pub const TEMPORARY_SESSION_INTERVAL_MS: u64 = 5_000;
/// Time after which the temporary tables of a session are dropped if the leader hears nothing from
/// its node.
pub const TEMPORARY_SESSION_SILENCE_MAX_MS: u64 = 30_000;
/// Largest encoded primary or index key. Beyond: 400 `VALUE_TOO_LARGE`.
pub const KEY_MAX_BYTES: usize = 4 * KIB;
/// Largest Envelope in a log entry, in encoded bytes. Beyond: the leader stages it first.
pub const ENVELOPE_MAX_BYTES: usize = 4 * MIB;
/// Size of the pieces in which the leader stages an Envelope. Each is one write to the log.
pub const STAGED_PIECE_BYTES: usize = MIB;
/// Largest transaction, in encoded bytes: its rows, index entries, messages and expectations.
/// Beyond: 400 `VALUE_TOO_LARGE`.
pub const TRANSACTION_MAX_BYTES: usize = 1024 * MIB;
/// Size of the changes that a transaction keeps in the leader's memory between its statements.
/// Beyond: they are written to disk, within [`QUERY_DISK_MAX_BYTES`].
pub const TRANSACTION_MEMORY_MAX_BYTES: usize = 4 * MIB;
/// Largest plan of a statement, in encoded bytes. Beyond: the same as for
/// [`ROWS_PER_STATEMENT_MAX`]. Also the part of a transaction in which statements such as ACK can
/// be, since apply must be able to undo everything before them. Beyond: 400 `VALUE_TOO_LARGE`.
pub const PLAN_MAX_BYTES: usize = 64 * MIB;
/// Maximum number of rows that one round of a large UPDATE or DELETE changes.
pub const ROUND_ROWS: usize = 4_096;
/// Size of the stored rows after which a round of a large UPDATE or DELETE ends.
pub const ROUND_BYTES: usize = 4 * MIB;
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
/// Maximum stored size of a table for which the statement itself builds an index or checks a
/// constraint. Beyond: a background job does it.
pub const ROWS_AT_ONCE_MAX_BYTES: usize = MIB / 2;
/// Maximum number of running background jobs. One user can have at most as many as are free, so at
/// most half of them. Beyond: 400 `SQL_EXECUTION_ERROR`. Jobs of COPY … WITH (FREEZE) are counted
/// separately, with the same limit. Beyond: COPY inserts its rows like COPY without FREEZE.
pub const JOBS_RUNNING_MAX: usize = 32;
/// Maximum number of finished background jobs that are kept. Beyond: the oldest ones are deleted.
pub const JOBS_ENDED_MAX: usize = 100;
/// Maximum number of rows for which one step of a job creates index entries while others write to
/// the log. Apply then has to read each row, which delays the other writes.
pub const JOB_BUILD_ROWS: usize = 1_000;
/// Maximum number of rows for which one step of a job creates index entries while nobody else
/// writes to the log. It limits the delay of the next write.
pub const JOB_BUILD_IDLE_ROWS: usize = 4_000;
/// Maximum number of rows that an index build reads at once. One step reads several times. It
/// evaluates the expressions of the index for these rows together, and all their results must fit
/// into [`FUNCTION_RESULT_MAX_BYTES`].
pub const JOB_BUILD_READ_ROWS: usize = 500;
/// Size of the stored rows that an index build reads at once. It reads at least one row.
pub const JOB_BUILD_READ_BYTES: usize = MIB;
/// Size of the new index entries after which one step of an index build ends. It creates at least
/// one entry.
pub const JOB_BUILD_BYTES: usize = MIB / 2;
/// Maximum number of rows that one step of a job reads to check a constraint.
pub const JOB_CHECK_ROWS: usize = 10_000;
/// Size of stored rows after which a step of a job ends. It reads at least one row.
pub const JOB_STEP_BYTES: usize = 4 * MIB;
/// Maximum number of rows that one step of a background UPDATE or DELETE rewrites.
pub const JOB_REWRITE_ROWS: usize = 1_000;
/// Size of stored rows after which one step of a background UPDATE or DELETE ends. It rewrites at
/// least one row.
pub const JOB_REWRITE_BYTES: usize = MIB;
/// Maximum size of the text and the parameters of a background UPDATE or DELETE. Each step stores
/// them again. Beyond: 400 `VALUE_TOO_LARGE`.
pub const JOB_STATEMENT_MAX_BYTES: usize = 16 * KIB;
/// Time for which the leader runs the steps of one background job before it continues with the next
/// job.
pub const JOB_TURN_MS: u64 = 200;
/// Most files and rows that one log entry counts for `user_max_bytes`. The next entry continues.
pub const BYTE_COUNT_STEP_RECORDS: u32 = 4_096;
/// Most bytes that such an entry reads, apart from its last row.
pub const BYTE_COUNT_STEP_BYTES: u32 = 4 << 20;
/// The stored files of a user, with deleted ones that are not removed yet, may take this many times
/// `user_max_bytes`. An upload beyond it: 400 `VALUE_TOO_LARGE`.
pub const USER_FILES_FACTOR: u64 = 2;
/// Interval at which the leader looks for background jobs to start or to continue.
pub const JOB_LOOK_INTERVAL_MS: u64 = 1_000;
/// Interval at which a request checks whether its background job has ended.
pub const JOB_WAIT_INTERVAL_MS: u64 = 20;
/// Maximum number of records that a step of DROP USER … PURGE erases one by one. Further steps
/// erase the rest.
pub const PURGE_STEP_MAX: usize = 256;
/// Maximum number of erased messages that a claim skips in a partition. The next claim goes on.
pub const CLAIM_ERASED_MAX: u64 = 10_000;
/// Longest TTL of rows: 100 years. Beyond: 400 `INVALID_SQL`.
pub const TTL_MAX_SECONDS: u64 = 100 * 366 * 24 * 3_600;
/// Maximum number of expired rows that one log entry removes. Further entries remove the rest.
pub const EXPIRED_ROWS_AT_ONCE_MAX: usize = 1_000;
/// Maximum size of the expired rows that one log entry removes. Each entry removes at least one
/// row. Beyond: further entries remove the others.
pub const EXPIRED_ROWS_AT_ONCE_MAX_BYTES: usize = 4 * MIB;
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
/// Maximum number of columns of a table. Beyond: 400 `INVALID_INPUT`.
pub const COLUMNS_MAX: usize = 512;
/// Maximum number of fields of a composite type, including those of the composite types in it.
/// Beyond: 400 `INVALID_INPUT`.
pub const COMPOSITE_FIELDS_MAX: usize = 2_000;
/// Maximum number of composite types that contain each other. Beyond: 400 `INVALID_INPUT`.
pub const COMPOSITE_DEPTH_MAX: usize = 8;
/// Maximum number of labels of an enum type. Beyond: 400 `INVALID_INPUT`.
pub const ENUM_LABELS_MAX: usize = 1_000;
/// Longest label of an enum type, as in PostgreSQL. Beyond: 400 `INVALID_INPUT`.
pub const ENUM_LABEL_MAX_BYTES: usize = 63;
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
/// Maximum number of tokens of a constant after TO or DEFAULT in a CYCLE clause, as in
/// `DOUBLE PRECISION '1'`. Beyond: INVALID_SQL.
pub const CYCLE_CONSTANT_TOKENS_MAX: usize = 8;
/// Maximum number of values that a window function copies between two checks of the memory. All of
/// them may be copies of the same large value.
pub const WINDOW_COPIED_ROWS_MAX: usize = 16;
/// Maximum number of subscripts in the assignments to one column, as in `SET a[1] = 5, a[2] = 6`.
/// Beyond: 400 `INVALID_SQL`.
pub const ASSIGNED_SUBSCRIPTS_MAX: usize = 32;
/// Longest query of a view. Beyond: 400 `INVALID_INPUT`.
pub const VIEW_MAX_BYTES: usize = 64 * KIB;
/// Longest text of COMMENT ON. Beyond: 400 `INVALID_INPUT`.
pub const COMMENT_MAX_BYTES: usize = 8 * KIB;
/// Size up to which comments can enlarge the stored definition of a table, view or type. Every
/// change of the definition writes all of it to the log. Beyond: 400 `INVALID_INPUT`.
pub const COMMENTED_RECORD_MAX_BYTES: usize = 512 * KIB;
/// Deepest nesting of views that read other views. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const VIEW_DEPTH_MAX: usize = 16;
/// Maximum number of tables that one query with a view or a WITH clause can read. A table that is
/// read twice counts twice. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const VIEW_TABLES_MAX: usize = 1_000;
/// Maximum number of indexes of a table. Beyond: 400 `INVALID_INPUT`.
pub const INDEXES_MAX: usize = 64;
/// Maximum number of columns and expressions that CREATE INDEX can list, as in PostgreSQL. The time
/// for finding a name grows with the cube of this number. Beyond: 400 `INVALID_SQL`.
pub const INDEX_COLUMNS_MAX: usize = 32;
/// Maximum number of CHECK constraints of a table or domain. Beyond: 400 `INVALID_INPUT`.
pub const CHECKS_MAX: usize = 64;
/// Maximum number of grants. All privileges of one user or role on one object count as one grant.
/// Beyond: 400 `INVALID_INPUT`.
pub const GRANTS_MAX: usize = 10_000;
/// Maximum number of policies of a table. Beyond: 400 `INVALID_INPUT`.
pub const POLICIES_MAX: usize = 64;
/// Maximum number of triggers of a table. Beyond: 400 `INVALID_INPUT`.
pub const TRIGGERS_MAX: usize = 16;
/// Longest body of a function. Beyond: 400 `INVALID_SQL`.
pub const FUNCTION_MAX_BYTES: usize = 16 * KIB;
/// Total size of the names and bodies of the functions in a namespace. Beyond: 400 `INVALID_INPUT`.
pub const NAMESPACE_FUNCTIONS_MAX_BYTES: usize = 128 * KIB;
/// Maximum number of tables in the subqueries of a policy's condition. Beyond: 400 `INVALID_INPUT`.
pub const POLICY_TABLES_MAX: usize = 12;
/// Maximum number of levels of AND, OR, NOT and subqueries around a part of a policy's condition.
/// Beyond: 400 `INVALID_INPUT`. With the policies of the tables that it reads, there can be four
/// times as many. Beyond, statements fail with `SQL_EXECUTION_ERROR`.
pub const POLICY_DEPTH_MAX: usize = 12;
/// Maximum number of different rows that a subquery of a policy returns. Beyond, statements fail
/// with `SQL_EXECUTION_ERROR`.
pub const POLICY_SET_ROWS_MAX: usize = 100_000;
/// Maximum number of foreign keys of a table. Beyond: 400 `INVALID_INPUT`.
pub const FOREIGN_KEYS_MAX: usize = 64;
/// Maximum number of tables that reference the same table. Deleting one of its rows looks for
/// references in all of them. Beyond: 400 `INVALID_INPUT`.
pub const REFERENCING_TABLES_MAX: usize = 1_000;
/// Maximum number of references to missing rows that one transaction can have. Only deferrable
/// foreign keys allow such references, until the transaction commits. Beyond: 400
/// `VALUE_TOO_LARGE`.
pub const DEFERRED_REFERENCES_MAX: usize = 50_000;
/// Longest SQL text of an expression in the definition of a table. Beyond: 400 `INVALID_INPUT`.
pub const TABLE_EXPRESSION_MAX_BYTES: usize = 16 * KIB;
/// Maximum number of routes of a table. Beyond: 400 `INVALID_INPUT`.
pub const ROUTES_MAX: usize = 16;
/// Maximum number of rows in the result of a SELECT. Beyond: 400 `SQL_EXECUTION_ERROR`, which
/// suggests LIMIT.
pub const RESULT_ROWS_MAX: usize = 1_000_000;
/// Largest response to one request. Beyond: 400 `SQL_EXECUTION_ERROR`, which suggests LIMIT.
pub const RESULT_MAX_BYTES: usize = 64 * MIB;
/// Largest result whose values are sent to a PostgreSQL client without converting them to JSON
/// first. Larger results wait for the client as JSON, which takes less memory.
pub const RESULT_VALUES_MAX_BYTES: usize = 16 * KIB;
/// Size of the parts in which a streamed result is sent. A larger row is a part of its own.
pub const RESULT_PART_BYTES: usize = 256 * KIB;
/// Size of the row groups in exported Parquet files. `duet export` holds one of them in memory.
pub const PARQUET_GROUP_BYTES: usize = 32 * MIB;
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
/// Largest row of a streamed result, in memory. Beyond: `SQL_EXECUTION_ERROR`.
pub const RESULT_ROW_MAX_BYTES: usize = 2 * ROW_MAX_BYTES;
/// Streamed results that one node sends at the same time. Beyond: they wait, and users take turns.
pub const RESULT_STREAMS_MAX: usize = 64;
/// Streamed results that one node sends to one user at the same time. Beyond: they wait.
pub const RESULT_STREAMS_PER_USER_MAX: usize = 8;
/// Maximum number of streamed results that wait for one user. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const RESULT_STREAMS_WAITING_PER_USER_MAX: usize = 64;
/// Longest time for which the client of a streamed result may stop reading. Beyond: the query ends
/// and the result stays incomplete, because the snapshot of a running query keeps old versions of
/// all rows.
pub const RESULT_STALL_MAX_MS: u64 = 60_000;
/// Longest duration of a streamed result, because the snapshot of its query keeps old versions of
/// all rows. Beyond: `DEADLINE_EXCEEDED`.
pub const RESULT_STREAM_MAX_MS: u64 = 24 * 3_600_000;
/// Time that a stopping node gives streamed results to end. Beyond: `CLUSTER_UNAVAILABLE`.
pub const RESULT_STOPPING_MS: u64 = 5_000;
/// Memory of all queries for sorting, joining, grouping and results. The queries of one user can
/// use at most half of it, and less while others use it. Beyond: queries write to disk where they
/// can; otherwise 400 `SQL_EXECUTION_ERROR`.
pub const QUERY_MEMORY_MAX_BYTES: usize = 512 * MIB;
/// Memory of all statements that run on threads of their own. This includes memory that
/// [`QUERY_MEMORY_MAX_BYTES`] does not count, such as the results of functions. Both limits are
/// divided between users in the same way. Beyond: 400 `SQL_EXECUTION_ERROR`. An UPDATE becomes a
/// background job if it can.
pub const STATEMENT_MEMORY_MAX_BYTES: usize = 1024 * MIB;
/// Memory that a sort reserves for merging the rows that it has written to disk.
pub const QUERY_MERGE_BYTES: usize = 2 * MIB;
/// Disk space of all queries for data that does not fit into their memory. It is divided between
/// users like [`QUERY_MEMORY_MAX_BYTES`]. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const QUERY_DISK_MAX_BYTES: u64 = 8 * 1024 * MIB as u64;
/// Maximum number of temporary files of all queries. Each needs a file descriptor. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const QUERY_DISK_FILES_MAX: u64 = 256;
/// Highest rate at which all queries together write to disk, so that the log is not delayed.
pub const QUERY_DISK_BYTES_PER_SECOND: u64 = 128 * MIB as u64;

/// Maximum number of digits of a NUMERIC on each side of the decimal point, so that no calculation
/// takes long. Beyond: 400 `TYPE_MISMATCH` or `SQL_EXECUTION_ERROR`.
pub const NUMERIC_DIGITS_MAX: usize = 1_000;

/// Largest result of one call of a text function, over all rows of a batch. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const FUNCTION_RESULT_MAX_BYTES: usize = 64 * MIB;

/// Longest text that a regular expression searches. No text in a row is longer. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const REGEX_TEXT_MAX_BYTES: usize = ROW_MAX_BYTES;
/// Longest regular expression. While it is compiled, it takes about 100 times as much memory.
/// Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const REGEX_MAX_BYTES: usize = 256 * KIB;
/// Maximum work of one search for a regular expression: the number of states of the compiled
/// expression, times the length of the text in bytes. The worst case takes minutes, and can be
/// cancelled. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const REGEX_WORK_MAX: usize = 4_000_000_000;
/// Maximum memory of one search for a regular expression, which depends on its groups. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const REGEX_SEARCH_MAX_BYTES: usize = 64 * MIB;
/// Maximum number of steps of a regular expression with lookahead, lookbehind or back-references in
/// one text. They take about a second. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const REGEX_STEPS_MAX: usize = 10_000_000;
/// Maximum number of names, literals, operators and brackets in an SQL/JSON path. Beyond: 400
/// `SQL_EXECUTION_ERROR`.
pub const JSON_PATH_TOKENS_MAX: usize = 2_000;
/// Maximum number of digits of the operands and results of calculations in an SQL/JSON path.
/// Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const JSON_PATH_DIGITS_MAX: usize = 1_000;

/// Maximum number of iterations of a WITH RECURSIVE query. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const RECURSION_ROUNDS_MAX: usize = 100_000;

// ---- Files -----------------------------------------------------------------------------------

/// Bytes of a file's content in one chunk. The last chunk of a file can be smaller. Existing files
/// have chunks of this size, so it must never change.
pub const FILE_CHUNK_BYTES: usize = 4 * MIB;
/// Default for the largest file. Beyond: 413 `BODY_TOO_LARGE`.
pub const FILE_MAX_BYTES: u64 = 1024 * MIB as u64;
/// Highest value that can be configured for [`FILE_MAX_BYTES`]: the names of the chunks are part of
/// a log entry. Above: the node does not start.
pub const FILE_MAX_BYTES_MAX: u64 = 64 * 1024 * MIB as u64;
/// Maximum number of files in one request. Beyond: 400 `INVALID_INPUT`.
pub const FILES_PER_REQUEST_MAX: usize = 20;
/// Memory for the chunks of all uploads and downloads in flight on one node. One user can use at
/// most half of it, and less while others use it. Beyond: 429 `RATE_LIMIT_EXCEEDED`, or 503
/// `OVERLOADED` if none is free.
pub const FILES_IN_FLIGHT_MAX_BYTES: usize = 256 * MIB;
/// Other tables to which rows with one file can be copied. Beyond: 400 `VALUE_TOO_LARGE`.
pub const FILE_COPIES_MAX: usize = 1_000;
/// Chunks of one upload that are in memory at the same time: one is being received, one is being
/// stored, and others are being sent to voters that are slower than the majority.
pub const FILE_UPLOAD_CHUNKS: usize = 2 + FILE_LATE_CHUNKS;
/// Chunks that an upload still sends to slow voters after a majority has stored them. Beyond: the
/// voter fetches the chunk later.
pub const FILE_LATE_CHUNKS: usize = 2;
/// Size of the buffer for reading a form. Beyond, if the headers of one part do not fit: 400
/// `INVALID_INPUT`.
pub const FORM_BUFFER_MAX_BYTES: usize = 256 * KIB;
/// Longest pause of a client during an upload. Beyond: 504 `DEADLINE_EXCEEDED`.
pub const FILE_UPLOAD_IDLE_MAX_MS: u64 = 30_000;
/// Longest time for an upload without a deadline of its own. Beyond: 504 `DEADLINE_EXCEEDED`.
pub const FILE_UPLOAD_MAX_MS: u64 = 3_600_000;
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
/// Minimum length of the pause after a search for chunks or for unused files, as a multiple of the
/// duration of the search.
pub const FILE_REPAIR_PAUSE_FACTOR: u32 = 20;
/// Highest rate at which a node fetches missing chunks, so that requests are not delayed.
pub const FILE_REPAIR_BYTES_PER_SECOND: u64 = 32 * MIB as u64;
/// Default interval at which the leader looks for files that no row or message refers to. A file is
/// removed when two searches in a row have found no reference to it. Uploads that take longer than
/// this interval can fail, because their chunks may be removed.
pub const FILE_SWEEP_INTERVAL_MS: u64 = FILE_UPLOAD_MAX_MS;
/// Bytes of rows or messages that a search for unused files reads before it pauses.
pub const FILE_SWEEP_STEP_BYTES: usize = 4 * MIB;
/// Files whose records are removed in one log entry.
pub const FILE_SWEEP_RECORDS: usize = 100;

// ---- Topics and groups -----------------------------------------------------------------------

/// Maximum number of partitions of a topic. Beyond: 400 `INVALID_INPUT`.
pub const PARTITIONS_MAX: u32 = 1024;
/// Maximum number of messages in the response to one consume request. Beyond: 400 `INVALID_INPUT`.
pub const CONSUME_LIMIT_MAX: u32 = 10_000;
/// Default for the maximum number of messages in the response to a consume request.
pub const CONSUME_LIMIT_DEFAULT: u32 = 100;
/// Size of the payloads after which the response to a consume request gets no further messages. The
/// response has at least one message, if there are any.
pub const CONSUME_MAX_BYTES: usize = 8 * MIB;
/// Default duration of a lease.
pub const LEASE_DEFAULT_MS: u64 = 60_000;
/// Longest lease. Beyond: 400 `INVALID_INPUT`.
pub const LEASE_MAX_MS: u64 = 3_600_000;
/// Time for which the record of a fully acknowledged lease is kept, so that the acknowledgement can
/// be repeated if its response was lost. After that, a repeated acknowledgement without an
/// `Idempotency-Key` gets `LEASE_LOST`.
pub const LEASE_DONE_KEEP_MS: u64 = 60_000;
/// Maximum number of records of fully acknowledged leases that one claim removes. A claim adds
/// fewer, so the number of records stays limited.
pub const LEASE_DONE_SWEEP_MAX: usize = 4;
/// Maximum number of `abandoned_claims` in a consume request. Beyond: 400 `INVALID_INPUT`.
pub const ABANDONED_CLAIMS_MAX: usize = 64;
/// Maximum number of claim ids that the leader remembers. Each user gets a share. Beyond: it
/// forgets that user's oldest, whose messages return only when their lease ends.
pub const CLAIM_IDS_MAX: usize = 100_000;
/// Time for which the leader remembers a claim id. Beyond: as for [`CLAIM_IDS_MAX`].
pub const CLAIM_ID_KEEP_MS: u64 = 600_000;
/// Longest delay of a nack. Beyond: 400 `INVALID_INPUT`.
pub const NACK_DELAY_MAX_MS: u64 = 43_200_000;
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
/// Time after which a stream without messages sends a comment, so that proxies keep it open.
pub const STREAM_KEEP_ALIVE_MS: u64 = 10_000;
/// Interval at which the leader looks for messages beyond the retention limits of their topics.
pub const RETENTION_INTERVAL_MS: u64 = 1_000;
/// Maximum number of messages that retention scans in one round over all topics. The next round
/// continues where this one has ended.
pub const RETENTION_SCAN_MAX: usize = 50_000;
/// Pause of retention after a jump of the wall clock, so that an operator can correct the clock.
pub const RETENTION_PAUSE_MS: u64 = 600_000;
/// Maximum number of offsets named in one ack or nack. Beyond: 400 `INVALID_INPUT`.
pub const ACK_OFFSETS_MAX: usize = 10_000;
/// Time without use after which a group is removed with its positions, by the log's wall time. It
/// is longer than common retention times, so a consumer that returns later has missed messages
/// anyway.
pub const GROUP_IDLE_MAX_MS: u64 = 30 * 24 * 3_600_000;
/// Interval at which the use of a group is recorded in the log, because consumers that find no
/// messages write nothing else there.
pub const GROUP_USED_STEP_MS: u64 = 24 * 3_600_000;
/// Interval at which the leader looks for groups that are unused for too long.
pub const GROUP_IDLE_INTERVAL_MS: u64 = 3_600_000;
/// Maximum number of unused groups that are removed in one round. Others wait for the next one.
pub const GROUPS_REMOVED_MAX: usize = 1_000;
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

/// Maximum number of groups with options of one topic, each of which indexes every message. Beyond:
/// 400 `INVALID_INPUT`.
pub const QUEUES_MAX: usize = 100;
/// Default of `max_deliveries` for a group with a dead-letter topic.
pub const DELIVERIES_DEFAULT: u32 = 5;
/// Default of `backoff_ms` for a group with a dead-letter topic.
pub const BACKOFF_DEFAULT_MS: u64 = 1_000;
/// Default of `backoff_max_ms`.
pub const BACKOFF_MAX_DEFAULT_MS: u64 = 300_000;
/// Largest value of `max_deliveries`, `max_in_flight` and `max_per_second`. Beyond: 400
/// `INVALID_INPUT`.
pub const GROUP_OPTION_MAX: u64 = 1_000_000_000;
/// Maximum number of values in the KEY of a source. Beyond: 400 `INVALID_INPUT`.
pub const KEY_VALUES_MAX: usize = 32;
/// Size of the error that a nack stores. The rest of the text is cut off.
pub const NACK_ERROR_MAX_BYTES: usize = 4 * KIB;
/// Precision with which `max_per_second` remembers the times of deliveries. They are rounded up.
pub const RATE_STEP_MS: u64 = 25;
/// Maximum number of messages that one log entry tends in a group's partition, for each kind of
/// work. The next entry continues.
pub const TEND_MAX: usize = 1_000;
/// Size of the messages after which a log entry reads no more of them for a group's partition.
pub const TEND_MAX_BYTES: usize = 8 * MIB;
/// Interval at which the leader looks for expired leases and for scheduled messages that are due.
pub const DUE_INTERVAL_MS: u64 = 100;
/// Maximum number of messages that a change of a group's order or fairness puts into the new index
/// at once: those that are not acknowledged, up to the last one that was delivered. Beyond: 400
/// `INVALID_INPUT`.
pub const ARRANGE_MAX: usize = 50_000;
/// Maximum number of dead letters that one REDRIVE returns. Its result says if more are left.
pub const REDRIVE_MAX: usize = 50_000;
/// Size of the dead letters after which a REDRIVE returns no more of them.
pub const REDRIVE_MAX_BYTES: u64 = 64 * MIB as u64;
/// Maximum number of rows whose messages one log entry appends because they are due, or for a
/// backfill. The next entry continues.
pub const SENT_ROWS_MAX: usize = 1_000;
/// Size of the rows and keys after which such an entry gets no more messages.
pub const SENT_ROWS_MAX_BYTES: usize = MIB;
/// Maximum number of schedules of CREATE SCHEDULE in a cluster. The leader reads the next time of
/// each after every [`DUE_INTERVAL_MS`]. Beyond: 400 `INVALID_INPUT`.
pub const SCHEDULES_MAX: usize = 1_000;
/// Longest cron expression. Beyond: 400 `INVALID_INPUT`.
pub const CRON_MAX_BYTES: usize = 512;
/// Largest payload of a schedule. Beyond: `VALUE_TOO_LARGE`.
pub const SCHEDULE_PAYLOAD_MAX_BYTES: usize = 16 * KIB;
/// Delay up to which each time of a schedule gets its own message. Beyond: one message stands for
/// all times that were missed.
pub const SCHEDULE_CATCH_UP_MS: u64 = 60_000;

// ---- Steps, signals and cancels ---------------------------------------------------------------

/// Longest name of a step, a wait or a signal. Beyond: 400 `INVALID_INPUT`.
pub const STEP_NAME_MAX_BYTES: usize = 256;
/// Largest result of a step, as JSON. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEP_RESULT_MAX_BYTES: usize = MIB;
/// Maximum number of steps and waits of a message. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEPS_MAX: usize = 1_000;
/// Size of their results together. Beyond: 400 `VALUE_TOO_LARGE`.
pub const STEPS_MAX_BYTES: usize = 8 * MIB;
/// Size of the steps that one nack can move to dead letters. Beyond: 400 `INVALID_INPUT`.
pub const NACK_STEPS_MAX_BYTES: usize = 64 * MIB;
/// Longest timeout of a wait: 366 days. Beyond: 400 `INVALID_INPUT`.
pub const WAIT_MAX_MS: u64 = 366 * 24 * 3_600_000;
/// Largest value of a signal, as JSON. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNAL_VALUE_MAX_BYTES: usize = 64 * KIB;
/// Maximum number of a message's signals that no wait has used. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNALS_MAX: usize = 100;
/// Size of their values together. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SIGNALS_MAX_BYTES: usize = 256 * KIB;
/// Maximum number of messages of a key that a signal or a cancel reads in a group. Beyond: a cancel
/// ends only those that it has read, and either gets 400 `VALUE_TOO_LARGE` if it has found none.
pub const NOTIFY_READ_MAX: usize = 10_000;
/// Size of the messages after which it reads no more of them. Beyond: as for [`NOTIFY_READ_MAX`].
pub const NOTIFY_READ_MAX_BYTES: usize = 16 * MIB;
/// Same as [`NOTIFY_READ_MAX`], for the messages of others that the role user passes. These stay,
/// so a user could make apply read them again and again.
pub const NOTIFY_PASSED_MAX: usize = 200;
/// Same as [`NOTIFY_READ_MAX_BYTES`], for these messages.
pub const NOTIFY_PASSED_MAX_BYTES: usize = MIB;
/// Maximum number of signals and cancels of the role user in one transaction, because each can make
/// apply pass that many messages. Beyond: 400 `VALUE_TOO_LARGE`.
pub const TRANSACTION_USER_NOTIFIES_MAX: usize = 10;
/// Time for which a lease lasts after its last message was cancelled.
pub const CANCEL_GRACE_MS: u64 = 10_000;

// ---- The history of deliveries ----------------------------------------------------------------

/// Default of `history_seconds`: 7 days.
pub const HISTORY_DEFAULT_SECONDS: u64 = 7 * 24 * 3_600;
/// Largest value of `history_seconds`: 366 days. Beyond: 400 `INVALID_INPUT`.
pub const HISTORY_MAX_SECONDS: u64 = 366 * 24 * 3_600;
/// Default of `history_max_bytes`. Beyond: the group removes its oldest deliveries.
pub const HISTORY_DEFAULT_BYTES: u64 = 64 * MIB as u64;
/// Largest value of `history_max_bytes`. Beyond: 400 `INVALID_INPUT`.
pub const HISTORY_MAX_BYTES: u64 = 16 * 1_024 * MIB as u64;
/// Maximum number of the steps and waits that a delivery lists. Beyond: it only counts them.
pub const HISTORY_STEPS_MAX: usize = 100;
/// Maximum number of deliveries that one command removes from a history that is already beyond a
/// limit. The next command of the group continues.
pub const HISTORY_TRIM_MAX: usize = 1_000;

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
/// Records of the audit log that the leader counts in one step.
pub const AUDIT_SCAN_MAX: usize = 20_000;
/// Interval at which the leader checks the audit log for records to remove.
pub const AUDIT_INTERVAL_MS: u64 = 10_000;

// ---- The log and apply -----------------------------------------------------------------------

/// Highest node id. Larger ones would lose precision in JSON. Beyond: the node cannot join.
pub const NODE_ID_MAX: u64 = (1 << 53) - 1;
/// Maximum number of Envelopes packed into one log entry.
pub const ENTRY_ENVELOPES_MAX: usize = 512;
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
/// Size of the changes of a staged Envelope that apply keeps in memory. Beyond: it writes them to
/// the state, where readers do not see them before the end of the run.
pub const APPLY_MEMORY_MAX_BYTES: usize = 32 * MIB;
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
/// Largest gRPC message between nodes: the largest forwarded request, framed.
pub const RPC_MESSAGE_MAX_BYTES: usize = SQL_BODY_MAX_BYTES + 8 * MIB;
/// Deleted ranges that a database remembers, so that a node with a full disk can free their space
/// at once. Beyond: the space of the oldest one is freed by a later compaction.
pub const DELETED_RANGES_MAX: usize = 256;
/// Least space for which a node with a full disk compacts a deleted range or replaces its snapshot.
pub const RECLAIM_MIN_BYTES: u64 = MIB as u64;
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
/// Lowest value that can be configured for [`SNAPSHOT_SEND_BYTES_PER_SECOND`], at which a transfer
/// does not count as stalled. Below: the node does not start.
pub const SNAPSHOT_SEND_BYTES_PER_SECOND_MIN: u64 = 256 * KIB as u64;
/// Longest time without progress in a snapshot transfer. Beyond: the transfer is interrupted and
/// started again. Files that are complete are not sent again.
pub const SNAPSHOT_STALL_MAX_MS: u64 = 30_000;
/// Timeout for installing a received snapshot. Beyond: the transfer is started again.
pub const SNAPSHOT_INSTALL_MAX_MS: u64 = 300_000;
/// Default growth of the log after which a new snapshot is taken.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 * MIB as u64;
/// Lowest value that can be configured for [`SNAPSHOT_LOG_BYTES`]. Below: the node does not start.
pub const SNAPSHOT_LOG_BYTES_MIN: u64 = 64 * KIB as u64;
/// Age of the last snapshot after which a new one is taken if there are new entries. It limits the
/// number of entries that a node applies again when it starts.
pub const SNAPSHOT_MAX_AGE_MS: u64 = 3_600_000;
/// Default number of entries that stay in the log after a snapshot even if no member needs them.
pub const LOG_KEEP_ENTRIES: u64 = 10_000;
/// Lowest value that can be configured for [`LOG_KEEP_ENTRIES`]. Below: the node does not start.
pub const LOG_KEEP_ENTRIES_MIN: u64 = 100;
/// Default size of the log beyond which entries of a snapshot are purged, even if there are fewer
/// than [`LOG_KEEP_ENTRIES`]. Entries that are not in a snapshot are never purged.
pub const LOG_KEEP_BYTES: u64 = 256 * MIB as u64;
/// Lowest value that can be configured for [`LOG_KEEP_BYTES`]. Below: the node does not start.
pub const LOG_KEEP_BYTES_MIN: u64 = 64 * KIB as u64;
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

// ---- Backups ----------------------------------------------------------------------------------

/// Smallest part of a backup, apart from the last part of each kind of key. On average a part has
/// twice this size. It has at most four times this size, plus one more pair of a key and a value.
pub const BACKUP_PART_BYTES: usize = 4 * MIB;
/// Largest part that can be restored. Beyond: the part is damaged.
pub const BACKUP_PART_MAX_BYTES: usize = 64 * MIB;
/// Highest rate at which a node sends its state for a backup.
pub const BACKUP_BYTES_PER_SECOND: u64 = 64 * MIB as u64;
/// Longest time in which the client of a backup may receive nothing. Beyond: the node ends the
/// stream, because it keeps old versions of all rows meanwhile.
pub const BACKUP_STALL_MAX_MS: u64 = 600_000;

// ---- Monitoring of replicas -------------------------------------------------------------------

/// Digests are compared between nodes at entries whose index is a multiple of this.
pub const DIGEST_MARK_ENTRIES: u64 = 256;
/// Number of digests that a node remembers. Older ones are unknown.
pub const DIGEST_MARKS_MAX: usize = 1_024;
/// Interval at which the leader compares the digests of all members, if a new one exists.
pub const DIGEST_COMPARE_INTERVAL_MS: u64 = 10_000;
/// Interval at which a leader asks the members for their status, and a node measures its free disk
/// space.
pub const WATCH_INTERVAL_MS: u64 = 1_000;
/// Interval at which a node compares its wall clock with those of the voters.
pub const CLOCK_COMPARE_INTERVAL_MS: u64 = 2_000;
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
/// Interval at which the leader writes the lease time to the log while a lease or a delay ends
/// soon.
pub const LEASE_TIME_RECORD_MS: u64 = 2_000;
/// Longest such interval, while the next end is far away.
pub const LEASE_TIME_RECORD_MAX_MS: u64 = 300_000;
/// Duration of one write and fsync of the leader's log after which leadership is transferred to
/// another voter. It is about the time that an election takes after a leader has failed.
pub const LOG_STALL_MAX_MS: u64 = 1_500;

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
/// Free space that a transaction above [`ENVELOPE_MAX_BYTES`] needs on a full disk, in multiples of
/// its size: for the log, its parts, its messages, and a margin. It must only remove data. Beyond:
/// 503 `DISK_FULL`.
pub const LARGE_REMOVAL_SPACE_FACTOR: u64 = 4;

// ---- Storage ----------------------------------------------------------------------------------

/// Memory for the log's writes that RocksDB has not written to a table file yet.
pub const LOG_MEMTABLE_BYTES: usize = 64 * MIB;
/// Disk space that a file of the log reserves at a time.
pub const LOG_RESERVED_BYTES: u64 = 4 * MIB as u64;
/// Memory for cached blocks of the log.
pub const LOG_BLOCK_CACHE_BYTES: usize = 32 * MIB;
/// Memory for writes, and again for cached blocks, of the transactions that are on disk.
pub const SCRATCH_MEMORY_BYTES: usize = 16 * MIB;
/// Memory for the state's unflushed writes. Beyond: RocksDB flushes them.
pub const STATE_MEMTABLE_BYTES: usize = 128 * MIB;
/// Least default memory for cached blocks, indexes and filters of the state.
pub const STATE_BLOCK_CACHE_BYTES: usize = 128 * MIB;
/// By default, this cache has one of so many bytes of a node's memory.
pub const MEMORY_PER_CACHE_BYTE: u64 = 16;
/// Least value of `--cache-bytes`. Below: the node does not start.
pub const CACHE_MIN_BYTES: usize = 16 * MIB;
/// Largest part of this cache for messages and change logs.
pub const MESSAGES_BLOCK_CACHE_BYTES: usize = 64 * MIB;
/// One scan fills at most one of so many parts of a cache, as in PostgreSQL. Beyond: it reads
/// blocks without caching them.
pub const CACHE_PARTS_PER_SCAN: usize = 4;
/// Memory for a copy of the keys that consumer groups scan. Each lease and each run of
/// unacknowledged messages has two or three of these keys, with about 150 bytes each. Beyond: the
/// keys are read from the disk until the node is restarted. This is slow if many keys were deleted
/// recently.
pub const GROUP_KEYS_MEMORY_MAX_BYTES: usize = 256 * MIB;
/// Memory for a copy of all definitions: namespaces, tables in all their versions, types, topics,
/// users and privileges. Beyond: they are read from the disk until the node is restarted.
pub const DEFINITIONS_MEMORY_MAX_BYTES: usize = 64 * MIB;
/// Bytes of a new table file after which RocksDB starts to sync it. Syncing the whole file at its
/// end would delay the log, which uses the same disk.
pub const STORAGE_SYNC_BYTES: u64 = MIB as u64;
/// Size at which RocksDB starts a new file of its own text log.
pub const STORAGE_INFO_LOG_BYTES: usize = 16 * MIB;

// ---- Planning, forwarding, serving -----------------------------------------------------------

/// Maximum number of times that the leader plans a statement again after apply has rejected it.
/// Beyond: 409 `WRITE_CONFLICT`.
pub const REPLAN_MAX: u32 = 64;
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
/// Size of the parts in which the leader sends a response to another node. Each fits into a message
/// ([`RPC_MESSAGE_MAX_BYTES`]).
pub const FORWARD_PART_BYTES: usize = MIB;
/// The role `user` leaves this fraction of each shared limit, an eighth, to `service` and higher.
/// Beyond: the errors of that limit.
pub const RESERVE_DIVISOR: usize = 8;
/// HTTP requests with a token that one node serves at the same time. Beyond: 503 `OVERLOADED`. One
/// user can have at most half of them, and fewer while others have some. Beyond: 429
/// `RATE_LIMIT_EXCEEDED`.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 16_384;
/// HTTP requests without a known user, such as logins, that one node serves at the same time. They
/// are counted separately. One address can have at most half of them. Beyond: the same errors as
/// for [`REQUESTS_IN_FLIGHT_MAX`].
pub const ANONYMOUS_REQUESTS_MAX: usize = 2_048;
/// Longest SQL text that is parsed on a thread that serves requests. Beyond: it is parsed on a
/// separate thread.
pub const SQL_INLINE_MAX_BYTES: usize = 64 * KIB;
/// Texts of PostgreSQL clients that are longer than [`SQL_INLINE_MAX_BYTES`], and that one node
/// splits into statements at the same time. Beyond: they wait, in the order of their arrival.
pub const PG_LONG_TEXTS_MAX: usize = 2;
/// Length of the type that a parameter carries. Beyond: `INVALID_PARAMETER`.
pub const PARAM_TYPE_MAX_BYTES: usize = 80;
/// Maximum work of a statement on a thread that serves requests, in steps of about a microsecond.
/// Beyond: the statement is started again on a separate thread.
pub const STATEMENT_INLINE_STEPS: usize = 2_000;
/// Maximum memory of a statement on a thread that serves requests. Beyond: the statement is started
/// again on a separate thread.
pub const STATEMENT_INLINE_MAX_BYTES: usize = 64 * MIB;
/// Maximum number of statements that run on separate threads at the same time. These are queries
/// other than simple ones of few rows, and writes that take long to plan. Beyond: they wait, and
/// users take turns.
pub const QUERIES_RUNNING_MAX: usize = 64;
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
/// The same for the role `user`, while more threads run than one user can have.
pub const QUERY_CROWDED_PRIORITY_MS: u64 = 50;
/// Interval at which a node checks whether its certificate files were replaced. New files are used
/// once two checks in a row have found the same content.
pub const TLS_FILES_LOOK_INTERVAL_MS: u64 = 5_000;
/// Time for which a node waits for each step of a connection on which it tries new certificate
/// files. Beyond: the other member counts as stopped.
pub const TLS_TRIAL_STEP_MAX_MS: u64 = 2_000;
/// Length of the error of a connection or a certificate in the cluster's status. Beyond: the text
/// is cut.
pub const STATUS_ERROR_MAX_CHARS: usize = 500;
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
/// Maximum number of records of each kind that are read for `/metrics`: partitions, positions of
/// groups, and leases. Beyond: the others are not counted.
pub const METRICS_SCAN_MAX: usize = 20_000;
/// Length of a socket's accept queue, in connections.
pub const LISTEN_BACKLOG: u32 = 4_096;
/// Pause of a listener after the system has failed to accept a connection.
pub const ACCEPT_PAUSE_MS: u64 = 200;
/// File descriptors that are reserved for storage and for connections to other nodes, but at most a
/// quarter of the process's limit. If no others are left, new client connections wait to be
/// accepted. One client address can use at most half of the descriptors, and fewer while others use
/// some. Beyond: its new connections are closed.
pub const FILES_RESERVED: u64 = 256;
/// Number of file descriptors that the system should allow a node, so that it can serve thousands
/// of clients. Below: the node logs a warning when it starts.
pub const FILES_ADVISED: u64 = 16_384;
/// Timeout of a new HTTP connection until it has received the headers of its first request. Beyond:
/// it is closed.
pub const FIRST_REQUEST_MAX_MS: u64 = 15_000;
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
/// Time for which the response to a request with an idempotency key is kept.
pub const IDEMPOTENCY_KEEP_MS: u64 = 24 * 3_600_000;
/// Largest response that is stored with an idempotency key. Beyond: a repeated request gets only
/// the receipt: the log index of the write and its messages.
pub const IDEMPOTENCY_ANSWER_MAX_BYTES: usize = 64 * KIB;
/// Largest response that is always stored. The larger ones of a user may take `user_max_bytes` a
/// day. Beyond: as for [`IDEMPOTENCY_ANSWER_MAX_BYTES`].
pub const IDEMPOTENCY_ANSWER_FREE_BYTES: usize = KIB;
/// Maximum number of expired idempotency keys that one Envelope removes.
pub const IDEMPOTENCY_SWEEP_MAX: usize = 4;

// ---- Live rows -------------------------------------------------------------------------------

/// Time for which the change log of a table keeps a change. Beyond: a subscriber that has missed it
/// gets `reset`.
pub const CHANGES_KEPT_MS: u64 = 3_600_000;
/// Size of a table's change log, with the rows before and after each change. Beyond: the oldest
/// changes are removed.
pub const CHANGES_KEPT_MAX_BYTES: u64 = 256 * MIB as u64;
/// Time without a subscriber after which a table's change log is stopped.
pub const CHANGES_UNUSED_MS: u64 = 24 * 3_600_000;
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
/// Longest condition, list of columns or query of a subscription. Beyond: 400 `INVALID_INPUT`.
pub const LIVE_QUERY_MAX_BYTES: usize = 16 * KIB;
/// Time in which a subscriber must receive its first rows, for which the node keeps a snapshot.
/// Beyond: the subscription ends with `DEADLINE_EXCEEDED`.
pub const LIVE_FIRST_ROWS_MAX_MS: u64 = 600_000;
/// Time for which a subscriber may accept no data. Beyond: its stream or WebSocket ends.
pub const LIVE_STALL_MAX_MS: u64 = 30_000;
/// Interval at which a stream of tables sends a comment. Clients probe a node that has been silent
/// for 2 s.
pub const LIVE_KEEP_ALIVE_MS: u64 = 1_500;
/// Memory for the rows of tables with `durable = false` on one node. Beyond: the oldest rows of
/// the user with the most are dropped.
pub const RELAY_MEMORY_MAX_BYTES: usize = 256 * MIB;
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

/// Maximum number of API keys of one user. Beyond: 400 `INVALID_INPUT`.
pub const API_KEYS_MAX: usize = 100;
/// Longest token of an identity provider. Beyond: 401 `INVALID_CREDENTIALS`.
pub const PROVIDER_TOKEN_MAX_BYTES: usize = 16 * KIB;
/// Largest document of an identity provider. Beyond: its keys are not updated.
pub const PROVIDER_DOCUMENT_MAX_BYTES: usize = MIB;
/// Timeout for a request to an identity provider. Beyond: its keys are not updated.
pub const PROVIDER_REQUEST_MAX_MS: u64 = 5_000;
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

/// Parts into which a topic's limit for each user divides its span. The messages of one part stop
/// counting together, with the last of them.
pub const MESSAGE_COUNT_SLOTS: usize = 60;
/// Counts of other users that each new count examines, and removes if they are outdated.
pub const MESSAGE_COUNTS_SWEPT: usize = 4;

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

/// Violations that a check of the state reports for each kind of record. Beyond: the rest of the
/// kind is not checked.
pub const CHECK_VIOLATIONS_MAX: usize = 20;
/// The part of a record's key that a violation shows. Beyond: it is cut off.
pub const CHECK_KEY_MAX_BYTES: usize = 64;
