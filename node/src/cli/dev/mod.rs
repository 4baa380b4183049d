//! `duet dev`: runs the project in the current directory, and updates it when its files change.

mod group;
mod key;
mod node;
mod project;
mod settings;
mod variables;
mod watch;

use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use self::node::{Node, Ports};
use self::project::Project;
use super::error::CliError;
use super::terminal;

/// Interval between two looks at the files.
const POLL: Duration = Duration::from_millis(150);

/// Arguments of `duet dev`.
#[derive(Args, Debug)]
pub struct DevArgs {
    #[command(flatten)]
    ports: Ports,
    /// Delete the project's database first, so that all migrations and the seed run again
    #[arg(long)]
    reset: bool,
}

/// Runs `duet dev` until it gets a signal or its node ends.
pub async fn run(args: DevArgs) -> Result<(), CliError> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut signalled = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    };
    let mut node = tokio::select! {
        node = Node::start(&args.ports, args.reset) => node?,
        () = signalled() => return Ok(()),
    };
    let mut project = Project::default();
    let result = tokio::select! {
        result = follow(&mut project, &mut node) => result,
        () = signalled() => Ok(()),
    };
    terminal::progress("stopping");
    // Workers return their messages when they stop, which needs the node.
    let stop = async {
        project.stop().await;
        node.stop().await;
    };
    tokio::select! {
        () = stop => {}
        // Dropping the processes kills them.
        () = signalled() => {}
    }
    result
}

async fn follow(project: &mut Project, node: &mut Node) -> Result<(), CliError> {
    project.load(node, None).await;
    loop {
        tokio::time::sleep(POLL).await;
        node.check()?;
        project.follow_changes(node).await;
    }
}
