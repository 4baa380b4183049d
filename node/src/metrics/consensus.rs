//! Metrics about Raft: the node's role, its log and its state machine.

use raft::Observed;

use super::text::{Family, Text, Unit};

const READY: Family = Family::gauge(
    "duet_ready",
    "1 if the node can serve requests, as reported by GET /ready.",
);
const BUILD_INFO: Family = Family::gauge(
    "duet_build_info",
    "Always 1; the labels name the version, the node and the cluster.",
);
const TIME_ZONES: Family = Family::gauge(
    "duet_time_zones_info",
    "Always 1; the label names the version of the time zone database in use.",
);
const TERM: Family = Family::gauge("duet_raft_term", "Current term.");
const IS_LEADER: Family = Family::gauge(
    "duet_raft_is_leader",
    "1 if the node is the leader and reaches a quorum.",
);
const LEADER_ID: Family = Family::gauge(
    "duet_raft_leader_id",
    "Node id of the leader, as this node sees it; 0 if there is none.",
);
const VOTERS: Family = Family::gauge("duet_raft_voters", "Number of voters.");
const LEARNERS: Family = Family::gauge("duet_raft_learners", "Number of learners.");
const CHANGING: Family = Family::gauge(
    "duet_raft_membership_changing",
    "1 while a change of the voters is not complete.",
);
const LAST_LOG: Family = Family::gauge("duet_raft_last_log_index", "Last index in the node's log.");
const COMMIT: Family = Family::gauge(
    "duet_raft_commit_index",
    "Last log index that the node knows to be committed.",
);
const APPLIED: Family = Family::gauge(
    "duet_raft_applied_index",
    "Last log index that the node has applied.",
);
const SNAPSHOT: Family = Family::gauge(
    "duet_raft_snapshot_index",
    "Last log index in the node's newest snapshot; 0 if there is none.",
);
const PURGED: Family = Family::gauge(
    "duet_raft_purged_index",
    "Last log index that was purged from the node's log; 0 if there is none.",
);
const PEER_LAG: Family = Family::gauge(
    "duet_raft_peer_lag_entries",
    "Log entries that a member lacks, by node id; reported by the leader only.",
);
const LOG_BYTES: Family = Family::gauge(
    "duet_raft_log_bytes",
    "Size of the node's log in bytes, rounded up by at most 64 KiB.",
);
const LOG_WRITTEN: Family = Family::counter(
    "duet_raft_log_written_bytes_total",
    "Bytes of log entries written.",
);
const FSYNC_SECONDS: Family = Family::histogram(
    "duet_raft_log_fsync_duration_seconds",
    "Duration of a log write, including its fsync.",
);
const FSYNC_ENTRIES: Family = Family::histogram(
    "duet_raft_log_fsync_entries",
    "Log entries per log write; 0 for a vote or a purge.",
);
const APPLY_SECONDS: Family = Family::histogram(
    "duet_raft_apply_duration_seconds",
    "Duration of applying a batch of entries, including its write.",
);
const APPLY_ENTRIES: Family =
    Family::histogram("duet_raft_apply_entries", "Log entries per applied batch.");
const LEADER_CHANGES: Family = Family::counter(
    "duet_raft_leader_changes_total",
    "Number of times the leader or the term changed.",
);
const ELECTIONS_WON: Family = Family::counter(
    "duet_raft_elections_won_total",
    "Number of times the node became leader.",
);
const SNAPSHOTS_BUILT: Family = Family::counter(
    "duet_raft_snapshots_built_total",
    "Snapshots taken by this node.",
);
const SNAPSHOTS_SENT: Family = Family::counter(
    "duet_raft_snapshots_sent_total",
    "Snapshots sent to other nodes and installed there.",
);
const SNAPSHOTS_NOT_SENT: Family = Family::counter(
    "duet_raft_snapshot_send_failures_total",
    "Snapshots that could not be sent completely.",
);
const SNAPSHOTS_INSTALLED: Family = Family::counter(
    "duet_raft_snapshots_installed_total",
    "Snapshots received from other nodes and installed.",
);
const QUEUE: Family = Family::gauge(
    "duet_raft_batcher_queue_envelopes",
    "Writes waiting to be packed into a log entry.",
);
const QUEUE_BYTES: Family = Family::gauge(
    "duet_raft_batcher_queue_bytes",
    "Bytes of writes waiting to be packed into a log entry.",
);
const WAITING_CLAIMS: Family = Family::gauge(
    "duet_raft_waiting_claims",
    "Consumers of groups that wait for a message at this leader.",
);
const IN_FLIGHT: Family = Family::gauge(
    "duet_raft_entries_in_flight",
    "Log entries that this leader has proposed and not yet applied.",
);

