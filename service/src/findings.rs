//! Problems of a cluster, each with the steps that solve it.

use std::ops::Range;

use api::cluster::{ClusterStatus, Finding, Member, MemberRole};
use types::units::in_units;

/// Lag above which a member is reported, in log entries. Such a member may need a snapshot.
pub const LAG_MAX: u64 = 10_000;
/// Difference between two clocks above which they are reported, in ms. Timestamps and retention
/// follow the leader's clock. If the clocks of two leaders differ by 5 s, retention pauses.
pub const CLOCKS_APART_MAX_MS: i64 = 2_000;

/// A disk counts as nearly full below this multiple of its reserve.
const NEARLY_FULL_RESERVES: u64 = 2;
/// Remaining validity below which a certificate is reported, in s. It leaves time to get a new one.
pub const CERTIFICATE_LEFT_MIN_S: i64 = 14 * 86_400;
/// Silence of the log's archiver for which it is reported, in s. It reports every five minutes.
/// After a week, it was probably stopped on purpose.
const ARCHIVER_SILENT_S: Range<u64> = 15 * 60..7 * 86_400;
const DAY_S: f64 = 86_400.0;
/// Steps that free disk space.
const MAKE_ROOM: &str = "delete rows, set retention, clear topics or enlarge the disk \
                         (docs/operations.md, \"A disk is getting full\")";

fn finding(what: impl Into<String>, todo: impl Into<String>) -> Finding {
    Finding {
        what: what.into(),
        todo: todo.into(),
    }
}

/// Votes of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Votes {
    /// Number of voters.
    pub voters: usize,
    /// Number of voters that respond.
    pub answer: usize,
    /// Number of votes that every write needs.
    pub quorum: usize,
}

impl Votes {
    /// Counts the votes of a cluster.
    pub fn of(status: &ClusterStatus) -> Votes {
        let voters = status.members.iter().filter(|member| member.voter);
        let (answer, silent): (Vec<_>, Vec<_>) = voters.partition(|member| answers(member));
        let voters = answer.len() + silent.len();
        Votes {
            voters,
            answer: answer.len(),
            quorum: voters / 2 + 1,
        }
    }

    /// Returns how many more voters may fail, or none if there is no quorum.
    pub fn spare(self) -> Option<usize> {
        self.answer.checked_sub(self.quorum)
    }
}

/// Returns all problems, the worst first.
pub fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut found = Vec::new();
    found.extend(quorum(status));
    found.extend(silent(status));
    found.extend(growth(status));
    found.extend(status.members.iter().filter_map(disk));
    found.extend(status.members.iter().filter_map(missing_files));
    found.extend(status.members.iter().flat_map(failed_backups));
    found.extend(silent_archiver(status));
    found.extend(even(status));
    found.extend(status.members.iter().flat_map(lagging_or_draining));
    found.extend(status.members.iter().flat_map(certificates));
    found.extend(versions(status));
    found.extend(clocks(status));
    found
}

fn answers(member: &Member) -> bool {
    member.role != MemberRole::Unreachable
}

fn quorum(status: &ClusterStatus) -> Option<Finding> {
    let votes = Votes::of(status);
    let Votes {
        voters,
        answer,
        quorum,
    } = votes;
    match votes.spare() {
        None => Some(finding(
            format!("only {answer} of {voters} voters respond, but every write needs {quorum}"),
            "start the nodes that do not respond; if their data is lost, only `duet cluster \
             recover` helps (docs/operations.md, \"The quorum is lost\")",
        )),
        Some(_) if status.leader_id.is_none() => Some(finding(
            "there is no leader: writes wait until one is elected",
            "check again in a few seconds; if there is still no leader, read the nodes' logs",
        )),
        Some(0) if voters > answer => Some(finding(
            "one more lost node stops writes",
            "start or replace the nodes that do not respond",
        )),
        Some(_) => None,
    }
}

fn silent(status: &ClusterStatus) -> Vec<Finding> {
    let silent = status.members.iter().filter(|member| !answers(member));
    let one = |member: &Member| {
        let id = member.node_id;
        let mut others = status.members.iter();
        let successor = others.find(|other| other.node_id != id && other.rpc == member.rpc);
        match successor {
            Some(other) => finding(
                format!(
                    "node {id} does not respond; its address {} now belongs to node {}",
                    member.rpc, other.node_id
                ),
                format!("duet cluster replace {id} {}", other.node_id),
            ),
            None => finding(
                format!("node {id} ({}) does not respond", member.rpc),
                format!(
                    "start it again; if its data is lost, start a new node with --join, then run \
                     `duet cluster replace {id}`"
                ),
            ),
        }
    };
    silent.map(one).collect()
}

/// Returns a finding if too few voters have free disk space, so that writes that need space are
/// refused.
fn growth(status: &ClusterStatus) -> Option<Finding> {
    let Votes { voters, quorum, .. } = Votes::of(status);
    let full = |member: &&Member| member.voter && member.disk_full == Some(true);
    let full = status.members.iter().filter(full).count();
    (full > 0 && voters - full < quorum).then(|| {
        finding(
            format!(
                "{full} of {voters} voters have full disks: writes that need space are refused \
                 (DISK_FULL)"
            ),
            "free disk space on these nodes; reads, DELETE, CLEAR TOPIC and retention still work",
        )
    })
}

