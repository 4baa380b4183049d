//! The running parts of a node: openraft's core and the tasks around it, connected to each other.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::ConfigError;
use openraft::errors::{Fatal as CoreFatal, RaftError};
use storage::keys::catalog;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use types::command::Envelope;
use types::ids::{LogIndex, NodeId};

use crate::archive::ArchiverNeeds;
use crate::batcher::Batcher;
use crate::clock::Clock;
use crate::clock_check::ClockCheck;
use crate::compaction::MemberNeeds;
use crate::confirmation::OwnVote;
use crate::consensus::{Core, committed_index, read_metrics};
use crate::data_dir;
use crate::engines::Engines;
use crate::error::{Fatal, ProposeError, StartError, Stopped};
use crate::events::EventCounters;
use crate::growth::grows;
use crate::leadership::{self, Leadership};
use crate::limits::APPLY_LAG_MAX_ENTRIES;
use crate::log_store::{LogHandle, LogStore};
use crate::members::Members;
use crate::membership::MembershipChanges;
use crate::monitor::{Findings, Monitor};
use crate::network::Network;
use crate::network::peers::Peers;
use crate::options::{Options, Retention, Secret};
use crate::own_status::OwnStatus;
use crate::read_index::{NoLeader, ReadIndex};
use crate::rpc::auth::Identity;
use crate::state_machine::{StateHandle, StateMachine, StateStore};
use crate::transfer::LeaderTransfers;
use crate::type_config::TypeConfig;
use crate::{compaction, lowest_version, reclaim};

