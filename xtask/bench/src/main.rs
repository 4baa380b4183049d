//! Load tests for a running cluster.
//!
//! The client shares the machine with the nodes, so it must use little CPU. All clients run in one
//! thread, with one connection each, and send bodies that were created before the measurement.
//! README.md in this crate explains the results.
//!
//! This crate depends on `api` and `client` only, not on the server's code.

mod args;
mod bodies;
mod cluster;
mod compare;
mod connection;
mod counts;
mod drain;
mod error;
mod recorder;
mod report;
mod requests;
mod servers;
mod step;
mod usage;
mod workload;

use std::process::ExitCode;

use clap::Parser;
use tokio::runtime::Builder;

use crate::args::{Arguments, Command};
use crate::error::BenchError;
use crate::report::Printer;
use crate::servers::{Servers, until_interrupted};
use crate::usage::Process;
use crate::workload::Bench;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut runtime = match arguments.command {
        // This server is compared with the nodes, which use all cores.
        Command::Handler(_) => Builder::new_multi_thread(),
        // Use one thread and leave the other cores to the nodes.
        _ => Builder::new_current_thread(),
    };
    let result = match runtime.enable_all().build() {
        Ok(runtime) => runtime.block_on(run(arguments)),
        Err(error) => Err(error.into()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}

async fn run(arguments: Arguments) -> Result<(), BenchError> {
    let printer = Printer {
        json: arguments.json,
    };
    match arguments.command {
        Command::Workload(workload) => {
            let target = arguments.target.checked()?;
            let bench = Bench::log_in(target, vec![Process::own()], printer).await?;
            workload::run(&bench, &workload).await
        }
        Command::Cluster(cluster) => {
            let workloads = cluster.workloads()?;
            let parent = cluster.dir.unwrap_or_else(std::env::temp_dir);
            let mut servers = Servers::prepare(&parent)?;
            let play = cluster::play(&mut servers, &cluster.duet, &workloads, printer);
            let result = until_interrupted(play).await;
            servers.finish(result).await
        }
        Command::Counts(counts) => counts::run(&counts).await,
        Command::Compare(compare) => compare::run(&compare).await,
        Command::Handler(handler) => compare::handler::serve(handler.listen).await,
    }
}
