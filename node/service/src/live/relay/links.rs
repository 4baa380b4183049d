//! Gets the rows of the other members, over one stream from each.
//!
//! A node asks each member for all rows that it lacks, except for those that it gets from their
//! origin itself. So when it starts or loses a link, the other members supply the rest.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use raft::network::peers::{Lane, Peer};
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Status, Streaming};
use types::ids::NodeId;

use super::held::Epoch;
use super::memory::Relay;
use super::wire::{Frame, Pull};
use crate::limits::{RELAY_KEEP_ALIVE_MS, RELAY_SILENCE_MAX_MS};

/// gRPC path of the stream.
const PULL: &str = "/duet.node.v1.Relay/Pull";
/// See [`RELAY_SILENCE_MAX_MS`].
const SILENCE_MAX: Duration = Duration::from_millis(RELAY_SILENCE_MAX_MS);
/// Pause before a link is opened again, and between two looks at the members.
const PAUSE: Duration = Duration::from_millis(RELAY_KEEP_ALIVE_MS / 2);

/// The link to one member. It no longer counts as working when this is dropped.
struct Link {
    relay: Relay,
    node: NodeId,
}

impl Relay {
    /// Keeps a link to each other member for as long as the node runs.
    pub(crate) async fn keep_links(self) {
        let raft = self.consensus.raft();
        let (mut tasks, mut links) = (JoinSet::new(), BTreeMap::<NodeId, AbortHandle>::new());
        loop {
            let mut members = raft.member_addresses();
            members.remove(&raft.node_id());
            let left = links.extract_if(.., |node, _| !members.contains_key(node));
            left.for_each(|(_, task)| task.abort());
            while tasks.try_join_next().is_some() {}
            for node in members.into_keys() {
                links.entry(node).or_insert_with(|| {
                    let relay = self.clone();
                    tasks.spawn(Link { relay, node }.run())
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl Link {
    async fn run(self) {
        let raft = self.relay.consensus.raft();
        loop {
            let rpc = raft.member_rpc(self.node);
            if let Some(Ok(peer)) = rpc.map(|rpc| raft.peers().peer(self.node, &rpc, Lane::Forward))
            {
                let Err(status) = self.follow(&peer).await;
                peer.observe(&status);
                tracing::trace!(node = self.node, %status, "no link for rows in memory");
            }
            self.set(None);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Receives rows until the link fails. Asks anew whenever another link begins or ends.
    async fn follow(&self, peer: &Peer) -> Result<Infallible, Status> {
        let mut linked = self.relay.linked.subscribe();
        loop {
            let except = self.except(&linked.borrow_and_update());
            let pull = Pull {
                known: self.relay.store.read().known(),
                except: except.clone(),
            };
            let frames = peer.streaming(PULL, futures::stream::iter([pull]), SILENCE_MAX);
            let frames = frames.await?;
            tokio::select! {
                failed = self.receive(frames) => return failed,
                _ = linked.wait_for(|linked| self.except(linked) != except) => {}
            }
        }
    }

    async fn receive(&self, mut frames: Streaming<Frame>) -> Result<Infallible, Status> {
        let raft = self.relay.consensus.raft();
        loop {
            let frame = tokio::time::timeout(SILENCE_MAX, frames.message()).await;
            let frame = frame.map_err(|_| Status::deadline_exceeded("the node is silent"))??;
            let frame = frame.ok_or_else(|| Status::unavailable("the stream has ended"))?;
            self.set(Some(frame.sender));
            // Policies that are older than a row must not decide who gets it.
            let checked_at = frame.rows.iter().map(|row| row.checked_at).max();
            let applied = raft.wait_applied(checked_at.unwrap_or(0)).await;
            applied.map_err(|_| Status::unavailable("this node is stopping"))?;
            self.relay.receive(frame.rows.into_iter());
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Returns the origins whose rows need not come over this link.
    fn except(&self, linked: &BTreeMap<NodeId, Epoch>) -> Vec<Epoch> {
        let others = linked.iter().filter(|(node, _)| **node != self.node);
        let others = others.map(|(_, epoch)| *epoch);
        others.chain([self.relay.epoch()]).collect()
    }

    fn set(&self, epoch: Option<Epoch>) {
        self.relay.linked.send_if_modified(|linked| match epoch {
            Some(epoch) => linked.insert(self.node, epoch) != Some(epoch),
            None => linked.remove(&self.node).is_some(),
        });
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.set(None);
    }
}
