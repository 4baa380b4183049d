//! The options of a node's replica, and the configuration of openraft.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::{SnapshotPolicy, StepDownPolicy};
use tokio::sync::watch;
use types::ids::{LogIndex, NodeId};

use crate::clock::{SystemTimeSource, TimeSource};
use crate::disk::Disk;
use crate::engines::Engines;
use crate::error::StartError;
use crate::limits;
use crate::report::Report;
use crate::tls::{Certificates, SharedTls, Tls};
use crate::type_config::Member;

/// The options of [`crate::Raft::start`].
pub struct Options {
    /// This node's id, which no other node ever gets.
    pub node_id: NodeId,
    /// The name of the node's cluster. Every call between nodes carries it.
    pub cluster_id: String,
    /// The directory that holds the log, the state and the snapshots.
    pub data_dir: PathBuf,
    /// The node's addresses and build.
    pub member: Member,
    /// The cluster's secret; see [`crate::rpc::auth`].
    pub secret: Secret,
    /// Timing of heartbeats and elections.
    pub timing: Timing,
    /// Limits for taking snapshots and purging the log.
    pub retention: Retention,
    /// The storage engines of the log and the state.
    pub engines: Engines,
    /// The clocks from which log entries get their time stamps.
    pub clock: Box<dyn TimeSource>,
    /// Free disk space. The node updates it regularly.
    pub disk: watch::Receiver<Disk>,
    /// The node's certificates. The node updates them when they are replaced.
    pub certificates: watch::Receiver<Certificates>,
    /// Index of the last entry at which the node had all files that its state mentions. A learner
    /// that lacks some does not become a voter. None if the node stores no files.
    pub files_complete_at: Option<watch::Receiver<LogIndex>>,
    /// The node's report for operators. The node updates it.
    pub report: watch::Receiver<Report>,
    /// The runtime for consensus and replication. One thread is enough, and nothing else should run
    /// on it.
    pub runtime: tokio::runtime::Handle,
}

impl Options {
    /// Options with the system's clocks, default timing and retention, an unmeasured disk, no
    /// certificates and no files.
    pub fn new(
        node_id: NodeId,
        cluster_id: impl Into<String>,
        data_dir: impl Into<PathBuf>,
        member: Member,
        secret: Secret,
        runtime: tokio::runtime::Handle,
    ) -> Options {
        Options {
            node_id,
            cluster_id: cluster_id.into(),
            data_dir: data_dir.into(),
            member,
            secret,
            timing: Timing::default(),
            retention: Retention::default(),
            engines: Engines::default(),
            clock: Box::new(SystemTimeSource::default()),
            disk: watch::channel(Disk::UNKNOWN).1,
            certificates: watch::channel(Certificates::default()).1,
            files_complete_at: None,
            report: watch::channel(Report::default()).1,
            runtime,
        }
    }

    /// The configuration of openraft for these options.
    pub(crate) fn config(&self) -> Result<openraft::Config, StartError> {
        if self.node_id == 0 || self.cluster_id.is_empty() {
            return Err(StartError::Options(
                "the node's id and its cluster must be set".into(),
            ));
        }
        config(&self.cluster_id, self.timing)
    }
}

/// The credentials of a cluster's nodes: a shared secret and, with mutual TLS, certificates. If no
/// secret is configured, it is empty and proves nothing, but the names of clusters and the ids of
/// nodes are still checked.
#[derive(Clone, Default)]
pub struct Secret {
    shared: String,
    tls: Option<SharedTls>,
}

impl Secret {
    /// Creates the credentials from the configured secret, without TLS.
    pub fn new(secret: impl Into<String>) -> Secret {
        Secret {
            shared: secret.into(),
            tls: None,
        }
    }

    /// Adds the certificates for mutual TLS, if any.
    #[must_use]
    pub fn with_tls(self, tls: Option<SharedTls>) -> Secret {
        Secret { tls, ..self }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.shared.as_bytes()
    }

    /// The current certificates for mutual TLS, if any.
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.tls.as_ref().map(SharedTls::current)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.shared.is_empty() {
            "Secret(none)"
        } else {
            "Secret(…)"
        })
    }
}

/// The timing of heartbeats and elections. When the leader fails, a follower first waits until the
/// leader's lease has expired, which takes `election_max`, and then for its own timeout, which is
/// between `election_min` and `election_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// Shortest election timeout.
    pub election_min: Duration,
    /// Longest election timeout, and the length of a leader's lease.
    pub election_max: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(600),
            election_max: Duration::from_millis(1_000),
        }
    }
}

