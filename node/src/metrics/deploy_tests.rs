//! Checks that every metric named in the dashboard, the alerts and the documentation exists.

use std::collections::BTreeSet;

/// Files that refer to metrics.
const READERS: [(&str, &str); 7] = [
    (
        "deploy/monitoring/dashboard.json",
        include_str!("../../../deploy/monitoring/dashboard.json"),
    ),
    (
        "deploy/monitoring/alerts.yml",
        include_str!("../../../deploy/monitoring/alerts.yml"),
    ),
    ("docs/metrics.md", include_str!("../../../docs/metrics.md")),
    (
        "docs/operations/backup.md",
        include_str!("../../../docs/operations/backup.md"),
    ),
    (
        "docs/operations/cluster.md",
        include_str!("../../../docs/operations/cluster.md"),
    ),
    (
        "docs/operations/failures.md",
        include_str!("../../../docs/operations/failures.md"),
    ),
    (
        "docs/operations/security.md",
        include_str!("../../../docs/operations/security.md"),
    ),
];

/// Files that define metrics.
const SOURCES: [&str; 9] = [
    include_str!("backup.rs"),
    include_str!("certificates.rs"),
    include_str!("consensus.rs"),
    include_str!("disk.rs"),
    include_str!("guard.rs"),
    include_str!("messages.rs"),
    include_str!("process.rs"),
    include_str!("requests.rs"),
    include_str!("schedules.rs"),
];

/// Prefixes of the names of metrics.
const PREFIXES: [&str; 2] = ["duet_", "process_"];
fn words(text: &str) -> BTreeSet<&str> {
    let split = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    split
        .filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)))
        .collect()
}

/// Returns the names that the sources define, without those in their tests.
fn defined() -> BTreeSet<&'static str> {
    let before_tests = SOURCES.map(|source| source.split("#[cfg(test)]").next().unwrap_or(source));
    before_tests
        .iter()
        .flat_map(|source| words(source))
        .collect()
}

/// Returns the metric that a name belongs to. A histogram has three names.
fn family(name: &str) -> &str {
    let suffixes = ["_bucket", "_sum", "_count"];
    let found = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix));
    found.unwrap_or(name)
}

#[test]
fn every_referenced_metric_exists() {
    let defined = defined();
    assert!(defined.contains("duet_raft_term"), "{defined:?}");
    for (file, text) in READERS {
        let used = words(text);
        assert!(!used.is_empty(), "{file} refers to no metric");
        for name in used {
            let known = defined.contains(name) || defined.contains(family(name));
            assert!(known, "{file} refers to {name}, which is not defined");
        }
    }
}

#[test]
fn every_metric_is_documented() {
    let (_, text) = READERS[2];
    let explained = words(text);
    for name in defined()
        .into_iter()
        .filter(|name| !name.starts_with("process_"))
    {
        assert!(
            explained.contains(name),
            "docs/metrics.md does not describe {name}"
        );
    }
}