/// This node's replica of the log and the state, with everything that keeps it up to date.
pub(crate) struct Replica {
    pub node_id: NodeId,
    pub cluster_id: String,
    pub secret: Secret,
    pub retention: Retention,
    pub core: Core,
    pub store: Arc<StateStore>,
    pub machine: StateHandle,
    pub log: LogHandle,
    pub clock: Arc<Clock>,
    pub peers: Peers,
    pub batcher: Batcher,
    pub reads: ReadIndex,
    pub members: Members,
    pub transfers: Arc<LeaderTransfers>,
    pub changes: Arc<MembershipChanges>,
    pub own: Arc<OwnStatus>,
    pub archiver: Arc<ArchiverNeeds>,
    pub findings: Arc<Findings>,
    pub events: Arc<EventCounters>,
    /// Index of the last entry that was applied.
    pub applied: watch::Receiver<LogIndex>,
    pub leadership: watch::Receiver<Leadership>,
    /// Index of the last entry that the log held when the node started; none for an empty log.
    pub last_at_start: Option<LogIndex>,
    /// Turns true when the cluster has removed this node.
    pub removed: watch::Sender<bool>,
    /// Wakes the task that asks the cluster whether this node is still a member.
    pub check_membership: Notify,
    /// The failure of an engine outside of the core.
    failure: watch::Sender<Option<Fatal>>,
    /// Tasks that use parts of this replica until the core ends.
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Replica {
    /// Opens the log and the state, and starts all tasks on the current runtime.
    pub(crate) async fn start(options: Options) -> Result<Replica, StartError> {
        let (config, identity) = (options.config()?, identity(&options));
        let Options {
            node_id,
            cluster_id,
            data_dir,
            member,
            secret,
            timing,
            retention,
            disk,
            certificates,
            files_complete_at,
            report,
            engines,
            clock,
            runtime,
        } = options;
        let (log_store, store) = open_data(data_dir, engines).await?;
        let (log, clock) = (log_store.handle(), Arc::new(Clock::new(clock)));
        let state_machine = start_apply(&store, &log)?;
        let (machine, last_at_start) = (state_machine.handle(), log.last().map(|id| id.index));

        let peers = Peers::new(identity, runtime);
        let (events, findings) = (Arc::<EventCounters>::default(), Arc::<Findings>::default());
        let network = Network::new(node_id, peers.clone(), events.clone(), retention);
        let core = Core::new(node_id, Arc::new(config), network, log_store, state_machine);
        let core = core.await.map_err(|error| start_error(error, &machine))?;

        let (leadership, leadership_task) =
            leadership::follow(&core, &peers, &store, &clock, &events);
        let batcher = Batcher::start(node_id, &core, &clock, &leadership, &store);
        let own_vote = OwnVote::new(node_id, &core, &store, &log, &peers);
        let (reads, reads_task) = ReadIndex::start(own_vote, leadership.clone());
        let members = Members::new(core.clone(), 2 * timing.election_max);
        let transfers = LeaderTransfers::new(members.clone(), batcher.clone(), peers.clone());
        let transfers = Arc::new(transfers);
        let own = Arc::new(OwnStatus {
            core: core.clone(),
            store: store.clone(),
            member,
            members: members.clone(),
            peers: peers.clone(),
            disk: disk.clone(),
            log: log.clone(),
            certificates,
            files_complete_at,
            report,
            files_wanted: Notify::new(),
            clock: clock.clone(),
            transfers: transfers.clone(),
        });
        let (failure, reclaim_task) = reclaim::start(&core, &log, &store, &disk);
        let archiver = Arc::new(ArchiverNeeds::new(store.clone(), clock.clone()));
        let needs = (archiver.clone(), MemberNeeds::new(&members, &peers));
        let compaction = compaction::run(core.clone(), log.clone(), disk, needs, retention);
        let changes = Arc::new(MembershipChanges::new(own.clone(), peers.clone()));
        let monitor = Monitor::new(&own, &peers, &batcher, &changes, &findings);
        let tasks = vec![
            leadership_task,
            reads_task,
            tokio::spawn(lowest_version::raise(batcher.clone(), leadership.clone())),
            tokio::spawn(ClockCheck::new(&own, &peers).run()),
            tokio::spawn(maintain_membership(changes.clone())),
            tokio::spawn(compaction),
            tokio::spawn(compaction::discard_leftovers(log.clone(), store.clone())),
            reclaim_task,
            tokio::spawn(monitor.run(leadership.clone())),
        ];
        Ok(Replica {
            node_id,
            applied: store.applied_index(),
            cluster_id,
            secret,
            retention,
            core,
            store,
            machine,
            log,
            clock,
            peers,
            batcher,
            reads,
            members,
            transfers,
            changes,
            own,
            archiver,
            findings,
            events,
            leadership,
            last_at_start,
            removed: watch::Sender::new(false),
            check_membership: Notify::new(),
            failure,
            tasks: Mutex::new(tasks),
        })
    }

    /// Refuses an envelope while apply is too far behind, or if it grows the state while too many
    /// disks are full.
    pub(crate) fn check_capacity(&self, envelope: &Envelope) -> Result<(), ProposeError> {
        let committed = read_metrics(&self.core, committed_index);
        if committed.saturating_sub(self.applied()) > APPLY_LAG_MAX_ENTRIES {
            return Err(ProposeError::Overloaded);
        }
        if self.findings.growth_refused() && grows(envelope) {
            return Err(ProposeError::DiskFull);
        }
        Ok(())
    }

    /// Returns a read index if this node leads.
    pub(crate) async fn read_index_as_leader(&self) -> Result<LogIndex, NoLeader> {
        if !self.leadership.borrow().is_leader {
            return Err(NoLeader);
        }
        self.reads.next_round().await.unwrap_or(Err(NoLeader))
    }

    /// Index of the last entry that this node has applied.
    pub(crate) fn applied(&self) -> LogIndex {
        *self.applied.borrow()
    }

    /// Waits until this node has applied the entry `index`, because a client needs it.
    pub(crate) async fn wait_applied(&self, index: LogIndex) -> Result<(), Stopped> {
        if self.applied() < index {
            self.store.record_wait();
        }
        self.reached(index).await
    }

    /// Like [`Replica::wait_applied`], for a regular check. The leader can still report commits
    /// late.
    pub(crate) async fn reached(&self, index: LogIndex) -> Result<(), Stopped> {
        let mut applied = self.applied.clone();
        let mut removed = self.removed.subscribe();
        let reached = applied.wait_for(|applied| *applied >= index);
        tokio::select! {
            biased;
            reached = reached => reached.map(drop).map_err(|_| Stopped),
            () = self.ended() => Err(Stopped),
            // A removed node receives no more entries.
            _removed = removed.wait_for(|removed| *removed) => Err(Stopped),
        }
    }

    /// Waits until the core has ended, which is when it drops the log. Many tasks can wait here,
    /// because only the end wakes them. The core's metrics would wake them several times for every
    /// entry.
    ///
    /// This needs no thread of the consensus runtime. The core blocks one of them at its end, while
    /// it waits for the log's writer, which may hang on a stalled disk.
    pub(crate) async fn ended(&self) {
        self.log.dropped().await;
    }

    /// Returns true if this node id was ever assigned in this cluster.
    pub(crate) fn is_registered(&self, node_id: NodeId) -> bool {
        // If the state cannot be read, the next write stops the node. Until then, the id counts as
        // unregistered.
        let (_, state) = self.store.snapshot();
        matches!(state.get(&catalog::node(node_id)), Ok(Some(_)))
    }

    /// Waits until the core has ended or an engine has failed, and returns the reason.
    pub(crate) async fn fatal(&self) -> Fatal {
        let mut failure = self.failure.subscribe();
        let failed = async { failure.wait_for(Option::is_some).await.ok()?.clone() };
        tokio::select! {
            biased;
            () = self.ended() => {}
            Some(fatal) = failed => return fatal,
        }
        if let Some(poisoned) = self.machine.poisoned() {
            return poisoned;
        }
        match read_metrics(&self.core, |metrics| metrics.running_state.clone().err()) {
            // The core reports no cause if it finds the state machine gone before it reads the
            // error.
            Some(CoreFatal::Stopped) => self.machine.failure().unwrap_or(Fatal::Stopped),
            Some(fatal) => with_log_failure(Fatal::from(&fatal), self.log.failure()),
            None => Fatal::Core("its metrics channel closed".into()),
        }
    }

    /// Transfers the leadership if possible, ends the core and all tasks, and flushes the state.
    pub(crate) async fn shutdown(&self) {
        if self.leadership.borrow().is_leader
            && let Some(successor) = self.transfers.successor().await
            && let Err(error) = self.transfers.transfer(successor).await
        {
            tracing::warn!(successor, %error, "leadership transfer failed");
        }
        if let Err(error) = self.core.shutdown().await {
            tracing::error!(%error, "consensus core failed during shutdown");
        }
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        for task in tasks {
            task.abort();
            // Wait until the task has released its parts of the node; its result does not matter.
            drop(task.await);
        }
        // Flush the state, so that the next start does not have to apply entries again.
        let store = self.store.clone();
        match tokio::task::spawn_blocking(move || store.flush()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "state not flushed"),
            Err(error) => tracing::error!(%error, "flush of the state panicked"),
        }
    }
}

