//! Runs the parts that a script in `xtask/bench/workers` measures, because their clients are in
//! Python or TypeScript. This module starts the servers, and makes tables of the printed figures.

use std::fs;
use std::process::Stdio;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::process::Command;

use super::page::thousands;
use super::results::{DUET, Results, median};
use super::{duet, postgres, readme};
use crate::args::{CompareArgs, Part, System};
use crate::error::BenchError;
use crate::servers::{Servers, until_interrupted};

/// The parts, with the names of their scripts, of their results and of their markers in pages.
pub const PARTS: [(Part, &str); 4] = [
    (Part::Steps, "steps"),
    (Part::Follow, "follow"),
    (Part::Search, "search"),
    (Part::Queries, "queries"),
];
/// With these settings, PostgreSQL searches and builds its indexes in memory.
const SEARCH_SETTINGS: &[&str] = &["shared_buffers=1536MB", "maintenance_work_mem=1GB"];
/// Title of the column with Duet's median divided by PostgreSQL's.
const RATIO: &str = "ratio";

/// The output of a script, for one system in one round.
#[derive(Deserialize, Serialize)]
struct Run {
    /// Names and versions of the measured programs.
    versions: Vec<String>,
    /// A digest of the results that all systems must agree on.
    digest: String,
    figures: Vec<Figure>,
}

/// A value with its place in the tables.
#[derive(Deserialize, Serialize)]
struct Figure {
    table: String,
    line: String,
    column: String,
    value: f64,
}

/// Runs all rounds of a part, prints its tables, and writes them between the markers `name`.
pub async fn run(
    part: Part,
    name: &'static str,
    args: &CompareArgs,
    systems: &[System],
) -> Result<(), BenchError> {
    let mut systems = systems.to_vec();
    systems.retain(|&system| part.covers(system));
    if systems.is_empty() {
        return Ok(());
    }
    let mut results = Results::new(&args.dir, &args.steps, args.command());
    let mut runs: Vec<Run> = Vec::new();
    let rounds = if part.runs_once() { 1 } else { args.rounds };
    for round in 1..=rounds {
        results.rounds = round;
        for &system in &systems {
            println!("round {round}  {name}, {system:?}");
            let mut servers = Servers::prepare(&args.dir)?;
            let work = async {
                let settings = start(part, system, args, &mut servers, &mut results).await?;
                runs.push(script(name, args, &settings).await?);
                Ok(())
            };
            let result = until_interrupted(work).await;
            servers.finish(result).await?;
        }
        if runs.iter().any(|run| run.digest != runs[0].digest) {
            return Err(BenchError::of(name)("the systems returned different rows"));
        }
        // Write the results after each round, so that a later error does not lose them.
        write(name, args, &results, &runs)?;
        systems.rotate_left(1);
    }
    println!("\n{}", tables(&runs).join("\n"));
    Ok(())
}

/// Starts a system, and returns the `Settings` of `xtask/bench/workers/part.py`.
async fn start(
    part: Part,
    system: System,
    args: &CompareArgs,
    servers: &mut Servers,
    results: &mut Results,
) -> Result<Value, BenchError> {
    let (server, urls) = if system == System::Postgres {
        let primary = match part {
            Part::Search => postgres::start_with(servers, SEARCH_SETTINGS, results).await?,
            Part::Queries => postgres::start_alone(servers, results).await?,
            _ => postgres::start(servers, results).await?,
        };
        (primary, Vec::new())
    } else {
        let program = args.program(system);
        let duet = match part {
            Part::Queries => duet::start_alone(servers, program, results).await?,
            _ => duet::start(servers, program, results).await?,
        };
        let mut urls = duet.bench.client.urls().to_vec();
        urls.sort_by_key(|url| !url.contains(duet.leader.address.as_str()));
        (duet.postgres, urls)
    };
    let processes: Vec<u32> = servers.processes().iter().map(|server| server.id).collect();
    Ok(json!({
        "system": format!("{system:?}"),
        "urls": urls,
        "address": server.address.to_string(),
        "database": server.database,
        "user": server.user,
        "password": server.password,
        "processes": processes,
        "directory": servers.directory().to_string_lossy(),
        "seconds": args.steps.seconds,
        "warm_up_seconds": args.steps.warm_up_seconds,
        "jobs": args.jobs,
        "workers": args.workers,
        "search_rows": args.search_rows,
        "answers": args.answers.answers,
        "tokens": args.answers.tokens,
        "sdk_commit": args.baseline_sdk.as_ref().filter(|_| system == System::Baseline),
    }))
}

