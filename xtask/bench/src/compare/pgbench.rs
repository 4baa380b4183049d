//! Runs pgbench, the benchmark that is part of PostgreSQL, with its built-in scripts.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::process::Command;
use tokio::time::sleep;

use super::results::{Operation, Results};
use super::session::Server;
use super::{postgres, programs};
use crate::error::BenchError;
use crate::recorder::{Failure, Recorder};
use crate::servers::Servers;
use crate::step::{self, Measured};
use crate::usage::Process;

const NAME: &str = "pgbench";
/// Built-in scripts.
const SCRIPTS: [(Operation, &str); 2] = [
    (Operation::SimpleUpdate, "simple-update"),
    (Operation::SelectOnly, "select-only"),
];
/// Largest number of clients. Each has an open transaction, and Duet limits those of one user.
const CLIENTS_MAX: u32 = 64;
/// Largest number of attempts for a transaction that conflicts with others.
const TRIES: &str = "1000";
/// Pause after a run, in which PostgreSQL ends the processes of the disconnected clients. Only then
/// does their CPU time count for the server.
const DISCONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Returns the reason why pgbench cannot run, or none.
pub fn missing() -> Option<String> {
    let is_missing = program().is_none();
    is_missing.then(|| "pgbench is not installed (Debian's package postgresql)".into())
}

/// Returns the path of the program. Packages install it beside the server.
fn program() -> Option<PathBuf> {
    let beside = postgres::directory_of_programs().map(|directory| directory.join(NAME));
    let beside = beside.filter(|program| program.is_file());
    beside.or_else(|| programs::find(NAME))
}

/// Creates the tables on a server and runs all steps.
pub async fn measure(
    server: &Server,
    subject: &'static str,
    servers: &Servers,
    results: &mut Results,
) -> Result<(), BenchError> {
    // This creates tables with 100,000 accounts.
    programs::run(connected(server)?.args(["--initialize", "--quiet"])).await?;
    let processes = [vec![Process::own()], servers.processes()].concat();
    let clients = results.steps.clients.clone().into_iter();
    for clients in clients.filter(|&clients| clients <= CLIENTS_MAX) {
        for (operation, script) in SCRIPTS {
            let warm_up = results.steps.warm_up_seconds;
            if warm_up > 0 {
                programs::run(&mut command(server, script, clients, warm_up)?).await?;
            }
            let command = command(server, script, clients, results.steps.seconds)?;
            let measured = run(command, servers.directory(), &processes).await?;
            results.add(operation, subject, clients, &measured)?;
        }
    }
    Ok(())
}

/// Returns a command that repeats a script for some seconds.
fn command(
    server: &Server,
    script: &str,
    clients: u32,
    seconds: u64,
) -> Result<Command, BenchError> {
    let mut command = connected(server)?;
    command
        .args(["--no-vacuum", "--protocol", "prepared"])
        .args(["--builtin", script, "--max-tries", TRIES])
        .args(["--client", &clients.to_string()])
        .args(["--time", &seconds.to_string()]);
    Ok(command)
}

/// Returns a command that connects to a server.
fn connected(server: &Server) -> Result<Command, BenchError> {
    let program = program().ok_or_else(|| BenchError::Usage(missing().unwrap_or_default()))?;
    let mut command = Command::new(program);
    command
        .env("PGHOST", server.address.ip().to_string())
        .env("PGPORT", server.address.port().to_string())
        .env("PGUSER", &server.user)
        .env("PGPASSWORD", &server.password)
        .env("PGDATABASE", server.database);
    Ok(command)
}

/// Runs pgbench and reads its log, which has a line for each transaction.
async fn run(
    mut command: Command,
    directory: &Path,
    processes: &[Process],
) -> Result<Measured<()>, BenchError> {
    let logs = tempfile::tempdir_in(directory).map_err(BenchError::at(directory))?;
    command.arg("--log");
    command.arg("--log-prefix").arg(logs.path().join(NAME));
    let before = step::sample(processes).await?;
    programs::run(&mut command).await?;
    sleep(DISCONNECT_PAUSE).await;
    let after = step::sample(processes).await?;
    let mut log = String::new();
    for file in fs::read_dir(logs.path())? {
        log += &fs::read_to_string(file?.path())?;
    }
    let (recorder, elapsed) = read(&log).ok_or_else(|| BenchError::Server {
        name: NAME.into(),
        what: "wrote a log in an unknown format".into(),
        log: log.lines().next().unwrap_or_default().into(),
    })?;
    Ok(Measured {
        elapsed,
        recorder,
        callers: Vec::new(),
        cores: Vec::new(),
        used: after.used_since(&before, processes),
    })
}

/// Returns the latencies in a log, and the time from the start of the first transaction to the end
/// of the last one. Returns none if a line is malformed.
fn read(log: &str) -> Option<(Recorder, Duration)> {
    let mut recorder = Recorder::default();
    let (mut begin, mut end) = (u64::MAX, 0);
    for line in log.lines() {
        // The fields are: client, number of the transaction, latency in µs, script, and end time in
        // seconds and microseconds.
        let fields: Vec<&str> = line.split(' ').collect();
        let [_, _, latency, _, seconds, microseconds, ..] = fields[..] else {
            return None;
        };
        let ended = seconds.parse::<u64>().ok()? * 1_000_000 + microseconds.parse::<u64>().ok()?;
        end = end.max(ended);
        if latency == "failed" {
            recorder.failure(&Failure::of_peer("CONFLICT"), true);
            continue;
        }
        let latency = latency.parse().ok()?;
        begin = begin.min(ended.saturating_sub(latency));
        recorder.success(Duration::from_micros(latency));
    }
    Some((recorder, Duration::from_micros(end.saturating_sub(begin))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_has_all_latencies() {
        let log = "0 1 2000 0 100 5000 0\n1 1 failed 0 100 5500 999\n0 2 4000 0 101 3000 1\n";
        let (recorder, elapsed) = read(log).unwrap();
        assert_eq!(
            (recorder.successes(), recorder.errors()["CONFLICT"]),
            (2, 1)
        );
        assert_eq!(elapsed, Duration::from_secs(1));
        assert!(recorder.latency().unwrap().max_ms >= 4.0);
        assert!(read("pgbench: error\n").is_none());
    }
}
