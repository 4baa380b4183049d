//! Checks that `cargo build -p CRATE` compiles no dependency again after a build of the workspace.
//! The crate `features` enables the features that would otherwise differ.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::cargo::Workspace;

/// The crates whose build includes DataFusion.
const CRATES: [&str; 7] = [
    "sql-functions",
    "sql-query",
    "sql",
    "service",
    "node-pg",
    "node",
    "fuzz",
];
/// The platform is fixed, so that the result is the same on every machine.
const TARGET: &str = "x86_64-unknown-linux-gnu";
/// The kinds of dependencies in two comparisons. A crate has separate features in the server and in
/// build tools. In the second comparison alone, those of one could be taken for the other's.
const EDGES: [&str; 2] = ["normal,no-proc-macro", "normal,build"];

pub fn check(workspace: &Workspace) -> Result<()> {
    let tree = |selection: &[&str], edges: &str| {
        let graph = ["--locked", "--target", TARGET, "--edges", edges];
        let format = ["--prefix", "none", "--format", "{p}|{f}"];
        workspace.output("tree", &[selection, &graph, &format].concat())
    };
    let mut missing = BTreeSet::new();
    for edges in EDGES {
        let all = tree(&["--workspace"], &format!("{edges},dev"))?;
        for name in CRATES {
            missing.extend(differences(&tree(&["--package", name], edges)?, &all));
        }
    }
    ensure!(
        missing.is_empty(),
        "only a build of the whole workspace has these features; add them to \
         sql/features/Cargo.toml:\n{}",
        Vec::from_iter(missing).join("\n")
    );
    Ok(())
}

/// Returns a line for each dependency that has other features in the tree `some` than in `all`.
fn differences(some: &str, all: &str) -> Vec<String> {
    let all = dependencies(all);
    let mut lines = Vec::new();
    for (name, features) in dependencies(some).difference(&all) {
        // A dependency of both a build script and the server has two sets of features.
        let wider = all
            .iter()
            .filter(|(other, wider)| other == name && wider.is_superset(features));
        let fewest = wider
            .map(|(_, wider)| wider - features)
            .min_by_key(BTreeSet::len);
        let missing = Vec::from_iter(fewest.unwrap_or_default());
        lines.push(format!("    {name}: {}", missing.join(", ")));
    }
    lines
}

/// Returns the crates in the output of `cargo tree` with their features, except for Duet's own.
fn dependencies(tree: &str) -> BTreeSet<(&str, BTreeSet<&str>)> {
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines
        .filter_map(|line| line.split_once('|'))
        .filter(|(name, _)| !name.contains(" (/"))
        .map(|(name, features)| (name, features.split_terminator(',').collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_features_of_dependencies_are_named() {
        let all = "client v1 (/a/client)|spans\nio v1|default,std\nlog v2|\nlog v2|kv,std (*)\n";
        let some = "client v1 (/a/client)|\nio v1|std (*)\nlog v2|kv,std\n";
        assert_eq!(differences(some, all), ["    io v1: default"]);
    }
}
