//! Finds the log entries that other members still need, so that they catch up without a further
//! snapshot.
//!
//! Every node asks the members itself, because any node can be the leader when a member returns.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use types::ids::{LogIndex, NodeId};

use crate::disk::Disk;
use crate::limits::MEMBER_SILENCE_MAX_MS;
use crate::members::Members;
use crate::network::peers::Peers;
use crate::rpc::messages::StatusRequest;
use crate::status;

const SILENCE_MAX: Duration = Duration::from_millis(MEMBER_SILENCE_MAX_MS);

/// This node's knowledge about the logs of the other members.
pub(crate) struct MemberNeeds {
    members: Members,
    peers: Peers,
    silent: Silent,
}

impl MemberNeeds {
    pub(crate) fn new(members: &Members, peers: &Peers) -> MemberNeeds {
        MemberNeeds {
            members: members.clone(),
            peers: peers.clone(),
            silent: Silent::default(),
        }
    }

    /// Asks the other members, and returns the last entry that none of them needs. None if no
    /// member needs any entry. Takes at most about a second.
    ///
    /// A member that receives a snapshot has not applied its entries yet, so everything after the
    /// snapshot is needed too.
    pub(super) async fn last_unneeded(&mut self) -> Option<LogIndex> {
        let (own_id, peers) = (*self.members.core().node_id(), &self.peers);
        let mut others = self.members.all();
        others.retain(|(node_id, _)| *node_id != own_id);
        let asked = others.iter().map(|(node_id, member)| async move {
            let status = status::ask(peers, *node_id, &member.rpc, StatusRequest::default()).await;
            (*node_id, status.map(|status| status.applied))
        });
        let applied = futures::future::join_all(asked).await;
        self.silent.last_unneeded(Instant::now(), &applied)
    }

    /// Stops sending the entries up to `index`, which are being purged, to members that lack them.
    pub(super) fn give_up(&self, index: LogIndex) {
        self.peers.set_purge_target(index);
    }
}

/// The members that do not respond, each with the time of the first request without a response.
#[derive(Default)]
struct Silent(BTreeMap<NodeId, Instant>);

impl Silent {
    /// `applied` has the last applied entry of each member, or none if it did not respond. Such a
    /// member needs all entries, until it has been silent for [`SILENCE_MAX`].
    fn last_unneeded(
        &mut self,
        now: Instant,
        applied: &[(NodeId, Option<LogIndex>)],
    ) -> Option<LogIndex> {
        let since = |node_id: &NodeId| (*node_id, self.0.get(node_id).copied().unwrap_or(now));
        let silent = applied.iter().filter(|(_, index)| index.is_none());
        let silent = silent.map(|(node_id, _)| since(node_id)).collect();
        self.0 = silent;
        if self.0.values().any(|since| now - *since < SILENCE_MAX) {
            return Some(0);
        }
        applied.iter().filter_map(|(_, index)| *index).min()
    }
}

/// The largest log that is kept for members, in bytes. It is at most `limit`, and no larger than
/// the free space above the reserve. So a log that grows for a member leaves half of that space to
/// the state, and never makes a disk full.
pub(super) fn max_bytes(limit: u64, disk: Disk) -> u64 {
    let reserve = disk.reserve_bytes.unwrap_or(0);
    let spare = disk.free_bytes.map(|free| free.saturating_sub(reserve));
    spare.map_or(limit, |spare| spare.min(limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_member_needs_all_entries_for_a_limited_time() {
        let (start, mut silent) = (Instant::now(), Silent::default());
        let mut unneeded =
            |at, third| silent.last_unneeded(start + at, &[(2, Some(90)), (3, third)]);
        assert_eq!(unneeded(Duration::ZERO, Some(40)), Some(40));
        assert_eq!(unneeded(SILENCE_MAX, None), Some(0));
        assert_eq!(unneeded(SILENCE_MAX * 3 / 2, None), Some(0));
        assert_eq!(unneeded(SILENCE_MAX * 2, None), Some(90));
        assert_eq!(unneeded(SILENCE_MAX * 9, None), Some(90));
        // The time starts again after a response.
        assert_eq!(unneeded(SILENCE_MAX * 10, Some(40)), Some(40));
        assert_eq!(unneeded(SILENCE_MAX * 11, None), Some(0));
        // A member that was removed needs nothing.
        assert_eq!(silent.last_unneeded(start + SILENCE_MAX * 11, &[]), None);
    }

    #[test]
    fn the_log_for_members_leaves_space_on_the_disk() {
        let disk = |free| Disk {
            free_bytes: Some(free),
            reserve_bytes: Some(100),
            full: free < 100,
        };
        assert_eq!(max_bytes(500, Disk::UNKNOWN), 500);
        assert_eq!(max_bytes(500, disk(9_000)), 500);
        assert_eq!(max_bytes(500, disk(300)), 200);
        assert_eq!(max_bytes(500, disk(99)), 0);
    }
}
