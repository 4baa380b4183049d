//! Shows the cluster, once or repeatedly.

use std::io::{self, Write};
use std::time::Duration;

use api::cluster::{ClusterStatus, Member};
use client::Client;
use service::cluster::findings::findings;
use service::cluster::quorum;

use crate::cli::error::CliError;
use crate::cli::output::{Cell, in_units, table};
use crate::cli::terminal::escaped;

/// Interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Escape codes that move the cursor to the top left and clear the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Shows the cluster until the process is interrupted. Errors are shown, and the next attempt
/// follows.
pub async fn watch(client: &Client) -> Result<(), CliError> {
    loop {
        let mut screen = Vec::new();
        match client.cluster_status().await.map(|answer| answer.body) {
            Ok(status) => show(&mut screen, &status)?,
            Err(error) => writeln!(screen, "{error}")?,
        }
        let mut out = io::stdout().lock();
        out.write_all(CLEAR.as_bytes())?;
        out.write_all(&screen)?;
        out.flush()?;
        drop(out);
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Shows the leader, the votes, the members and any problems.
pub fn show(out: &mut dyn Write, status: &ClusterStatus) -> io::Result<()> {
    heading(out, status)?;
    members(out, status)?;
    for line in status.members.iter().filter_map(transfer) {
        writeln!(out, "\n{line}")?;
    }
    let found = findings(status, &[]);
    if !found.is_empty() {
        writeln!(out)?;
    }
    for found in found {
        writeln!(out, "! {}: {}", escaped(&found.what), found.todo)?;
    }
    Ok(())
}

/// Describes the snapshot that a member is receiving, if any.
pub fn transfer(member: &Member) -> Option<String> {
    let (id, transfer) = (member.node_id, member.snapshot_transfer?);
    let (has, total) = (in_units(transfer.bytes), in_units(transfer.total_bytes));
    let percent = transfer.bytes.saturating_mul(100) / transfer.total_bytes.max(1);
    Some(match transfer.installing {
        true => format!("node {id} is installing a snapshot of {total}"),
        false => format!("node {id} is receiving a snapshot: {has} of {total} ({percent} %)"),
    })
}

/// Shows the leader and the votes.
pub fn heading(out: &mut dyn Write, status: &ClusterStatus) -> io::Result<()> {
    writeln!(out, "cluster  {}", status.cluster_id)?;
    let quorum = quorum::of_report(status);
    let mut members = status.members.iter();
    let leader = members.find(|member| Some(member.node_id) == quorum.leader_id);
    match (leader, status.leader_id) {
        (Some(leader), _) => writeln!(out, "leader   node {} ({})", leader.node_id, leader.http)?,
        (None, Some(last)) => writeln!(out, "leader   none with a quorum; last known: {last}")?,
        (None, None) => writeln!(out, "leader   none: writes wait until one is elected")?,
    }
    writeln!(out, "term     {}", status.term)?;
    let survives = match quorum.spare() {
        None if quorum.reached => "but the leader reaches a quorum".to_owned(),
        None => "no quorum".to_owned(),
        Some(0) => "none may fail".to_owned(),
        Some(1) => "one may fail".to_owned(),
        Some(spare) => format!("{spare} may fail"),
    };
    let (voters, answer) = (quorum.voters, quorum.responding);
    writeln!(out, "votes    {answer} of {voters} respond, {survives}\n")
}

/// Shows the members as a table.
pub fn members(out: &mut dyn Write, status: &ClusterStatus) -> io::Result<()> {
    let headers = [
        "node",
        "role",
        "vote",
        "http",
        "rpc",
        "log",
        "applied",
        "lag",
        "disk free",
        "version",
    ];
    let rows: Vec<Vec<Cell>> = status.members.iter().map(member).collect();
    table(out, &headers.map(Cell::left), &rows)
}

fn member(member: &Member) -> Vec<Cell> {
    let number =
        |value: Option<u64>| Cell::right(value.map_or_else(|| "?".into(), |n| n.to_string()));
    let role = match member.draining {
        true => format!("{}, draining", member.role.as_str()),
        false => member.role.as_str().to_owned(),
    };
    vec![
        Cell::right(member.node_id),
        Cell::left(role),
        Cell::left(if member.voter { "yes" } else { "no" }),
        Cell::left(member.http.as_str()),
        Cell::left(member.rpc.as_str()),
        number(member.last_log_index),
        number(member.applied_index),
        number(member.lag),
        Cell::right(member.disk_free_bytes.map_or_else(|| "-".into(), in_units)),
        Cell::left(member.version.as_deref().unwrap_or("?")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::cluster::fixture::{cluster, gone, learner, voter};

    fn text(status: &ClusterStatus) -> String {
        let mut out = Vec::new();
        show(&mut out, status).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn an_unreachable_member_has_question_marks() {
        let mut status = cluster(vec![gone(2)]);
        status.leader_id = None;
        let mut out = Vec::new();
        heading(&mut out, &status).unwrap();
        members(&mut out, &status).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("leader   none"), "{text}");
        let last = text.lines().last().unwrap();
        assert_eq!(last.matches('?').count(), 4, "{text}");
    }

    #[test]
    fn free_disk_space_has_a_unit() {
        let mut small = voter(2);
        small.disk_free_bytes = Some(1_610_612_736);
        let mut out = Vec::new();
        members(&mut out, &cluster(vec![voter(1), small, gone(3)])).unwrap();
        let text = String::from_utf8(out).unwrap();
        let column = |line: &str| line.split('|').nth(8).unwrap().trim().to_owned();
        let column: Vec<String> = text
            .lines()
            .filter(|line| line.contains('|'))
            .map(column)
            .collect();
        assert_eq!(column, ["disk free", "1.0 TiB", "1.5 GiB", "-"], "{text}");
    }

    #[test]
    fn a_healthy_cluster_shows_its_fault_tolerance() {
        let status = cluster(vec![voter(1), voter(2), voter(3), learner(4)]);
        let text = text(&status);
        assert!(text.contains("leader   node 1 (http://h1:1)"), "{text}");
        assert!(
            text.contains("votes    3 of 3 respond, one may fail"),
            "{text}"
        );
        assert!(!text.contains('!'), "{text}");
    }

    #[test]
    fn a_leader_without_a_quorum_is_not_shown_as_the_leader() {
        let text = text(&cluster(vec![voter(1), gone(2), gone(3), learner(4)]));
        assert!(text.contains("leader   none with a quorum"), "{text}");
        assert!(text.contains("1 of 3 respond, no quorum"), "{text}");
    }

    #[test]
    fn problems_are_listed_below_the_members() {
        let text = text(&cluster(vec![voter(1), voter(2), gone(3)]));
        assert!(
            text.contains("votes    2 of 3 respond, none may fail"),
            "{text}"
        );
        assert!(text.contains("! one more lost node stops writes"), "{text}");
        assert!(text.contains("duet cluster replace 3"), "{text}");
    }
}
