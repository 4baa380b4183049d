//! `duet cluster doctor`: reports the problems of a cluster and how to solve them.

use std::io::Write;
use std::time::Duration;

use api::cluster::{ClusterStatus, Finding, Member, ReadableTable};
use client::{Client, Error};
use service::cluster::findings::findings;

use super::screen;
use crate::cli::error::CliError;
use crate::cli::terminal::escaped;

/// Timeout of the request that asks a node whether it runs or is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs all checks. Returns an error if there is a problem. `authorities` are the trusted
/// certificates for nodes with TLS.
pub async fn run(client: &Client, authorities: Option<Vec<u8>>) -> Result<(), CliError> {
    let status = client.cluster_status().await?.body;
    let ((not_ready, mut notes), running, diagnosed) = tokio::join!(
        readiness(&status, authorities.as_ref()),
        running(&status, authorities.as_ref()),
        diagnosis(client, &status)
    );
    notes.extend(diagnosed);
    notes.extend(status.members.iter().flat_map(waiting_files));
    notes.extend(status.members.iter().filter_map(unadopted_files));
    notes.extend(status.members.iter().filter_map(unknown_objects));
    let mut found = findings(&status, &running);
    // Without a leader no node is ready, and waiting does not help.
    if service::cluster::quorum::of_report(&status)
        .leader_id
        .is_some()
    {
        found.extend(not_ready);
    }
    let mut out = std::io::stdout().lock();
    screen::heading(&mut out, &status)?;
    for note in notes {
        writeln!(out, "note: {}", escaped(&note))?;
    }
    if found.is_empty() {
        writeln!(out, "{} are fine", checked(&status))?;
        return Ok(());
    }
    for Finding { what, todo } in &found {
        writeln!(out, "- {}\n  {todo}", escaped(what))?;
    }
    Err(CliError::Unhealthy(found.len()))
}

fn waiting_files(member: &Member) -> impl Iterator<Item = String> {
    let counts = [
        (member.waiting_files, "move to or from"),
        (member.undeleted_files, "be deleted from"),
    ];
    let counts = counts.into_iter();
    counts.filter_map(|(count, what)| Some(format!("{} files wait to {what} the bucket", count?)))
}

/// Only the operator knows whether the old cluster still runs.
fn unadopted_files(member: &Member) -> Option<String> {
    Some(format!(
        "{} of the files that wait to be deleted are from before a recovery, and stay; if the old \
         cluster will never run again, run ALTER SYSTEM ADOPT FILES",
        member.unadopted_files?
    ))
}

/// Only the operator knows whether another cluster needs these objects.
fn unknown_objects(member: &Member) -> Option<String> {
    let names = member.unknown_objects.as_ref()?;
    Some(format!(
        "the bucket has {} unknown objects, which stay (docs/operations.md, \"Files in a \
         bucket\"): {names}",
        names.count
    ))
}

/// Returns true if the status has the fields that only administrators get.
fn is_complete(status: &ClusterStatus) -> bool {
    status.members.iter().all(|member| !member.rpc.is_empty())
}

/// Lists the subjects about which the status says enough for a check.
fn checked(status: &ClusterStatus) -> String {
    let known = |has: fn(&Member) -> bool| status.members.iter().all(has);
    let has_certificates = known(|it| it.certificate_expires_in_seconds.is_some());
    let subjects = [
        ("disks", known(|it| it.disk_free_bytes.is_some())),
        ("files", is_complete(status)),
        ("certificates", has_certificates),
        ("versions", known(|it| it.version.is_some())),
        ("clocks", known(|it| it.clock_ahead_ms.is_some())),
    ];
    let (mut text, mut last) = ("votes, reachability".to_owned(), "lag");
    for (subject, _) in subjects.into_iter().filter(|(_, is_known)| *is_known) {
        text = format!("{text}, {last}");
        last = subject;
    }
    format!("{text} and {last}")
}