/// Runs a script, which shows its progress and its errors on stderr.
async fn script(
    name: &'static str,
    args: &CompareArgs,
    settings: &Value,
) -> Result<Run, BenchError> {
    let (python, checkout) = (&args.answers.python, &args.answers.checkout);
    let mut command = Command::new(python);
    command.arg(checkout.join(format!("xtask/bench/workers/{name}.py")));
    command.arg(settings.to_string());
    command.env("PYTHONPATH", checkout.join("sdk/python/src"));
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    // The clients must reach the servers directly.
    command.env("no_proxy", "*");
    command.stdout(Stdio::piped()).kill_on_drop(true);
    let child = command.spawn().map_err(BenchError::at(python))?;
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        let reason = format!("the script ended with {}", output.status);
        return Err(BenchError::of(name)(reason));
    }
    serde_json::from_slice(&output.stdout).map_err(BenchError::of(name))
}

fn write(
    name: &str,
    args: &CompareArgs,
    results: &Results,
    runs: &[Run],
) -> Result<(), BenchError> {
    let (date, machine, command) = (&results.date, &results.machine, &results.command);
    fs::create_dir_all(&args.out).map_err(BenchError::at(&args.out))?;
    let data = json!({"date": date, "command": command, "machine": machine, "runs": runs});
    let path = args.out.join(format!("{name}.json"));
    fs::write(&path, format!("{data:#}\n")).map_err(BenchError::at(&path))?;

    let tables = tables(runs);
    let Some(first) = tables.first() else {
        return Ok(());
    };
    let rounds = match results.rounds {
        1 => "One round".to_owned(),
        rounds => format!("Medians of {rounds} rounds"),
    };
    let origin = format!("{rounds}, measured on {date} with {machine}.\n");
    let versions = distinct(runs.iter().flat_map(|run| &run.versions)).join(", ");
    let details = format!(
        "{}\n{origin}This command measured {versions}:\n\n```sh\n{command}\n```\n",
        tables.join("\n")
    );
    let summary = format!("{first}\n{origin}");
    for (page, text) in [("performance.md", details), (readme::PATH, summary)] {
        readme::edit(&args.out.join(page), name, &text)?;
    }
    Ok(())
}

/// Returns the medians as tables in Markdown, all in the order of their first figures. A table
/// with columns for Duet and PostgreSQL also gets their ratio.
fn tables(runs: &[Run]) -> Vec<String> {
    let all = || runs.iter().flat_map(|run| &run.figures);
    let mut tables = Vec::new();
    for title in distinct(all().map(|figure| &figure.table)) {
        let figures: Vec<&Figure> = all().filter(|figure| figure.table == title).collect();
        let mut columns = distinct(figures.iter().map(|figure| &figure.column));
        if columns.contains(&DUET) && columns.contains(&postgres::NAME) {
            columns.push(RATIO);
        }
        let rule = "---|".repeat(1 + columns.len());
        let mut table = format!("| {title} | {} |\n|{rule}\n", columns.join(" | "));
        for line in distinct(figures.iter().map(|figure| &figure.line)) {
            table += &format!("| {line} |");
            for &column in &columns {
                let value = if column == RATIO {
                    let ours = median_at(&figures, line, DUET);
                    let theirs = median_at(&figures, line, postgres::NAME);
                    ours.zip(theirs).map(|(ours, theirs)| ours / theirs)
                } else {
                    median_at(&figures, line, column)
                };
                table += &format!(" {} |", value.map(cell).unwrap_or_default());
            }
            table.push('\n');
        }
        tables.push(table);
    }
    tables
}

/// Returns the median of the figures in a cell, or none if it has no figures.
fn median_at(figures: &[&Figure], line: &str, column: &str) -> Option<f64> {
    let values: Vec<f64> = figures
        .iter()
        .filter(|figure| figure.line == line && figure.column == column)
        .map(|figure| figure.value)
        .collect();
    (!values.is_empty()).then(|| median(values.iter().copied()))
}

fn cell(value: f64) -> String {
    match value {
        value if value < 10.0 => format!("{value:.2}"),
        value if value < 100.0 => format!("{value:.1}"),
        value => thousands(value),
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<&'a str> {
    let mut found = Vec::new();
    for name in names.map(String::as_str) {
        if !found.contains(&name) {
            found.push(name);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_the_medians_of_all_runs() {
        let figures = [
            ("rate", "Duet", "1", 90.0),
            ("ms", "Duet", "1", 0.5),
            ("rate", "Absurd", "16", 1234.0),
            ("rate", "Duet", "1", 10.0),
            ("rate", "Duet", "1", 20.0),
            ("s", "key", "Duet", 300.0),
            ("s", "key", "PostgreSQL", 120.0),
        ];
        let runs = figures.map(|(table, line, column, value)| Run {
            versions: Vec::new(),
            digest: String::new(),
            figures: vec![Figure {
                table: table.into(),
                line: line.into(),
                column: column.into(),
                value,
            }],
        });
        let expected = [
            "| rate | 1 | 16 |\n|---|---|---|\n| Duet | 20.0 |  |\n| Absurd |  | 1,234 |\n",
            "| ms | 1 |\n|---|---|\n| Duet | 0.50 |\n",
            "| s | Duet | PostgreSQL | ratio |\n|---|---|---|---|\n| key | 300 | 120 | 2.50 |\n",
        ];
        assert_eq!(tables(&runs), expected);
    }
}
