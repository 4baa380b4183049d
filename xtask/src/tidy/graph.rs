//! Checks which crates may depend on each other, and which libraries only one crate may use.

use super::{File, Finding};

/// The directory of each crate with the crates that it may use, as in ARCHITECTURE.md, lowest layer
/// first.
const LAYERS: &[(&str, &str)] = &[
    ("sql/features", ""),
    ("sql/heap", ""),
    ("types", ""),
    ("storage", "types"),
    ("topics", "types storage"),
    ("raft/apply", "types storage topics"),
    ("sql/syntax", "heap types"),
    ("sql/catalog", "heap types storage sql-syntax"),
    (
        "sql/functions",
        "features types storage sql-syntax sql-catalog",
    ),
    (
        "sql/query",
        "heap types storage sql-syntax sql-catalog sql-functions",
    ),
    (
        "sql",
        "heap types storage sql-syntax sql-catalog sql-functions sql-query raft-apply",
    ),
    ("raft", "types storage topics raft-apply"),
    ("api", "types"),
    ("client", "types api"),
    ("sdk/rust", "client"),
    ("node/service", "types storage topics sql raft api"),
    ("node/pg", "types sql api service"),
    (
        "node",
        "heap types storage topics sql raft api client service node-pg",
    ),
    ("cluster-tests", "api client"),
    ("xtask/bench", "api client"),
    ("xtask/fuzz", "types storage topics sql raft api"),
    ("xtask", ""),
];

/// The crates whose name is not their directory with `-` for `/`.
const NAMES: &[(&str, &str)] = &[
    ("sql/features", "features"),
    ("sql/heap", "heap"),
    ("node/service", "service"),
    ("sdk/rust", "duetdb"),
    ("xtask/bench", "bench"),
    ("xtask/fuzz", "fuzz"),
];

/// Directory of the programs that test drivers. They are not part of the workspace.
const DRIVERS: &str = "cluster-tests/drivers/";

/// Libraries with the only crates that may use them. An entry also applies to related libraries,
/// such as `openraft-macros` for `openraft`.
const CONFINED: &[(&str, &[&str])] = &[
    ("rocksdb", &["storage"]),
    ("librocksdb-sys", &["storage"]),
    ("openraft", &["raft"]),
    (
        "sqlparser",
        &["sql/syntax", "sql/functions", "sql/query", "sql"],
    ),
    ("datafusion", &["sql/functions", "sql/query"]),
    ("arrow", &["sql/functions", "sql/query"]),
    ("parquet", &["sql/query"]),
    ("pgwire", &["node/pg", "node"]),
    ("axum", &["node"]),
];

/// Crates that must be synchronous and deterministic.
const PURE: &[&str] = &["types", "storage", "topics", "raft/apply"];
/// Libraries that these crates must not use.
const IMPURE: &[&str] = &["tokio", "futures", "async-trait", "tonic", "hyper", "rand"];

pub fn check(files: &[File]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files {
        if file.path.ends_with("/Cargo.toml") && !file.path.starts_with(DRIVERS) {
            manifest(file, &mut findings);
        } else if file.is_rust() {
            uses(file, &mut findings);
        }
    }
    findings
}

fn manifest(file: &File, findings: &mut Vec<Finding>) {
    let name = file.crate_directory();
    let Some((_, allowed)) = LAYERS.iter().find(|(layer, _)| *layer == name) else {
        findings.push(file.finding(
            0,
            format!("crate `{name}` is missing in the list of layers"),
        ));
        return;
    };
    for (line, dependency) in dependencies(file) {
        let is_named = |(layer, _): &(&str, &str)| name_of(layer) == dependency;
        let is_ours = LAYERS.iter().any(is_named);
        if is_ours && !allowed.split(' ').any(|used| used == dependency) {
            let message = format!("`{name}` must not depend on `{dependency}`");
            findings.push(file.finding(line, message));
        }
        // The crate `features` has no code, so it only names libraries.
        let is_foreign = |owners: &&[&str]| !owners.contains(&name) && name != "sql/features";
        if let Some(owners) = owners(&dependency).filter(is_foreign) {
            let message = format!(
                "only `{}` may depend on `{dependency}`",
                owners.join("`, `")
            );
            findings.push(file.finding(line, message));
        }
        if PURE.contains(&name) && IMPURE.contains(&dependency.as_str()) {
            let message = format!(
                "`{name}` is synchronous and deterministic, so it must not depend on \
                 `{dependency}`"
            );
            findings.push(file.finding(line, message));
        }
    }
}

fn name_of(layer: &str) -> String {
    let named = NAMES.iter().find(|(directory, _)| *directory == layer);
    named.map_or_else(|| layer.replace('/', "-"), |(_, name)| (*name).to_owned())
}

fn owners(dependency: &str) -> Option<&'static [&'static str]> {
    let beside = |library: &str| {
        let rest = dependency.strip_prefix(library);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    CONFINED
        .iter()
        .find(|(library, _)| beside(library))
        .map(|(_, owners)| *owners)
}

/// Returns all dependencies in a manifest with their lines. A renamed dependency counts under its
/// real name.
fn dependencies(file: &File) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut in_section = false;
    for (number, line) in file.lines() {
        let line = line.trim();
        if let Some(header) = line.strip_prefix('[') {
            let header = header.trim_end_matches(']');
            in_section = header.ends_with("dependencies");
            // A dependency can have its own section, `[dependencies.NAME]` or
            // `[target.….dependencies.NAME]`.
            if let Some((_, name)) = header.rsplit_once("dependencies.") {
                found.push((number, unquoted(name)));
            }
            continue;
        }
        if !in_section || line.starts_with('#') {
            continue;
        }
        if let Some((_, rest)) = line.split_once("package = \"") {
            found.push((
                number,
                rest.split('"').next().unwrap_or_default().to_owned(),
            ));
        } else if let Some((key, _)) = line.split_once('=') {
            found.push((number, unquoted(key.split('.').next().unwrap_or_default())));
        }
    }
    found
}

