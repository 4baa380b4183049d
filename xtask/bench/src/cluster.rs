//! Starts the nodes of Duet for a measurement.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use api::cluster::{Member, MemberRole};
use client::Client;
use tokio::process::Command;

use crate::args::{Target, Workload};
use crate::error::BenchError;
use crate::report::Printer;
use crate::servers::{Servers, free_addresses};
use crate::usage::Process;
use crate::workload::{self, Bench};

/// Number of nodes, unless a measurement asks for another.
pub const COUNT: usize = 3;
/// This password need not be secret, because the nodes listen on loopback only, and only during the
/// measurement.
const ROOT_PASSWORD: &str = "bench-root-password";
const CLUSTER_SECRET: &str = "bench cluster secret";

/// Running nodes.
#[derive(Debug)]
pub struct Nodes {
    /// URLs and credentials.
    pub target: Target,
    /// Addresses for PostgreSQL clients, in the order of the URLs.
    pub postgres: Vec<SocketAddr>,
}

/// Starts the nodes and runs the workloads against them.
pub async fn play(
    servers: &mut Servers,
    program: &Path,
    workloads: &[Workload],
    printer: Printer,
) -> Result<(), BenchError> {
    let Nodes { target, .. } = start(servers, program).await?;
    let nodes = servers.processes();
    for (node, url) in nodes.iter().zip(&target.urls) {
        println!("{} at {url}, process {}", node.name, node.id);
    }
    let processes = [vec![Process::own()], nodes].concat();
    let bench = Bench::log_in(target, processes, printer).await?;
    for workload in workloads {
        workload::run(&bench, workload).await?;
    }
    Ok(())
}

/// Starts three nodes and waits until all are voters.
pub async fn start(servers: &mut Servers, program: &Path) -> Result<Nodes, BenchError> {
    start_nodes(servers, program, COUNT).await
}

/// Like [`start`], with `count` nodes, at least one.
pub async fn start_nodes(
    servers: &mut Servers,
    program: &Path,
    count: usize,
) -> Result<Nodes, BenchError> {
    let program = fs::canonicalize(program).map_err(BenchError::at(program))?;
    start_with(servers, || duet(&program), count).await
}

/// Like [`start_nodes`]. `launch` returns the command that runs `duet`, without its arguments.
pub async fn start_with(
    servers: &mut Servers,
    launch: impl Fn() -> Command,
    count: usize,
) -> Result<Nodes, BenchError> {
    let addresses = free_addresses(3 * count)?;
    let (http, others) = addresses.split_at(count);
    let (rpc, postgres) = others.split_at(count);
    let urls: Vec<String> = http
        .iter()
        .map(|address| format!("http://{address}"))
        .collect();
    for number in 0..count {
        let mut node = command(
            launch(),
            servers.directory(),
            number,
            http[number],
            rpc[number],
        );
        node.args(["--pg", &postgres[number].to_string()]);
        if number == 0 {
            node.arg("--bootstrap");
        } else {
            node.args(["--join", &rpc[0].to_string()]);
        }
        servers.spawn(&name(number), &mut node)?;
        if number == 0 {
            wait_until_ready(servers, &urls[0]).await?;
        }
    }
    for url in &urls[1..] {
        wait_until_ready(servers, url).await?;
    }
    let target = Target {
        urls,
        user: "root".into(),
        password: Some(ROOT_PASSWORD.into()),
    };
    wait_for_voters(servers, &target).await?;
    Ok(Nodes {
        target,
        postgres: postgres.to_vec(),
    })
}

/// Starts another node, which joins the cluster of these members. Returns its name.
pub fn grow(
    servers: &mut Servers,
    program: &Path,
    members: &[Member],
) -> Result<String, BenchError> {
    let (number, addresses) = (members.len(), free_addresses(3)?);
    let mut node = command(
        duet(program),
        servers.directory(),
        number,
        addresses[0],
        addresses[1],
    );
    node.args(["--pg", &addresses[2].to_string(), "--join", &members[0].rpc]);
    servers.spawn(&name(number), &mut node)?;
    Ok(name(number))
}

/// Returns the number of voters.
pub fn voters(members: &[Member]) -> usize {
    let votes = |member: &&Member| matches!(member.role, MemberRole::Leader | MemberRole::Follower);
    members.iter().filter(votes).count()
}

fn name(number: usize) -> String {
    format!("node-{}", number + 1)
}

/// Returns the command that starts a node with default settings.
fn command(
    mut command: Command,
    directory: &Path,
    number: usize,
    http: SocketAddr,
    rpc: SocketAddr,
) -> Command {
    command
        .arg("serve")
        .arg("--data-dir")
        .arg(directory.join(name(number)))
        .args(["--http", &http.to_string()])
        .args(["--rpc", &rpc.to_string()])
        .env("DUET_ROOT_PASSWORD", ROOT_PASSWORD)
        .env("DUET_CLUSTER_SECRET", CLUSTER_SECRET);
    command
}

/// Returns a command that runs `duet`. It removes all `DUET_…` environment variables, which are
/// meant for clients or for another server.
pub fn duet(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("DUET_") {
            command.env_remove(variable);
        }
    }
    command
}

async fn wait_until_ready(servers: &mut Servers, url: &str) -> Result<(), BenchError> {
    let client = Client::builder().url(url).rounds(1).build()?;
    let ready = async || client.ready().await.ok();
    servers.wait_for("a node was ready", ready).await?;
    Ok(())
}

/// Waits until all nodes are voters. They become voters by themselves when they have caught up.
async fn wait_for_voters(servers: &mut Servers, target: &Target) -> Result<(), BenchError> {
    let client = Client::builder()
        .urls(target.urls.clone())
        .credentials(&target.user, ROOT_PASSWORD)
        .build()?;
    let all_vote = async || {
        let status = client.cluster_status().await.ok()?.body;
        (voters(&status.members) == target.urls.len() && status.leader().is_some()).then_some(())
    };
    servers.wait_for("all nodes were voters", all_vote).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_that_is_no_server_is_an_error() {
        let mut servers = Servers::prepare(&std::env::temp_dir()).unwrap();
        // `sh serve` fails because the script `serve` does not exist.
        let result = start(&mut servers, Path::new("/bin/sh")).await;
        let Err(BenchError::Server { name, .. }) = &result else {
            panic!("{result:?}");
        };
        assert_eq!(name, "node-1");
        servers.finish(Ok(())).await.unwrap();
    }
}
