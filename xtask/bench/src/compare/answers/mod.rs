//! Measures streamed answers in Duet, and in PostgreSQL with Redis. Each has one worker in Python,
//! from `xtask/bench/workers`. xtask/bench/README.md describes the method.

mod duet;
mod redis;
mod report;
mod step;
mod text;

use std::fs;

use tokio::process::Command;

use self::duet::Duet;
use self::redis::WithRedis;
use self::report::{Report, Round, Step};
use self::step::{Chat, Load, Processes};
use self::text::TOKEN_INTERVAL;
use super::results::Results;
use super::{postgres, readme};
use crate::args::{AnswerArgs, CompareArgs, Part, System};
use crate::cluster;
use crate::error::BenchError;
use crate::servers::{Servers, until_interrupted};
use crate::usage::Process;

/// Name of the file with all results.
const DATA: &str = "answers.json";
/// Name of the markers between which performance.md has the tables.
const MARKER: &str = "answers";
/// Name of the worker's process and of its log.
const WORKER: &str = "worker";

/// Runs all rounds, prints the tables, and writes them into performance.md.
pub async fn run(args: &CompareArgs, systems: &[System]) -> Result<(), BenchError> {
    let mut systems = systems.to_vec();
    systems.retain(|&system| Part::Answers.covers(system));
    if let Some(reason) = redis::missing().filter(|_| systems.contains(&System::Postgres)) {
        eprintln!("bench: not measured: {reason}");
        systems.retain(|&system| system != System::Postgres);
    }
    if systems.is_empty() {
        return Ok(());
    }
    // These results only take the description of PostgreSQL, which this part does not publish.
    let mut results = Results::new(&args.dir, &args.steps, args.command());
    let mut report = Report {
        date: results.date.clone(),
        command: results.command.clone(),
        machine: results.machine.clone(),
        tokens: args.answers.tokens,
        rounds: Vec::new(),
    };
    for round in 1..=args.answers.answer_rounds {
        for &system in &systems {
            println!("round {round}  streamed answers, {system:?}");
            let mut servers = Servers::prepare(&args.dir)?;
            let work = async {
                let round = measure(system, args, &mut servers, &mut results).await?;
                report.rounds.push(round);
                Ok(())
            };
            let result = until_interrupted(work).await;
            servers.finish(result).await?;
        }
        // Write the results after each round, so that a later error does not lose them.
        write(args, &report)?;
        systems.rotate_left(1);
    }
    println!("\n{}", report.details());
    Ok(())
}

fn write(args: &CompareArgs, report: &Report) -> Result<(), BenchError> {
    fs::create_dir_all(&args.out).map_err(BenchError::at(&args.out))?;
    let data = serde_json::to_string_pretty(report).expect("the results are valid JSON");
    let path = args.out.join(DATA);
    fs::write(&path, data + "\n").map_err(BenchError::at(&path))?;
    readme::edit(&args.out.join("performance.md"), MARKER, &report.details())
}

/// Starts one system with its worker, and runs all steps.
async fn measure(
    system: System,
    args: &CompareArgs,
    servers: &mut Servers,
    results: &mut Results,
) -> Result<Round, BenchError> {
    let answers = &args.answers;
    if system == System::Duet {
        let target = cluster::start(servers, &args.duet).await?.target;
        // An answer may begin before the last one of its user has ended.
        let concurrency = answers.answers.iter().copied().max().unwrap_or(1) * 2;
        let arguments = [
            target.urls.join(","),
            duet::WORKER[0].to_owned(),
            duet::WORKER[1].to_owned(),
            concurrency.to_string(),
        ];
        let chat = Duet::prepare(target, &answers.checkout).await?;
        let processes = start_worker(servers, answers, "with_duet.py", &arguments).await?;
        let version = chat.version().await?;
        return steps(&chat, duet::NAME, version, answers, &processes).await;
    }
    let primary = postgres::start(servers, results).await?;
    let chat = WithRedis::start(servers, &primary).await?;
    let (user, address, database) = (&primary.user, primary.address, primary.database);
    let arguments = [
        format!("postgresql://{user}@{address}/{database}?sslmode=disable"),
        format!("redis://{}", chat.redis[0]),
    ];
    let processes = start_worker(servers, answers, "with_redis.py", &arguments).await?;
    let version = chat.version().await?;
    steps(&chat, redis::NAME, version, answers, &processes).await
}

/// Starts a script of `xtask/bench/workers`, and waits until it has connected. Prints the ids of
/// all processes, for a profiler.
async fn start_worker(
    servers: &mut Servers,
    args: &AnswerArgs,
    script: &str,
    arguments: &[String],
) -> Result<Processes, BenchError> {
    let mut command = Command::new(&args.python);
    command.arg(args.checkout.join("xtask/bench/workers").join(script));
    command.args(arguments);
    command.env("PYTHONPATH", args.checkout.join("sdk/python/src"));
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    // The worker must reach the servers directly.
    command.env("no_proxy", "*");
    servers.spawn(WORKER, &mut command)?;
    let log = servers.log_path(WORKER);
    let is_ready = |log: String| log.lines().any(|line| line == "ready").then_some(());
    let ready = async || fs::read_to_string(&log).ok().and_then(is_ready);
    servers.wait_for("the worker was ready", ready).await?;
    let mut others = [vec![Process::own()], servers.processes()].concat();
    let name = |process: &Process| format!("{} {}", process.name, process.id);
    let names: Vec<String> = others.iter().map(name).collect();
    println!("  processes: {}", names.join(", "));
    let worker = others.pop().ok_or(BenchError::NoUsage)?;
    Ok(Processes { others, worker })
}

/// Runs the fewest answers without tokens, and then more and more answers until they are too slow.
async fn steps(
    chat: &impl Chat,
    subject: &'static str,
    version: String,
    args: &AnswerArgs,
    processes: &Processes,
) -> Result<Round, BenchError> {
    let mut levels = args.answers.clone();
    levels.sort_unstable();
    levels.dedup();
    let (tokens, fewest) = (args.tokens, levels[0]);
    let run = async |answers: u32, is_streamed: bool| -> Result<Step, BenchError> {
        // The costs come from the fewest answers, which therefore have their whole length.
        let ramp = TOKEN_INTERVAL * tokens / if answers == fewest { 1 } else { 5 };
        let load = Load {
            answers,
            tokens,
            is_streamed,
            ramp,
        };
        let prefix = format!("user_{answers}_{is_streamed}");
        let step = step::run(chat, &prefix, load, processes).await?;
        println!("    {}", step.text());
        // Only an overload explains missing answers.
        if step.unfinished_users > 0 && (answers == fewest || step.keeps_up()) {
            return Err(BenchError::Unfinished(step.unfinished_users));
        }
        Ok(step)
    };
    let (plain, mut streamed) = (run(fewest, false).await?, Vec::new());
    for answers in levels {
        let step = run(answers, true).await?;
        streamed.push(step);
        if !step.keeps_up() {
            break;
        }
    }
    Ok(Round {
        subject,
        version,
        plain,
        streamed,
    })
}