fn unquoted(name: &str) -> String {
    name.trim().trim_matches('"').to_owned()
}

/// Finds paths that use a confined library. This is possible even without a dependency, if another
/// crate re-exports the library.
fn uses(file: &File, findings: &mut Vec<Finding>) {
    for (number, line) in file.lines() {
        if line.trim_start().starts_with("//") {
            continue;
        }
        for (library, owners) in CONFINED {
            let name = file.crate_directory();
            if !owners.contains(&name) && name != "xtask" && mentions_path(line, library) {
                let message = format!("only `{}` may use `{library}`", owners.join("`, `"));
                findings.push(file.finding(number, message));
            }
        }
    }
}

/// Returns true if the line contains `library::` and not just a longer name that ends with it.
fn mentions_path(line: &str, library: &str) -> bool {
    let path = format!("{}::", library.replace('-', "_"));
    line.match_indices(&path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || c == '_')
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::assert_findings;
    use super::*;

    fn check_one(path: &str, text: &str) -> Vec<Finding> {
        check(&[File::new(path, text)])
    }

    #[test]
    fn forbidden_dependencies_are_found() {
        let text = "[dependencies]\ntypes.workspace = true\nraft.workspace = true\n";
        assert_findings(
            &check_one("sql/Cargo.toml", text),
            &["`sql` must not depend on `raft`"],
        );
        let text = "[dev-dependencies]\nnode = { path = \"../node\" }\n";
        let says = ["3: `cluster-tests` must not depend on `node`"];
        let text = format!("[package]\n{text}");
        assert_findings(&check_one("cluster-tests/Cargo.toml", &text), &says);
    }

    #[test]
    fn a_crate_inside_another_has_its_own_rules() {
        let text = "[dependencies]\nservice.workspace = true\nbench.workspace = true\n";
        let says = ["on `service`", "on `bench`"];
        assert_findings(&check_one("xtask/fuzz/Cargo.toml", text), &says);
        for path in [
            "node/service/build.rs",
            "xtask/fuzz/tests/a.rs",
            "xtask/bench/src/a.rs",
        ] {
            assert_findings(&check_one(path, "use axum::Router;"), &["only `node`"]);
        }
    }

    #[test]
    fn all_forms_of_dependencies_are_parsed() {
        let text = "[target.'cfg(unix)'.dependencies.rocksdb]\nversion = \"1\"\n\
                    [build-dependencies]\n\"axum\" = \"1\"\n# openraft = \"1\"\n\
                    consensus = { package = \"openraft-macros\", version = \"1\" }\n";
        let says = [
            "only `storage` may depend on `rocksdb`",
            "may depend on `axum`",
            "may depend on `openraft-macros`",
        ];
        assert_findings(&check_one("api/Cargo.toml", text), &says);
    }

    #[test]
    fn confined_libraries_are_allowed_in_their_crate() {
        let text = "[dependencies]\nrocksdb.workspace = true\ntypes.workspace = true\n";
        assert_findings(&check_one("storage/Cargo.toml", text), &[]);
    }

    #[test]
    fn unknown_crates_are_found() {
        assert_findings(
            &check_one("util/Cargo.toml", "[package]\n"),
            &["crate `util` is missing"],
        );
    }

    #[test]
    fn a_nested_crate_has_rules_of_its_own() {
        let text = "[dependencies]\nsql-query.workspace = true\n";
        let says = ["`sql/syntax` must not depend on `sql-query`"];
        assert_findings(&check_one("sql/syntax/Cargo.toml", text), &says);
        assert_findings(&check_one("sql/Cargo.toml", text), &[]);
        let says = ["crate `sql/util` is missing"];
        assert_findings(&check_one("sql/util/Cargo.toml", text), &says);
        let text = "use datafusion::common::Result;\n";
        let says = ["may use `datafusion`"];
        assert_findings(&check_one("sql/syntax/src/a.rs", text), &says);
        assert_findings(&check_one("sql/query/src/a.rs", text), &[]);
    }

    #[test]
    fn a_runtime_in_a_synchronous_crate_is_found() {
        let text = "[dev-dependencies]\ntokio.workspace = true\n";
        assert_findings(
            &check_one("topics/Cargo.toml", text),
            &["not depend on `tokio`"],
        );
        assert_findings(&check_one("raft/Cargo.toml", text), &[]);
    }

    #[test]
    fn paths_through_confined_libraries_are_found() {
        let text =
            "use storage::rocksdb::DB;\n// rocksdb::DB is elsewhere\nlet a = my_axum::b();\n";
        assert_findings(
            &check_one("node/src/a.rs", text),
            &["node/src/a.rs:1: only `storage`"],
        );
        assert_findings(&check_one("storage/src/a.rs", "use rocksdb::DB;\n"), &[]);
    }
}
