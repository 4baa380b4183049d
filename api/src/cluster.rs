//! Bodies of the routes about the cluster and the node itself.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Response of `GET /health`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HealthResponse {
    /// Always `healthy`.
    pub status: String,
    /// Version of the server.
    pub version: String,
    /// Always `v1`.
    pub api_version: String,
}

/// Response of `GET /ready`, with status 200 if the node can serve requests and 503 if not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ReadyResponse {
    /// True if the node can serve requests.
    pub ready: bool,
    /// Reason why the node is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Response of `GET /v1/api/cluster` and of every membership change, which reports the state after
/// the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ClusterStatus {
    /// Id of the cluster, chosen when it was bootstrapped.
    pub cluster_id: String,
    /// Node id of the last leader that this node has known; null if there is none. `quorum` says
    /// whether it still leads.
    #[schema(required)]
    pub leader_id: Option<u64>,
    /// Current term, as far as this node knows.
    pub term: u64,
    /// All members, ordered by node id.
    pub members: Vec<Member>,
    /// Seconds since an archiver of the log last reported its progress, which it does every five
    /// minutes. Left out if the log was never archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_seconds_ago: Option<u64>,
    /// The quorum, as this node sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Quorum>,
}

impl ClusterStatus {
    /// Returns the member that `leader_id` names.
    pub fn leader(&self) -> Option<&Member> {
        let mut members = self.members.iter();
        members.find(|member| Some(member.node_id) == self.leader_id)
    }
}

/// A member of the cluster, with its errors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Member {
    /// Node id. The id of a removed member is never used again.
    pub node_id: u64,
    /// Role of the member in the cluster.
    pub role: MemberRole,
    /// URL for clients.
    pub http: String,
    /// Address for other nodes, as `host:port`.
    pub rpc: String,
    /// Last index of the member's log; null if the member did not respond.
    #[schema(required)]
    pub last_log_index: Option<u64>,
    /// Last log index that the member has applied; null if the member did not respond.
    #[schema(required)]
    pub applied_index: Option<u64>,
    /// Number of log entries that the member is behind the leader; null if unknown.
    #[schema(required)]
    pub lag: Option<u64>,
    /// Version of the member's server; null if the member did not respond.
    #[schema(required)]
    pub version: Option<String>,
    /// Free bytes on the file system of the data directory; null if the member did not respond.
    #[serde(default)]
    pub disk_free_bytes: Option<u64>,
    /// Free bytes below which the disk counts as full; null if the member did not respond.
    #[serde(default)]
    pub disk_reserve_bytes: Option<u64>,
    /// True if the free bytes are below the reserve. Writes that need more space are refused while
    /// too few voters have it. Null if the member did not respond.
    #[serde(default)]
    pub disk_full: Option<bool>,
    /// True if the member has a vote, even if it does not respond.
    #[serde(default)]
    pub voter: bool,
    /// True if the member is a voter or becomes one when it has caught up. False for a permanent
    /// learner.
    #[serde(default)]
    pub voter_wanted: bool,
    /// True if the member is draining: it does not become leader and reports not ready.
    #[serde(default)]
    pub draining: bool,
    /// Difference between the member's clock and this node's, in ms; positive if the member's is
    /// ahead. Accurate to the round-trip time. Null if the member did not respond.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// Seconds until the first of the member's TLS certificates expires; negative if it has
    /// expired. Null if the member has no TLS or did not respond.
    #[serde(default)]
    pub certificate_expires_in_seconds: Option<i64>,
    /// True if the member's certificate files contain a newer certificate that it cannot use. Null
    /// if the member did not respond.
    #[serde(default)]
    pub certificate_refused: Option<bool>,
    /// Number of parts of files that the member lacks. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_file_parts: Option<u64>,
    /// Error of the member's last attempt to make a scheduled backup, if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_failure: Option<String>,
    /// Error of the member's last attempt to archive the log, if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_failure: Option<String>,
    /// Error of the member's last use of the bucket of files, if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_failure: Option<String>,
    /// Number of files that wait to move to a bucket or from one, if any. Only the leader has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_files: Option<u64>,
    /// Number of files that wait to be deleted from a bucket, if any. Only the leader has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undeleted_files: Option<u64>,
    /// Number of those that wait for `ALTER SYSTEM ADOPT FILES` after a recovery, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unadopted_files: Option<u64>,
    /// The objects in the cluster's directory of a bucket of which it has no record, if any. Only
    /// the leader has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown_objects: Option<NameList>,
    /// The files in use that a recovery has lost, as `sub/id`, if any. Only the leader has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_files: Option<NameList>,
    /// True if the member runs with `--no-background-work`. Left out otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_background_work: Option<bool>,
    /// Reason why the member does not respond to this node. If it does: the error of another
    /// member whose connection to it is rejected. Only for administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection_error: Option<String>,
    /// True if the member runs, but it and a node that calls it do not accept each other's
    /// certificate or secret.
    #[serde(default)]
    pub connection_rejected: bool,
    /// Reason why the member cannot use its new certificate files. Only for administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_error: Option<String>,
    /// The snapshot that the member is receiving, if any. Only for administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_transfer: Option<SnapshotTransfer>,
}

