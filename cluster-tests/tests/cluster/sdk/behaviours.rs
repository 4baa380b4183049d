//! Runs the behaviours of `sdk/behaviours/list.txt` with each SDK, and checks that none is missing.

mod rust;

use std::process::Command;

use super::{node_with, pytest, run_with_cluster};

const LIST: &str = include_str!("../../../../sdk/behaviours/list.txt");
const SDKS: [&str; 3] = ["python", "typescript", "rust"];

/// Checks that the tests which have run are exactly those that the list has for an SDK.
fn assert_listed<'a>(sdk: &str, tests: impl Iterator<Item = &'a str>) {
    let applies = |line: &'static str| {
        let mut words = line.split_whitespace();
        let name = words.next().filter(|name| !name.starts_with('#'))?;
        let mut sdks = words.take_while(|word| SDKS.contains(word));
        sdks.any(|word| word == sdk).then_some(name)
    };
    let mut listed: Vec<&str> = LIST.lines().filter_map(applies).collect();
    let mut tests: Vec<&str> = tests.collect();
    listed.sort_unstable();
    tests.sort_unstable();
    // A test can run with several parameters.
    tests.dedup();
    assert_eq!(tests, listed, "the tests of {sdk} differ from the list");
}

#[tokio::test]
async fn python() {
    let report = tempfile::NamedTempFile::new().unwrap();
    let mut tests = pytest("sdk/behaviours/python");
    tests.arg("--junit-xml").arg(report.path());
    run_with_cluster(tests).await;
    let report = std::fs::read_to_string(report.path()).unwrap();
    let names = passed(&report).map(|name| name.trim_start_matches("test_"));
    assert_listed("python", names);
}

#[tokio::test]
async fn typescript() {
    let report = tempfile::NamedTempFile::new().unwrap();
    let destination = format!("--test-reporter-destination={}", report.path().display());
    let options = ["--test-reporter=junit", &destination];
    run_with_cluster(node_with("sdk/behaviours/typescript", &options)).await;
    let report = std::fs::read_to_string(report.path()).unwrap();
    assert_listed("typescript", passed(&report));
}

/// Returns the names of the tests in a JUnit report, without their parameters.
fn passed(report: &str) -> impl Iterator<Item = &str> {
    assert!(!report.contains("<skipped"), "a test was skipped");
    report.split("<testcase").skip(1).map(|case| {
        let (_, name) = case.split_once(" name=\"").unwrap();
        name.split(['"', '[', ' ']).next().unwrap()
    })
}

/// The tests of the Rust client are part of this program.
#[test]
fn rust_has_a_test_of_each() {
    let list = |options: &[&str]| {
        let mut program = Command::new(std::env::current_exe().unwrap());
        program.args(["sdk::behaviours::rust::", "--list", "--format=terse"]);
        String::from_utf8(program.args(options).output().unwrap().stdout).unwrap()
    };
    assert_eq!(list(&["--ignored"]), "");
    let tests = list(&[]);
    let paths = tests.lines().filter_map(|line| line.strip_suffix(": test"));
    assert_listed("rust", paths.filter_map(|path| path.rsplit("::").next()));
}
