//! Detects that the leader cannot write its log, and transfers the leadership away.
//!
//! Such a leader still sends heartbeats, so no election starts. But it applies only entries that
//! are in its own log on the disk, so it cannot acknowledge any writes.

use std::collections::BTreeMap;

use types::ids::NodeId;

use super::survey::Survey;
use crate::limits::LOG_STALL_MAX_MS;
use crate::rpc::messages::StatusResponse;
use crate::transfer::LeaderTransfers;

/// The successor's current log write must be this many times shorter than [`LOG_STALL_MAX_MS`]. If
/// both disks are slow, an election does not help.
const SUCCESSOR_FACTOR: u64 = 4;

/// Transfers the leadership if this leader's log is stalled, and returns whether it was.
///
/// Every round tries again. That does no harm: no write can finish while the log is stalled, and a
/// new leader refuses a transfer that comes too late.
pub(super) async fn transfer_if_stalled(survey: &Survey, transfers: &LeaderTransfers) -> bool {
    let voters = survey.membership.voter_ids();
    let Some(successor) = successor(survey.leader, voters, &survey.answers) else {
        return false;
    };
    let own_status = survey.answers.get(&survey.leader);
    let stalled_ms = own_status.map(|status| status.log_write_ms);
    tracing::warn!(
        successor,
        stalled_ms,
        "log disk stalled; transferring leadership"
    );
    if let Err(error) = transfers.transfer_from_stalled_disk(successor).await {
        tracing::warn!(successor, %error, "leadership transfer failed");
    }
    true
}

/// The voter to lead in place of `leader`. None if the leader's log is not stalled, or if no other
/// voter can write its log in time.
fn successor(
    leader: NodeId,
    voters: impl Iterator<Item = NodeId>,
    answers: &BTreeMap<NodeId, StatusResponse>,
) -> Option<NodeId> {
    let stalled = answers.get(&leader)?.log_write_ms >= LOG_STALL_MAX_MS;
    let is_suitable = |answer: &StatusResponse| {
        answer.log_write_ms < LOG_STALL_MAX_MS / SUCCESSOR_FACTOR
            && !answer.draining
            && !answer.disk_full
    };
    voters
        .filter(|voter| stalled && *voter != leader)
        .find(|voter| answers.get(voter).is_some_and(is_suitable))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(log_write_ms: u64) -> StatusResponse {
        StatusResponse {
            log_write_ms,
            ..StatusResponse::default()
        }
    }

    fn successor_of(leader_write_ms: u64, others: [StatusResponse; 2]) -> Option<NodeId> {
        let [second, third] = others;
        let answers = BTreeMap::from([(1, answer(leader_write_ms)), (2, second), (3, third)]);
        successor(1, 1..=4, &answers)
    }

    #[test]
    fn a_voter_with_a_working_disk_replaces_a_stalled_leader() {
        let working = || answer(3);
        let stalled = || answer(LOG_STALL_MAX_MS);
        assert_eq!(successor_of(20, [working(), working()]), None);
        assert_eq!(
            successor_of(LOG_STALL_MAX_MS, [working(), working()]),
            Some(2)
        );
        assert_eq!(
            successor_of(LOG_STALL_MAX_MS, [stalled(), working()]),
            Some(3)
        );
        assert_eq!(successor_of(LOG_STALL_MAX_MS, [stalled(), stalled()]), None);
        let draining = StatusResponse {
            draining: true,
            ..working()
        };
        let full = StatusResponse {
            disk_full: true,
            ..working()
        };
        assert_eq!(successor_of(LOG_STALL_MAX_MS, [draining, full]), None);
    }
}
