//! Compares Duet with other systems: three nodes of each on this machine, the same clients, and
//! every write on the disks of a majority before it is acknowledged.
//!
//! Only one system runs at a time, so that idle servers use no CPU. Each part of a round starts its
//! systems anew, in another order than in the last round.

mod answers;
mod backup;
mod chart;
mod content;
mod delivery;
mod duet;
mod etcd;
mod files;
mod floor;
pub mod handler;
mod hot_row;
mod jobs;
mod join;
mod large_queries;
mod nats;
mod nats_client;
mod page;
mod pgbench;
mod postgres;
mod programs;
mod readme;
mod results;
mod scripted;
pub mod session;
mod sql;

use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::task::spawn_blocking;

use crate::args::{CompareArgs, Part, System};
use crate::error::BenchError;
use crate::servers::{Servers, until_interrupted};

use self::results::{BASELINE_JOBS, DUET, JOBS, Results};

/// Durations of the measurements by `floor.rs`.
const FLOOR_DURATION: Duration = Duration::from_secs(1);
const ROUND_TRIP_DURATION: Duration = Duration::from_millis(200);
/// Names of the written files.
const PAGE: &str = "comparison.md";
const DATA: &str = "performance.json";
const PLOT: &str = "performance.svg";

/// Runs all parts and writes the page, the results as JSON, and the plot.
pub async fn run(args: &CompareArgs) -> Result<(), BenchError> {
    let mut results = Results::new(&args.dir, &args.steps, args.command());
    let mut is_possible = |missing: Option<String>| match missing {
        Some(reason) => {
            eprintln!("bench: not measured: {reason}");
            results.missing.push(reason);
            false
        }
        None => true,
    };
    let mut parts = args.parts.clone();
    parts.retain(|&part| part != Part::Pgbench || is_possible(pgbench::missing()));
    let mut systems = args.systems.clone();
    systems.extend(args.baseline.is_some().then_some(System::Baseline));
    systems.retain(|&system| parts.iter().any(|part| part.covers(system)));
    systems.retain(|&system| is_possible(missing(system)));
    if parts.contains(&Part::Jobs) && systems.contains(&System::Postgres) && args.pgmq.is_none() {
        is_possible(Some("PGMQ, because --pgmq is not given".into()));
    }
    if systems.is_empty() {
        return Err(BenchError::Usage(
            "none of the systems can be measured".into(),
        ));
    }
    if parts.contains(&Part::Answers) {
        answers::run(args, &systems).await?;
    }
    // These parts have their own rounds and files. Alone, they leave the other files as they are.
    parts.retain(|&part| part != Part::Answers);
    for (part, name) in scripted::PARTS {
        if parts.contains(&part) {
            scripted::run(part, name, args, &systems).await?;
        }
        parts.retain(|&other| other != part);
    }
    if parts.is_empty() {
        return Ok(());
    }
    for _ in 0..args.rounds {
        results.rounds += 1;
        for &part in &parts {
            if part.runs_once() && results.rounds > 1 {
                continue;
            }
            for &system in systems.iter().filter(|&&system| part.covers(system)) {
                let mut servers = Servers::prepare(&args.dir)?;
                let work = measure(part, system, args, &mut servers, &mut results);
                let result = until_interrupted(work).await;
                servers.finish(result).await?;
            }
            // Write the results after each part, so that an error in a later part does not lose
            // them.
            write(&args.out, &results)?;
        }
        systems.rotate_left(1);
    }
    println!("{}", args.out.join(PAGE).display());
    Ok(())
}

fn write(directory: &Path, results: &Results) -> Result<(), BenchError> {
    fs::create_dir_all(directory).map_err(BenchError::at(directory))?;
    let rows = results.medians();
    let data = serde_json::to_string_pretty(results).expect("the results are valid JSON");
    for (name, text) in [
        (PAGE, page::write(results, &rows)),
        (DATA, data + "\n"),
        (PLOT, chart::draw(&rows)),
    ] {
        let path = directory.join(name);
        fs::write(&path, text).map_err(BenchError::at(&path))?;
    }
    Ok(())
}

/// Returns the reason why a system cannot be measured, or none.
fn missing(system: System) -> Option<String> {
    match system {
        System::Duet | System::Baseline => None,
        System::Postgres => postgres::missing(),
        System::Etcd => etcd::missing(),
        System::Nats => nats::missing(),
    }
}

/// Measures the least latency of a replicated write, then starts one system and runs one part.
async fn measure(
    part: Part,
    system: System,
    args: &CompareArgs,
    servers: &mut Servers,
    results: &mut Results,
) -> Result<(), BenchError> {
    let directory = servers.directory().to_owned();
    let floor = spawn_blocking(move || floor::measure(&directory, FLOOR_DURATION)).await??;
    results.floor.extend(floor);
    let round_trip = spawn_blocking(|| floor::measure_round_trip(ROUND_TRIP_DURATION)).await??;
    results.round_trip.extend(round_trip);
    let program = args.program(system);
    match (part, system) {
        (Part::Answers | Part::Steps | Part::Follow | Part::Search | Part::Queries, _) => {
            unreachable!("this part has its own rounds")
        }
        (Part::Jobs, System::Postgres) => {
            jobs::postgres::measure(servers, args.pgmq.as_deref(), results).await
        }
        (Part::Jobs, System::Baseline) => {
            let duet = duet::start_baseline(servers, program, results).await?;
            jobs::duet::measure(&duet, BASELINE_JOBS, results).await
        }
        (Part::Jobs, _) => {
            let duet = duet::start(servers, program, results).await?;
            jobs::duet::measure(&duet, JOBS, results).await
        }
        (Part::Systems, System::Duet) => duet::measure(servers, program, results).await,
        (Part::Systems, System::Baseline) => {
            duet::measure_baseline(servers, program, results).await
        }
        (Part::Systems, System::Postgres) => postgres::measure(servers, results).await,
        (Part::Systems, System::Etcd) => etcd::measure(servers, results).await,
        (Part::Systems, System::Nats) => nats::measure(servers, results).await,
        (Part::Pgbench, System::Duet) => {
            let leader = duet::start(servers, program, results).await?.postgres;
            pgbench::measure(&leader, DUET, servers, results).await
        }
        (Part::Pgbench, _) => {
            let primary = postgres::start(servers, results).await?;
            pgbench::measure(&primary, postgres::NAME, servers, results).await
        }
        (Part::Protocols, _) => duet::compare_protocols(servers, program, results).await,
        (Part::Sql, System::Duet) => {
            let duet = duet::start(servers, program, results).await?;
            sql::measure(&duet.postgres, DUET, args.rows_millions, results).await?;
            large_queries::measure(&duet.bench.client, servers, results).await
        }
        (Part::Sql, _) => {
            let primary = postgres::start(servers, results).await?;
            sql::measure(&primary, postgres::NAME, args.rows_millions, results).await
        }
        (Part::Files, _) => files::measure(servers, program, results).await,
        (Part::Backup, _) => backup::measure(servers, program, args.gib, results).await,
        (Part::Join, _) => join::measure(servers, program, args.gib, results).await,
    }
}