fn identity(options: &Options) -> Identity {
    Identity {
        cluster_id: options.cluster_id.clone(),
        node_id: options.node_id,
        secret: options.secret.clone(),
    }
}

/// Opens the log and the state on a thread that may block.
async fn open_data(
    data_dir: PathBuf,
    engines: Engines,
) -> Result<(LogStore, Arc<StateStore>), StartError> {
    tokio::task::spawn_blocking(move || data_dir::open(&data_dir, engines))
        .await
        .map_err(|error| Fatal::Core(error.to_string()))?
}

fn start_apply(store: &Arc<StateStore>, log: &LogHandle) -> Result<StateMachine, Fatal> {
    StateMachine::start(store.clone(), log.durable_end())
        .map_err(|error| Fatal::Core(error.to_string()))
}

async fn maintain_membership(changes: Arc<MembershipChanges>) {
    // `maintain` returns only when the core has ended. The core itself reports the reason.
    let Err(Stopped) = changes.maintain().await;
}

fn start_error(error: RaftError<TypeConfig, ConfigError>, machine: &StateHandle) -> StartError {
    match error {
        RaftError::APIError(invalid) => StartError::Options(invalid.to_string()),
        RaftError::Fatal(fatal) => machine.poisoned().unwrap_or(Fatal::from(&fatal)).into(),
    }
}

impl From<&CoreFatal<TypeConfig>> for Fatal {
    fn from(fatal: &CoreFatal<TypeConfig>) -> Fatal {
        match fatal {
            CoreFatal::Stopped => Fatal::Stopped,
            CoreFatal::StorageError(error) => Fatal::Storage(error.to_string()),
            CoreFatal::Panicked => Fatal::Core("it panicked".into()),
        }
    }
}

/// Adds the log's own failure to a storage error. The part that first met a failed log often knows
/// only that the log has stopped.
fn with_log_failure(fatal: Fatal, log_failure: Option<&str>) -> Fatal {
    match (fatal, log_failure) {
        (Fatal::Storage(error), Some(cause)) if !error.contains(cause) => {
            Fatal::Storage(format!("{cause}; {error}"))
        }
        (fatal, _) => fatal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storage_error_names_the_failure_of_the_log() {
        let error = |what: &str| Fatal::Storage(what.into());
        let cause = Some("write failed: no such disk");
        let stopped = error("the log has stopped before entry 7 was durable");
        let explained = with_log_failure(stopped, cause);
        assert!(
            explained.to_string().contains("no such disk"),
            "{explained}"
        );
        let complete = error("the log store has failed: write failed: no such disk");
        assert_eq!(with_log_failure(complete.clone(), cause), complete);
        assert_eq!(with_log_failure(Fatal::Stopped, cause), Fatal::Stopped);
        assert_eq!(with_log_failure(error("a block"), None), error("a block"));
    }
}
