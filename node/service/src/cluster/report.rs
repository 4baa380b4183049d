//! Converts the status that a node has collected into the response for a user.

use api::cluster::{ClusterStatus, Member, MemberRole, NameList, SnapshotTransfer};
use raft::MemberStatus;
use types::schema::Role;

use crate::cluster::quorum;

/// Returns the cluster's status as far as a user with this role may see it.
pub fn of(status: &raft::Status, role: Role, archived_seconds_ago: Option<u64>) -> ClusterStatus {
    let member = match role {
        Role::User | Role::Service => client_member,
        Role::Dba | Role::System => member,
    };
    ClusterStatus {
        cluster_id: status.cluster_id.clone(),
        leader_id: status.leader,
        term: status.term,
        members: status.members.iter().map(member).collect(),
        archived_seconds_ago,
        quorum: Some(quorum::of_node(status)),
    }
}

fn member(m: &MemberStatus) -> Member {
    let role = match m.role {
        raft::Role::Leader => MemberRole::Leader,
        raft::Role::Follower => MemberRole::Follower,
        raft::Role::Learner => MemberRole::Learner,
        raft::Role::Candidate => MemberRole::Candidate,
        raft::Role::Unreachable => MemberRole::Unreachable,
    };
    let error = m.connection_error.as_ref();
    let there = m.role != raft::Role::Unreachable;
    Member {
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
        bucket_failure: m.report.bucket_failure.clone(),
        waiting_files: Some(m.report.waiting_files).filter(|count| *count > 0),
        undeleted_files: Some(m.report.undeleted_files).filter(|count| *count > 0),
        unadopted_files: Some(m.report.unadopted_files).filter(|count| *count > 0),
        unknown_objects: m.report.unknown_objects.as_ref().map(name_list),
        lost_files: m.report.lost_files.as_ref().map(name_list),
        no_background_work: m.report.no_background_work.then_some(true),
        connection_error: error.map(|error| error.message.clone()),
        connection_rejected: error.is_some_and(|error| error.rejected),
        certificate_error: m.certificate_refusal.clone(),
        snapshot_transfer: m.snapshot_transfer.map(|progress| SnapshotTransfer {
            bytes: progress.bytes,
            total_bytes: progress.total_bytes,
            installing: progress.installing,
        }),
    }
}

fn name_list(names: &raft::Names) -> NameList {
    NameList {
        count: names.count,
        first: names.first.clone(),
    }
}

/// Returns only the fields of a member that clients need. The others are for operators, as in
/// `system.cluster`.
fn client_member(m: &MemberStatus) -> Member {
    Member {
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
        bucket_failure: None,
        waiting_files: None,
        undeleted_files: None,
        unadopted_files: None,
        unknown_objects: None,
        lost_files: None,
        no_background_work: None,
        connection_error: None,
        certificate_error: None,
        snapshot_transfer: None,
        ..member(m)
    }
}
