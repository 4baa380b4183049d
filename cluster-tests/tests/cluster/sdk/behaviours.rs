//! Runs the behaviours of `sdk/behaviours/list.txt` with each SDK, and checks that none is missing.

mod rust;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use cluster_tests::size;

use super::suite::{self, Part, in_parts};
use super::{node_with, pytest_with};

const LIST: &str = include_str!("../../../../sdk/behaviours/list.txt");
const SDKS: [&str; 3] = ["python", "typescript", "rust"];
const AGENT_FAULTS: &str = "an_agent_survives_each_fault_at_each_point";

/// Returns the behaviours that the list has for an SDK.
fn listed(sdk: &str) -> BTreeSet<&'static str> {
    let applies = |line: &'static str| {
        let mut words = line.split_whitespace();
        let name = words.next().filter(|name| !name.starts_with('#'))?;
        let mut sdks = words.take_while(|word| SDKS.contains(word));
        sdks.any(|word| word == sdk).then_some(name)
    };
    LIST.lines().filter_map(applies).collect()
}

/// Returns the listed behaviours whose names occur in these files. Exactly those must then run.
fn named_in(sdk: &str, files: &[PathBuf]) -> BTreeSet<&'static str> {
    let read = |file| std::fs::read_to_string(file).unwrap();
    let text: String = files.iter().map(read).collect();
    let words = text.split(|c: char| c != '_' && !c.is_alphanumeric());
    let words: BTreeSet<&str> = words.map(|of| of.trim_start_matches("test_")).collect();
    let mut names = listed(sdk);
    names.retain(|name| words.contains(name));
    names
}

#[test]
fn python_and_typescript_have_a_test_of_each() {
    for sdk in ["python", "typescript"] {
        let files = suite::files(&format!("sdk/behaviours/{sdk}"));
        let missing = &listed(sdk) - &named_in(sdk, &files);
        assert!(missing.is_empty(), "{sdk} lacks {missing:?}");
    }
}

/// Returns the files that a part runs. Of those that stop nodes, the gate runs only the sample of
/// an agent's faults.
fn files_of(part: Part, sdk: &str) -> Vec<PathBuf> {
    let all = part.files(&format!("sdk/behaviours/{sdk}"));
    if part != Part::Faults {
        return all;
    }
    let mut sample = all.clone();
    sample.retain(|file| named_in(sdk, std::slice::from_ref(file)).contains(AGENT_FAULTS));
    assert!(!sample.is_empty(), "{sdk} lacks {AGENT_FAULTS}");
    size::by_tier(sample, all)
}

in_parts!(python);
in_parts!(typescript);

async fn python(part: Part) {
    let report = tempfile::NamedTempFile::new().unwrap();
    let files = files_of(part, "python");
    let mut tests = pytest_with(&files);
    tests.arg("--junit-xml").arg(report.path());
    part.run(tests).await;
    let report = std::fs::read_to_string(report.path()).unwrap();
    let names = passed(&report).map(|name| name.trim_start_matches("test_"));
    assert_eq!(BTreeSet::from_iter(names), named_in("python", &files));
}

async fn typescript(part: Part) {
    let report = tempfile::NamedTempFile::new().unwrap();
    let files = files_of(part, "typescript");
    let destination = format!("--test-reporter-destination={}", report.path().display());
    let options = ["--test-reporter=junit", &destination];
    part.run(node_with(&files, &options)).await;
    let report = std::fs::read_to_string(report.path()).unwrap();
    let names = BTreeSet::from_iter(passed(&report));
    assert_eq!(names, named_in("typescript", &files));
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
    let names = paths.filter_map(|path| path.rsplit("::").next());
    assert_eq!(BTreeSet::from_iter(names), listed("rust"));
}
