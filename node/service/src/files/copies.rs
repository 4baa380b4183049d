//! Stores chunks on this node and on others, and gets missing chunks from other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::network::peers::{Lane, Peer, Peers};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;
use types::file::ChunkName;
use types::ids::{LogIndex, NodeId};
use types::{Error, ErrorCode, Result};

use super::FileService;
use super::repair::{Chunk, remove_failed};
use super::threads::has_name;
use super::wire::{DiscardRequest, Done, GetRequest, GetResponse, PutRequest};
use crate::limits;
use crate::state::consensus::{disk_full, stopping};

/// gRPC paths of the calls that store, return and remove chunks.
const PUT: &str = "/duet.node.v1.Files/Put";
const GET: &str = "/duet.node.v1.Files/Get";
const DISCARD: &str = "/duet.node.v1.Files/Discard";

/// Timeout for sending or getting a chunk.
const SEND_TIMEOUT: Duration = Duration::from_millis(limits::FILE_CHUNK_SEND_MAX_MS);
/// Timeout for storing a chunk on a majority.
const STORE_TIMEOUT: Duration = Duration::from_millis(limits::FILE_CHUNK_STORE_MAX_MS);
/// Pause before a chunk is sent again. It doubles with each attempt, because a node whose disk is
/// full refuses a chunk only after it has received all of it.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause before a chunk is sent again.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The result of asking the other nodes for a chunk.
pub(super) enum Fetched {
    /// Its bytes.
    Chunk {
        bytes: Bytes,
        /// True if the bytes are also on this node's disk now.
        is_stored: bool,
    },
    /// All other members have responded, and none has the chunk.
    Nowhere,
    /// Some members did not respond, and the others do not have the chunk.
    Unreachable,
}

/// Returns true if the nodes contain a majority of each set of voters.
fn is_quorum(nodes: &BTreeSet<NodeId>, voter_sets: &[BTreeSet<NodeId>]) -> bool {
    let has_majority =
        |voters: &BTreeSet<NodeId>| voters.intersection(nodes).count() > voters.len() / 2;
    voter_sets.iter().all(has_majority)
}

impl FileService {
    /// Stores a user's chunk durably on this node and on a majority of the voters. Other voters may
    /// still receive it afterwards, as long as `late` has a permit.
    /// [`FileService::put_chunk`] explains `reset_at`.
    ///
    /// # Errors
    /// `CLUSTER_UNAVAILABLE` if too few voters store it in time. `DISK_FULL` if this node's disk is
    /// nearly full, and `INTERNAL_ERROR` if this node cannot store it. Those of
    /// [`super::threads::FileThreads::write`].
    pub(super) async fn store(
        &self,
        user: &str,
        chunk: Bytes,
        reset_at: LogIndex,
        voter_sets: &[BTreeSet<NodeId>],
        late: &Arc<Semaphore>,
    ) -> Result<()> {
        let raft = self.consensus.raft();
        if raft.disk().full {
            return Err(disk_full());
        }
        let own = raft.node_id();
        let mut tasks: JoinSet<Result<NodeId>> = JoinSet::new();
        let (files, bytes) = (self.clone(), chunk.clone());
        let request = PutRequest { chunk, reset_at };
        let (threads, user) = (self.threads.clone(), user.to_owned());
        tasks.spawn(async move {
            let put = move || files.put_chunk(&bytes, reset_at);
            let put = threads.write(&user, put).await?;
            put.map(|()| own).map_err(|error| not_stored(&error))
        });
        for (node, rpc) in raft.member_addresses() {
            if node != own && voter_sets.iter().any(|voters| voters.contains(&node)) {
                let (peers, request) = (raft.peers().clone(), request.clone());
                tasks.spawn(async move {
                    send(&peers, node, &rpc, &request).await;
                    Ok(node)
                });
            }
        }
        let mut stored = BTreeSet::new();
        let until = Instant::now() + STORE_TIMEOUT;
        while !(stored.contains(&own) && is_quorum(&stored, voter_sets)) {
            match tokio::time::timeout_at(until, tasks.join_next()).await {
                Ok(Some(Ok(node))) => stored.insert(node?),
                Ok(Some(Err(_))) => return Err(stopping()),
                Ok(None) | Err(_) => {
                    let message = "too few nodes could store the file; nothing was changed";
                    return Err(Error::new(ErrorCode::ClusterUnavailable, message));
                }
            };
        }
        if let Ok(permit) = Arc::clone(late).try_acquire_owned() {
            tokio::spawn(async move {
                let _permit = permit;
                let rest = async { while tasks.join_next().await.is_some() {} };
                // A node that still lacks the chunk after this time fetches it in the background.
                drop(tokio::time::timeout(STORE_TIMEOUT, rest).await);
            });
        }
        Ok(())
    }

    /// Returns the bytes of a chunk for a user, or for [`super::NODE`]. If this node does not have
    /// it, or if it is damaged here, gets it from the bucket or from another node.
    ///
    /// # Errors
    /// `CLUSTER_UNAVAILABLE` if none of them responds and has it.
    pub async fn chunk(&self, user: &str, chunk: Chunk) -> Result<Bytes> {
        let (chunks, name) = (Arc::clone(&self.settings.chunks), chunk.name);
        let problem = match self.threads.read(user, move || chunks.get(&name)).await {
            Ok(Ok(Some(chunk))) => return Ok(chunk.into()),
            Ok(Ok(None)) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            tracing::warn!(
                problem,
                "cannot read a part of a file; using another node's copy"
            );
        }
        Box::pin(self.cold_chunk(user, chunk)).await
    }

