//! [`Raft`], through which the rest of the node uses this crate. Each method is short: the work is
//! done by the parts of the [`Replica`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use openraft::errors::{InitializeError as CoreInitializeError, RaftError};
use tokio::sync::watch;
use types::command::{Claim, Envelope};
use types::erased::Erased;
use types::ids::{LogIndex, NodeId, TopicId};

use crate::add::{self, AddMember};
use crate::announce::{self, Removed};
use crate::archive::{self, ArchivedEntry};
use crate::batcher::{Proposed, WaitingClaim};
use crate::clock::Stamps;
use crate::compaction;
use crate::consensus::{Metrics, wait_for};
use crate::disk::Disk;
use crate::error::{
    Fatal, InitializeError, MembershipError, ProposeError, ReadIndexError, StartError, Stopped,
};
use crate::leadership::{self, Leadership};
use crate::log_store::LogHandle;
use crate::network::peers::Peers;
use crate::observe::{self, Observed, StorageObserved};
use crate::options::Options;
use crate::removal;
use crate::replica::Replica;
use crate::rpc::messages::StatusRequest;
use crate::state_machine::RequestId;
use crate::status::{self, Status};
use crate::tls::Certificates;
use crate::transfer::TransferDelay;

/// A handle of this node's replica. Cheap to clone.
#[derive(Clone)]
pub struct Raft {
    replica: Erased<Arc<Replica>>,
}

/// The state of this node as of one log entry.
#[derive(Clone)]
pub struct StateView {
    /// Index of the last entry that the state includes.
    pub applied: LogIndex,
    /// The state.
    pub state: Arc<dyn storage::Snapshot>,
}

/// Starting and stopping.
impl Raft {
    /// Opens the log and the state, and takes part in the cluster from then on. All tasks run on
    /// [`Options::runtime`].
    pub fn start(options: Options) -> BoxFuture<'static, Result<Raft, StartError>> {
        // The caller's crate would compile an `async fn`, and with it all of openraft. In
        // development only this crate is optimised.
        Box::pin(async move {
            let runtime = options.runtime.clone();
            let started = runtime.spawn(Replica::start(options)).await;
            let replica =
                started.unwrap_or_else(|error| Err(Fatal::Core(error.to_string()).into()))?;
            Ok(Raft {
                replica: Erased::new(Arc::new(replica)),
            })
        })
    }

    /// Creates a new cluster with this node as its only voter. The caller has to propose the first
    /// envelope once the node is [ready to plan](Leadership::ready_to_plan).
    pub async fn initialize(&self) -> Result<(), InitializeError> {
        let own = self.replica.own.member.clone();
        let members = BTreeMap::from([(self.replica.node_id, own)]);
        let initialized = self.replica.core.initialize(members).await;
        initialized.map_err(|error| match error {
            RaftError::APIError(CoreInitializeError::NotAllowed(_)) => {
                InitializeError::AlreadyInitialized
            }
            RaftError::APIError(
                CoreInitializeError::NotInMembers(_) | CoreInitializeError::InvalidMembership(_),
            )
            | RaftError::Fatal(_) => Stopped.into(),
        })
    }

    /// Waits until this node has applied all committed entries that its log held when it started.
    /// Until then its state may be older than before the restart, so the node must not serve any
    /// reads, not even local ones. This needs a leader. A node with an empty log waits for its
    /// first entry.
    pub async fn recovered(&self) -> Result<(), Stopped> {
        let last_at_start = self.replica.last_at_start;
        let target_committed = |metrics: &Metrics| {
            // A new leader may have truncated the log, so its current end counts too.
            let target = last_at_start.min(metrics.last_log_index).max(Some(0));
            let committed = metrics.cluster_committed.map(|log_id| log_id.index);
            committed.filter(|_| committed >= target)
        };
        let committed = wait_for(&self.replica.core, target_committed).await?;
        self.wait_applied(committed).await
    }

    /// Waits until this node's consensus has ended, and returns the reason. Unless the reason is
    /// [`Raft::shutdown`], the process must exit with an error.
    pub async fn fatal(&self) -> Fatal {
        self.replica.fatal().await
    }

    /// Transfers the leadership if possible, and stops this node's replica. All handles return
    /// [`Stopped`] afterwards. The log and the state are closed when the last handle is dropped.
    /// Dropping handles without a shutdown stops nothing.
    pub async fn shutdown(&self) {
        self.replica.shutdown().await;
    }
}