/// Limits for taking and sending snapshots, and for purging the log. Some entries of a snapshot
/// always stay in the log, and more while a member needs them. A member that lacks purged entries
/// gets the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Growth of the log after which a new snapshot is taken, in bytes.
    pub snapshot_log_bytes: u64,
    /// Maximum number of entries of a snapshot that stay in the log.
    pub keep_entries: u64,
    /// Maximum size of the log in bytes. Above it, entries of a snapshot are purged even if there
    /// are fewer than `keep_entries`.
    pub keep_bytes: u64,
    /// Maximum size of the log in bytes while a member needs more than the limits above keep.
    pub catch_up_bytes: u64,
    /// Highest rate at which a snapshot is sent to one node.
    pub snapshot_bytes_per_second: u64,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention {
            snapshot_log_bytes: limits::SNAPSHOT_LOG_BYTES,
            keep_entries: limits::LOG_KEEP_ENTRIES,
            keep_bytes: limits::LOG_KEEP_BYTES,
            catch_up_bytes: limits::LOG_CATCH_UP_BYTES,
            snapshot_bytes_per_second: limits::SNAPSHOT_SEND_BYTES_PER_SECOND,
        }
    }
}

/// The configuration of openraft. It names every option, so that no default is used by accident.
fn config(cluster_id: &str, timing: Timing) -> Result<openraft::Config, StartError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = openraft::Config {
        cluster_name: cluster_id.to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        // Heartbeats have their own connection, so skipping some of them would save little.
        heartbeat_min_interval: Some(0),
        election_timeout_min: ms(timing.election_min),
        election_timeout_max: ms(timing.election_max),
        // This only appears in errors. The sender of a snapshot has its own timeouts.
        install_snapshot_timeout: limits::SNAPSHOT_STALL_MAX_MS,
        snapshot_max_chunk_size: limits::SNAPSHOT_CHUNK_BYTES as u64,
        // The log reader also limits the bytes of a message.
        max_payload_entries: 512,
        max_append_entries: Some(4_096),
        // Only `add_learner` reads this, and `membership.rs` does not call it.
        replication_lag_threshold: 0,
        // `compaction.rs` takes snapshots and purges the log.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 256,
        api_channel_size: Some(65_536),
        api_batch_capacity: Some(4_096),
        api_batch_linger_ms: Some(0),
        notification_channel_size: Some(65_536),
        // A full channel would block the core and its heartbeats. The batcher refuses writes long
        // before.
        state_machine_channel_size: Some(65_536),
        enable_unbounded_state_machine_buffer: Some(false),
        log_stage_capacity: None,
        broadcast_submitted_on_append: None,
        enable_tick: true,
        enable_heartbeat: true,
        enable_elect: true,
        // Reads use `read_index.rs`.
        enable_local_lease_read: Some(false),
        enable_relaxed_read: Some(false),
        removed_leader_step_down: StepDownPolicy::After(ms(timing.heartbeat)),
        // A leader without a quorum pauses its heartbeats, entries and snapshots from time to time.
        // Otherwise its followers could not elect another leader (openraft #2080).
        quorum_loss_probe_interval: Some(2 * ms(timing.election_max)),
        enable_pre_vote: Some(true),
        backoff: Some("50ms 100ms 200ms ...1s".to_owned()),
        reset_backoff_on_transfer_leader: Some(true),
        // A disk can lose the very end of a follower's log without the marker revealing it. The
        // leader then sends the entries again. If this were forbidden, the leader would stop, and
        // it may be the only node that has them.
        allow_log_reversion: Some(true),
        // A restarted leader waits for its election timeout. Otherwise it would start an election
        // without a pre-vote, which can depose the leader that was elected meanwhile.
        enable_leader_restore: Some(false),
    };
    config
        .validate()
        .map_err(|error| StartError::Options(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_timing_is_valid_and_a_contradictory_one_is_not() {
        let config = config("c", Timing::default()).unwrap();
        assert!(config.enable_pre_vote == Some(true));
        // Otherwise the core would purge entries that `compaction.rs` keeps.
        assert_eq!(config.max_in_snapshot_log_to_keep, u64::MAX);
        let contradictory = Timing {
            election_min: Duration::from_secs(5),
            ..Timing::default()
        };
        assert!(matches!(
            super::config("c", contradictory),
            Err(StartError::Options(_))
        ));
    }

    #[test]
    fn a_secret_is_never_printed() {
        assert_eq!(format!("{:?}", Secret::new("hunter2")), "Secret(…)");
        assert_eq!(format!("{:?}", Secret::default()), "Secret(none)");
    }
}
