//! Runs the steps of a command and reports where the time went.

use std::fmt::Write;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::budget::{self, Figures, TestTimes};
use crate::cargo::Workspace;

/// The steps that have run, with their durations.
#[derive(Debug, Default)]
pub struct Steps {
    durations: Vec<(&'static str, Duration)>,
    /// The name of a tier whose tests have all run, and their times.
    pub tier: Option<(&'static str, TestTimes)>,
}

impl Steps {
    /// Runs a command, and then prints the duration of each of its steps, even if one has failed.
    pub fn timed(
        workspace: &Workspace,
        command: impl FnOnce(&mut Steps) -> Result<()>,
    ) -> Result<()> {
        let mut steps = Steps::default();
        let result = command(&mut steps);
        let report = steps.report(workspace).map(|report| print!("{report}"));
        result.and(report)
    }

    /// Returns the times. Those of a whole tier are also written to the target directory.
    fn report(self, workspace: &Workspace) -> Result<String> {
        let Some((tier, times)) = &self.tier else {
            return Ok(table("time of each phase", self.durations));
        };
        let committed = fs::read_to_string(workspace.root().join(budget::FILE));
        let committed = Figures::parse(&committed.context(budget::FILE)?)?;
        let figures = Figures::of(&self.durations, times, &committed);
        let mut report = figures.report(times, &committed);
        let target = workspace.target_dir()?;
        if *tier == "gate" {
            report += &figures.verdict();
            fs::write(target.join("gate-figures.txt"), figures.text())?;
        }
        fs::write(target.join(format!("{tier}-times.txt")), &report)?;
        Ok(report)
    }

    /// Runs a step. Its error names the step.
    pub fn run<T>(&mut self, name: &'static str, step: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("xtask: {name}");
        let started = Instant::now();
        let result = step();
        self.durations.push((name, started.elapsed()));
        result.context(name)
    }
}

/// Returns a table of the `count` slowest tests in a JUnit report of nextest.
pub fn slowest_tests(report: &str, count: usize) -> String {
    let mut tests: Vec<(String, Duration)> = report.lines().filter_map(test_case).collect();
    tests.sort_by_key(|(_, took)| std::cmp::Reverse(*took));
    tests.truncate(count);
    table("slowest tests", tests)
}

/// Returns the name and the duration of the test whose element starts on this line.
fn test_case(line: &str) -> Option<(String, Duration)> {
    let attributes = line.trim_start().strip_prefix("<testcase")?;
    let value = |name: &str| {
        let (_, rest) = attributes.split_once(&format!(" {name}=\""))?;
        rest.split('"').next()
    };
    let took = Duration::try_from_secs_f64(value("time")?.parse().ok()?).ok()?;
    Some((format!("{} {}", value("classname")?, value("name")?), took))
}

fn table(title: &str, rows: Vec<(impl AsRef<str>, Duration)>) -> String {
    let mut text = format!("\nxtask: {title}\n");
    for (name, took) in rows {
        writeln!(text, "{:9.1} s  {}", took.as_secs_f64(), name.as_ref())
            .expect("a string accepts any text");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_tests_come_first() {
        let report = r#"<testsuite name="sql" time="99">
            <testcase name="a" classname="sql" timestamp="2026" time="2.000"/>
            <testcase name="b" classname="sql" timestamp="2026" time="0.100"/>
            <testcase name="c::d" classname="raft" timestamp="2026" time="10.500">"#;
        assert_eq!(
            slowest_tests(report, 2),
            "\nxtask: slowest tests\n     10.5 s  raft c::d\n      2.0 s  sql a\n"
        );
    }

    #[test]
    fn a_failed_step_is_named_and_timed() {
        let mut steps = Steps::default();
        let failed = steps.run::<()>("formatting", || anyhow::bail!("a line is too long"));
        let error = format!("{:#}", failed.unwrap_err());
        assert_eq!(error, "formatting: a line is too long");
        assert_eq!(steps.durations[0].0, "formatting");
    }
}
