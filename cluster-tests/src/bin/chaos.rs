//! `cargo xtask chaos`: injects random faults into a cluster under load and checks the promises of
//! README.md. The exit code is 0 if all promises held. It is 1 if one was broken, or if the run
//! tested too little, for example because a fault had no effect.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use cluster_tests::chaos::history::History;
use cluster_tests::chaos::{Fault, Plan, Report, Setting, Workload, runner};
use cluster_tests::lab;

/// Inject faults into a cluster under load and check the promises of docs/guarantees.md
#[derive(Debug, Parser)]
struct Arguments {
    /// Approximate time for injecting faults, in minutes
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
    /// Seed that determines the faults, their order and their durations [default: random, and
    /// printed]
    #[arg(long)]
    seed: Option<u64>,
    /// Use only these faults, by code (F2) or name (F2-power-all)
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Use only these workloads in addition to W1-rows, which every run has
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<String>,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    nodes: u8,
    /// Run without the lab, which gives each node its own disk and network and needs root. Disk
    /// faults are then left out [default: only if the lab is not available]
    #[arg(long)]
    no_lab: bool,
    /// Move files to an S3 server on loopback, and add its faults. Implies --no-lab and W10
    #[arg(long)]
    bucket: bool,
    /// Record the responses to all clients in this file [default: kept only if the run fails]
    #[arg(long)]
    history: Option<PathBuf>,
    /// Print the planned faults without running them
    #[arg(long)]
    plan: bool,
    /// Print the report as one line of JSON
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let mut arguments = Arguments::parse();
    arguments.no_lab |= arguments.bucket;
    if arguments.bucket && !arguments.workloads.is_empty() {
        arguments.workloads.push("W10".into());
    }
    let faults = Fault::named(&arguments.faults);
    if faults.is_empty() {
        let names: Vec<&str> = Fault::all().iter().map(|fault| fault.name()).collect();
        eprintln!("chaos: unknown fault; faults are {}", names.join(", "));
        return ExitCode::from(2);
    }
    let Some(workloads) = Workload::named(&arguments.workloads) else {
        let names: Vec<&str> = Workload::all().iter().map(|work| work.name()).collect();
        eprintln!(
            "chaos: unknown workload; workloads are W1-rows, {}",
            names.join(", ")
        );
        return ExitCode::from(2);
    };
    let setting = setting(&arguments);
    let faults = possible(faults, setting);
    if faults.is_empty() {
        return ExitCode::from(2);
    }
    let length = Duration::from_secs_f64(arguments.minutes.clamp(0.1, 100_000.0) * 60.0);
    let seed = arguments.seed.unwrap_or_else(rand::random);
    let plan = Plan::new(seed, length, &faults);
    eprintln!("chaos: seed {seed}, {} faults", plan.steps.len());
    if arguments.plan {
        for step in &plan.steps {
            println!("{} {:?} {:?}", step.fault.name(), step.hold, step.calm);
        }
        return ExitCode::SUCCESS;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("the runtime starts");
    let path = history_path(&arguments, seed);
    let history = match History::create(&path) {
        Ok(history) => history,
        Err(error) => {
            eprintln!("chaos: {}: {error}", path.display());
            return ExitCode::from(2);
        }
    };
    let run = runner::run(&plan, setting, &workloads, &history, |line| {
        eprintln!("chaos: {line}");
    });
    let report = runtime.block_on(run);
    keep(&history, &report, &arguments);
    if arguments.json {
        println!("{}", report.json());
    } else {
        println!("{report}");
    }
    if report.is_good() {
        ExitCode::SUCCESS
    } else {
        eprintln!(
            "chaos: to repeat this run: cargo xtask chaos --seed {seed} --minutes {}{}",
            arguments.minutes,
            if arguments.bucket { " --bucket" } else { "" }
        );
        ExitCode::FAILURE
    }
}

/// Decides whether each node gets its own disk and network (the lab), which needs root.
fn setting(arguments: &Arguments) -> Setting {
    let missing = lab::missing().filter(|_| !arguments.no_lab && !arguments.plan);
    if let Some(reason) = &missing {
        eprintln!("chaos: the lab is not available: {reason}");
    }
    Setting {
        nodes: arguments.nodes,
        in_lab: !arguments.no_lab && missing.is_none(),
        has_bucket: arguments.bucket,
    }
}

/// Returns the faults that this machine supports. For each of the others, prints why it is left
/// out.
fn possible(faults: Vec<Fault>, setting: Setting) -> Vec<Fault> {
    let can = |fault: &Fault| match fault.missing(setting) {
        None => true,
        Some(reason) => {
            eprintln!("chaos: skipping {}: {reason}", fault.name());
            false
        }
    };
    faults.into_iter().filter(can).collect()
}

fn history_path(arguments: &Arguments, seed: u64) -> PathBuf {
    let name = format!("duet-chaos-{seed}-{}.jsonl", std::process::id());
    let wanted = arguments.history.clone();
    wanted.unwrap_or_else(|| std::env::temp_dir().join(name))
}

/// Keeps the history if the user asked for it or the run failed.
fn keep(history: &History, report: &Report, arguments: &Arguments) {
    history.flush();
    let path = history.path();
    if arguments.history.is_some() || !report.is_good() {
        eprintln!("chaos: the history of all clients is in {}", path.display());
    } else if let Err(error) = std::fs::remove_file(path) {
        eprintln!("chaos: cannot remove {}: {error}", path.display());
    }
}