/// Returns notes about the last backup, readable tables and unfilled indexes. Only the operator
/// knows how old a backup may be, which tables are meant to be public, and which indexes are worth
/// their space.
async fn diagnosis(client: &Client, status: &ClusterStatus) -> Vec<String> {
    if !is_complete(status) {
        let note = "only the role dba can check disks, files, backups, certificates, versions and \
                    clocks";
        return vec![note.to_owned()];
    }
    let report = match client.cluster_diagnosis().await {
        Ok(answer) => answer.body,
        Err(error) => return vec![format!("cannot tell whether there is a backup: {error}")],
    };
    let mut notes = vec![match report.last_backup {
        Some(last) => format!("the last backup was complete at {}", last.finished_at),
        None => "no backup was made (docs/operations.md, \"Backup\")".to_owned(),
    }];
    notes.extend(readable(&report.provider_tables));
    notes.extend(report.unfilled_indexes.iter().map(|name| {
        format!(
            "index {name} is empty, so searches scan its table; if the disks have room, fill it \
             with `REINDEX INDEX {name}`"
        )
    }));
    notes
}

/// Returns the notes about the SHARED tables that every user can read.
fn readable(tables: &[ReadableTable]) -> Vec<String> {
    let kinds = [
        (false, "all rows of"),
        (true, "the rows that policies show them in"),
    ];
    let notes = kinds.into_iter().filter_map(|(row_security, what)| {
        let of_kind = tables.iter().filter(|it| it.row_security == row_security);
        let names: Vec<&str> = of_kind.map(|table| table.name.as_str()).collect();
        (!names.is_empty()).then(|| format!("every user can read {what} {}", names.join(", ")))
    });
    let mut notes: Vec<String> = notes.collect();
    let grants = tables.iter().filter_map(|table| table.grant.as_deref());
    let grants: String = grants.map(|grant| format!("\n  {grant}")).collect();
    if !grants.is_empty() {
        notes.push(format!(
            "new tables are private, so put this into a new migration; a replay of the old ones \
             then gives the same rights:{grants}"
        ));
    }
    notes
}

/// Asks each running node whether it is ready, over HTTP like a client. If this machine cannot
/// reach a node, that is only a note, because clients may run on machines that can.
async fn readiness(
    status: &ClusterStatus,
    authorities: Option<&Vec<u8>>,
) -> (Vec<Finding>, Vec<String>) {
    let (mut found, mut notes) = (Vec::new(), Vec::new());
    let there = status
        .members
        .iter()
        .filter(|member| member.responds() && !member.draining);
    for member in there {
        let id = member.node_id;
        match ready(&member.http, authorities).await {
            Ok(()) => {}
            Err(error) => match error.received() {
                Some(said) => found.push(Finding {
                    what: format!("node {id} is not ready: {}", said.message),
                    todo: "wait until it has caught up; if it does not, read its log".into(),
                }),
                None => notes.push(format!("cannot reach node {id} from here: {error}")),
            },
        }
    }
    (found, notes)
}

async fn ready(url: &str, authorities: Option<&Vec<u8>>) -> Result<(), Error> {
    client_of(url, authorities)?.ready().await.map(drop)
}

/// Returns the members that respond to this command, although not to the node that it has asked.
async fn running(status: &ClusterStatus, authorities: Option<&Vec<u8>>) -> Vec<u64> {
    let silent = status.members.iter().filter(|member| !member.responds());
    let asked = silent.map(|member| async move {
        let node = client_of(&member.http, authorities).ok()?;
        let health = node.cluster_health().await.ok()?.body;
        let is_member = health.cluster_id == status.cluster_id && health.node_id == member.node_id;
        is_member.then_some(member.node_id)
    });
    let answers = futures::future::join_all(asked).await;
    answers.into_iter().flatten().collect()
}

