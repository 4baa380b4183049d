//! Converts the status that a node has collected into the response for a user.

use api::cluster as wire;
use api::status::{ClusterReport, MemberReport};
use raft::MemberStatus;
use types::schema::Role;

use crate::quorum;

/// Returns the cluster's status as far as a user with this role may see it.
pub fn of(status: &raft::Status, role: Role, archived_seconds_ago: Option<u64>) -> ClusterReport {
    let mut report = ClusterReport::from(wire::ClusterStatus {
        cluster_id: status.cluster_id.clone(),
        leader_id: status.leader,
        term: status.term,
        members: Vec::new(),
        archived_seconds_ago,
    });
    let members = status.members.iter();
    report.members = members.map(|m| member_report(m, role)).collect();
    report.quorum = Some(quorum::of_node(status));
    report
}

fn member_report(m: &MemberStatus, role: Role) -> MemberReport {
    let error = m.connection_error.as_ref();
    let mut report = match role {
        Role::User | Role::Service => MemberReport::from(client_member(m)),
        Role::Dba | Role::System => {
            let mut report = MemberReport::from(member(m));
            report.connection_error = error.map(|error| error.message.clone());
            report.certificate_error = m.certificate_refusal.clone();
            report
        }
    };
    report.connection_rejected = error.is_some_and(|error| error.rejected);
    report
}

fn member(m: &MemberStatus) -> wire::Member {
    let role = match m.role {
        raft::Role::Leader => wire::MemberRole::Leader,
        raft::Role::Follower => wire::MemberRole::Follower,
        raft::Role::Learner => wire::MemberRole::Learner,
        raft::Role::Candidate => wire::MemberRole::Candidate,
        raft::Role::Unreachable => wire::MemberRole::Unreachable,
    };
    let there = m.role != raft::Role::Unreachable;
    wire::Member {
        node_id: m.node_id,
        role,
        http: m.http.clone(),
        rpc: m.rpc.clone(),
        last_log_index: there.then_some(m.last_log_index),
        applied_index: there.then_some(m.applied),
        lag: there.then_some(m.lag),
        version: there.then(|| m.version.clone()),
        disk_free_bytes: m.disk.free_bytes.filter(|_| there),
        disk_reserve_bytes: m.disk.reserve_bytes.filter(|_| there),
        disk_full: there.then_some(m.disk.full),
        voter: m.voter,
        voter_wanted: m.voter || m.voter_wanted,
        draining: m.draining,
        clock_ahead_ms: m.clock_ahead_ms,
        certificate_expires_in_seconds: m.certificate_expires_in_s.filter(|_| there),
        certificate_refused: there.then_some(m.certificate_refused),
        missing_file_parts: Some(m.report.missing_chunks).filter(|count| *count > 0),
        backup_failure: m.report.backup_failure.clone(),
        archive_failure: m.report.archive_failure.clone(),
    }
}

/// Returns only the fields of a member that clients need. The others are for operators, as in
/// `system.cluster`.
fn client_member(m: &MemberStatus) -> wire::Member {
    wire::Member {
        rpc: String::new(),
        version: None,
        disk_free_bytes: None,
        disk_reserve_bytes: None,
        disk_full: None,
        clock_ahead_ms: None,
        certificate_expires_in_seconds: None,
        certificate_refused: None,
        missing_file_parts: None,
        backup_failure: None,
        archive_failure: None,
        ..member(m)
    }
}
