//! Runs nodes under callgrind, a tool of valgrind, and reads what they have executed.

use std::fs;
use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::cluster;
use crate::error::BenchError;
use crate::usage::Process;

/// The ends of the names of the functions through which Rust allocates.
const ALLOCATING: [&str; 3] = ["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"];

/// The work of some nodes. It does not include that of the kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Work {
    pub instructions: u64,
    pub allocations: u64,
    pub system_calls: u64,
}

/// Returns the command that runs a server under callgrind, which writes its files to `directory`.
pub fn launch(server: &Path, directory: &Path) -> Command {
    let mut valgrind = cluster::duet(Path::new("valgrind"));
    // Without fair scheduling, a busy thread would keep the others from running.
    valgrind.args(["--tool=callgrind", "--fair-sched=yes", "--instr-atstart=no"]);
    valgrind.args([
        "--collect-systime=yes",
        "--compress-strings=no",
        "--dump-line=no",
    ]);
    valgrind.arg(format!(
        "--callgrind-out-file={}/callgrind.%p",
        directory.display()
    ));
    valgrind.arg(server);
    valgrind
}

/// The nodes that run under callgrind.
pub struct Counters {
    nodes: Vec<Process>,
    directory: PathBuf,
    dumps: u32,
}

impl Counters {
    /// Begins to count in these nodes, which [`launch`] has started with this directory.
    pub async fn begin(nodes: Vec<Process>, directory: &Path) -> Result<Counters, BenchError> {
        let counters = Counters {
            nodes,
            directory: directory.to_owned(),
            dumps: 0,
        };
        counters.control("--instr=on").await?;
        Ok(counters)
    }

    /// Forgets the work so far.
    pub async fn reset(&self) -> Result<(), BenchError> {
        self.control("--zero").await
    }

    /// Returns the work of all nodes since [`Counters::reset`], and the file of each node.
    pub async fn read(&mut self) -> Result<(Work, Vec<PathBuf>), BenchError> {
        self.control("--dump").await?;
        self.dumps += 1;
        let name = |node: &Process| format!("callgrind.{}.{}", node.id, self.dumps);
        let files = Vec::from_iter(
            self.nodes
                .iter()
                .map(|node| self.directory.join(name(node))),
        );
        let mut work = Work::default();
        for file in &files {
            work.add(&fs::read_to_string(file).map_err(BenchError::at(file))?);
        }
        Ok((work, files))
    }

    async fn control(&self, option: &str) -> Result<(), BenchError> {
        let mut control = Command::new("callgrind_control");
        control
            .arg(option)
            .args(self.nodes.iter().map(|node| node.id.to_string()));
        let output = control
            .output()
            .await
            .map_err(BenchError::at("callgrind_control"))?;
        match output.status.success() {
            true => Ok(()),
            false => Err(BenchError::of("callgrind")(
                String::from_utf8_lossy(&output.stderr).into_owned(),
            )),
        }
    }
}

impl Work {
    /// Adds the work in a file of callgrind.
    fn add(&mut self, dump: &str) {
        let number = |text: &str, nth| {
            text.split_whitespace()
                .nth(nth)
                .and_then(|word| word.parse::<u64>().ok())
                .unwrap_or(0)
        };
        let mut calls_allocator = false;
        for line in dump.lines() {
            if let Some(function) = line.strip_prefix("cfn=") {
                // A quote precedes the depth of a recursion.
                let name = function.split('\'').next().unwrap_or_default();
                calls_allocator = ALLOCATING.iter().any(|end| name.ends_with(end));
            } else if let Some(calls) = line.strip_prefix("calls=").filter(|_| calls_allocator) {
                self.allocations += number(calls, 0);
            } else if let Some(summary) = line.strip_prefix("summary:") {
                self.instructions += number(summary, 0);
                self.system_calls += number(summary, 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_of_the_allocator_count_as_allocations() {
        let dump = "events: Ir sysCount sysTime\nsummary: 900 7 3\n\nfn=main\n0 12\n\
            cfn=__rustc::__rust_alloc\ncalls=3 0\n0 90\ncfn=__rustc::__rust_dealloc\ncalls=5 0\n\
            0 50\ncfn=__rustc::__rust_realloc'2\ncalls=1 0\n0 40\n";
        let mut work = Work::default();
        work.add(dump);
        assert_eq!(
            (work.instructions, work.allocations, work.system_calls),
            (900, 4, 7)
        );
    }
}
