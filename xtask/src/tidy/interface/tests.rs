//! Changes the real source of `api`, `client` and `types`, and checks what the rule says.

use std::path::Path;

use super::super::load;
use super::super::tests::assert_findings;
use super::*;

fn tree() -> Vec<File> {
    // Read the variable at run time, because the compiled value may belong to another checkout.
    let manifest_dir = std::env::var("CARGO_MANIFEST_DIR").unwrap();
    load(Path::new(&manifest_dir).parent().unwrap()).unwrap()
}

/// Returns the findings after the first `old` in a file was replaced by `new`.
fn changed(files: &mut [File], path: &str, old: &str, new: &str) -> Vec<Finding> {
    let at = files.iter().position(|file| file.path == path).unwrap();
    assert!(files[at].text.contains(old), "{path} has no {old:?}");
    let text = files[at].text.replacen(old, new, 1);
    let original = std::mem::replace(&mut files[at].text, text);
    let findings = check(files);
    files[at].text = original;
    findings
}

#[test]
fn this_tree_keeps_the_interface_of_every_release() {
    assert_findings(&check(&tree()), &[]);
}

#[test]
fn a_released_exhaustive_type_cannot_grow() {
    let mut files = tree();
    for (path, head, member) in [
        ("api/src/sql.rs", "struct ResultSet", "pub new: u8,"),
        ("api/src/sql.rs", "struct ResultSet", "private: u8,"),
        ("api/src/topics.rs", "enum Op", "Truncate,"),
        ("client/src/files.rs", "struct Upload", "pub new: u8,"),
        ("client/src/worker/failure.rs", "enum Failure", "New(u8),"),
        ("types/src/error.rs", "enum ErrorCode", "New,"),
        (
            "types/server/src/file.rs",
            "struct FileReference",
            "pub new: u8,",
        ),
    ] {
        let old = format!("pub {head} {{");
        let findings = changed(&mut files, path, &old, &format!("{old} {member}"));
        assert_findings(&findings, &[&format!("exhaustive {head} {{")]);
    }
    let (path, new) = ("types/src/sql_state.rs", "\nstates! { New = \"1\",");
    let findings = changed(&mut files, path, "\nstates! {", new);
    assert_findings(&findings, &["exhaustive enum SqlState"]);
}

#[test]
fn a_released_item_cannot_change() {
    let mut files = tree();
    let mut refused = |path, old, new, says| {
        let findings = changed(&mut files, path, old, new);
        let is_lost = |it: &Finding| it.message.contains("released") && it.message.contains(says);
        assert!(findings.iter().any(is_lost), "{new}: {findings:#?}");
    };
    let (sql, job) = ("api/src/sql.rs", "client/src/worker/job.rs");
    refused(sql, "row_count: u64", "row_count: u32", "struct ResultSet");
    refused(
        sql,
        "pub enum Status",
        "#[non_exhaustive] pub enum Status",
        "enum Status",
    );
    refused(
        sql,
        "derive(Clone, Debug, Default,",
        "derive(Clone, Debug,",
        "Default for SqlRequest",
    );
    refused(
        sql,
        "impl From<Value> for",
        "impl From<u8> for",
        "From<Value> for Param",
    );
    refused(job, "pub attempt: u32", "attempt: u32", "Job has attempt");
    refused(job, "pub fn write(", "pub(crate) fn write(", "fn write(");
    refused(job, "into: &str", "into: String", "fn stream(");
    refused(
        "api/src/paths.rs",
        "const SQL:",
        "const QUERY:",
        "api::paths::SQL",
    );
    refused(
        "api/src/lib.rs",
        "pub mod workers",
        "mod workers",
        "api::workers::SqlBody",
    );
    refused(
        "client/src/lib.rs",
        "Download, Upload",
        "Download",
        "client::Upload",
    );
    refused(
        "client/src/error.rs",
        "tried: Vec<String>,",
        "tried: u8,",
        "enum Error",
    );
}

#[test]
fn a_new_public_type_must_be_able_to_grow() {
    let mut files = tree();
    let mut added = |item: &str| {
        let new = format!("{item}\npub mod auth;");
        changed(&mut files, "api/src/lib.rs", "pub mod auth;", &new)
    };
    for item in [
        "pub struct New { pub a: u8 }",
        "pub struct New(pub u8);",
        "pub struct New;",
        "pub enum New { A }",
    ] {
        assert_findings(&added(item), &["api/src/lib.rs: a new public type needs"]);
        assert_findings(&added(&format!("#[non_exhaustive] {item}")), &[]);
    }
    assert_findings(&added("pub struct New { pub a: u8, b: u8 }"), &[]);
    assert_findings(&added("pub(crate) enum New { A }"), &[]);
    assert_findings(&added("pub enum Status { A }"), &["a new public type"]);
    assert_findings(
        &added("pub use released::job::{Job as J};"),
        &["uses `Job`"],
    );
}

#[test]
fn compatible_changes_are_allowed() {
    let mut files = tree();
    let mut allowed = |path, old, new| assert_findings(&changed(&mut files, path, old, new), &[]);
    let job = "client/src/worker/job.rs";
    allowed(job, "pub attempt: u32,", "pub attempt: u32, pub new: u8,");
    allowed(job, "impl Job {", "impl Job { pub fn new() {}");
    allowed(job, "into: &str", "mut table: &str");
    allowed(job, "impl Job {", "pub enum Unexported { A } impl Job {");
    let options = "pub concurrency: usize, pub new: u8,";
    allowed(
        "client/src/worker/mod.rs",
        "pub concurrency: usize,",
        options,
    );
}
