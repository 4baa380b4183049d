//! Compares the times of a run with the figures and the budget in `.ci/budget.txt`.
//!
//! Machines differ by a factor of two, so the figures are in units of a fixed piece of work, which
//! each run times again. No time fails a run.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result};

/// The committed figures of the gate, relative to the root.
pub const FILE: &str = ".ci/budget.txt";
const HEADING: &str = "\
# The gate's figures, in units of a fixed piece of work; see docs/testing.md.
# `budget` is the CPU time that all tests of the gate may take together.
";
/// Number of tests in the list of those that have grown most.
const GROWN: usize = 10;
/// The file leaves out tests below this many units. They count as having taken none.
const LISTED_MIN_UNITS: f64 = 2.0;
/// The program whose compilation is a unit of work.
const SOURCE: &str = "pub fn count(words: Vec<String>) -> usize { \
    let mut counts = std::collections::BTreeMap::new(); \
    for word in words { *counts.entry(word).or_insert(0) += 1; } counts.len() }";
/// Time between two units. They take about a hundredth of one core.
const PAUSE: Duration = Duration::from_secs(30);

/// Values by name, in the order of their lines.
type Rows = Vec<(String, f64)>;

/// The times of one run, in units.
#[derive(Debug, Default, PartialEq)]
pub struct Figures {
    /// The limit for the sum of all groups.
    budget: f64,
    /// The duration of each phase.
    phases: Rows,
    /// The CPU time of each group of tests.
    groups: Rows,
    /// The CPU time of each test.
    tests: Rows,
}

/// The CPU time of the tests of one run.
#[derive(Debug)]
pub struct TestTimes {
    /// Duration of a unit of work in this run.
    unit: Duration,
    /// Seconds by the binary and the name of a test.
    seconds: Rows,
}

impl TestTimes {
    /// Reads the files that `.ci/cpu-time.sh` has written into a directory.
    pub fn read(directory: &Path, unit: Duration) -> Result<TestTimes> {
        let mut seconds = Rows::new();
        for file in fs::read_dir(directory)? {
            seconds.extend(cpu_times(&fs::read_to_string(file?.path())?));
        }
        seconds.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(TestTimes { unit, seconds })
    }
}

/// Returns the seconds of each test in a text. A test has three lines: its name, and the output of
/// the shell's `times`, whose second line is that of the children.
fn cpu_times(text: &str) -> Rows {
    let seconds = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        Some(60.0 * minutes.parse::<f64>().ok()? + seconds.parse::<f64>().ok()?)
    };
    let lines: Vec<&str> = text.lines().collect();
    let test = |lines: &[&str; 3]| {
        let sum = lines[2].split(' ').map(seconds).sum::<Option<f64>>()?;
        Some((lines[0].to_owned(), sum))
    };
    lines.as_chunks().0.iter().filter_map(test).collect()
}

/// Returns the CPU time of a unit of work. Like the tests, the compiler is a large program that
/// waits for memory. A small loop gained twice as much from a faster processor as the tests did.
pub fn time_unit() -> Result<Duration> {
    // Two units can run at once, so each needs its own directory for the compiler's files.
    let script = "out=$(mktemp -d) && trap 'rm -r \"$out\"' EXIT && echo \"$0\" | \
                  rustc - --crate-type=lib -Copt-level=1 -Ccodegen-units=1 --emit=asm \
                  --out-dir \"$out\" && echo unit && times";
    let mut compile = Command::new("bash");
    compile.args(["-c", script, SOURCE]).env("LC_ALL", "C");
    let output = compile.output().context("cannot start bash")?;
    let times = cpu_times(&String::from_utf8_lossy(&output.stdout));
    let error = || format!("rustc: {}", String::from_utf8_lossy(&output.stderr));
    Ok(Duration::from_secs_f64(
        times.first().with_context(error)?.1,
    ))
}

