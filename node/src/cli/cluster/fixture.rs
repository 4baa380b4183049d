//! Sample clusters for the tests of this module.

use api::cluster::{ClusterStatus, Member, MemberRole};

pub fn cluster(members: Vec<Member>) -> ClusterStatus {
    ClusterStatus {
        cluster_id: "C".into(),
        leader_id: Some(1),
        term: 4,
        members,
        archived_seconds_ago: None,
        quorum: None,
    }
}

pub fn voter(node_id: u64) -> Member {
    Member {
        node_id,
        role: match node_id {
            1 => MemberRole::Leader,
            _ => MemberRole::Follower,
        },
        http: format!("http://h{node_id}:1"),
        rpc: format!("h{node_id}:2"),
        last_log_index: Some(9),
        applied_index: Some(9),
        lag: Some(0),
        version: Some("0.1.0".into()),
        disk_free_bytes: Some(1 << 40),
        disk_reserve_bytes: Some(10 << 30),
        disk_full: Some(false),
        voter: true,
        voter_wanted: true,
        draining: false,
        clock_ahead_ms: Some(0),
        certificate_expires_in_seconds: None,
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

pub fn learner(node_id: u64) -> Member {
    Member {
        role: MemberRole::Learner,
        voter: false,
        ..voter(node_id)
    }
}

pub fn permanent_learner(node_id: u64) -> Member {
    Member {
        voter_wanted: false,
        ..learner(node_id)
    }
}

/// Returns a voter that does not respond.
pub fn gone(node_id: u64) -> Member {
    Member {
        role: MemberRole::Unreachable,
        last_log_index: None,
        applied_index: None,
        lag: None,
        version: None,
        disk_free_bytes: None,
        disk_reserve_bytes: None,
        disk_full: None,
        clock_ahead_ms: None,
        certificate_refused: None,
        ..voter(node_id)
    }
}
