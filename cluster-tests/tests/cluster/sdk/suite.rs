//! Divides the files of a suite in Python or TypeScript into parts, which run beside each other.

use std::fs;
use std::path::PathBuf;

use cluster_tests::{Cluster, size};
use tokio::process::Command;

use super::{root, run_with};

/// A part of a suite, which has a cluster of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The files that stop or pause nodes.
    Faults,
    /// Every second one of the other files, from the first or the second.
    Half(usize),
}

/// Returns the files with the tests in a directory, in order.
pub fn files(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(directory)).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| {
        let name = file.file_name().unwrap().to_string_lossy();
        name.ends_with(".test.js") || (name.starts_with("test_") && name.ends_with(".py"))
    });
    assert!(!files.is_empty(), "{directory} has no tests");
    files.sort();
    files
}

impl Part {
    /// Returns the files of this part of the suite in a directory.
    pub fn files(self, directory: &str) -> Vec<PathBuf> {
        let has_faults = |file: &PathBuf| fs::read_to_string(file).unwrap().contains("fault(");
        let (faults, others): (Vec<_>, Vec<_>) = files(directory).into_iter().partition(has_faults);
        let files = match self {
            Part::Faults => faults,
            Part::Half(first) => others.into_iter().skip(first).step_by(2).collect(),
        };
        assert!(!files.is_empty(), "a part of {directory} has no tests");
        files
    }

    /// Runs the tests of this part, which must succeed.
    pub async fn run(self, command: Command) {
        let nodes = match self {
            Part::Faults => 3,
            Part::Half(_) => size::nodes(),
        };
        run_with(Cluster::start(nodes).await, command).await;
    }
}

/// Defines a module with a test for each part, which calls the function of the module's name.
macro_rules! in_parts {
    ($suite:ident) => {
        mod $suite {
            use $crate::sdk::suite::Part;

            #[tokio::test]
            async fn faults() {
                super::$suite(Part::Faults).await;
            }

            #[tokio::test]
            async fn first_half() {
                super::$suite(Part::Half(0)).await;
            }

            #[tokio::test]
            async fn second_half() {
                super::$suite(Part::Half(1)).await;
            }
        }
    };
}

pub(super) use in_parts;