impl Member {
    /// Returns true if the member has responded to the node that was asked.
    pub fn responds(&self) -> bool {
        self.role != MemberRole::Unreachable
    }
}

/// The beginning of a list of names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NameList {
    /// The length of the whole list.
    pub count: u64,
    /// Its first names.
    pub first: Vec<String>,
}

impl std::fmt::Display for NameList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let has_more = self.count > self.first.len() as u64;
        let more = if has_more { ", …" } else { "" };
        write!(f, "{}{more}", self.first.join(", "))
    }
}

/// The progress of a member that receives a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SnapshotTransfer {
    /// Bytes of the snapshot that the member has. The number can fall when the transfer starts
    /// again.
    pub bytes: u64,
    /// Size of the snapshot in bytes.
    pub total_bytes: u64,
    /// True once all files have arrived.
    pub installing: bool,
}

/// Says whether the cluster can commit writes, as far as one node can tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Quorum {
    /// True if enough voters respond to this node or to the leader.
    pub reached: bool,
    /// Node id of a leader that responds and has a quorum. Null if there is none, so that writes
    /// wait.
    #[schema(required)]
    pub leader_id: Option<u64>,
    /// Number of voters.
    pub voters: usize,
    /// Number of voters that respond to this node.
    pub responding: usize,
    /// Number of voters that every write needs.
    pub needed: usize,
    /// True while the voters change. A write then needs a majority of the old voters and one of
    /// the new voters, and the numbers are those of the set that tolerates fewer failures.
    pub changing: bool,
    /// True if writes wait for a voter that responds, but needs a snapshot before it can store
    /// them. `leader_id` is then null.
    pub awaits_snapshot: bool,
}

impl Quorum {
    /// Returns how many more voters may fail, or none if too few respond to this node.
    pub fn spare(&self) -> Option<usize> {
        self.responding.checked_sub(self.needed)
    }
}

/// Role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// The leader, which accepts writes.
    Leader,
    /// A voter that follows the leader.
    Follower,
    /// A member without a vote.
    Learner,
    /// A voter that asks for votes.
    Candidate,
    /// A member that does not respond.
    Unreachable,
}

impl MemberRole {
    /// Returns the role as spelled in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            MemberRole::Leader => "leader",
            MemberRole::Follower => "follower",
            MemberRole::Learner => "learner",
            MemberRole::Candidate => "candidate",
            MemberRole::Unreachable => "unreachable",
        }
    }
}

/// Response of `GET /v1/api/cluster/doctor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Diagnosis {
    /// The problems, the worst first.
    pub findings: Vec<Finding>,
    /// The last complete backup; null if there was none.
    #[schema(required)]
    pub last_backup: Option<LastBackup>,
    /// The SHARED tables that every user can read, ordered by name.
    #[serde(default)]
    pub provider_tables: Vec<ReadableTable>,
    /// The indexes of texts or vectors that queries do not use until `REINDEX INDEX` fills them,
    /// with their names as SQL. Left out if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfilled_indexes: Vec<String>,
}

