//! `duet cluster doctor`: reports the problems of a cluster and how to solve them.

use std::io::Write;
use std::time::Duration;

use client::api::cluster::{ClusterStatus, MemberRole};
use client::{Client, Error};

use super::findings::{Finding, findings};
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
