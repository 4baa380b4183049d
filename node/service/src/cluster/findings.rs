//! Problems of a cluster, each with the steps that solve it.
//!
//! Changes of the members and of the data need a leader with a quorum. Without one, no step names
//! them.

use std::ops::Range;

use api::cluster::{ClusterStatus, Finding, Member, Quorum};
use types::ids::NodeId;
use types::units::in_units;

use crate::cluster::quorum;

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

/// Returns all problems, the worst first. `running` are members that are known to run, although
/// they may not respond to the node that was asked.
pub fn findings(status: &ClusterStatus, running: &[NodeId]) -> Vec<Finding> {
    let quorum = quorum::of_report(status);
    let can_write = quorum.leader_id.is_some();
    let members = || status.members.iter();
    let runs = |it: &Member| it.connection_rejected || running.contains(&it.node_id);
    let mut silent_voters = status
        .members
        .iter()
        .filter(|it| it.voter && !it.responds());
    let mut found = Vec::new();
    found.extend(votes(&quorum, silent_voters.any(runs)));
    for member in &status.members {
        if !member.responds() && !runs(member) {
            found.push(silent(status, member, can_write));
        } else if !member.responds() || member.connection_rejected {
            found.push(disconnected(member));
        }
    }
    found.extend(growth(status, &quorum).filter(|_| can_write));
    found.extend(members().filter_map(|member| disk(member, can_write)));
    found.extend(members().filter_map(lost_files));
    found.extend(members().filter_map(missing_files));
    found.extend(members().flat_map(failed_tasks));
    found.extend(members().filter_map(without_background_work));
    found.extend(silent_archiver(status));
    found.extend(even(&quorum).filter(|_| can_write));
    found.extend(members().flat_map(lagging_or_draining));
    found.extend(status.members.iter().flat_map(certificates));
    found.extend(versions(status));
    found.extend(clocks(status));
    found
}

/// `silent_voter_runs` is true if a voter that does not respond is known to run.
fn votes(quorum: &Quorum, silent_voter_runs: bool) -> Option<Finding> {
    let (voters, responding, needed) = (quorum.voters, quorum.responding, quorum.needed);
    if voters == 0 {
        return Some(finding(
            "the node that was asked has not received the list of members yet",
            "ask another node with --url",
        ));
    }
    if !quorum.reached {
        let mut what =
            format!("only {responding} of {voters} voters respond, but every write needs {needed}");
        if quorum.changing {
            what.push_str(" of them until the change of the voters is complete");
        }
        let todo = match silent_voter_runs {
            true => {
                "connect the nodes that run, and start any others with their data. They may have \
                 a quorum without the node that was asked, so ask them too, with --url"
            }
            false => {
                "start the nodes that do not respond, with their data. If they are running, check \
                 the network and ask them with --url. Only if their data is lost for good, the \
                 last resort is `duet cluster recover` (docs/operations.md, \"The quorum is lost\")"
            }
        };
        return Some(finding(what, todo));
    }
    if quorum.awaits_snapshot {
        return Some(finding(
            "writes wait until a voter that was far behind has received a snapshot",
            "keep the leader running, and bring back the nodes that do not respond",
        ));
    }
    if quorum.leader_id.is_none() {
        return Some(finding(
            "no leader with a quorum responds: writes wait until there is one",
            "check again in a few seconds; if nothing has changed, check the connections between \
             the nodes and read their logs",
        ));
    }
    (quorum.spare() == Some(0) && responding < voters).then(|| {
        finding(
            "one more lost node stops writes",
            "bring back the nodes that do not respond",
        )
    })
}

/// Returns the finding for a member that runs, but to which a node cannot connect.
fn disconnected(member: &Member) -> Finding {
    let (node, error) = (named(member), after_colon(&member.connection_error));
    match member.connection_rejected {
        true if raft::rpc::versions::is_refusal(&error) => finding(
            format!("{node} is refused{error}"),
            "upgrade that node (docs/operations.md, \"Upgrade an older cluster\")",
        ),
        true => finding(
            format!("{node} runs, but a connection to it is rejected{error}"),
            "correct the certificates or the cluster secret of the two nodes \
             (docs/operations.md, \"Certificates and secrets\")",
        ),
        false => finding(
            format!("{node} runs, but does not respond to the node that was asked{error}"),
            "check the network between the two nodes, their certificates and their cluster secret",
        ),
    }
}