/// Facts about the node.
pub struct About<'a> {
    /// True if the node can serve requests.
    pub ready: bool,
    /// Id of the cluster.
    pub cluster_id: &'a str,
    /// Version of the server.
    pub version: &'a str,
}

/// Writes the metrics of a node that has not started yet: it is not ready.
pub fn render_not_ready(text: &mut Text) {
    text.one(&READY, 0);
}

/// Writes the metrics about Raft.
pub fn render(text: &mut Text, about: &About<'_>, seen: &Observed) {
    text.one(&READY, u64::from(about.ready));
    let node_id = seen.node_id.to_string();
    let labels = [
        ("version", about.version),
        ("cluster_id", about.cluster_id),
        ("node_id", node_id.as_str()),
    ];
    text.family(&BUILD_INFO).add(&labels, 1);
    text.family(&TIME_ZONES)
        .add(&[("version", sql::ZoneData::in_use().name())], 1);
    text.one(&TERM, seen.term);
    text.one(&IS_LEADER, u64::from(seen.is_leader));
    text.one(&LEADER_ID, seen.leader.unwrap_or(0));
    text.one(&VOTERS, seen.voters);
    text.one(&LEARNERS, seen.learners);
    text.one(&CHANGING, u64::from(seen.membership_changing));
    text.one(&LAST_LOG, seen.last_log_index);
    text.one(&COMMIT, seen.committed);
    text.one(&APPLIED, seen.applied);
    text.one(&SNAPSHOT, seen.snapshot_index);
    text.one(&PURGED, seen.purged_index);
    let mut lags = text.family(&PEER_LAG);
    for (peer, lag) in &seen.peer_lag {
        lags.add(&[("peer", &peer.to_string())], lag);
    }
    text.one(&LOG_BYTES, seen.log_bytes);
    text.one(&LOG_WRITTEN, seen.log.bytes);
    for (family, distribution, unit) in [
        (&FSYNC_SECONDS, &seen.log.write_times, Unit::Nanoseconds),
        (&FSYNC_ENTRIES, &seen.log.write_entries, Unit::Count),
        (&APPLY_SECONDS, &seen.apply.run_times, Unit::Nanoseconds),
        (&APPLY_ENTRIES, &seen.apply.run_entries, Unit::Count),
    ] {
        text.family(family).distribution(&[], distribution, unit);
    }
    text.one(&LEADER_CHANGES, seen.leader_changes);
    text.one(&ELECTIONS_WON, seen.elections_won);
    text.one(&SNAPSHOTS_BUILT, seen.apply.snapshots_built);
    text.one(&SNAPSHOTS_SENT, seen.snapshots_sent);
    text.one(&SNAPSHOTS_NOT_SENT, seen.snapshots_not_sent);
    text.one(&SNAPSHOTS_INSTALLED, seen.apply.snapshots_installed);
    text.one(&QUEUE, seen.batcher_queue);
    text.one(&QUEUE_BYTES, seen.batcher_queue_bytes);
    text.one(&WAITING_CLAIMS, seen.waiting_claims);
    text.one(&IN_FLIGHT, seen.entries_in_flight);
}