/// Writes.
impl Raft {
    /// Replicates an envelope that was planned in the term `envelope.term`, and waits until this
    /// node has applied it. Leader only. If the future is dropped, the envelope may still be
    /// applied.
    pub async fn propose(&self, envelope: Envelope) -> Result<Proposed, ProposeError> {
        self.replica.check_capacity(&envelope)?;
        self.replica.batcher.propose(envelope).await
    }

    /// Like [`Raft::propose`], but returns an error at `deadline`: [`ProposeError::Withdrawn`] if
    /// the envelope was not proposed and never will be, [`ProposeError::TimedOut`] if it may still
    /// be applied.
    pub async fn propose_before(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> Result<Proposed, ProposeError> {
        self.replica.check_capacity(&envelope)?;
        let batcher = &self.replica.batcher;
        batcher.propose_before(envelope, deadline.into()).await
    }

    /// Like [`Raft::propose`], but returns [`ProposeError::Withdrawn`] if the envelope was not
    /// proposed before `deadline`. In that case it never takes effect.
    pub async fn propose_or_withdraw(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> Result<Proposed, ProposeError> {
        self.replica.check_capacity(&envelope)?;
        let batcher = &self.replica.batcher;
        batcher.propose_or_withdraw(envelope, deadline.into()).await
    }

    /// Lets `envelope`, whose only command is `claim`, wait for an entry of its term that appends a
    /// message for it. Claims with an earlier `since` go first. Also returns the future outcome,
    /// which is [`ProposeError::Withdrawn`] if the claim is never proposed.
    pub fn wait_to_claim(
        &self,
        claim: &Claim,
        envelope: Envelope,
        since: Instant,
    ) -> (
        WaitingClaim,
        impl Future<Output = Result<Proposed, ProposeError>> + use<>,
    ) {
        self.replica.batcher.wait_to_claim(claim, envelope, since)
    }

    /// Returns whether this request was applied in an entry after `after`. None if this node cannot
    /// tell. On a leader that is [ready to plan](Leadership::ready_to_plan), a request of an
    /// earlier term that was not applied never will be.
    pub fn was_applied(&self, request: &RequestId, after: LogIndex) -> Option<bool> {
        self.replica.store.recent().contains(request, after)
    }

    /// The time stamps that an entry would get now. On a node that does not lead, the lease time is
    /// that of the last applied entry.
    pub fn now(&self) -> Stamps {
        self.replica.clock.now(self.last_stamps())
    }

    /// The current lease time, which also advances between the entries on a follower.
    pub fn lease_time(&self) -> types::ids::LeaseTimeMs {
        let last = leadership::last_stamped(&self.replica.store);
        self.replica.clock.lease_time(last)
    }

    /// The time stamps of the last entry that this node has applied.
    pub fn last_stamps(&self) -> Stamps {
        leadership::last_stamped(&self.replica.store).stamps
    }

    /// Time since the last jump of the wall time. None if there was none since the start. The wall
    /// time jumps if the clocks of most voters jump. Retention pauses after a jump.
    pub fn since_wall_jump(&self) -> Option<Duration> {
        self.replica.clock.since_wall_jump()
    }

    /// Returns true if this leader refuses envelopes that make the state larger, because too many
    /// disks are full.
    pub fn growth_refused(&self) -> bool {
        self.replica.findings.growth_refused()
    }

    /// Returns the smallest free disk space among the voters that answer, in bytes. It is valid
    /// while [`Raft::growth_refused`] is true.
    pub fn least_free_bytes(&self) -> u64 {
        self.replica.findings.least_free_bytes()
    }
}

/// Reads.
impl Raft {
    /// Returns the index up to which this node must have applied the log for a linearizable read
    /// that starts now. A quorum confirms the leader each time; concurrent calls share one round of
    /// requests. Waits for a leader for at most `timeout`.
    pub async fn read_index(&self, timeout: Duration) -> Result<LogIndex, ReadIndexError> {
        match self.replica.reads.get(timeout).await {
            Err(ReadIndexError::TimedOut)
                if self.leadership().is_leader && !self.quorum_answers() =>
            {
                Err(ReadIndexError::Unavailable)
            }
            result => result,
        }
    }

    /// Waits until this node has applied the entry `index`.
    pub async fn wait_applied(&self, index: LogIndex) -> Result<(), Stopped> {
        self.replica.wait_applied(index).await
    }

    /// Returns true if this node gets a read index and applies everything up to it within
    /// `timeout`. Use this for regular checks: after a read that had to wait, the leader reports
    /// commits to this node in messages of their own for a while.
    pub async fn keeps_up(&self, timeout: Duration) -> bool {
        let check = async {
            let index = self.read_index(timeout).await.ok()?;
            self.replica.reached(index).await.ok()
        };
        let checked = tokio::time::timeout(timeout, check).await;
        matches!(checked, Ok(Some(())))
    }

    /// Index of the last entry that this node has applied.
    pub fn applied(&self) -> LogIndex {
        self.replica.applied()
    }

    /// A channel that follows [`Raft::applied`].
    pub fn applied_watch(&self) -> watch::Receiver<LogIndex> {
        self.replica.applied.clone()
    }

    /// A channel that receives the index of each applied entry that matters to consumers of the
    /// topic: it appended a message, or changed or dropped the topic. With a group, also of entries
    /// after which some of the group's messages can be delivered again.
    pub fn topic_watch(&self, topic: TopicId, group: Option<&str>) -> watch::Receiver<LogIndex> {
        self.replica.store.topics().subscribe(topic, group)
    }

    /// Watches keys that subscribers of rows depend on: those of the kinds `LastChange`, `Table`
    /// and `User`, and the prefix of all grants.
    pub fn key_watch(&self, keys: Vec<storage::Key>) -> crate::state_machine::KeyWatch {
        self.replica.store.keys().watch(keys)
    }

    /// The current state of this node.
    pub fn snapshot(&self) -> StateView {
        let (applied, state) = self.replica.store.snapshot();
        #[cfg(feature = "planted")]
        let state = crate::planted::with_uncommitted(&self.replica.log, applied, state);
        StateView { applied, state }
    }

    /// Returns the first committed log entries after index `after`, up to index `upto`, which this
    /// node must have applied. Returns nothing if this node has purged the first of these entries.
    /// Blocks on the disk.
    pub fn archived_entries(
        &self,
        after: LogIndex,
        upto: LogIndex,
    ) -> storage::Result<Vec<ArchivedEntry>> {
        archive::read(&self.replica.log, after, upto)
    }

    /// Keeps the log entries after this index for a while, because an archiver still needs them.
    pub fn keep_log_after(&self, index: LogIndex) {
        self.replica.archiver.request(index);
    }

    /// Returns the last log entry that is known to be archived, or none if no archiver is active.
    pub fn archived(&self) -> Option<LogIndex> {
        self.replica.archiver.archived()
    }
}

/// The cluster and its members.
impl Raft {
    /// This node's id.
    pub fn node_id(&self) -> NodeId {
        self.replica.node_id
    }

    /// The name of this node's cluster.
    pub fn cluster_id(&self) -> &str {
        &self.replica.cluster_id
    }

    /// The newest apply version that all members support, as far as this node knows.
    pub fn common_apply_version(&self) -> Option<u32> {
        crate::consensus::common_apply_version(&self.replica.core)
    }

    /// Returns true if all members support the feature.
    pub fn supports(&self, feature: types::Feature) -> bool {
        self.common_apply_version()
            .is_some_and(|common| feature.is_in(common))
    }

    /// The current leader as this node knows it.
    pub fn leadership(&self) -> Leadership {
        self.replica.leadership.borrow().clone()
    }

    /// A channel that follows [`Raft::leadership`].
    pub fn leadership_watch(&self) -> watch::Receiver<Leadership> {
        self.replica.leadership.clone()
    }

    /// Waits until the leader needs this node to have all files.
    pub async fn files_wanted(&self) {
        self.replica.own.files_wanted.notified().await;
    }

    /// Returns true if this node leads and a quorum has answered it recently.
    pub fn quorum_answers(&self) -> bool {
        self.replica.members.has_quorum()
    }

    /// The status of the cluster. Works on any node, asks every member, and takes at most about a
    /// second.
    pub async fn status(&self) -> Status {
        let Replica {
            core,
            peers,
            cluster_id,
            clock,
            own,
            ..
        } = &**self.replica;
        let own = own.read(StatusRequest::default());
        status::collect(core, peers, cluster_id, own, || clock.wall()).await
    }

    /// Makes the node at an address a member, or changes the member there, and returns its id.
    /// Leader only. Changes nothing if the member is already as requested.
    pub async fn add_member(&self, request: AddMember) -> Result<NodeId, MembershipError> {
        add::add_member(&self.replica, request).await
    }

    /// Makes a learner that has caught up a voter. Leader only. Changes nothing if the node already
    /// is a voter.
    pub async fn promote(&self, node_id: NodeId) -> Result<(), MembershipError> {
        self.replica.changes.promote(node_id).await
    }

    /// Removes a node from the cluster for good. Leader only. Changes nothing if it was removed
    /// before.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if the remaining voters would have no quorum.
    /// [`MembershipError::NotLeader`] if the node is this one: it has transferred its leadership,
    /// and the new leader has to be asked.
    pub async fn remove(&self, node_id: NodeId) -> Result<(), MembershipError> {
        self.retry_removal(node_id, None).await
    }

    /// Same as [`Raft::remove`], after [`MembershipError::FilesAtRisk`] with this `files_at`. The
    /// other voters need no newer files, so they can catch up while clients write.
    pub async fn retry_removal(
        &self,
        node_id: NodeId,
        files_at: Option<LogIndex>,
    ) -> Result<(), MembershipError> {
        removal::remove(&self.replica, node_id, files_at).await
    }

    /// Transfers the leadership to a voter. Leader only. Writes pause for at most about a second in
    /// each step of the transfer.
    pub async fn transfer_leader(&self, node_id: NodeId) -> Result<(), MembershipError> {
        self.replica.transfers.transfer(node_id).await
    }

    /// Waits until no transfer of the leadership is running. The next planned one waits for the
    /// returned value to be dropped, for at most [`crate::limits::TRANSFER_DELAY_MAX_MS`].
    pub async fn delay_transfers(&self) -> TransferDelay {
        let delay = self.replica.transfers.delays().take().await;
        // A transfer ends when the metrics show the successor. `leadership` follows them later, and
        // until then the caller would begin its work in the term that is over.
        let core = self.replica.transfers.members().core();
        let term = crate::consensus::read_metrics(core, |metrics| metrics.current_term);
        // The wait fails only if the node stops.
        drop(
            self.leadership_watch()
                .wait_for(|now| now.term >= term)
                .await,
        );
        delay
    }

    /// Stops this node from leading until it is restarted: it transfers its leadership now and
    /// whenever it is elected again. It continues to vote and to serve clients.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if this node is the only voter, or if all others drain too.
    pub async fn drain(&self) -> Result<(), MembershipError> {
        self.replica.transfers.drain().await
    }

    /// Returns true once [`Raft::drain`] was called.
    pub fn is_draining(&self) -> bool {
        self.replica.transfers.is_draining()
    }

    /// RPC address of a member, `host:port`. None if there is no such member.
    pub fn member_rpc(&self, node_id: NodeId) -> Option<String> {
        self.replica.members.get(node_id).map(|member| member.rpc)
    }

    /// Same as [`Raft::member_addresses`], but also complete right after the start.
    pub async fn stored_addresses(&self) -> Result<BTreeMap<NodeId, String>, Stopped> {
        let addresses = self.replica.core.with_raft_state(|state| {
            let members = state.membership_state.effective().membership().nodes();
            members.map(|(id, of)| (*id, of.rpc.clone())).collect()
        });
        addresses.await.map_err(|_| Stopped)
    }

    /// Ids and RPC addresses (`host:port`) of all members, voters and learners.
    pub fn member_addresses(&self) -> BTreeMap<NodeId, String> {
        let members = self.replica.members.all().into_iter();
        members.map(|(id, member)| (id, member.rpc)).collect()
    }

    /// The sets of voters. A quorum is a majority of each set. There are two sets while the voters
    /// change, and otherwise one.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        self.replica.members.voter_sets()
    }

    /// Announces this node's addresses and build to the cluster, and then asks regularly whether
    /// the node is still a member. Returns when it was removed. `seeds` are additional RPC
    /// addresses to try, since all members may have moved.
    pub async fn stay_member(&self, seeds: &[String]) -> Result<Removed, Stopped> {
        announce::stay_member(&self.replica, seeds).await
    }

    /// Connections to the other nodes. The rest of the node uses them too, for example to forward
    /// requests.
    pub fn peers(&self) -> &Peers {
        &self.replica.peers
    }
}

/// Snapshots, digests and metrics.
impl Raft {
    /// Takes a snapshot of the current state, so that older log entries can be purged. Returns the
    /// index of the last entry in it.
    pub async fn take_snapshot(&self) -> Result<LogIndex, Stopped> {
        compaction::take_snapshot(&self.replica.core, self.applied()).await
    }

