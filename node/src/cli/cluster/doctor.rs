//! `duet cluster doctor`: reports the problems of a cluster and how to solve them.

use std::io::Write;
use std::time::Duration;

use client::api::cluster::{ClusterStatus, Finding, MemberRole};
use client::{Client, Error};
use service::findings::findings;

use super::screen;
use crate::cli::error::CliError;

/// Timeout of the request that asks a node whether it is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs all checks. Returns an error if there is a problem. `authorities` are the trusted
/// certificates for nodes with TLS.
pub async fn run(client: &Client, authorities: Option<Vec<u8>>) -> Result<(), CliError> {
    let status = client.cluster_status().await?.body;
    let (mut found, notes) = readiness(&status, authorities.as_ref()).await;
    found.splice(0..0, findings(&status));
    let mut out = std::io::stdout().lock();
    screen::heading(&mut out, &status)?;
    for note in notes {
        writeln!(out, "note: {note}")?;
    }
    if found.is_empty() {
        writeln!(
            out,
            "votes, reachability, lag, disks, files, backups, certificates, versions and clocks \
             are fine"
        )?;
        return Ok(());
    }
    for Finding { what, todo } in &found {
        writeln!(out, "- {what}\n  {todo}")?;
    }
    Err(CliError::Unhealthy(found.len()))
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
        .filter(|member| member.role != MemberRole::Unreachable && !member.draining);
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
    let mut node = Client::builder()
        .url(url)
        .rounds(1)
        .connect_timeout(READY_TIMEOUT)
        .request_timeout(READY_TIMEOUT);
    if let Some(pem) = authorities {
        node = node.authorities(pem.clone());
    }
    node.build()?.ready().await.map(drop)
}

#[cfg(test)]
mod tests {
    use service::findings::{CERTIFICATE_LEFT_MIN_S, CLOCKS_APART_MAX_MS, LAG_MAX, Votes};

    use super::*;
    use crate::cli::cluster::fixture::{cluster, gone, learner, voter};

    fn texts(status: &ClusterStatus) -> Vec<String> {
        findings(status)
            .into_iter()
            .map(|found| found.what)
            .collect()
    }

    #[test]
    fn healthy_clusters_have_no_findings() {
        let three = cluster(vec![voter(1), voter(2), voter(3)]);
        assert_eq!(texts(&three), [""; 0]);
        assert_eq!(Votes::of(&three).spare(), Some(1));
        assert_eq!(texts(&cluster(vec![voter(1)])), [""; 0]);
    }

    #[test]
    fn a_lost_voter_is_reported_with_the_solution() {
        let status = cluster(vec![voter(1), voter(2), gone(3)]);
        let found = findings(&status);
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
        let todo: Vec<String> = findings(&status).into_iter().map(|it| it.todo).collect();
        assert!(
            todo.contains(&"duet cluster replace 2 4".to_owned()),
            "{todo:?}"
        );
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
        let found = findings(&cluster(vec![voter(1), full.clone(), nearly.clone()]));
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
                "node 3 cannot use its new certificate files and keeps the old certificate",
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
