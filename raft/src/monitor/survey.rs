//! The leader asks every member for its status. All checks of the monitor use the same answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::ids::{LogIndex, NodeId};

use crate::consensus::read_metrics;
use crate::network::peers::Peers;
use crate::own_status::OwnStatus;
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::status;
use crate::type_config::StoredMembership;

/// The members' answers to one round of status requests.
pub(super) struct Survey {
    /// The leader, which is this node.
    pub leader: NodeId,
    pub membership: Arc<StoredMembership>,
    /// The status of each member that answered, this node included.
    pub answers: BTreeMap<NodeId, StatusResponse>,
}

impl Survey {
    /// Asks all members at once. With `digest_at`, each is also asked for the digest of its state
    /// at that entry.
    pub async fn take(own: &OwnStatus, peers: &Peers, digest_at: Option<LogIndex>) -> Survey {
        let membership = read_metrics(&own.core, |metrics| metrics.membership_config.clone());
        let leader = *own.core.node_id();
        let request = StatusRequest {
            digest_at,
            wants_files: false,
        };
        let nodes = membership.membership().nodes();
        let asked = nodes.map(|(id, member)| async move {
            let answer = if *id == leader {
                Some(own.read(request))
            } else {
                status::ask(peers, *id, &member.rpc, request).await
            };
            Some((*id, answer?))
        });
        let answers = futures::future::join_all(asked).await;
        let answers = answers.into_iter().flatten().collect();
        Survey {
            leader,
            membership,
            answers,
        }
    }

    /// The voters. A joint membership has two sets of them, and needs a majority of each.
    pub fn voter_sets(&self) -> &[BTreeSet<NodeId>] {
        self.membership.membership().get_joint_config()
    }
}