fn client_of(url: &str, authorities: Option<&Vec<u8>>) -> Result<Client, Error> {
    let mut node = Client::builder()
        .url(url)
        .rounds(1)
        .connect_timeout(READY_TIMEOUT)
        .request_timeout(READY_TIMEOUT);
    if let Some(pem) = authorities {
        node = node.authorities(pem.clone());
    }
    node.build()
}

#[cfg(test)]
mod tests {
    use service::cluster::findings::{CERTIFICATE_LEFT_MIN_S, CLOCKS_APART_MAX_MS, LAG_MAX};
    use service::cluster::quorum;

    use super::*;
    use crate::cli::cluster::fixture::{cluster, gone, learner, voter};

    fn texts(status: &ClusterStatus) -> Vec<String> {
        findings(status, &[])
            .into_iter()
            .map(|found| found.what)
            .collect()
    }

    fn advice(status: &ClusterStatus, running: &[u64]) -> String {
        let found = findings(status, running).into_iter();
        found.map(|it| it.todo).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn healthy_clusters_have_no_findings() {
        let three = cluster(vec![voter(1), voter(2), voter(3)]);
        assert_eq!(texts(&three), [""; 0]);
        assert_eq!(quorum::of_report(&three).spare(), Some(1));
        assert_eq!(texts(&cluster(vec![voter(1)])), [""; 0]);
    }

    #[test]
    fn a_lost_voter_is_reported_with_the_solution() {
        let status = cluster(vec![voter(1), voter(2), gone(3)]);
        let found = findings(&status, &[]);
        assert_eq!(found[0].what, "one more lost node stops writes");
        assert!(found[1].what.starts_with("node 3 "), "{found:?}");
        assert!(
            found[1].todo.contains("duet cluster replace 3"),
            "{found:?}"
        );
        let lost = cluster(vec![voter(1), gone(2), gone(3)]);
        assert!(texts(&lost)[0].contains("every write needs 2"), "{lost:?}");
    }

    #[test]
    fn a_node_that_lost_its_data_is_recognized_by_its_address() {
        let mut old = gone(2);
        old.rpc = voter(4).rpc;
        let status = cluster(vec![voter(1), old, voter(3), voter(4)]);
        let todo = advice(&status, &[]);
        assert!(todo.contains("duet cluster replace 2 4"), "{todo}");
    }

    #[test]
    fn hidden_addresses_name_no_successor_and_hidden_values_are_not_fine() {
        let hidden = |member: Member| Member {
            rpc: String::new(),
            disk_free_bytes: None,
            version: None,
            clock_ahead_ms: None,
            ..member
        };
        let status = cluster([voter(1), voter(2), gone(3)].map(hidden).to_vec());
        let todo = advice(&status, &[]);
        assert!(todo.contains("`duet cluster replace 3`"), "{todo}");
        let status = cluster(vec![hidden(voter(1))]);
        assert_eq!(checked(&status), "votes, reachability and lag");
        assert_eq!(
            checked(&cluster(vec![voter(1)])),
            "votes, reachability, lag, disks, files, versions and clocks"
        );
    }

    #[test]
    fn without_a_quorum_no_advice_needs_one() {
        let mut last = voter(1);
        (last.draining, last.disk_full) = (true, Some(true));
        let mut successor = learner(5);
        successor.rpc = gone(2).rpc;
        let status = cluster(vec![last, gone(2), gone(3), gone(4), successor]);
        let todo = advice(&status, &[]);
        for word in ["replace", "remove", "add a node", "--join", "delete rows"] {
            assert!(!todo.contains(word), "{word}: {todo}");
        }
        assert!(todo.starts_with("start the nodes"), "{todo}");
        assert!(todo.contains("last resort is `duet cluster recover`"));
    }

    #[test]
    fn nodes_that_run_are_neither_recovered_nor_replaced() {
        let mut status = cluster(vec![voter(1), gone(2), gone(3)]);
        assert!(!advice(&status, &[2]).contains("recover"));
        status.members[1].connection_rejected = true;
        assert!(!advice(&status, &[]).contains("recover"));
        let status = cluster(vec![voter(1), voter(2), gone(3)]);
        assert!(!advice(&status, &[3]).contains("replace"));
    }

    #[test]
    fn even_numbers_lag_versions_clocks_and_drains() {
        let mut slow = learner(5);
        slow.lag = Some(LAG_MAX + 1);
        let mut old = voter(2);
        old.version = Some("0.0.9".into());
        old.clock_ahead_ms = Some(-CLOCKS_APART_MAX_MS - 1);
        let mut drained = voter(3);
        drained.draining = true;
        let status = cluster(vec![voter(1), old, drained, voter(4), slow]);
        let texts = texts(&status);
        for part in [
            "4 voters tolerate the loss of 1",
            "node 5 is 10001 log entries behind",
            "node 3 is draining",
            "different versions: 0.0.9, 0.1.0",
            "is 2.0 s ahead of node 2's",
        ] {
            assert!(
                texts.iter().any(|text| text.contains(part)),
                "{part}: {texts:?}"
            );
        }
        assert_eq!(texts.len(), 5, "{texts:?}");
    }

    #[test]
    fn full_disks_are_reported() {
        let mut full = voter(2);
        (full.disk_full, full.disk_free_bytes) = (Some(true), Some(9 << 30));
        let mut nearly = voter(3);
        nearly.disk_free_bytes = Some((20 << 30) - 1);
        let found = findings(&cluster(vec![voter(1), full.clone(), nearly.clone()]), &[]);
        let whats: Vec<&str> = found.iter().map(|found| found.what.as_str()).collect();
        assert_eq!(
            whats,
            [
                "the disk of node 2 is full: 9.0 GiB free, the reserve is 10.0 GiB",
                "the disk of node 3 is nearly full: 20.0 GiB free, the reserve is 10.0 GiB",
            ]
        );
        assert!(found.iter().all(|found| found.todo.contains("retention")));
        // With two of three disks full, writes are refused. This is the worst problem, so it comes
        // first.
        nearly.disk_full = Some(true);
        let refused = texts(&cluster(vec![voter(1), full, nearly.clone()]));
        assert!(
            refused[0].contains("2 of 3 voters have full disks"),
            "{refused:?}"
        );
        // With a reserve of 0 bytes, there is no warning about nearly full disks.
        (nearly.disk_full, nearly.disk_reserve_bytes) = (Some(false), Some(0));
        assert_eq!(texts(&cluster(vec![voter(1), voter(2), nearly])), [""; 0]);
    }

    #[test]
    fn expiring_and_invalid_certificates_are_reported() {
        let mut fine = voter(1);
        fine.certificate_expires_in_seconds = Some(CERTIFICATE_LEFT_MIN_S);
        let mut soon = voter(2);
        soon.certificate_expires_in_seconds = Some(129_600);
        let mut over = voter(3);
        over.certificate_expires_in_seconds = Some(-1);
        over.certificate_refused = Some(true);
        let texts = texts(&cluster(vec![fine, soon, over]));
        assert_eq!(
            texts,
            [
                "a certificate of node 2 expires in 1.5 days",
                "node 3 cannot use its new certificate files",
                "a certificate of node 3 has expired",
            ]
        );
    }

    #[test]
    fn a_silent_archiver_is_reported_for_a_week() {
        let mut status = cluster(vec![voter(1)]);
        let silent = ["the log was last archived 60 minutes ago"];
        for (seconds, found) in [(300, &[][..]), (3_600, &silent), (8 * 86_400, &[])] {
            status.archived_seconds_ago = Some(seconds);
            assert_eq!(texts(&status), found);
        }
    }

    #[test]
    fn without_a_leader() {
        let mut status = cluster(vec![voter(1), voter(2), voter(3)]);
        status.leader_id = None;
        assert!(texts(&status)[0].contains("no leader"));
    }
}
