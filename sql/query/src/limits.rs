//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB};

/// Maximum number of tables that the `*` and `t.*` in one SELECT stand for. A table counts once for
/// each of them. Beyond: 400 `INVALID_SQL`.
pub const SQL_WILDCARD_TABLES_MAX: usize = 512;
/// Total size of the parameters in a query or an expression. A parameter counts for each place in
/// which it is used. Beyond: 400 `INVALID_PARAMETER`.
pub const PARAM_USES_MAX_BYTES: usize = 64 * MIB;

/// Maximum number of values that a window function copies between two checks of the memory. All of
/// them may be copies of the same large value.
pub const WINDOW_COPIED_ROWS_MAX: usize = 16;
/// Maximum number of tables that one query with a view or a WITH clause can read. A table that is
/// read twice counts twice. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const VIEW_TABLES_MAX: usize = 1_000;
/// Maximum number of different rows that a subquery of a policy returns. Beyond, statements fail
/// with `SQL_EXECUTION_ERROR`.
pub const POLICY_SET_ROWS_MAX: usize = 100_000;
/// Maximum number of rows in the result of a SELECT. Beyond: 400 `SQL_EXECUTION_ERROR`, which
/// suggests LIMIT.
pub const RESULT_ROWS_MAX: usize = 1_000_000;
/// Size of the row groups in exported Parquet files. `duet export` holds one of them in memory.
pub const PARQUET_GROUP_BYTES: usize = 32 * MIB;
/// Memory of all queries for sorting, joining, grouping and results. The queries of one user can
/// use at most half of it, and less while others use it. Beyond: queries write to disk where they
/// can; otherwise 400 `SQL_EXECUTION_ERROR`.
pub const QUERY_MEMORY_MAX_BYTES: usize = 512 * MIB;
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

/// Maximum number of iterations of a WITH RECURSIVE query. Beyond: 400 `SQL_EXECUTION_ERROR`.
pub const RECURSION_ROUNDS_MAX: usize = 100_000;

/// Longest condition, list of columns or query of a subscription. Beyond: 400 `INVALID_INPUT`.
pub const LIVE_QUERY_MAX_BYTES: usize = 16 * KIB;

/// Maximum number of calls of functions and LIKE that an operator evaluates at once. Beyond: it
/// checks for cancellation after each call that reads a text or a list.
pub const UNCHECKED_CALLS_MAX: usize = 32;

/// Maximum number of key ranges for the sets of policies, and for combinations of lists or of ORs.
/// Filters that would need more ranges do not narrow a scan further.
pub const RANGES_MAX: usize = 1_000;
/// Maximum number of rows that a scan finds by indexes, and of values that it looks up. Beyond: it
/// reads the rows by the primary key, or all of them.
pub const LOOKUP_ROWS_MAX: usize = 200_000;
/// Mean size of a key at the limit on the values of a lookup. Beyond: it looks up fewer values.
pub const LOOKUP_KEY_BYTES: usize = 128;
/// Maximum number of access paths to the same rows that a scan tries. Beyond: it leaves out those
/// that use the fewest filters.
pub const ACCESS_PATHS_MAX: usize = 4;
/// Maximum number of rows that a query reads in the order of a key to find its first rows. Beyond:
/// it finds all other rows and sorts them.
pub const FIRST_ROWS_MAX: usize = 20_000;
/// Maximum depth of alternating `&` and `|` in a text search. Beyond: that part of the query does
/// not narrow a scan.
pub const SEARCH_DEPTH_MAX: usize = 16;
/// Maximum number of rows of a join that each get their own range or limit. Beyond: the join looks
/// up only equal values.
pub const OUTER_ROWS_MAX: usize = 10_000;

/// Size of the rows that stay, up to which a DELETE of nearly all rows may copy them in a job.
/// Beyond: it first tries to run as a transaction.
pub const REMAINDER_MAX_BYTES: usize = 64 << 20;

/// Maximum number of expressions in a query of the direct executor. Beyond this limit and the next
/// six, DataFusion runs the query.
pub const DIRECT_EXPRESSIONS_MAX: usize = 1_000;
/// Maximum size of a parameter of the direct executor.
pub const DIRECT_PARAM_MAX_BYTES: usize = 16 * KIB;
/// Maximum number of visible rows that the direct executor reads, and of rows of one of its joins.
pub const DIRECT_ROWS_MAX: usize = 1_000;
/// Maximum number of visible rows that it reads from a table that no key narrows.
pub const DIRECT_TABLE_ROWS_MAX: usize = 200;
/// Maximum number of times that it scans keys again for another outer row. They may belong to any
/// number of hidden, expired or deleted rows, which no other limit counts.
pub const DIRECT_RESCANS_MAX: usize = 8;
/// Maximum size of all visible rows that it reads, in storage.
pub const DIRECT_STORED_MAX_BYTES: usize = MIB;
/// Maximum size of all values that it computes and copies.
pub const DIRECT_COPIES_MAX_BYTES: usize = 8 * MIB;
/// Memory for bound queries, and as much for the types of their parameters. Beyond: those that are
/// rarely used are bound again.
pub const KEPT_MAX_BYTES: usize = 32 * MIB;
/// Maximum memory of one bound query. Beyond: it is bound for each execution.
pub const KEPT_QUERY_MAX_BYTES: usize = MIB;

/// Memory for the decoders and columns of reads by key. Beyond: those that are rarely used are made
/// again. Each also has the limit of one bound query.
pub const SHAPES_MAX_BYTES: usize = 16 * MIB;
