//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB, ROW_MAX_BYTES};

/// Maximum number of fields of a composite type, including those of the composite types in it.
/// Beyond: 400 `INVALID_INPUT`.
pub const COMPOSITE_FIELDS_MAX: usize = 2_000;
/// Maximum number of composite types that contain each other. Beyond: 400 `INVALID_INPUT`.
pub const COMPOSITE_DEPTH_MAX: usize = 8;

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

/// Longest cron expression. Beyond: 400 `INVALID_INPUT`.
pub const CRON_MAX_BYTES: usize = 512;

/// Maximum number of elements of an array that a function creates or converts at once. Beyond: it
/// checks whether its statement was cancelled or holds too much memory.
pub const UNCHECKED_ELEMENTS_MAX: usize = 16_384;
/// Maximum length of JSON that is parsed at once. Beyond: the parser checks whether its statement
/// was cancelled.
pub const UNCHECKED_JSON_MAX_BYTES: usize = 256 * KIB;
/// Largest constant array of `array_has` for whose elements the optimizer creates expressions.
/// Beyond: the call stays as it is, and uses no index.
pub const SIMPLIFIED_CONSTANT_MAX_BYTES: usize = 256 * KIB;