fn disk(member: &Member) -> Option<Finding> {
    let (id, free) = (member.node_id, member.disk_free_bytes?);
    let reserve = member.disk_reserve_bytes.unwrap_or(0);
    let room = format!(
        "{} free, the reserve is {}",
        in_units(free),
        in_units(reserve)
    );
    if member.disk_full == Some(true) {
        let what = format!("the disk of node {id} is full: {room}");
        return Some(finding(what, MAKE_ROOM));
    }
    let nearly = free < reserve.saturating_mul(NEARLY_FULL_RESERVES);
    nearly.then(|| {
        finding(
            format!("the disk of node {id} is nearly full: {room}"),
            MAKE_ROOM,
        )
    })
}

fn missing_files(member: &Member) -> Option<Finding> {
    let (id, count) = (member.node_id, member.missing_file_parts?);
    Some(finding(
        format!("node {id} lacks {count} parts of files"),
        "remove no node while it copies them; if the number does not fall, start all nodes and \
         check their disks (docs/operations.md, \"Backup\")",
    ))
}

fn failed_backups(member: &Member) -> impl Iterator<Item = Finding> {
    let failures = [
        ("make the scheduled backup", &member.backup_failure),
        ("archive the log", &member.archive_failure),
    ];
    failures.into_iter().filter_map(|(task, error)| {
        Some(finding(
            format!("node {} cannot {task}: {}", member.node_id, error.as_ref()?),
            "correct the cause; the node tries again within a minute",
        ))
    })
}

fn silent_archiver(status: &ClusterStatus) -> Option<Finding> {
    let seconds = status.archived_seconds_ago?;
    ARCHIVER_SILENT_S.contains(&seconds).then(|| {
        finding(
            format!("the log was last archived {} minutes ago", seconds / 60),
            "check `duet backup --follow`, or the leader's log; if you have stopped archiving, \
             this finding ends after a week",
        )
    })
}

fn even(status: &ClusterStatus) -> Option<Finding> {
    let voters = Votes::of(status).voters;
    if voters == 0 || voters % 2 == 1 {
        return None;
    }
    let lost = (voters - 1) / 2;
    Some(finding(
        format!(
            "{voters} voters tolerate the loss of {lost}, the same as {}",
            voters - 1
        ),
        "add a node, or remove one",
    ))
}

fn lagging_or_draining(member: &Member) -> Vec<Finding> {
    let mut found = Vec::new();
    let id = member.node_id;
    if let Some(lag) = member.lag.filter(|lag| *lag > LAG_MAX) {
        found.push(finding(
            format!("node {id} is {lag} log entries behind"),
            "if the number does not fall, check its disk, its network and its log",
        ));
    }
    if member.draining {
        found.push(finding(
            format!("node {id} is draining"),
            "restart it to end the drain, or remove it",
        ));
    }
    found
}

fn certificates(member: &Member) -> Vec<Finding> {
    let mut found = Vec::new();
    let id = member.node_id;
    if member.certificate_refused == Some(true) {
        found.push(finding(
            format!("node {id} cannot use its new certificate files and keeps the old certificate"),
            "correct the files; its log names the error, and it reads them again automatically",
        ));
    }
    let left = member.certificate_expires_in_seconds;
    if let Some(left) = left.filter(|left| *left < CERTIFICATE_LEFT_MIN_S) {
        let what = match left {
            ..0 => format!("a certificate of node {id} has expired"),
            _ => format!(
                "a certificate of node {id} expires in {:.1} days",
                left as f64 / DAY_S
            ),
        };
        let todo = "replace the certificate files; the node reads them automatically \
                    (docs/operations.md, \"Certificates and secrets\")";
        found.push(finding(what, todo));
    }
    found
}

fn versions(status: &ClusterStatus) -> Option<Finding> {
    let mut versions: Vec<&str> = status
        .members
        .iter()
        .filter_map(|member| member.version.as_deref())
        .collect();
    versions.sort_unstable();
    versions.dedup();
    (versions.len() > 1).then(|| {
        finding(
            format!("nodes run different versions: {}", versions.join(", ")),
            "finish the upgrade, one node at a time",
        )
    })
}

fn clocks(status: &ClusterStatus) -> Option<Finding> {
    let clocks = status.members.iter();
    let clocks = clocks.filter_map(|member| Some((member.clock_ahead_ms?, member.node_id)));
    let (first, last) = (clocks.clone().min()?, clocks.max()?);
    let apart = last.0.saturating_sub(first.0);
    (apart > CLOCKS_APART_MAX_MS).then(|| {
        finding(
            format!(
                "the clock of node {} is {:.1} s ahead of node {}'s",
                last.1,
                apart as f64 / 1_000.0,
                first.1
            ),
            "synchronize the clocks of all machines with NTP",
        )
    })
}
