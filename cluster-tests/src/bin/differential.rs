//! `cargo xtask differential`: compares results of Duet with those of PostgreSQL. The exit code is
//! 1 if they differ.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use cluster_tests::differential;

/// Compare Duet's results of generated statements with PostgreSQL's
#[derive(Debug, Parser)]
struct Arguments {
    /// Duration in minutes
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Seed that determines the tables and statements [default: random, and printed]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of the first statement to run; the statements before it are skipped
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Also list the errors that only Duet returns
    #[arg(long)]
    refused: bool,
    /// Give Duet's tables random indexes
    #[arg(long)]
    indexes: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(reason) = differential::postgres::missing() {
        eprintln!("differential: {reason}");
        return ExitCode::from(2);
    }
    let seed = arguments.seed.unwrap_or_else(rand::random);
    eprintln!("differential: seed {seed}");
    let length = Duration::from_secs_f64(arguments.minutes.clamp(0.01, 100_000.0) * 60.0);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("the runtime starts");
    let report = runtime.block_on(differential::run(
        seed,
        arguments.first..u64::MAX,
        length,
        arguments.indexes,
    ));
    if arguments.refused {
        let mut refused: Vec<_> = report.refused.iter().collect();
        refused.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        for (message, count) in refused {
            println!("{count:5} refused: {message}");
        }
    }
    println!("{report}");
    if report.faults.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!(
        "differential: to repeat: cargo xtask differential --seed {seed} --minutes {}",
        arguments.minutes
    );
    ExitCode::FAILURE
}