    /// Returns a number that grows while this node makes progress with taking a snapshot.
    pub fn snapshot_steps(&self) -> u64 {
        self.replica().store.snapshots().build_steps()
    }

    /// Requests a snapshot and returns at once. Has no effect while one is being built.
    pub async fn trigger_snapshot(&self) -> Result<(), Stopped> {
        compaction::trigger_snapshot(&self.replica.core).await
    }

    /// Returns true if log entries could be purged after a snapshot of the current state.
    pub fn snapshot_frees_log(&self) -> bool {
        let Replica {
            core,
            log,
            retention,
            ..
        } = &**self.replica;
        compaction::snapshot_allows_purge(core, log, *retention)
    }

    /// Index of the last applied entry, and the digest of the state after it. The digest is a hash
    /// chain over all applied changes, so it is the same on all nodes.
    pub fn digest(&self) -> (LogIndex, u64) {
        let applied = self.replica.store.applied();
        (applied.index(), applied.digest)
    }

    /// The digest of the state after the entry `index`. Known for the last applied entry, and for
    /// recent multiples of [`crate::limits::DIGEST_MARK_ENTRIES`] that were applied since the
    /// start.
    pub fn digest_at(&self, index: LogIndex) -> Option<u64> {
        self.replica.store.digest_at(index)
    }

    /// Number of members whose state differed when this leader compared digests last, and the entry
    /// at which it compared them; 0 if it never did.
    pub fn differing_members(&self) -> (u64, LogIndex) {
        let findings = &self.replica.findings;
        (findings.differing_members(), findings.compared_at())
    }

    /// Free space on this node's disk.
    pub fn disk(&self) -> Disk {
        *self.replica.own.disk.borrow()
    }

    /// The certificates that this node presents.
    pub fn certificates(&self) -> Certificates {
        self.replica.own.certificates.borrow().clone()
    }

    /// This node's consensus metrics. Returns almost at once.
    pub fn observe(&self) -> Observed {
        let mut seen = observe::observe(&self.replica);
        seen.is_leader &= self.quorum_answers();
        seen
    }

    /// Memory and files of the storage engines.
    ///
    /// # Errors
    /// [`storage::Error`] if an engine cannot report its memory. Its data is not affected.
    pub fn observe_storage(&self) -> storage::Result<StorageObserved> {
        observe::observe_storage(&self.replica)
    }

    /// This node's log, for its counters.
    pub fn log(&self) -> &LogHandle {
        &self.replica.log
    }

    /// The replica behind this handle, for the RPC service and for tests.
    pub(crate) fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }
}