    /// Gets a chunk from another node, and stores it on this one if `keeps` is set.
    ///
    /// # Errors
    /// `CLUSTER_UNAVAILABLE` if this node is stopping.
    pub(super) async fn fetch(&self, user: &str, name: ChunkName, keeps: bool) -> Result<Fetched> {
        let raft = self.consensus.raft();
        let leader = raft.leadership().leader;
        let mut members: Vec<(NodeId, String)> = raft.member_addresses().into_iter().collect();
        members.retain(|(node, _)| *node != raft.node_id());
        // Ask the leader first, because it is the member that most likely responds.
        members.sort_by_key(|(node, _)| Some(*node) != leader);
        let mut all_answered = true;
        for (node, rpc) in members {
            let request = GetRequest {
                name: Bytes::copy_from_slice(&name),
            };
            let answer = match self.peer(node, &rpc) {
                Ok(peer) => peer.unary(GET, request, SEND_TIMEOUT).await,
                Err(status) => Err(status),
            };
            let chunk = match answer {
                Ok(GetResponse { chunk }) => chunk,
                Err(status) => {
                    tracing::debug!(node, %status, "cannot get a part of a file");
                    all_answered = false;
                    continue;
                }
            };
            if let Some(bytes) = chunk
                && has_name(bytes.clone(), name).await?
            {
                let is_stored = keeps && self.keep(user, bytes.clone()).await;
                return Ok(Fetched::Chunk { bytes, is_stored });
            }
        }
        Ok(match all_answered {
            true => Fetched::Nowhere,
            false => Fetched::Unreachable,
        })
    }

    /// Stores a chunk that another node has sent. Returns true if it is stored, and false if the
    /// disk is full or fails.
    async fn keep(&self, user: &str, chunk: Bytes) -> bool {
        if self.consensus.raft().disk().full {
            return false;
        }
        let chunks = Arc::clone(&self.settings.chunks);
        let put = self.threads.write(user, move || chunks.put(&chunk)).await;
        let problem = match put {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(
            problem,
            "cannot store a part of a file that another node has sent"
        );
        false
    }

    /// Removes the chunks of a user's upload that no log entry mentions, on all nodes that respond.
    /// The other nodes remove them later, in the background.
    pub(super) async fn discard(&self, user: &str, names: Vec<ChunkName>) {
        let chunks = Arc::clone(&self.settings.chunks);
        let request = DiscardRequest {
            names: names.iter().map(|n| Bytes::copy_from_slice(n)).collect(),
        };
        let state = self.consensus.local_view().state;
        let remove = move || {
            for name in &names {
                if let Err(error) = remove_failed(&*state, &chunks, name) {
                    tracing::warn!(%error, "cannot remove a part of a file");
                }
            }
        };
        if let Err(error) = self.threads.write(user, remove).await {
            tracing::debug!(%error, "cannot remove the parts of a file now; trying again later");
        }
        let raft = self.consensus.raft();
        let others = raft.member_addresses().into_iter();
        let others = others.filter(|(node, _)| *node != raft.node_id());
        let discards = others.map(|(node, rpc)| {
            let request = request.clone();
            async move {
                let peer = self.peer(node, &rpc)?;
                let Done {} = peer.unary(DISCARD, request, SEND_TIMEOUT).await?;
                Ok::<(), Status>(())
            }
        });
        for discarded in futures::future::join_all(discards).await {
            if let Err(status) = discarded {
                tracing::debug!(%status, "another node cannot remove the parts of a file now");
            }
        }
    }

    pub(super) fn peer(&self, node: NodeId, rpc: &str) -> Result<Peer, Status> {
        self.consensus.raft().peers().peer(node, rpc, Lane::Files)
    }
}

/// Sends a chunk to another node, and retries until that node has stored it.
async fn send(peers: &Peers, node: NodeId, rpc: &str, request: &PutRequest) {
    let mut pause = RETRY_PAUSE;
    loop {
        let answer = match peers.peer(node, rpc, Lane::Files) {
            Ok(peer) => peer.unary(PUT, request.clone(), SEND_TIMEOUT).await,
            Err(status) => Err(status),
        };
        match answer {
            Ok(Done {}) => return,
            Err(status) => tracing::debug!(node, %status, "cannot send a part of a file"),
        }
        tokio::time::sleep(pause).await;
        pause = RETRY_PAUSE_MAX.min(pause * 2);
    }
}

fn not_stored(error: &std::io::Error) -> Error {
    match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => disk_full(),
        _ => {
            tracing::warn!(%error, "cannot store a part of a file");
            let message = "this node cannot store the file, see its log; try another node";
            Error::new(ErrorCode::InternalError, message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_membership_needs_a_majority_of_both_sets() {
        let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<BTreeSet<_>>();
        let one = [set(&[1, 2, 3])];
        assert!(is_quorum(&set(&[1, 3]), &one) && !is_quorum(&set(&[1, 4]), &one));
        let joint = [set(&[1, 2, 3]), set(&[2, 3, 4, 5])];
        assert!(is_quorum(&set(&[2, 3, 4]), &joint));
        assert!(!is_quorum(&set(&[1, 2, 3]), &joint));
    }
}