/// Runs tests, and returns their result with the mean time of a unit of work beside them. The speed
/// of a shared machine changes within minutes, so the units are spread over the whole run.
pub fn with_unit<T>(tests: impl FnOnce() -> T) -> (T, Result<Duration>) {
    let (running, ended) = mpsc::sync_channel::<()>(0);
    let sampler = thread::spawn(move || {
        let (mut units, mut sum) = (0, Duration::ZERO);
        while units == 0 || ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            sum += time_unit()?;
            units += 1;
        }
        Ok(sum / units)
    });
    let result = tests();
    drop(running);
    (result, sampler.join().expect("the thread does not panic"))
}

/// Returns the group of a test: its folder for a cluster test, and otherwise its package.
fn group(test: &str) -> String {
    match test.strip_prefix("cluster-tests::cluster ") {
        Some(name) => format!("cluster-tests {}", name.split(':').next().unwrap_or(name)),
        None => test.split([':', ' ']).next().unwrap_or(test).to_owned(),
    }
}

impl Figures {
    /// Returns the figures of a run, with the budget of earlier ones.
    pub fn of(phases: &[(&str, Duration)], times: &TestTimes, earlier: &Figures) -> Figures {
        let unit = times.unit.as_secs_f64();
        let tests = times.seconds.iter();
        let tests: Rows = tests.map(|(name, of)| (name.clone(), of / unit)).collect();
        let mut groups: BTreeMap<String, f64> = BTreeMap::new();
        for (name, units) in &tests {
            *groups.entry(group(name)).or_default() += units;
        }
        let in_units = |(name, took): &(&str, Duration)| {
            ((*name).to_owned(), took.div_duration_f64(times.unit))
        };
        Figures {
            budget: earlier.budget,
            phases: phases.iter().map(in_units).collect(),
            groups: groups.into_iter().collect(),
            tests,
        }
    }

    /// Reads the output of [`Figures::text`].
    pub fn parse(text: &str) -> Result<Figures> {
        let mut figures = Figures::default();
        let mut add = |line: &str| {
            let mut words = line.splitn(3, ' ');
            let (kind, units) = (words.next()?, words.next()?.parse().ok()?);
            match (kind, words.next().map(str::to_owned)) {
                ("budget", None) => figures.budget = units,
                ("phase", Some(name)) => figures.phases.push((name, units)),
                ("group", Some(name)) => figures.groups.push((name, units)),
                ("test", Some(name)) => figures.tests.push((name, units)),
                _ => return None,
            }
            Some(())
        };
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            add(line).with_context(|| format!("{FILE} has the invalid line {line:?}"))?;
        }
        Ok(figures)
    }

    /// Returns the figures in the format of [`FILE`].
    pub fn text(&self) -> String {
        let tests = self.tests.iter().filter(|of| of.1 >= LISTED_MIN_UNITS);
        let rows = (self.phases.iter().map(|row| ("phase", row)))
            .chain(self.groups.iter().map(|row| ("group", row)))
            .chain(tests.map(|row| ("test", row)));
        let lines = rows.map(|(kind, (name, units))| format!("{kind} {units:.1} {name}\n"));
        let lines: String = lines.collect();
        format!("{HEADING}budget {:.0}\n{lines}", self.budget)
    }

    /// Returns tables that compare these figures with the committed ones.
    pub fn report(&self, times: &TestTimes, committed: &Figures) -> String {
        let unit = times.unit.as_secs_f64();
        let mut text = format!("\nxtask: a unit of work took {unit:.2} s\n");
        let mut table = |title: &str, rows: &[(String, f64)], before: &Rows, has_sum: bool| {
            let mut row = |line: String| writeln!(text, "{line}").expect("a string accepts text");
            row(format!("\nxtask: {title}\n  seconds    units   before"));
            let all = has_sum.then(|| ("all", sum(rows), sum(before)));
            let rows = rows.iter();
            let rows = rows.map(|(name, units)| (name.as_str(), *units, find(before, name)));
            for (name, units, before) in rows.chain(all) {
                row(format!(
                    "{:9.1}{units:9.1}{before:9.1}  {name}",
                    units * unit
                ));
            }
        };
        let mut groups = self.groups.clone();
        groups.sort_by(|a, b| b.1.total_cmp(&a.1));
        let mut grown = self.tests.clone();
        let growth = |(name, units): &(String, f64)| units - find(&committed.tests, name);
        grown.retain(|test| growth(test) > 0.0);
        grown.sort_by(|a, b| growth(b).total_cmp(&growth(a)));
        grown.truncate(GROWN);
        table("time of each phase", &self.phases, &committed.phases, true);
        table("CPU time of the tests", &groups, &committed.groups, true);
        table(
            "tests that have grown most",
            &grown,
            &committed.tests,
            false,
        );
        text
    }

    /// Returns a sentence that says whether the tests are within the budget.
    pub fn verdict(&self) -> String {
        let (used, budget) = (sum(&self.groups), self.budget);
        let place = if used <= budget { "within" } else { "OVER" };
        format!("\nxtask: the tests took {used:.0} units, {place} their budget of {budget:.0}\n")
    }
}

