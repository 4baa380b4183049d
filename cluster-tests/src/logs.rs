//! Finds errors in the logs of nodes.

use std::fs;
use std::path::Path;

use serde_json::Value;

/// Returns all panics, and all ERROR lines that contain none of `expected`.
pub fn unexpected_lines(log: &Path, expected: &[String]) -> Vec<String> {
    // A node that never started has no log.
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    text.lines()
        .filter(|line| is_unexpected(line) && !is_harmless(line))
        .filter(|line| !expected.iter().any(|part| line.contains(part.as_str())))
        .map(str::to_owned)
        .collect()
}

/// Returns the last lines of a log, for error messages.
pub fn tail(log: &Path, lines: usize) -> String {
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Returns true for ERROR lines of the consensus library that report no fault. One appears when a
/// message reaches a stopping node, and another one when a node that has just lost leadership gets
/// a membership change. In both cases the sender gets the error too. A line with "failed to
/// receive" or "worker stopped" does not contain its cause. An earlier line does, and is checked
/// separately.
fn is_harmless(line: &str) -> bool {
    let ordinary = [
        "raft stopped",
        "failed to receive from RaftCore",
        "has to forward request",
        "the state machine worker stopped",
    ];
    line.contains("openraft") && ordinary.iter().any(|part| line.contains(part))
}

fn is_unexpected(line: &str) -> bool {
    if line.contains("panicked at") || line.contains("stack overflow") {
        return true;
    }
    match serde_json::from_str::<Value>(line) {
        Ok(record) => record["level"] == "ERROR",
        // The line is not JSON. It is in the logger's text format, or comes from elsewhere.
        Err(_) => line.split_whitespace().take(3).any(|word| word == "ERROR"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_and_error_lines_are_found() {
        let bad = [
            "thread 'raft' panicked at node/src/x.rs:1:2:",
            r#"{"timestamp":"t","level":"ERROR","fields":{"message":"disk"}}"#,
            "2026-04-18T12:00:00Z ERROR duet: disk",
        ];
        let good = [
            "",
            r#"{"timestamp":"t","level":"INFO","fields":{"message":"no ERROR here"}}"#,
            "2026-04-18T12:00:00Z  WARN duet: the last ERROR was long ago",
        ];
        assert!(bad.into_iter().all(is_unexpected));
        assert!(!good.into_iter().any(is_unexpected));
    }

    #[test]
    fn harmless_errors_of_a_stopping_node_are_ignored() {
        let line = |message: &str| {
            format!(r#"{{"level":"ERROR","message":"{message}","target":"openraft"}}"#)
        };
        let cause = |cause: &str| line(&format!("RaftInner<_>::recv_msg: error: {cause}"));
        let follows = line("failed to receive from RaftCore: None");
        assert!(is_harmless(&cause("raft stopped")) && is_harmless(&follows));
        assert!(!is_harmless(&cause("panicked")));
        assert!(!is_harmless(&follows.replace("openraft", "raft")));
    }

    #[test]
    fn expected_errors_are_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        fs::write(&log, "t ERROR duet: one\nt ERROR duet: two\n").unwrap();
        assert_eq!(
            unexpected_lines(&log, &["one".into()]),
            ["t ERROR duet: two"]
        );
        assert_eq!(
            unexpected_lines(&directory.path().join("none"), &[]),
            [""; 0]
        );
        assert_eq!(tail(&log, 1), "t ERROR duet: two");
    }
}
