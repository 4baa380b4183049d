//! Paths of all routes. `{name}` marks a path parameter, as in OpenAPI and axum.

/// The beginning of most paths.
pub const PREFIX: &str = "/v1/api";

/// Runs SQL statements.
pub const SQL: &str = "/v1/api/sql";

/// Downloads a file. `sub` and `id` are the fields of the cell that refers to the file.
pub const FILE: &str = "/v1/files/{namespace}/{table}/{sub}/{id}";

/// Begins a transaction that stays open between requests.
pub const TRANSACTIONS: &str = "/v1/api/transactions";

/// Reads messages, with or without a consumer group.
pub const TOPICS_CONSUME: &str = "/v1/api/topics/consume";
/// Acknowledges messages.
pub const TOPICS_ACK: &str = "/v1/api/topics/ack";
/// Releases leased messages.
pub const TOPICS_NACK: &str = "/v1/api/topics/nack";
/// Extends a lease.
pub const TOPICS_EXTEND: &str = "/v1/api/topics/extend";
/// Reads messages without a group. The request is in the query string.
pub const TOPIC_MESSAGES: &str = "/v1/api/topics/{topic}/messages";
/// Streams messages as server-sent events.
pub const TOPIC_STREAM: &str = "/v1/api/topics/{topic}/stream";
/// Returns the next and the last offset of partitions.
pub const TOPICS_LATEST_OFFSETS: &str = "/v1/api/topics/latest-offsets";

/// Streams the rows of a table and their changes as server-sent events.
pub const TABLE_STREAM: &str = "/v1/api/tables/{table}/stream";
/// Streams several subscriptions to tables as server-sent events.
pub const TABLES_STREAM: &str = "/v1/api/tables/stream";
/// Runs the commits of several jobs, each on its own.
pub const SQL_COMMITS: &str = "/v1/api/sql/commits";
/// Adds rows to tables in memory.
pub const TABLE_APPEND: &str = "/v1/api/tables/append";
/// Follows the rows of tables over a WebSocket.
pub const SOCKET: &str = "/v1/ws";

/// Logs in with a user and a password and returns tokens.
pub const AUTH_LOGIN: &str = "/v1/api/auth/login";
/// Returns new tokens for a refresh token, which is sent as the bearer token.
pub const AUTH_REFRESH: &str = "/v1/api/auth/refresh";
/// Logs out. The client discards its tokens.
pub const AUTH_LOGOUT: &str = "/v1/api/auth/logout";
/// Returns the user that the token belongs to.
pub const AUTH_ME: &str = "/v1/api/auth/me";
/// Returns a ticket for the URL of a table's stream.
pub const AUTH_TICKET: &str = "/v1/api/auth/ticket";
/// Returns a ticket for the URL of one file.
pub const AUTH_FILE_TICKET: &str = "/v1/api/auth/file-ticket";
/// Creates or lists API keys.
pub const AUTH_KEYS: &str = "/v1/api/auth/keys";
/// Revokes an API key.
pub const AUTH_KEY: &str = "/v1/api/auth/keys/{key}";
/// Says whether the server still needs its setup.
pub const AUTH_STATUS: &str = "/v1/api/auth/status";
/// Sets up a server that was started without a password for `root`.
pub const AUTH_SETUP: &str = "/v1/api/auth/setup";

/// Succeeds if the process is running.
pub const HEALTH: &str = "/health";
/// Succeeds if the node can serve requests.
pub const READY: &str = "/ready";
/// Returns the metrics in Prometheus' text format.
pub const METRICS: &str = "/metrics";
/// Returns the OpenAPI document.
pub const OPENAPI: &str = "/openapi.json";

/// Returns the members, the leader and the term.
pub const CLUSTER: &str = "/v1/api/cluster";
/// Returns the health of the cluster, in the form that KalamDB's tools read.
pub const CLUSTER_HEALTH: &str = "/v1/api/cluster/health";
/// Returns the problems of the cluster, and its last backup.
pub const CLUSTER_DOCTOR: &str = "/v1/api/cluster/doctor";
/// Adds a member.
pub const CLUSTER_MEMBERS: &str = "/v1/api/cluster/members";
/// Removes a member.
pub const CLUSTER_MEMBER: &str = "/v1/api/cluster/members/{id}";
/// Turns a learner into a voter.
pub const CLUSTER_PROMOTE: &str = "/v1/api/cluster/members/{id}/promote";
/// Transfers leadership.
pub const CLUSTER_LEADER: &str = "/v1/api/cluster/leader";
/// Drains a node: it transfers leadership and reports not ready.
pub const CLUSTER_DRAIN: &str = "/v1/api/cluster/drain";
/// Takes a snapshot.
pub const CLUSTER_SNAPSHOT: &str = "/v1/api/cluster/snapshot";
/// Sends a copy of the state, and records finished backups.
pub const CLUSTER_BACKUP: &str = "/v1/api/cluster/backup";
/// Sends a copy of the state without the files that the client has.
pub const CLUSTER_BACKUP_CHANGES: &str = "/v1/api/cluster/backup/changes";
/// Checks that the records of a node's state agree with each other.
pub const CLUSTER_CHECK: &str = "/v1/api/cluster/check";
/// Returns a digest of what a node has applied.
pub const CLUSTER_DIGEST: &str = "/v1/api/cluster/digest";

/// Returns the path of a file. The names are the namespace, the table, and the fields `sub` and
/// `id` of the cell, each percent-encoded.
pub fn file(names: &[String; 4]) -> String {
    let [namespace, table, sub, id] = names;
    format!("/v1/files/{namespace}/{table}/{sub}/{id}")
}

/// Returns the path of a member.
pub fn cluster_member(node_id: u64) -> String {
    CLUSTER_MEMBER.replace("{id}", &node_id.to_string())
}

/// Returns the path that promotes a member.
pub fn cluster_promote(node_id: u64) -> String {
    CLUSTER_PROMOTE.replace("{id}", &node_id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_file_contains_its_names() {
        let names = ["{namespace}", "{table}", "{sub}", "{id}"].map(str::to_owned);
        assert_eq!(file(&names), FILE);
    }

    #[test]
    fn paths_of_a_member_contain_its_id() {
        assert_eq!(cluster_member(7), "/v1/api/cluster/members/7");
        assert_eq!(cluster_promote(7), "/v1/api/cluster/members/7/promote");
    }
}
