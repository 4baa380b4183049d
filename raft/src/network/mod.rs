//! Calls other nodes, as openraft requests it.
//!
//! - [`peers`] holds the connections and authenticates this node.
//! - [`addresses`] knows the current address of every node.
//! - [`failures`] remembers why nodes have not responded.
//! - [`append`] sends log entries, and [`snapshot`] sends snapshots.
//! - [`confirm`] asks voters for their votes.
//!
//! Log entries, heartbeats with votes, and snapshots use separate connections, so that small
//! messages never wait behind large ones.

pub mod peers;

mod addresses;
mod append;
mod confirm;
mod failures;
mod snapshot;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::StorageError;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RPCTypes, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use tonic::{Code, Status};
use types::ids::NodeId;

pub(crate) use self::confirm::VoterStream;
pub(crate) use self::failures::is_closed;

use self::peers::{Lane, Peer, Peers};
use self::snapshot::SendError;
use crate::events::EventCounters;
use crate::options::Retention;
use crate::rpc::{convert, messages, path};
use crate::snapshot::{Snapshot, SnapshotDir};
use crate::type_config::{Member, TypeConfig, Vote};

/// Creates connections for openraft's core.
pub(crate) struct Network {
    node_id: NodeId,
    peers: Peers,
    events: Arc<EventCounters>,
    snapshot_bytes_per_second: u64,
}

impl Network {
    pub(crate) fn new(
        node_id: NodeId,
        peers: Peers,
        events: Arc<EventCounters>,
        retention: Retention,
    ) -> Network {
        Network {
            node_id,
            peers,
            events,
            snapshot_bytes_per_second: retention.snapshot_bytes_per_second,
        }
    }

    fn connection(&self, target: NodeId, member: &Member, lane: Lane) -> Connection {
        Connection {
            node_id: self.node_id,
            target,
            rpc: member.rpc.clone(),
            lane,
            peers: self.peers.clone(),
            events: Arc::clone(&self.events),
            snapshot_bytes_per_second: self.snapshot_bytes_per_second,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> Connection {
        self.connection(target, member, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, member: &Member) -> Connection {
        self.connection(target, member, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, member: &Member) -> Connection {
        self.connection(target, member, Lane::Snapshot)
    }
}

/// A connection of the core to one node, for one kind of call.
pub(crate) struct Connection {
    node_id: NodeId,
    target: NodeId,
    /// The node's address in the membership when the connection was created.
    rpc: String,
    lane: Lane,
    peers: Peers,
    events: Arc<EventCounters>,
    snapshot_bytes_per_second: u64,
}

impl Connection {
    /// The node at its current address, on the connection for this kind of call.
    fn peer(&self) -> Result<Peer, RPCError<TypeConfig>> {
        self.peer_on(self.lane)
    }

    /// The node at its current address, on the connection for heartbeats and votes.
    fn control(&self) -> Result<Peer, RPCError<TypeConfig>> {
        self.peer_on(Lane::Control)
    }

    fn peer_on(&self, lane: Lane) -> Result<Peer, RPCError<TypeConfig>> {
        let current = self.peers.addresses().get(self.target);
        let rpc = current.as_ref().unwrap_or(&self.rpc);
        let peer = self.peers.peer(self.target, rpc, lane);
        peer.map_err(|status| unreachable(&status))
    }

    /// Converts a status into an error for the core: a timeout, or an unreachable node.
    fn error(&self, action: RPCTypes, timeout: Duration, status: &Status) -> RPCError<TypeConfig> {
        if status.code() == Code::DeadlineExceeded {
            let (id, target) = (self.node_id, self.target);
            return RPCError::Timeout(Timeout {
                action,
                id,
                target,
                timeout,
            });
        }
        unreachable(status)
    }

    /// Ends the stream of entries to a follower that lacks some which are to be purged, so that it
    /// gets a snapshot. The core purges nothing while it sends such entries, so a follower that is
    /// slower than the writes would make the log grow without a limit.
    fn unless_too_far_behind(
        &self,
        answer: AppendResult<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        match answer {
            Ok(Some(matching))
                if self.lane == Lane::Append && matching.index < self.peers.purge_target() =>
            {
                Err(Status::aborted(
                    "the follower lacks entries that are purged",
                ))
            }
            answer => Ok(answer),
        }
    }

    async fn ask_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        pre_vote: bool,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let timeout = option.soft_ttl();
        let message = convert::vote_message(request, pre_vote);
        let answer = self.control()?.unary(path::VOTE, message, timeout).await;
        answer
            .and_then(|answer: messages::VoteResponse| answer.try_into())
            .map_err(|status| self.error(RPCTypes::Vote, timeout, &status))
    }
}

fn unreachable(status: &Status) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(status))
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(&request, false, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(&request, true, option).await
    }
}

impl NetTransferLeader<TypeConfig> for Connection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let timeout = option.soft_ttl();
        let message = messages::TransferRequest::from(&request);
        let answer = self
            .control()?
            .unary(path::TRANSFER, message, timeout)
            .await;
        answer
            .map(|answer| convert::transfer_result(&request, &answer))
            .map_err(|status| self.error(RPCTypes::TransferLeader, timeout, &status))
    }
}

impl NetStreamAppend<TypeConfig> for Connection {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let peers = self.peers.clone();
            let requests = requests.inspect(move |request| {
                peers.report_committed(request.leader_commit.as_ref());
            });
            let answers = append::open(&self.peer()?, requests, option.soft_ttl()).await;
            let timeout = append::ANSWER_TIMEOUT;
            let connection = &*self;
            let answers = answers
                .map_err(|status| connection.error(RPCTypes::AppendEntries, timeout, &status))?;
            let mapped = answers.map(move |answer| {
                let answer = answer.and_then(|answer| connection.unless_too_far_behind(answer));
                answer.map_err(|status| connection.error(RPCTypes::AppendEntries, timeout, &status))
            });
            Ok(Box::pin(mapped) as BoxStream<'s, _>)
        })
    }
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = SnapshotDir;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let peer = self.peer()?;
        self.peers
            .report_committed(snapshot.meta.last_log_id.as_ref());
        let signature = snapshot.meta.signature();
        let rate = self.snapshot_bytes_per_second;
        // The transfer has no deadline, because a snapshot can have any size. It ends if it stalls.
        let answer = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = snapshot::send(&peer, vote, snapshot, rate) => answer,
        };
        let timeout = option.soft_ttl();
        match &answer {
            Ok(_) => self.events.snapshots_sent.increment(),
            Err(_) => self.events.snapshots_not_sent.increment(),
        }
        match answer {
            Ok(vote) => Ok(SnapshotResponse::new(vote)),
            Err(SendError::Status(status)) => Err(self
                .error(RPCTypes::InstallSnapshot, timeout, &status)
                .into()),
            // This error stops the node, which could not send a snapshot to any follower.
            Err(SendError::Local(error)) => {
                tracing::error!(%error, "snapshot on this node is damaged; this node has to stop");
                let source = TypeConfig::err_from_string(error.to_string());
                Err(StorageError::read_snapshot(Some(signature), source).into())
            }
        }
    }
}
