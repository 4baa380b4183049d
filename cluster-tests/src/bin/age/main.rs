//! `cargo xtask age`: fills three nodes with the history of a chat, and measures their upkeep while
//! users go on chatting.
//!
//! A wrong result ends the program with a panic. The exit code is 1 if a step has read, logged or
//! allocated more than its job needs. docs/testing/measurements.md explains the steps and the
//! output.

mod chat;
mod content;
mod history;
mod meter;
mod requests;
mod steps;

use std::process::ExitCode;

use clap::Parser;
use cluster_tests::Cluster;

use crate::history::History;
use crate::meter::{MIB, Meter};
use crate::steps::Steps;

/// The files that the chat example runs, in their order.
const MIGRATIONS: [&str; 4] = [
    include_str!("../../../../examples/chat/schema.sql"),
    include_str!("../../../../examples/chat/rooms.sql"),
    include_str!("../../../../examples/chat/limits.sql"),
    include_str!("../../../../examples/chat/statements.sql"),
];

/// Measure the upkeep of a cluster that has a year of history
#[derive(Debug, Parser)]
struct Arguments {
    /// GiB of text and files that clients send, before compression; every node stores all of it
    #[arg(long, default_value_t = 0.2, value_name = "N", value_parser = gib)]
    gib: f64,
}

fn gib(text: &str) -> Result<f64, &'static str> {
    let gib = text
        .parse()
        .ok()
        .filter(|gib| (0.02..=1024.0).contains(gib));
    gib.ok_or("expected a number from 0.02 to 1024")
}

/// Starts nodes whose cache and log hold only a small part of the history, as after a year.
async fn start(history: &History) -> Cluster {
    let cache_bytes = (16 * MIB).to_string();
    let log_bytes = (history.text_bytes() / 8).clamp(MIB, 256 * MIB).to_string();
    let env = [
        ("DUET_CACHE_BYTES", cache_bytes.as_str()),
        ("DUET_LOG_KEEP_BYTES", &log_bytes),
        ("DUET_FILE_SWEEP_SECONDS", "15"),
    ];
    let cluster = Cluster::start_with(3, &env).await;
    let root = cluster.client();
    for migration in MIGRATIONS {
        requests::write(&root, migration, Vec::new()).await;
    }
    cluster
}

#[tokio::main]
async fn main() -> ExitCode {
    let bytes = Arguments::parse().gib * (1024 * MIB) as f64;
    let history = History::new(bytes as u64);
    println!("{history}");
    let mut cluster = start(&history).await;
    let mut steps = Steps {
        meter: Meter::new(&cluster),
        root: cluster.client(),
        history,
        state_bytes: 0,
    };
    steps.fill(&cluster).await;
    let chat = steps.start_chat(&cluster).await;
    steps.sweep(&cluster).await;
    steps.replace_node(&mut cluster).await;
    steps.add_index().await;
    steps.purge_user().await;
    steps.delete_old_rows().await;
    let target = steps.back_up(&cluster).await;
    steps.restore(&target).await;
    steps.check(&cluster).await;
    let questions = chat.finish(&steps.root).await;
    println!("each of {questions} questions has one answer");
    println!("the state took {} MiB on a node", steps.state_bytes / MIB);
    steps.meter.verdict()
}
