//! The full status of a cluster.
//!
//! It is a superset of [`crate::cluster::ClusterStatus`], which has exactly the fields with which
//! Rust programs of earlier releases construct it.

use std::ops::Deref;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::{ClusterStatus, Diagnosis, Finding, LastBackup, Member, MemberRole};

/// Response of `GET /v1/api/cluster` and of every membership change, which reports the state after
/// the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterStatus)]
#[non_exhaustive]
pub struct ClusterReport {
    /// Id of the cluster, chosen when it was bootstrapped.
    pub cluster_id: String,
    /// Node id of the last leader that this node has known; null if there is none. `quorum` says
    /// whether it still leads.
    #[schema(required)]
    pub leader_id: Option<u64>,
    /// Current term, as far as this node knows.
    pub term: u64,
    /// All members, ordered by node id.
    pub members: Vec<MemberReport>,
    /// Seconds since an archiver of the log last reported its progress, which it does every five
    /// minutes. Left out if the log was never archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_seconds_ago: Option<u64>,
    /// The quorum, as this node sees it. Left out by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Quorum>,
}

/// A member of the cluster, with its errors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MemberReport {
    /// The state of the member.
    #[serde(flatten)]
    pub member: Member,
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
}

/// Says whether the cluster can commit writes, as far as one node can tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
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

impl MemberReport {
    /// Returns true if the member has responded to the node that was asked.
    pub fn responds(&self) -> bool {
        self.member.role != MemberRole::Unreachable
    }
}

impl Deref for MemberReport {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.member
    }
}

impl From<Member> for MemberReport {
    fn from(member: Member) -> MemberReport {
        MemberReport {
            member,
            connection_error: None,
            connection_rejected: false,
            certificate_error: None,
        }
    }
}

impl From<ClusterStatus> for ClusterReport {
    fn from(status: ClusterStatus) -> ClusterReport {
        ClusterReport {
            cluster_id: status.cluster_id,
            leader_id: status.leader_id,
            term: status.term,
            members: status.members.into_iter().map(MemberReport::from).collect(),
            archived_seconds_ago: status.archived_seconds_ago,
            quorum: None,
        }
    }
}

/// Response of `GET /v1/api/cluster/doctor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Diagnosis)]
#[non_exhaustive]
pub struct DiagnosisReport {
    /// The problems, the worst first.
    pub findings: Vec<Finding>,
    /// The last complete backup; null if there was none.
    #[schema(required)]
    pub last_backup: Option<LastBackup>,
    /// The SHARED tables that every user can read, ordered by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider_tables: Option<Vec<ReadableTable>>,
}

/// A table that all users can read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ReadableTable {
    /// The name, as `namespace.table`.
    pub name: String,
    /// True if users see only the rows that a policy shows them.
    pub row_security: bool,
}

impl ReadableTable {
    /// Describes the table with this name.
    pub fn new(name: String, row_security: bool) -> ReadableTable {
        ReadableTable { name, row_security }
    }
}

impl From<Diagnosis> for DiagnosisReport {
    fn from(diagnosis: Diagnosis) -> DiagnosisReport {
        DiagnosisReport {
            findings: diagnosis.findings,
            last_backup: diagnosis.last_backup,
            provider_tables: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn earlier_releases_and_this_one_read_each_others_status() {
        let member = json!({"node_id": 2, "role": "unreachable", "http": "h", "rpc": "r"});
        let old = json!({"cluster_id": "c", "leader_id": 2, "term": 3, "members": [member]});
        let status: ClusterStatus = serde_json::from_value(old.clone()).unwrap();
        let mut report: ClusterReport = serde_json::from_value(old).unwrap();
        assert_eq!(report, ClusterReport::from(status.clone()));

        report.members[0].connection_error = Some("refused".into());
        report.quorum = Some(Quorum::default());
        let new = serde_json::to_value(&report).unwrap();
        assert_eq!(new["members"][0]["connection_error"], "refused");
        let quorum = json!({
            "reached": false, "leader_id": null, "voters": 0, "responding": 0, "needed": 0,
            "changing": false, "awaits_snapshot": false,
        });
        assert_eq!(new["quorum"], quorum);
        let read: ClusterStatus = serde_json::from_value(new).unwrap();
        assert_eq!(read, status);
    }
}