fn sum(rows: &[(String, f64)]) -> f64 {
    rows.iter().fold(0.0, |sum, (_, units)| sum + units)
}

fn find(rows: &Rows, name: &str) -> f64 {
    let found = rows.iter().find(|(other, _)| other == name);
    found.map_or(0.0, |(_, units)| *units)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: &str = "sql plan::a\n0m0.001s 0m0.000s\n0m5.000s 0m1.000s\n\
        sql::files b\n0m0.001s 0m0.000s\n0m2.000s 0m0.000s\n\
        cluster-tests::cluster cli::dev::c\n0m0.001s 0m0.000s\n1m0.000s 0m20.000s\n";
    const COMMITTED: &str = "budget 43\nphase 40 tests\ngroup 1 sql\ngroup 41 cluster-tests cli\n\
        test 41 cluster-tests::cluster cli::dev::c\n";

    fn run(unit_seconds: u64) -> (Figures, String) {
        let times = TestTimes {
            unit: Duration::from_secs(unit_seconds),
            seconds: cpu_times(RUN),
        };
        let committed = Figures::parse(COMMITTED).unwrap();
        let figures = Figures::of(&[("tests", Duration::from_secs(100))], &times, &committed);
        let report = figures.report(&times, &committed) + &figures.verdict();
        (figures, report)
    }

    #[test]
    fn a_run_is_compared_in_units() {
        let (_, report) = run(2);
        for part in [
            "    100.0     50.0     40.0  tests\n",
            "     80.0     40.0     41.0  cluster-tests cli\n      8.0      4.0      1.0  sql\n",
            "     88.0     44.0     42.0  all\n",
            "before\n      6.0      3.0      0.0  sql plan::a\n      2.0      1.0      0.0  sql::f",
            "44 units, OVER their budget of 43",
        ] {
            assert!(report.contains(part), "{part:?} is not in {report}");
        }
        assert!(!report.contains("cli::dev::c"), "{report}");
        assert!(run(4).1.contains("22 units, within their budget"));
    }

    #[test]
    fn figures_are_read_back_without_short_tests() {
        let (mut figures, _) = run(2);
        let read = Figures::parse(&figures.text()).unwrap();
        figures.tests.retain(|(name, _)| name != "sql::files b");
        assert_eq!(read, figures);
        assert!(Figures::parse("test many sql a").is_err());
    }

    #[test]
    fn the_runner_keeps_the_status_and_counts_child_processes() {
        let workspace = crate::cargo::Workspace::locate().unwrap();
        let directory = std::env::temp_dir().join(format!("xtask-times-{}", std::process::id()));
        fs::create_dir(&directory).unwrap();
        let test = "(i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done); exit 3";
        let mut runner = Command::new(workspace.root().join(".ci/cpu-time.sh"));
        runner.args(["sh", "-c", test]);
        runner.envs([("NEXTEST_BINARY_ID", "sql"), ("NEXTEST_TEST_NAME", "a")]);
        let status = runner.env("DUET_TEST_TIMES", &directory).status().unwrap();
        assert_eq!(status.code(), Some(3));
        let times = TestTimes::read(&directory, Duration::ZERO).unwrap();
        assert!(find(&times.seconds, "sql a") > 0.005, "{times:?}");
        fs::remove_dir_all(&directory).unwrap();
    }
}
