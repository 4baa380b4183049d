//! Records the tests of a tier that pass, so that `cargo xtask test --resume` can skip them.
//!
//! The record is a copy of nextest's output, so it outlives a run that is killed. Its first line
//! identifies the binaries and the files of the checkout, which tests read too.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, Workspace};

/// The id of a binary in nextest, and the name of a test in it.
pub type Test = (String, String);

/// Returns the two columns of `cargo nextest list`.
pub fn list(workspace: &Workspace, args: &[&str]) -> Result<Vec<Test>> {
    let options = ["--cargo-quiet", "--message-format", "oneline"];
    let listed = workspace.output("nextest list", &[args, &options].concat())?;
    Ok(listed.lines().filter_map(columns).collect())
}

fn columns(line: &str) -> Option<Test> {
    let (binary, name) = line.split_once(' ')?;
    Some((binary.to_owned(), name.to_owned()))
}

/// The tests of a tier that have passed on the present binaries.
pub struct Passed {
    path: PathBuf,
    fingerprint: u64,
    tests: BTreeSet<Test>,
}

impl Passed {
    /// Opens the record of a tier. It is empty if a binary or a file has changed.
    pub fn open(workspace: &Workspace, tier: &str, binaries: &[PathBuf]) -> Result<Passed> {
        let names = cargo::source_files(workspace.root())?;
        let sources = names.iter().map(|name| workspace.root().join(name));
        let inputs: Vec<PathBuf> = sources.chain(binaries.iter().cloned()).collect();
        let path = workspace.bin_dir().join(format!("results-{tier}.txt"));
        Passed::at(&path, fingerprint(&names, &inputs)?)
    }

    fn at(path: &Path, fingerprint: u64) -> Result<Passed> {
        // Without a readable record, all tests run.
        let bytes = fs::read(path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        let recorded = lines.next().and_then(|line| line.parse().ok());
        let mut passed = Passed {
            path: path.to_owned(),
            fingerprint,
            tests: lines.filter_map(passed_in).collect(),
        };
        if recorded != Some(fingerprint) {
            passed.forget()?;
        }
        Ok(passed)
    }

    /// Empties the record.
    pub fn forget(&mut self) -> Result<()> {
        self.tests.clear();
        fs::write(&self.path, format!("{}\n", self.fingerprint))
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Returns a filterset of nextest for each of these tests that has not passed.
    pub fn resume(&self, all: &[Test]) -> Vec<String> {
        let left = all.iter().filter(|test| !self.tests.contains(test));
        let left: Vec<String> = left
            .map(|(binary, name)| format!("binary_id(={binary}) & test(={name})"))
            .collect();
        let (passed, all) = (all.len() - left.len(), all.len());
        println!("xtask: {passed} of {all} tests have passed on the same binaries and files");
        left
    }

    /// Runs nextest and records the tests that pass. Its results go to stdout.
    pub fn record(&self, nextest: &mut Command) -> Result<()> {
        let is_chosen = ["NO_COLOR", "CARGO_TERM_COLOR"].map(env::var_os) != [None, None];
        if io::stdout().is_terminal() && !is_chosen {
            nextest.args(["--color", "always"]);
        }
        // Otherwise a setting of the user could hide the lines of tests that pass.
        nextest.args(["--status-level", "pass"]);
        let child = nextest.stderr(Stdio::piped()).spawn();
        let mut child = child.context("cannot start nextest")?;
        let results = child.stderr.take().context("nextest has no output")?;
        // A signal ends this program at once, but nextest then reports the interrupted tests.
        let mut copy = Command::new("sh");
        copy.args(["-c", "trap '' INT TERM; exec tee -a \"$0\""]);
        cargo::run(copy.arg(&self.path).stdin(results))?;
        let status = child.wait()?;
        ensure!(status.success(), "cargo nextest exited with {status}");
        Ok(())
    }
}

/// Returns a hash of names, and of the sizes and times of files. Reading gigabytes of binaries
/// would take long, and the paths of servers differ in each run.
fn fingerprint(names: &[String], paths: &[PathBuf]) -> Result<u64> {
    let mut hasher = DefaultHasher::new();
    names.hash(&mut hasher);
    for path in paths {
        let file = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        (file.len(), file.modified()?).hash(&mut hasher);
    }
    Ok(hasher.finish())
}

/// Returns the test of a line such as `PASS [ 0.2s] (1/9) sql plan::a`, which may have colours.
fn passed_in(line: &str) -> Option<Test> {
    let mut parts = line.split('\x1b');
    let mut plain = parts.next()?.to_owned();
    plain.extend(parts.filter_map(|part| Some(part.split_once('m')?.1)));
    match plain.split_whitespace().collect::<Vec<_>>()[..] {
        ["PASS", .., binary, name] => Some((binary.to_owned(), name.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_not_part_of_a_name() {
        let line =
            "\x1b[32;1m   PASS\x1b[0m [ 0.2s] ( 1/12) \x1b[35msql\x1b[0m \x1b[36ma::\x1b[0mb";
        assert_eq!(passed_in(line), columns("sql a::b"));
    }

    #[test]
    fn only_tests_that_have_passed_on_the_same_binary_are_skipped() {
        let dir = std::env::temp_dir().join(format!("xtask-resume-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let (record, binary) = (dir.join("passed.txt"), [dir.join("duet")]);
        fs::write(&binary[0], "first").unwrap();
        let all = ["sql a", "sql b", "raft a"].map(|test| columns(test).unwrap());
        let open = || Passed::at(&record, fingerprint(&[], &binary).unwrap()).unwrap();
        let left = || open().resume(&all);

        let mut killed = Command::new("sh");
        let script = "printf ' PASS [1s] (1/3) sql a\\n FAIL [1s] (2/3) sql b\\n' >&2; kill -9 $$";
        assert!(open().record(killed.args(["-c", script])).is_err());
        let others = ["binary_id(=sql) & test(=b)", "binary_id(=raft) & test(=a)"];
        assert_eq!(left(), others);

        fs::write(&binary[0], "second").unwrap();
        assert_eq!(left().len(), 3);
        fs::remove_dir_all(&dir).unwrap();
    }
}