/// A table that all users can read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ReadableTable {
    /// The name, as `namespace.table`.
    pub name: String,
    /// True if users see only the rows that a policy shows them.
    pub row_security: bool,
    /// The statement that opens the table in the same way after a CREATE TABLE without an access
    /// level. Left out if a grant opens the table already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<String>,
}

/// A problem and its solution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Finding {
    /// The problem.
    pub what: String,
    /// The steps that solve it.
    pub todo: String,
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LastBackup {
    /// Time at which it was complete.
    pub finished_at: String,
    /// Last log index that it contains.
    pub log_index: u64,
    /// Size before compression; 0 if it is unknown.
    pub bytes: u64,
}

/// Body of `POST /v1/api/cluster/members`, which makes the node at an address a member. A node that
/// waits to join is invited, and a member that has moved gets its new address. Any other node is
/// refused. Repeating the request changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AddMemberRequest {
    /// Node id. Default: the id that the node already has, or an unused one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    /// Address for other nodes, as `host:port`. The node must respond there.
    pub rpc: String,
    /// URL for clients. Default: the URL that the node itself reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// False for a permanent learner. Default: true.
    #[serde(default = "yes")]
    pub voter: bool,
}

impl Default for AddMemberRequest {
    fn default() -> AddMemberRequest {
        AddMemberRequest {
            node_id: None,
            rpc: String::new(),
            http: None,
            voter: yes(),
        }
    }
}

fn yes() -> bool {
    true
}

/// Body of `POST /v1/api/cluster/leader`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct TransferLeaderRequest {
    /// Node id of the next leader.
    pub node_id: u64,
}

/// Body of `POST /v1/api/cluster/drain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DrainRequest {
    /// Node to drain. Default: the node that receives the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
}

/// Response of `POST /v1/api/cluster/snapshot`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SnapshotResponse {
    /// The node that took the snapshot, which is the one that received the request.
    pub node_id: u64,
    /// Last log index that the snapshot contains.
    pub snapshot_index: u64,
}

/// Query parameters of `GET /v1/api/cluster/digest`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DigestQuery {
    /// Topic whose partition digest is returned. Default: the digest of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Partition of the topic. Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// Offset of the digest. Default: the last offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// Log index of the node's digest: the last applied index, or a recent multiple of 256. The
    /// node waits until it has applied that index. Default: the last applied index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// If true, the node reads and hashes its whole state instead of returning the digest that it
    /// maintains. Only one such scan runs at a time.
    #[serde(default)]
    pub scan: bool,
}

/// A hash over everything that a node has applied up to a position. All nodes return the same
/// digest for the same position, unless their states differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DigestResponse {
    /// The node that computed the digest, from its own state.
    pub node_id: u64,
    /// Log index of the digest. For a partition: the last log index that the node had applied.
    pub index: u64,
    /// Offset of the digest, for a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The digest, in hexadecimal.
    pub digest: String,
}

/// Response of `GET /v1/api/cluster/check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct StateCheck {
    /// The node that checked its own state.
    pub node_id: u64,
    /// Log index of that state.
    pub index: u64,
    /// One text for each record that is damaged or disagrees with another one, at most 20 for each
    /// kind of record. Empty if the state is sound.
    pub violations: Vec<String>,
}

impl StateCheck {
    /// Returns the response with these fields.
    pub fn new(node_id: u64, index: u64, violations: Vec<String>) -> StateCheck {
        StateCheck {
            node_id,
            index,
            violations,
        }
    }
}

