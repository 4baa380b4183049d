//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::MIB;

/// Maximum number of operators and keywords on the longest branch of an expression. Chains of
/// operators create trees as deep as nesting does, but lists of AND, OR and WHEN do not. Beyond:
/// 400 `INVALID_SQL`.
pub const SQL_CHAIN_MAX: usize = 1_000;
/// Maximum number of names, values, keywords and operators in a text whose lists of AND, OR or WHEN
/// exceed [`SQL_CHAIN_MAX`]. Each takes about 2 KB while it is planned. Beyond: 400 `INVALID_SQL`.
pub const SQL_LONG_TOKENS_MAX: usize = 200_000;
/// Maximum number of SELECTs in one statement, including subqueries. Each takes the planner about
/// 50 KB of memory. Beyond: 400 `INVALID_SQL`.
pub const SQL_QUERIES_MAX: usize = 2_000;
/// Deepest nesting of blocks and IF statements in DO and in functions. Beyond: 400 `INVALID_SQL`.
pub const SQL_BLOCK_DEPTH_MAX: usize = 10;

/// Longest TTL of rows: 100 years. Beyond: 400 `INVALID_SQL`.
pub const TTL_MAX_SECONDS: u64 = 100 * 366 * 24 * 3_600;
/// Maximum number of tokens of a constant after TO or DEFAULT in a CYCLE clause, as in
/// `DOUBLE PRECISION '1'`. Beyond: INVALID_SQL.
pub const CYCLE_CONSTANT_TOKENS_MAX: usize = 8;
/// Maximum number of columns and expressions that CREATE INDEX can list, as in PostgreSQL. The time
/// for finding a name grows with the cube of this number. Beyond: 400 `INVALID_SQL`.
pub const INDEX_COLUMNS_MAX: usize = 32;

/// Largest value of `max_deliveries`, `max_in_flight` and `max_per_second`. Beyond: 400
/// `INVALID_INPUT`.
pub const GROUP_OPTION_MAX: u64 = 1_000_000_000;

/// Largest value of `history_seconds`: 366 days. Beyond: 400 `INVALID_INPUT`.
pub const HISTORY_MAX_SECONDS: u64 = 366 * 24 * 3_600;
/// Largest value of `history_max_bytes`. Beyond: 400 `INVALID_INPUT`.
pub const HISTORY_MAX_BYTES: u64 = 16 * 1_024 * MIB as u64;

/// Maximum length of an entry of the allow list. Beyond: 400 `INVALID_SQL`.
pub const ALLOWED_STATEMENT_MAX_BYTES: usize = 16 * 1024;
/// Maximum number of values that `IN ($n)` of such an entry matches. Beyond: it does not match.
pub const ALLOWED_VALUES_MAX: usize = 1_000;
