//! `duet bench`: measures a running cluster under load.
//!
//! Each client sends its next request after the response to the last one. The command works in a
//! namespace of its own, which it drops at the end, also after an error or Ctrl-C.

mod load;
mod recorder;

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{Member, MemberRole};
use clap::Args;
use client::Client;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::load::{Load, Workload};
use self::recorder::Recorder;
use super::connection::ConnectionArgs;
use super::error::CliError;

/// Arguments of `duet bench`.
#[derive(Args, Debug)]
pub struct BenchArgs {
    /// Workloads to measure [default: all, one after the other]
    #[arg(value_enum, value_name = "WORKLOAD")]
    workloads: Vec<Workload>,
    /// Number of clients that send requests at the same time
    #[arg(
        long,
        value_name = "N",
        default_value_t = 16,
        value_parser = clap::value_parser!(u32).range(1..=10_000)
    )]
    clients: u32,
    /// Duration of each workload
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10,
        value_parser = clap::value_parser!(u64).range(1..=86_400)
    )]
    seconds: u64,
    /// Nodes that get the requests
    #[arg(long, value_enum, default_value_t)]
    nodes: Nodes,
    /// Print a JSON object for each workload
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// Nodes that get the requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum Nodes {
    /// All members in turn
    #[default]
    All,
    /// The leader
    Leader,
}

/// Runs `duet bench`.
pub async fn run(args: BenchArgs) -> Result<(), CliError> {
    // From here on, a signal no longer ends the process before the namespace is dropped.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let client = args.connection.client()?;
    let nodes = connect(&client, &args).await?;
    let load = Arc::new(Load::new(client));
    let measured = match load.create_namespace().await {
        Ok(()) => tokio::select! {
            measured = measure_all(&args, &load, &nodes) => measured,
            _ = interrupt.recv() => Err(CliError::Bench("interrupted".into())),
            _ = terminate.recv() => Err(CliError::Bench("terminated".into())),
        },
        // The namespace was certainly not created, so there is nothing to drop.
        Err(error) if !error.maybe_applied() => return Err(error.into()),
        Err(error) => Err(error.into()),
    };
    let Err(error) = load.drop_namespace().await else {
        return measured;
    };
    let namespace = load.namespace();
    eprintln!("duet: cannot drop the namespace {namespace}, so drop it yourself: {error}");
    measured.and(Err(error.into()))
}

/// Returns a client for each node that gets requests. If this machine cannot reach the members at
/// their own URLs, as behind a proxy, the given URLs take their place.
async fn connect(client: &Client, args: &BenchArgs) -> Result<Vec<Client>, CliError> {
    let status = client.cluster_status().await?.body;
    let is_used = |member: &&Member| match args.nodes {
        Nodes::All => member.role != MemberRole::Unreachable,
        Nodes::Leader => Some(member.node_id) == status.leader_id,
    };
    let members = status.members.iter().filter(is_used);
    let connection = ConnectionArgs {
        urls: members.map(|member| member.http.clone()).collect(),
        ..args.connection.clone()
    };
    if connection.urls.is_empty() {
        return Err(CliError::Bench("the cluster has no leader".into()));
    }
    let all = connection.client()?;
    let nodes: Vec<Client> = (0..connection.urls.len())
        .map(|node| all.pinned_to(node))
        .collect();
    for node in &nodes {
        match node.ready().await {
            Ok(_) => {}
            Err(error @ client::Error::Unreachable { .. }) if matches!(args.nodes, Nodes::All) => {
                eprintln!("duet: using only --url, because a member's own URL failed: {error}");
                let given = 0..client.urls().len();
                return Ok(given.map(|node| client.pinned_to(node)).collect());
            }
            Err(error) => return Err(error.into()),
        }
    }
    // All clients share this token. Otherwise each would begin with a login.
    all.me().await?;
    Ok(nodes)
}

async fn measure_all(args: &BenchArgs, load: &Arc<Load>, nodes: &[Client]) -> Result<(), CliError> {
    load.create_rows().await?;
    let workloads = match args.workloads.as_slice() {
        [] => Workload::ALL,
        chosen => chosen,
    };
    for workload in workloads {
        let (recorder, elapsed) = measure(args, load, nodes, *workload).await?;
        let figures = recorder.figures(workload.name(), args.clients, elapsed);
        let mut out = io::stdout().lock();
        match args.json {
            true => writeln!(
                out,
                "{}",
                serde_json::to_string(&figures).map_err(io::Error::from)?
            )?,
            false => figures.print(&mut out)?,
        }
        if let Some(error) = recorder.into_failure() {
            return Err(error.into());
        }
    }
    Ok(())
}

/// Runs a workload. Returns its results and how long it took.
async fn measure(
    args: &BenchArgs,
    load: &Arc<Load>,
    nodes: &[Client],
    workload: Workload,
) -> Result<(Recorder, Duration), CliError> {
    let begin = Instant::now();
    let end = begin + Duration::from_secs(args.seconds);
    let mut clients = JoinSet::new();
    for (_, node) in (0..args.clients).zip(nodes.iter().cycle()) {
        clients.spawn(Arc::clone(load).repeat(workload, node.clone(), end));
    }
    let mut all = Recorder::default();
    while let Some(one) = clients.join_next().await {
        all.add(one.map_err(|error| CliError::Bench(error.to_string()))?);
    }
    Ok((all, begin.elapsed()))
}