/// Response of `GET /v1/api/cluster/health`, in the form that KalamDB's tools read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ClusterHealth {
    /// `healthy`, `degraded` (a member is missing) or `unhealthy` (no leader with a quorum).
    pub status: String,
    /// Version of the server.
    pub version: String,
    /// Always true.
    pub is_cluster_mode: bool,
    /// Id of the cluster, chosen when it was bootstrapped.
    pub cluster_id: String,
    /// The node that sent this response.
    pub node_id: u64,
    /// True if the node is the leader.
    pub is_leader: bool,
    /// Number of Raft groups. Always 1.
    pub total_groups: u32,
    /// Number of Raft groups that this node leads.
    pub groups_leading: u32,
    /// Current term, as far as this node knows.
    pub current_term: u64,
    /// Last log index that this node has applied.
    pub last_applied: u64,
    /// Milliseconds since a quorum responded to this node; null if it is not the leader.
    #[schema(required)]
    pub millis_since_quorum_ack: Option<u64>,
    /// All members.
    pub nodes: Vec<ClusterHealthNode>,
}

/// One member in `ClusterHealth`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ClusterHealthNode {
    /// Node id.
    pub node_id: u64,
    /// Role, as in `Member`.
    pub role: String,
    /// `active` or `unreachable`.
    pub status: String,
    /// URL for clients.
    pub api_addr: String,
    /// True for the node that sent this response.
    pub is_self: bool,
    /// True for the leader.
    pub is_leader: bool,
    /// Number of log entries behind the leader; null if unknown.
    #[schema(required)]
    pub replication_lag: Option<u64>,
    /// Progress of a member that is catching up, in percent; null otherwise.
    #[schema(required)]
    pub catchup_progress_pct: Option<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_text<T: Serialize>(value: &T) -> String {
        serde_json::to_string(value).unwrap()
    }

    fn member(node_id: u64, role: MemberRole) -> Member {
        Member {
            node_id,
            role,
            http: "http://127.0.0.1:8080".into(),
            rpc: "127.0.0.1:9188".into(),
            last_log_index: Some(9),
            applied_index: Some(8),
            lag: Some(0),
            version: Some("0.1.0".into()),
            disk_free_bytes: Some(7),
            disk_reserve_bytes: Some(5),
            disk_full: Some(false),
            voter: true,
            voter_wanted: true,
            draining: false,
            clock_ahead_ms: Some(-3),
            certificate_expires_in_seconds: Some(86_400),
            certificate_refused: Some(false),
            missing_file_parts: None,
            backup_failure: None,
            archive_failure: None,
            bucket_failure: None,
            waiting_files: None,
            undeleted_files: None,
            unadopted_files: None,
            unknown_objects: None,
            lost_files: None,
            no_background_work: None,
            connection_error: None,
            connection_rejected: false,
            certificate_error: None,
            snapshot_transfer: None,
        }
    }

    #[test]
    fn status() {
        let mut gone = member(2, MemberRole::Unreachable);
        (
            gone.last_log_index,
            gone.applied_index,
            gone.lag,
            gone.version,
        ) = (None, None, None, None);
        (gone.disk_free_bytes, gone.disk_full, gone.clock_ahead_ms) = (None, None, None);
        gone.disk_reserve_bytes = None;
        (
            gone.certificate_expires_in_seconds,
            gone.certificate_refused,
        ) = (None, None);
        let status = ClusterStatus {
            cluster_id: "c".into(),
            leader_id: Some(1),
            term: 3,
            members: vec![member(1, MemberRole::Leader), gone],
            archived_seconds_ago: None,
            quorum: None,
        };
        let text = concat!(
            r#"{"cluster_id":"c","leader_id":1,"term":3,"members":[{"node_id":1,"#,
            r#""role":"leader","http":"http://127.0.0.1:8080","rpc":"127.0.0.1:9188","#,
            r#""last_log_index":9,"applied_index":8,"lag":0,"version":"0.1.0","#,
            r#""disk_free_bytes":7,"disk_reserve_bytes":5,"disk_full":false,"voter":true,"#,
            r#""voter_wanted":true,"draining":false,"#,
            r#""clock_ahead_ms":-3,"certificate_expires_in_seconds":86400,"#,
            r#""certificate_refused":false,"connection_rejected":false},{"node_id":2,"#,
            r#""role":"unreachable","http":"http://127.0.0.1:8080","rpc":"127.0.0.1:9188","#,
            r#""last_log_index":null,"applied_index":null,"lag":null,"version":null,"#,
            r#""disk_free_bytes":null,"disk_reserve_bytes":null,"disk_full":null,"#,
            r#""voter":true,"voter_wanted":true,"draining":false,"#,
            r#""clock_ahead_ms":null,"certificate_expires_in_seconds":null,"#,
            r#""certificate_refused":null,"connection_rejected":false}]}"#
        );
        assert_eq!(to_text(&status), text);
        assert_eq!(serde_json::from_str::<ClusterStatus>(text).unwrap(), status);
        assert_eq!(status.leader().unwrap().node_id, 1);
    }

    #[test]
    fn roles() {
        use MemberRole::*;
        for role in [Leader, Follower, Learner, Candidate, Unreachable] {
            assert_eq!(to_text(&role), format!("\"{}\"", role.as_str()));
        }
    }

    #[test]
    fn adding_a_member_needs_only_its_address() {
        let request: AddMemberRequest = serde_json::from_str(r#"{"rpc":"h:1"}"#).unwrap();
        assert!(request.voter && request.node_id.is_none() && request.http.is_none());
        assert!(AddMemberRequest::default().voter);
        let text = r#"{"node_id":4,"rpc":"h:1","http":"http://h:2","voter":false}"#;
        let request: AddMemberRequest = serde_json::from_str(text).unwrap();
        assert_eq!(to_text(&request), text);
    }

    #[test]
    fn small_bodies() {
        let health = HealthResponse {
            status: "healthy".into(),
            version: "0.1.0".into(),
            api_version: "v1".into(),
        };
        let text = r#"{"status":"healthy","version":"0.1.0","api_version":"v1"}"#;
        assert_eq!(to_text(&health), text);
        let ready = ReadyResponse {
            ready: false,
            reason: Some("no leader".into()),
        };
        assert_eq!(to_text(&ready), r#"{"ready":false,"reason":"no leader"}"#);
        assert_eq!(
            to_text(&TransferLeaderRequest { node_id: 2 }),
            r#"{"node_id":2}"#
        );
        assert_eq!(
            to_text(&DrainRequest { node_id: Some(2) }),
            r#"{"node_id":2}"#
        );
        assert_eq!(to_text(&DrainRequest::default()), "{}");
        let snapshot = SnapshotResponse {
            node_id: 1,
            snapshot_index: 7,
        };
        assert_eq!(to_text(&snapshot), r#"{"node_id":1,"snapshot_index":7}"#);
        let digest = DigestResponse {
            node_id: 1,
            index: 7,
            offset: Some(3),
            digest: "00ff".into(),
        };
        let text = r#"{"node_id":1,"index":7,"offset":3,"digest":"00ff"}"#;
        assert_eq!(to_text(&digest), text);
    }

    #[test]
    fn health_for_existing_tools() {
        let health = ClusterHealth {
            status: "healthy".into(),
            version: "0.1.0".into(),
            is_cluster_mode: true,
            cluster_id: "c".into(),
            node_id: 1,
            is_leader: true,
            total_groups: 1,
            groups_leading: 1,
            current_term: 3,
            last_applied: 9,
            millis_since_quorum_ack: Some(10),
            nodes: vec![ClusterHealthNode {
                node_id: 1,
                role: "leader".into(),
                status: "active".into(),
                api_addr: "http://127.0.0.1:8080".into(),
                is_self: true,
                is_leader: true,
                replication_lag: Some(0),
                catchup_progress_pct: None,
            }],
        };
        assert_eq!(
            to_text(&health),
            concat!(
                r#"{"status":"healthy","version":"0.1.0","is_cluster_mode":true,"#,
                r#""cluster_id":"c","node_id":1,"is_leader":true,"total_groups":1,"#,
                r#""groups_leading":1,"current_term":3,"last_applied":9,"#,
                r#""millis_since_quorum_ack":10,"nodes":[{"node_id":1,"role":"leader","#,
                r#""status":"active","api_addr":"http://127.0.0.1:8080","is_self":true,"#,
                r#""is_leader":true,"replication_lag":0,"catchup_progress_pct":null}]}"#
            )
        );
    }
}
