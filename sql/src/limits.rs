//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB};

// ---- Requests --------------------------------------------------------------------------------

/// Longest message of RAISE. Beyond: it is cut off.
pub const RAISE_MAX_BYTES: usize = 4 * KIB;

// ---- Rows, tables and transactions -----------------------------------------------------------

/// Largest encoded row of a table in memory, with its key. Beyond: 400 `VALUE_TOO_LARGE`.
pub const RELAYED_ROW_MAX_BYTES: usize = MIB;
/// Maximum number of rows, index entries and ranges that a SERIALIZABLE transaction can read if it
/// also writes. Apply reads them again. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SERIALIZABLE_READS_MAX: usize = 10_000;
/// Maximum stored size of the rows and index entries that a SERIALIZABLE transaction can read if it
/// also writes. Beyond: 400 `VALUE_TOO_LARGE`.
pub const SERIALIZABLE_READS_MAX_BYTES: usize = 4 * MIB;
/// Maximum number of sessions with temporary tables. One user can have at most half of them, and
/// fewer while others have some. Beyond: 429 `RATE_LIMIT_EXCEEDED`.
pub const TEMPORARY_SESSIONS_MAX: usize = 512;
/// Maximum number of temporary tables and views of one session, and maximum number of its temporary
/// sequences. One log entry must be able to drop them all. The last CREATE TABLE can exceed the
/// limit with the sequences of its columns. Beyond: 400 `VALUE_TOO_LARGE`.
pub const TEMPORARY_TABLES_MAX: usize = 100;
/// Largest encoded primary or index key. Beyond: 400 `VALUE_TOO_LARGE`.
pub const KEY_MAX_BYTES: usize = 4 * KIB;
/// Largest transaction, in encoded bytes: its rows, index entries, messages and expectations.
/// Beyond: 400 `VALUE_TOO_LARGE`.
pub const TRANSACTION_MAX_BYTES: usize = 1024 * MIB;
/// Largest plan of a statement, in encoded bytes. Beyond: the same as for
/// `ROWS_PER_STATEMENT_MAX`. Also the part of a transaction in which statements such as ACK can
/// be, since apply must be able to undo everything before them. Beyond: 400 `VALUE_TOO_LARGE`.
pub const PLAN_MAX_BYTES: usize = 64 * MIB;
/// The entries of indexes of texts and vectors do not count towards these two limits. They can have
/// this multiple of each for themselves. Beyond: the same errors.
pub const SEARCH_BYTES_FACTOR: usize = 4;
/// Number of rows whose indexed texts are computed together. The largest results must fit into
/// `FUNCTION_RESULT_MAX_BYTES`.
pub const SEARCHED_ROWS_AT_ONCE: usize = 16;
/// Size of the postings after which one step for pending rows ends.
pub const CATCH_UP_BYTES: u32 = 2 << 20;
/// Maximum number of rows that one round of a large UPDATE or DELETE changes.
pub const ROUND_ROWS: usize = 4_096;
/// Size of the stored rows after which a round of a large UPDATE or DELETE ends.
pub const ROUND_BYTES: usize = 4 * MIB;
/// Maximum number of owners in one round of EXECUTE AS EVERY USER.
pub const ROUND_OWNERS: usize = 1_000;
/// Maximum size of the text and the parameters of EXECUTE AS EVERY USER outside of a transaction.
/// Each step of its job stores them again. Beyond: 400 `VALUE_TOO_LARGE`.
pub const EVERY_USER_MAX_BYTES: usize = 64 * KIB;
/// Number of owners for whom that job can fail. It then leaves out the remaining ones.
pub const EVERY_USER_FAILURES_MAX: usize = 100;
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
/// Number of records that one step of the search for leftovers reads. The next step continues.
pub const REPAIR_STEP_MAX: usize = 500;
/// Maximum number of rows for which one step of a job creates index entries while nobody else
/// writes to the log. It limits the delay of the next write.
pub const JOB_BUILD_IDLE_ROWS: usize = 4_000;
/// Maximum number of rows that an index build reads at once. One step reads several times. It
/// evaluates the expressions of the index for these rows together, and all their results must fit
/// into `FUNCTION_RESULT_MAX_BYTES`.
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
/// Maximum number of records that a step of DROP USER … PURGE erases one by one. Further steps
/// erase the rest.
pub const PURGE_STEP_MAX: usize = 256;
/// Maximum number of expired rows that one log entry removes. Further entries remove the rest.
pub const EXPIRED_ROWS_AT_ONCE_MAX: usize = 1_000;
/// Maximum size of the expired rows that one log entry removes. Each entry removes at least one
/// row. Beyond: further entries remove the others.
pub const EXPIRED_ROWS_AT_ONCE_MAX_BYTES: usize = 4 * MIB;
/// Size of an owner's rows in a table with a TTL up to which TRUNCATE and DROP USER delete their
/// times themselves. Beyond: the leader deletes them afterwards.
pub const ROWS_WITH_TIMES_MAX_BYTES: usize = 256 * KIB;
/// Longest label of an enum type, as in PostgreSQL. Beyond: 400 `INVALID_INPUT`.
pub const ENUM_LABEL_MAX_BYTES: usize = 63;
/// Longest query of a view. Beyond: 400 `INVALID_INPUT`.
pub const VIEW_MAX_BYTES: usize = 64 * KIB;
/// Longest text of COMMENT ON. Beyond: 400 `INVALID_INPUT`.
pub const COMMENT_MAX_BYTES: usize = 8 * KIB;
/// Size up to which comments can enlarge the stored definition of a table, view or type. Every
/// change of the definition writes all of it to the log. Beyond: 400 `INVALID_INPUT`.
pub const COMMENTED_RECORD_MAX_BYTES: usize = 512 * KIB;
/// Maximum number of indexes of a table. Beyond: 400 `INVALID_INPUT`.
pub const INDEXES_MAX: usize = 64;
/// Maximum number of CHECK constraints of a table or domain. Beyond: 400 `INVALID_INPUT`.
pub const CHECKS_MAX: usize = 64;
/// Maximum number of grants. All privileges of one user or role on one object count as one grant.
/// Beyond: 400 `INVALID_INPUT`.
pub const GRANTS_MAX: usize = 10_000;
/// Maximum number of the remaining rights that the warnings or the error of a REVOKE name. Further
/// ones are left out.
pub const REMAINING_RIGHTS_MAX: usize = 20;
/// Maximum number of policies of a table. Beyond: 400 `INVALID_INPUT`.
pub const POLICIES_MAX: usize = 64;
/// Maximum number of triggers of a table. Beyond: 400 `INVALID_INPUT`.
pub const TRIGGERS_MAX: usize = 16;
/// Total size of the names and bodies of the functions in a namespace. Beyond: 400 `INVALID_INPUT`.
pub const NAMESPACE_FUNCTIONS_MAX_BYTES: usize = 128 * KIB;
/// Maximum number of tables in the subqueries of a policy's condition. Beyond: 400 `INVALID_INPUT`.
pub const POLICY_TABLES_MAX: usize = 12;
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

