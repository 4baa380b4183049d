//! `cargo xtask tidy`: checks the house rules that the compiler, rustfmt and clippy do not.
//!
//! Each rule is a function that gets files and returns findings. Each has a test with a file that
//! breaks it.

mod cycles;
mod docs;
mod graph;
mod links;
mod planted;
mod text;

use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result, bail};

use crate::cargo;

/// A file with its path relative to the root.
pub struct File {
    pub path: String,
    pub text: String,
}

impl File {
    #[cfg(test)]
    fn new(path: &str, text: &str) -> File {
        File {
            path: path.to_owned(),
            text: text.to_owned(),
        }
    }

    /// Returns the top-level directory of the file, which is usually its crate.
    fn top(&self) -> &str {
        self.path.split_once('/').map_or("", |(top, _)| top)
    }

    /// Returns the directory of the file's crate, which may be inside that of another crate.
    fn crate_directory(&self) -> &str {
        let ends = ["/src/", "/tests/", "/build.rs", "/Cargo.toml"];
        let split = ends.iter().find_map(|end| self.path.split_once(end));
        split.map_or(self.top(), |(directory, _)| directory)
    }

    fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Returns the lines with their numbers, from 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text
            .lines()
            .enumerate()
            .map(|(index, line)| (index + 1, line))
    }

    /// Returns the line where the file's own test module starts.
    fn test_start(&self) -> Option<usize> {
        let mut lines = self.lines().peekable();
        while let Some((number, line)) = lines.next() {
            let module = lines.peek().map_or("", |(_, next)| next.trim());
            // If the line is `mod tests;`, the tests are in another file.
            if line == "#[cfg(test)]" && module.contains("mod ") && module.ends_with('{') {
                return Some(number);
            }
        }
        None
    }

    fn finding(&self, line: usize, message: impl Into<String>) -> Finding {
        Finding {
            path: self.path.clone(),
            line,
            message: message.into(),
            fails: true,
        }
    }

    fn warning(&self, line: usize, message: impl Into<String>) -> Finding {
        Finding {
            fails: false,
            ..self.finding(line, message)
        }
    }
}

#[derive(Debug)]
pub struct Finding {
    path: String,
    /// Line number from 1, or 0 for the whole file.
    line: usize,
    message: String,
    /// True if the finding is an error, false if it is a warning.
    fails: bool,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding {
            path,
            line,
            message,
            fails,
        } = self;
        let kind = if *fails { "" } else { "warning: " };
        match line {
            0 => write!(f, "{path}: {kind}{message}"),
            line => write!(f, "{path}:{line}: {kind}{message}"),
        }
    }
}

/// Prints all findings. Returns an error if at least one is not a warning.
pub fn run(root: &Path) -> Result<()> {
    let files = load(root)?;
    let mut findings: Vec<Finding> = files.iter().flat_map(text::check).collect();
    findings.extend(graph::check(&files));
    findings.extend(cycles::check(&files));
    findings.extend(docs::check(&files));
    findings.extend(links::check(&files, &cargo::source_files(root)?));
    findings.extend(planted::check(&files));
    for finding in &findings {
        println!("{finding}");
    }
    let failures = findings.iter().filter(|finding| finding.fails).count();
    let warnings = findings.len() - failures;
    println!(
        "tidy: {} files, {failures} errors, {warnings} warnings",
        files.len()
    );
    if failures > 0 {
        bail!("tidy found {failures} errors");
    }
    Ok(())
}

/// Directory of fuzzing inputs, which may contain any bytes.
const CORPUS: &str = "xtask/fuzz/corpus/";
/// Directory of the console's generated files.
const BUILT: &str = "node/console/built/";

/// Returns the text files of the repository. Files that are not UTF-8 are skipped.
fn load(root: &Path) -> Result<Vec<File>> {
    let mut files = Vec::new();
    let sources = cargo::source_files(root)?.into_iter();
    for path in sources.filter(|path| !path.starts_with(CORPUS) && !path.starts_with(BUILT)) {
        let bytes = fs::read(root.join(&path)).with_context(|| format!("cannot read {path}"))?;
        if let Ok(text) = String::from_utf8(bytes) {
            files.push(File { path, text });
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts that there are exactly these findings, each identified by a part of its text.
    pub fn assert_findings(findings: &[Finding], expected: &[&str]) {
        let seen: Vec<String> = findings.iter().map(Finding::to_string).collect();
        assert_eq!(seen.len(), expected.len(), "{seen:#?}");
        for (seen, expected) in seen.iter().zip(expected) {
            assert!(
                seen.contains(expected),
                "{seen:?} does not contain {expected:?}"
            );
        }
    }

    #[test]
    fn this_tree_is_tidy() {
        // Read the variable at run time, because the compiled value may belong to another checkout.
        let manifest_dir = std::env::var("CARGO_MANIFEST_DIR").unwrap();
        assert!(
            run(Path::new(&manifest_dir).parent().unwrap()).is_ok(),
            "`cargo xtask tidy` prints the errors"
        );
    }
}
