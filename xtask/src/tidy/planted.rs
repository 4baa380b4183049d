//! Checks that no release can contain planted bugs, which exist only to test the tests. Their
//! feature must not be enabled by default or in `deploy`. The compiler must reject it without debug
//! assertions, and no release profile may enable these.

use super::{File, Finding};

const FEATURE: &str = "planted";
/// File with the check that rejects the feature.
const SOURCE: &str = "types/src/planted.rs";
const REFUSAL: &str = "compile_error!";

pub fn check(files: &[File]) -> Vec<Finding> {
    files.iter().flat_map(check_file).collect()
}

fn check_file(file: &File) -> Vec<Finding> {
    let mut findings = Vec::new();
    if file.path == SOURCE && !file.text.contains(REFUSAL) {
        findings.push(file.finding(0, "the compiler must reject planted bugs in release builds"));
    }
    for (number, line) in file.lines() {
        let line = line.trim();
        let (in_manifest, in_deploy) = (file.path.ends_with("Cargo.toml"), file.top() == "deploy");
        let planted = line.contains(FEATURE) || line.contains("all-features");
        if in_manifest && line.starts_with("default") && planted {
            findings.push(file.finding(number, "planted bugs must not be a default feature"));
        }
        if in_manifest && line.starts_with("debug-assertions") {
            findings.push(file.finding(
                number,
                "debug assertions must stay off in releases, because they allow planted bugs",
            ));
        }
        if in_deploy && planted {
            findings.push(file.finding(number, "deployed builds must not contain planted bugs"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::tests::assert_findings;
    use super::*;

    fn check_one(path: &str, text: &str) -> Vec<Finding> {
        check(&[File::new(path, text)])
    }

    #[test]
    fn planted_bugs_cannot_reach_a_release() {
        let cases = [
            ("node/Cargo.toml", "[features]\ndefault = [\"planted\"]\n"),
            ("Cargo.toml", "[profile.release]\ndebug-assertions = true\n"),
            ("deploy/Dockerfile", "RUN cargo build --features planted\n"),
            ("deploy/Dockerfile", "RUN cargo build --all-features\n"),
            ("types/src/planted.rs", "pub fn has() {}\n"),
        ];
        for (path, text) in cases {
            assert_eq!(check_one(path, text).len(), 1, "{path}: {text}");
        }
        let fine = "[features]\nplanted = [\"types/planted\"]\n";
        assert_findings(&check_one("node/Cargo.toml", fine), &[]);
    }
}
