//! `duet cluster`: shows and changes the members of a cluster.

mod doctor;
#[cfg(test)]
mod fixture;
mod promote;
mod recover;
mod replace;
mod screen;

use std::io::{self, Write};

use api::cluster::{AddMemberRequest, ClusterStatus};
use clap::{Args, Subcommand};
use client::Client;
use serde::Serialize;

use self::recover::RecoverArgs;
use self::replace::ReplaceArgs;
use self::screen::{heading, members};
use super::ask::confirm;
use super::connection::ConnectionArgs;
use super::error::CliError;

/// Arguments of `duet cluster`.
#[derive(Args, Debug)]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
    /// Print the server's JSON
    #[arg(long, global = true)]
    json: bool,
    /// Do not ask before a dangerous step
    #[arg(long, global = true)]
    yes: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show the leader, the votes, the members and any problems
    Status {
        /// Refresh every second until interrupted
        #[arg(long, conflicts_with = "json")]
        watch: bool,
    },
    /// Show the members only
    Members,
    /// Add a node that waits to join, or give a member its new address
    Add {
        /// RPC address of the node, which must respond there
        #[arg(long, value_name = "HOST:PORT")]
        rpc: String,
        /// URL of the node for clients [default: reported by the node]
        #[arg(long, value_name = "URL")]
        http: Option<String>,
        /// Node id [default: the id that the node has, or an unused one]
        #[arg(long, value_name = "N")]
        node_id: Option<u64>,
        /// Keep the node as a permanent learner without a vote
        #[arg(long)]
        learner: bool,
    },
    /// Turn a learner into a voter when it has caught up
    Promote {
        /// Node id of the learner
        id: u64,
    },
    /// Remove a member for good; its node id is never used again
    Remove {
        /// Node id of the member
        id: u64,
    },
    /// Replace a lost node with a new one that was started with --join
    Replace(ReplaceArgs),
    /// Transfer leadership to another voter
    TransferLeader {
        /// Node id of the next leader
        id: u64,
    },
    /// Drain a node before maintenance: it transfers leadership and reports not ready, but still
    /// answers requests. A restart ends the drain
    Drain {
        /// Node id [default: the node that receives the request]
        id: Option<u64>,
    },
    /// Take a snapshot now on the node that receives the request
    Snapshot,
    /// Report problems and how to solve them; exit with 1 if there are any
    Doctor,
    /// Read all data of the node that receives the request, and report records that disagree with
    /// each other; exit with 1 if there are any
    Check,
    /// Last resort after the loss of most voters: turn a stopped node into the first node of a new
    /// cluster, with its data
    Recover(RecoverArgs),
}

/// Runs `duet cluster`.
pub async fn run(args: ClusterArgs) -> Result<(), CliError> {
    let (json, yes) = (args.json, args.yes);
    if let ClusterCommand::Recover(args) = &args.command {
        return recover::run(args, yes).await;
    }
    let client = args
        .connection
        .builder()?
        .without_quorum()
        .build()?
        .patient();
    let changed = |status: ClusterStatus| show(&status, json, members);
    match args.command {
        ClusterCommand::Status { watch: true } => screen::watch(&client).await,
        ClusterCommand::Status { watch: false } => {
            show(&status(&client).await?, json, screen::show)
        }
        ClusterCommand::Members => show(&status(&client).await?, json, members),
        ClusterCommand::Add {
            rpc,
            http,
            node_id,
            learner,
        } => {
            let request = AddMemberRequest {
                node_id,
                rpc,
                http,
                voter: !learner,
            };
            changed(client.add_member(&request).await?.body)
        }
        ClusterCommand::Promote { id } => changed(promote::run(&client, id).await?),
        ClusterCommand::Remove { id } => {
            ask_to_remove(&client, id, yes).await?;
            changed(client.remove_member(id).await?.body)
        }
        ClusterCommand::Replace(args) => changed(replace::run(&client, &args, yes).await?),
        ClusterCommand::TransferLeader { id } => {
            let status = client.transfer_leader(id).await?.body;
            show(&status, json, heading)
        }
        ClusterCommand::Drain { id } => changed(client.drain(id).await?.body),
        ClusterCommand::Doctor => {
            let authorities = args.connection.authorities()?;
            doctor::run(&client, authorities).await
        }
        ClusterCommand::Check => check(&client, json).await,
        ClusterCommand::Recover(args) => recover::run(&args, yes).await,
        ClusterCommand::Snapshot => show(&client.snapshot().await?.body, json, |out, snapshot| {
            let (node, index) = (snapshot.node_id, snapshot.snapshot_index);
            writeln!(out, "node {node} took a snapshot at log index {index}")
        }),
    }
}

async fn check(client: &Client, json: bool) -> Result<(), CliError> {
    let checked = client.check_state().await?.body;
    show(&checked, json, |out, checked| {
        for violation in &checked.violations {
            writeln!(out, "{violation}")?;
        }
        let (node, index) = (checked.node_id, checked.index);
        writeln!(out, "node {node} checked its state at log index {index}")
    })?;
    match checked.violations.len() {
        0 => Ok(()),
        count => Err(CliError::Unhealthy(count)),
    }
}

async fn status(client: &Client) -> Result<ClusterStatus, CliError> {
    Ok(client.cluster_status().await?.body)
}

/// Asks for confirmation, naming the node. Does not ask if the node is no member. The server then
/// reports whether it was removed earlier or never existed.
async fn ask_to_remove(client: &Client, id: u64, yes: bool) -> Result<(), CliError> {
    let status = status(client).await?;
    let Some(member) = status.members.iter().find(|member| member.node_id == id) else {
        return Ok(());
    };
    confirm(
        &format!(
            "Remove node {id} ({}, {}) from cluster {}? Its node id can never be used again.",
            member.role.as_str(),
            member.http,
            status.cluster_id
        ),
        yes,
    )
}

fn show<T: Serialize>(
    body: &T,
    json: bool,
    for_people: impl FnOnce(&mut dyn Write, &T) -> io::Result<()>,
) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    if json {
        let text = serde_json::to_string(body).map_err(io::Error::other)?;
        writeln!(out, "{text}")?;
    } else {
        for_people(&mut out, body)?;
    }
    Ok(())
}