// ---- Files -----------------------------------------------------------------------------------

/// Other tables to which rows with one file can be copied. Beyond: 400 `VALUE_TOO_LARGE`.
pub const FILE_COPIES_MAX: usize = 1_000;

// ---- Groups with options, and schedules -------------------------------------------------------

/// Maximum number of groups with options of one topic, each of which indexes every message. Beyond:
/// 400 `INVALID_INPUT`.
pub const QUEUES_MAX: usize = 100;
/// Maximum number of values in the KEY of a source. Beyond: 400 `INVALID_INPUT`.
pub const KEY_VALUES_MAX: usize = 32;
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
/// each after every `DUE_INTERVAL_MS`. Beyond: 400 `INVALID_INPUT`.
pub const SCHEDULES_MAX: usize = 1_000;
/// Largest payload of a schedule. Beyond: `VALUE_TOO_LARGE`.
pub const SCHEDULE_PAYLOAD_MAX_BYTES: usize = 16 * KIB;
/// Delay up to which each time of a schedule gets its own message. Beyond: one message stands for
/// all times that were missed.
pub const SCHEDULE_CATCH_UP_MS: u64 = 60_000;

// ---- The audit log ----------------------------------------------------------------------------

/// Longest field of a line. Beyond: it is cut, and ends with `…`.
pub const AUDIT_FIELD_MAX_BYTES: usize = KIB;
/// The same for the changes of administrators, which can list many objects.
pub const AUDIT_MAIN_FIELD_MAX_BYTES: usize = 16 * KIB;

// ---- Steps, signals and cancels ---------------------------------------------------------------

/// Maximum number of signals and cancels of the role user in one transaction, because each can make
/// apply pass that many messages. Beyond: 400 `VALUE_TOO_LARGE`.
pub const TRANSACTION_USER_NOTIFIES_MAX: usize = 10;

/// Maximum number of the entries of the allow list. Beyond: 400 `INVALID_INPUT`.
pub const ALLOWED_STATEMENTS_MAX: usize = 1_000;

/// Maximum length of a `wake_url`. Beyond: 400 `INVALID_INPUT`.
pub const WAKE_URL_MAX_BYTES: usize = 2_048;
/// Minimum length of the key in a `wake_secret`. Below: 400 `INVALID_INPUT`.
pub const WAKE_KEY_MIN_BYTES: usize = 24;
/// Maximum length of the key in a `wake_secret`. Beyond: 400 `INVALID_INPUT`.
pub const WAKE_KEY_MAX_BYTES: usize = 64;
/// Longest value of `files_to`. Beyond: 400 `INVALID_INPUT`.
pub const FILES_TO_MAX_BYTES: usize = 512;