/// Returns the finding for a member that does not respond and may have stopped.
fn silent(status: &ClusterStatus, member: &Member, can_write: bool) -> Finding {
    let id = member.node_id;
    // Users other than administrators get no addresses.
    let mut others = status.members.iter().filter(|it| !it.rpc.is_empty());
    let successor = others.find(|other| other.responds() && other.rpc == member.rpc);
    let what = match successor {
        Some(other) => format!(
            "node {id} does not respond; its address {} now belongs to node {}",
            member.rpc, other.node_id
        ),
        None => {
            let error = after_colon(&member.connection_error);
            format!("{} does not respond{error}", named(member))
        }
    };
    let todo = match successor {
        _ if !can_write => "start it again with its data, or check the network".to_owned(),
        _ if !member.voter => {
            format!("start it again; if its data is lost, run `duet cluster remove {id}`")
        }
        Some(other) => format!("duet cluster replace {id} {}", other.node_id),
        None => format!(
            "start it again; if its data is lost, start a new node with --join, then run \
             `duet cluster replace {id}`"
        ),
    };
    finding(what, todo)
}

fn named(member: &Member) -> String {
    match member.rpc.as_str() {
        "" => format!("node {}", member.node_id),
        rpc => format!("node {} ({rpc})", member.node_id),
    }
}

fn after_colon(error: &Option<String>) -> String {
    let error = error.as_ref();
    error.map_or_else(String::new, |error| format!(": {error}"))
}

/// Returns a finding if too few voters have free disk space, so that writes that need space are
/// refused.
fn growth(status: &ClusterStatus, quorum: &Quorum) -> Option<Finding> {
    let voters = quorum.voters;
    let full = |member: &&Member| member.voter && member.disk_full == Some(true);
    let full = status.members.iter().filter(full).count();
    (full > 0 && voters.saturating_sub(full) < quorum.needed).then(|| {
        finding(
            format!(
                "{full} of {voters} voters have full disks: writes that need space are refused \
                 (DISK_FULL)"
            ),
            "free disk space on these nodes; reads, DELETE, CLEAR TOPIC and retention still work",
        )
    })
}

fn disk(member: &Member, can_write: bool) -> Option<Finding> {
    let todo = match can_write {
        true => MAKE_ROOM,
        false => "enlarge the disk, or delete other programs' files on it",
    };
    let (id, free) = (member.node_id, member.disk_free_bytes?);
    let reserve = member.disk_reserve_bytes.unwrap_or(0);
    let room = format!(
        "{} free, the reserve is {}",
        in_units(free),
        in_units(reserve)
    );
    if member.disk_full == Some(true) {
        let what = format!("the disk of node {id} is full: {room}");
        return Some(finding(what, todo));
    }
    let nearly = free < reserve.saturating_mul(NEARLY_FULL_RESERVES);
    nearly.then(|| {
        finding(
            format!("the disk of node {id} is nearly full: {room}"),
            todo,
        )
    })
}

fn lost_files(member: &Member) -> Option<Finding> {
    let names = member.lost_files.as_ref()?;
    Some(finding(
        format!(
            "{} files are lost, and backups leave them out: {names}",
            names.count
        ),
        "restore or delete their rows, which `duet cluster check` names (docs/operations.md, \
         \"The quorum is lost\")",
    ))
}

fn missing_files(member: &Member) -> Option<Finding> {
    let (id, count) = (member.node_id, member.missing_file_parts?);
    Some(finding(
        format!("node {id} lacks {count} parts of files"),
        "keep all nodes while it copies them; if the number does not fall, start all nodes and \
         check their disks (docs/operations.md, \"Backup\")",
    ))
}

fn failed_tasks(member: &Member) -> impl Iterator<Item = Finding> {
    let failures = [
        ("make the scheduled backup", &member.backup_failure),
        ("archive the log", &member.archive_failure),
        ("use the bucket of files", &member.bucket_failure),
    ];
    failures.into_iter().filter_map(|(task, error)| {
        Some(finding(
            format!("node {} cannot {task}: {}", member.node_id, error.as_ref()?),
            "correct the cause; the node tries again within a minute",
        ))
    })
}

fn without_background_work(member: &Member) -> Option<Finding> {
    (member.no_background_work == Some(true)).then(|| {
        finding(
            format!("node {} runs with --no-background-work", member.node_id),
            "restart it without the flag when you have removed the work that fails",
        )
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

fn even(quorum: &Quorum) -> Option<Finding> {
    let voters = quorum.voters;
    if quorum.changing || voters == 0 || voters % 2 == 1 {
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
            match member.snapshot_transfer {
                Some(_) => "wait for its snapshot; `duet cluster status` shows the progress",
                None => "if the number does not fall, check its disk, its network and its log",
            },
        ));
    }
    if member.draining {
        found.push(finding(
            format!("node {id} is draining"),
            "restart it to end the drain",
        ));
    }
    found
}

fn certificates(member: &Member) -> Vec<Finding> {
    let mut found = Vec::new();
    let id = member.node_id;
    if member.certificate_refused == Some(true) {
        let error = after_colon(&member.certificate_error);
        found.push(finding(
            format!("node {id} cannot use its new certificate files{error}"),
            "correct the files, or those of the other nodes; it tries them again automatically, \
             and its log names the error. It may already trust their authorities too. Do not \
             restart it with these files",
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
        let todo = "renew the certificate; the node reads its files automatically \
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
