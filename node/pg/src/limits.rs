//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::{KIB, MIB, SQL_BODY_MAX_BYTES};

/// Largest message of a PostgreSQL client. Beyond: the connection is closed.
pub const PG_MESSAGE_MAX_BYTES: usize = SQL_BODY_MAX_BYTES;
/// Time without messages after which the system probes whether a PostgreSQL client still exists.
pub const PG_KEEP_ALIVE_INTERVAL_MS: u64 = 60_000;
/// Maximum number of prepared statements, of portals and of cursors on one connection of a
/// PostgreSQL client. Beyond: SQLSTATE 54000.
pub const PG_PREPARED_MAX: usize = 1_000;
/// Memory for all connections of PostgreSQL clients to one node. It contains unfinished messages
/// above `BODY_SMALL_BYTES`, prepared statements, portals, results, and rows of COPY. One user
/// can use at most half of it, and less while others use it. Beyond: SQLSTATE 53200.
pub const PG_MEMORY_MAX_BYTES: usize = 512 * MIB;
/// Part of [`PG_MEMORY_MAX_BYTES`] that each connection uses from its login on. This limits a node
/// to 16,384 connections, and one user to half of them. Beyond: the login gets SQLSTATE 53300.
pub const PG_CONNECTION_BYTES: usize = 32 * KIB;
/// Time after which the request to cancel a write is repeated, if no node was running it yet.
pub const PG_CANCEL_INTERVAL_MS: u64 = 100;
/// Maximum number of requests to cancel that a node forwards to the other members at the same time.
/// Beyond: further ones wait, as connections that have not logged in.
pub const PG_CANCEL_FORWARDS_MAX: usize = 64;
/// The same for the requests from one address.
pub const PG_CANCEL_FORWARDS_PER_ADDRESS_MAX: usize = 16;
/// Time for that wait and for the responses of the members. Beyond: the request is dropped.
pub const PG_CANCEL_FORWARD_MAX_MS: u64 = 3_000;
/// Maximum number of settings that a PostgreSQL connection can change. Beyond: SQLSTATE 54000.
pub const PG_SETTINGS_MAX: usize = 100;
/// Longest `application_name` of a startup message. Beyond: it is cut off, as in PostgreSQL.
pub const PG_APPLICATION_NAME_MAX_BYTES: usize = 63;
/// Maximum number of topics that one connection of a PostgreSQL client can LISTEN to. Beyond:
/// SQLSTATE 54000. Each of them counts as an open stream.
pub const PG_LISTEN_MAX: usize = 100;
/// Approximate size of the rows that COPY reads from a table at once.
pub const PG_COPY_PAGE_BYTES: usize = 8 * MIB;

/// Interval at which a client's node tells the leader that a session with advisory locks exists.
pub const LOCK_SESSION_INTERVAL_MS: u64 = 5_000;
