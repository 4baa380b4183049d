//! Checks rules for the text of single files.

use super::{File, Finding};

/// Largest number of lines of a source file, including tests.
const FILE_LINES_MAX: usize = 800;
/// A file with more lines than this before its tests gets a warning.
const FILE_LINES_GOAL: usize = 500;
const LINE_COLUMNS_MAX: usize = 100;
/// Largest page of the manual.
const PAGE_MAX_BYTES: usize = 20_000;

/// Texts that mark unfinished work. This file is exempt, because it contains them.
const UNFINISHED: &[&str] = &["todo!", "unimplemented!", "dbg!", "FIXME", "XXX", "HACK"];
/// Paths that exist only on somebody's machine, so the repository must not contain them.
const MACHINE_PATHS: &[&str] = &["/root/", "/Users/"];
/// The only module that reads stored rows for the SQL layer.
const ROW_READER: &str = "sql/query/src/tables/row_reader.rs";
/// Names that lead to the values of stored rows past a caller's `RowAccess`, each with the starts
/// of the other paths that may use it. `rewrite.rs` decodes parameters, and `covering.rs` asks
/// the `RowAccess` whether it hides any row.
const ROW_DOORS: &[(&str, &[&str])] = &[
    ("row::decode", &["sql/src/plan/jobs/rewrite.rs"]),
    ("decode_columns", &[]),
    ("row::{", &[]),
    ("row::files", &["node/service/src/files/uses.rs"]),
    ("row::*", &[]),
    ("types::row as", &[]),
    ("take_value", &["sql/query/src/tables/covering.rs"]),
    ("row_of_entry", &[]),
    ("SystemReason::", &["sql/src/", "node/src/cli/backup/"]),
];

pub fn check(file: &File) -> Vec<Finding> {
    let mut findings = Vec::new();
    trailing_whitespace(file, &mut findings);
    if file.path.starts_with("xtask/src/tidy/") {
        return findings;
    }
    machine_paths(file, &mut findings);
    page_size(file, &mut findings);
    if is_code(file) {
        columns(file, &mut findings);
        unfinished(file, &mut findings);
    }
    if file.is_rust() {
        length(file, &mut findings);
        ignored_tests(file, &mut findings);
        doc_tests(file, &mut findings);
        sleeps(file, &mut findings);
        discarded_results(file, &mut findings);
        row_doors(file, &mut findings);
    }
    findings
}

fn is_code(file: &File) -> bool {
    let path = file.path.as_str();
    file.is_rust() || path.ends_with(".proto") || path.ends_with(".sh") || path == ".ci/run"
}

fn trailing_whitespace(file: &File, findings: &mut Vec<Finding>) {
    // Golden files contain the exact output of a program.
    if file.path.contains("/golden/") || file.path.ends_with(".snap") {
        return;
    }
    for (number, line) in file.lines() {
        if line.ends_with(|c: char| c.is_whitespace()) {
            findings.push(file.finding(number, "whitespace at the end of the line"));
        }
    }
    if !file.text.is_empty() && !file.text.ends_with('\n') {
        findings.push(file.finding(
            file.text.lines().count(),
            "no newline at the end of the file",
        ));
    }
}

fn machine_paths(file: &File, findings: &mut Vec<Finding>) {
    for (number, line) in file.lines() {
        for path in MACHINE_PATHS {
            // Ignore a match inside a longer path or a URL.
            let absolute = |(at, _): (usize, &str)| {
                let before = line[..at].chars().next_back();
                !before.is_some_and(|c| c.is_alphanumeric() || "/._-~}".contains(c))
            };
            // Also find the directory without its slash.
            let bare = &path[..path.len() - 1];
            let at_end = line.ends_with(bare);
            if line.match_indices(path).any(absolute)
                || (at_end && absolute((line.len() - bare.len(), bare)))
            {
                findings.push(file.finding(number, format!("{path} exists only on one machine")));
            }
        }
    }
}

fn page_size(file: &File, findings: &mut Vec<Finding>) {
    let bytes = file.text.len();
    if file.top() == "docs" && file.path.ends_with(".md") && bytes > PAGE_MAX_BYTES {
        let message = format!("{bytes} bytes; the limit is {PAGE_MAX_BYTES}: split the page");
        findings.push(file.finding(0, message));
    }
}

fn columns(file: &File, findings: &mut Vec<Finding>) {
    for (number, line) in file.lines() {
        let columns = line.chars().count();
        // Long URLs and literals may exceed the limit.
        if columns > LINE_COLUMNS_MAX && !line.contains("://") && !line.contains('"') {
            let message = format!("{columns} columns; the limit is {LINE_COLUMNS_MAX}");
            findings.push(file.finding(number, message));
        }
    }
}

fn unfinished(file: &File, findings: &mut Vec<Finding>) {
    for (number, line) in file.lines() {
        for mark in UNFINISHED.iter().filter(|mark| contains_word(line, mark)) {
            findings.push(file.finding(number, format!("`{mark}` marks unfinished work")));
        }
    }
}

fn length(file: &File, findings: &mut Vec<Finding>) {
    let lines = file.text.lines().count();
    let before_tests = file.test_start().map_or(lines, |start| start - 1);
    if lines > FILE_LINES_MAX {
        let message = format!("{lines} lines; the limit is {FILE_LINES_MAX}: split the file");
        findings.push(file.finding(0, message));
    } else if before_tests > FILE_LINES_GOAL && !is_test_file(file) {
        let message = format!("{before_tests} lines before the tests: consider splitting the file");
        findings.push(file.warning(0, message));
    }
}

fn ignored_tests(file: &File, findings: &mut Vec<Finding>) {
    for (number, line) in file.lines() {
        if line.trim() == "#[ignore]" {
            findings.push(file.finding(number, "add a reason: `#[ignore = \"…\"]`"));
        }
    }
}

/// Finds examples in doc comments that no test would run.
fn doc_tests(file: &File, findings: &mut Vec<Finding>) {
    if ["client", "sdk"].contains(&file.top()) {
        return;
    }
    let fences = file.lines().filter_map(|(number, line)| {
        let line = line.trim_start();
        let doc = line.strip_prefix("///").or(line.strip_prefix("//!"))?;
        Some((number, doc.trim_start().strip_prefix("```")?))
    });
    for (number, _) in fences.step_by(2).filter(|(_, kind)| *kind != "text") {
        let message = "only the examples of the Rust SDK run; write a test, or mark it as `text`";
        findings.push(file.finding(number, message));
    }
}

/// Finds sleeps in tests without an explanation. A test that sleeps guesses how long something
/// takes, and should wait for the event instead. If the time itself matters, a comment above says
/// why.
fn sleeps(file: &File, findings: &mut Vec<Finding>) {
    let start = if is_test_file(file) {
        1
    } else {
        file.test_start().unwrap_or(usize::MAX)
    };
    let mut above = "";
    for (number, line) in file.lines() {
        let code = line.split("//").next().unwrap_or_default();
        let calls = ["sleep(", "sleep_until("]
            .iter()
            .any(|call| contains_word(code, call));
        let defines = code.contains("fn sleep");
        let reasoned = above.trim_start().starts_with("// sleep:");
        if number >= start && calls && !defines && !reasoned {
            findings.push(file.finding(
                number,
                "sleep in a test; wait for an event, or explain it with `// sleep: why`",
            ));
        }
        above = line;
    }
}

/// Finds discarded results without an explanation. It must be in a comment on the same line or
/// above it.
fn discarded_results(file: &File, findings: &mut Vec<Finding>) {
    let end = file.test_start().unwrap_or(usize::MAX);
    if is_test_file(file) {
        return;
    }
    let mut above = "";
    for (number, line) in file.lines().take_while(|(number, _)| *number < end) {
        let statement = line.trim();
        // `.ok()` discards the error only if nothing uses its result. An assignment or a `return`
        // uses it, and a line that begins with a dot continues a statement that may use it.
        let is_used = statement.contains('=') || statement.starts_with("return ");
        let dropped_ok = statement.ends_with(".ok();") && !is_used;
        let discards =
            statement.starts_with("let _ = ") || (dropped_ok && !statement.starts_with(['.', '}']));
        let reasoned = line.contains("//") || above.trim_start().starts_with("//");
        if discards && !reasoned {
            findings.push(file.finding(number, "discarded result; a comment must say why"));
        }
        above = line;
    }
}

/// Finds code that reads rows past [`ROW_READER`], and so would show hidden ones.
fn row_doors(file: &File, findings: &mut Vec<Finding>) {
    let is_checked = ["sql", "node"].contains(&file.top());
    if !is_checked || is_test_file(file) || file.path == ROW_READER {
        return;
    }
    let end = file.test_start().unwrap_or(usize::MAX);
    for (number, line) in file.lines().take_while(|(number, _)| *number < end) {
        for (name, paths) in ROW_DOORS {
            if contains_word(line, name) && !paths.iter().any(|of| file.path.starts_with(of)) {
                let message = format!("`{name}` can reach hidden rows; read with {ROW_READER}");
                findings.push(file.finding(number, message));
            }
        }
    }
}

/// Returns true if the whole file contains tests.
fn is_test_file(file: &File) -> bool {
    file.top() == "cluster-tests"
        || file.path.contains("/tests/")
        || file.path.ends_with("tests.rs")
}

/// Returns true if the line contains the word, and not just a longer name that includes it.
fn contains_word(line: &str, word: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let starts = !line[..at].ends_with(is_name);
        let ends = !word.ends_with(is_name) || !line[at + word.len()..].starts_with(is_name);
        starts && ends
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::assert_findings;
    use super::*;

    fn check_text(path: &str, text: &str) -> Vec<Finding> {
        check(&File::new(path, text))
    }

    #[test]
    fn whitespace() {
        let findings = check_text("a.md", "a \nb\t\nc");
        assert_findings(
            &findings,
            &[
                "a.md:1: whitespace",
                "a.md:2: whitespace",
                "a.md:3: no newl",
            ],
        );
        assert_findings(&check_text("sql/tests/golden/a.txt", "a \n"), &[]);
    }

    #[test]
    fn large_pages_of_the_manual_are_found() {
        let page = |bytes: usize| "\n".repeat(bytes);
        assert_findings(&check_text("docs/sql/a.md", &page(20_000)), &[]);
        assert_findings(&check_text("CHANGELOG.md", &page(20_001)), &[]);
        let findings = check_text("docs/sql/a.md", &page(20_001));
        assert_findings(&findings, &["docs/sql/a.md: 20001 bytes"]);
    }

    #[test]
    fn columns_count_characters_not_bytes() {
        assert_findings(
            &check_text("a/b.rs", &format!("{}\n", "é".repeat(100))),
            &[],
        );
        let findings = check_text("a/b.rs", &format!("\n{}\n", "a".repeat(101)));
        assert_findings(&findings, &["a/b.rs:2: 101 columns"]);
        assert_findings(
            &check_text("a.rs", &format!("// https://{}\n", "a".repeat(99))),
            &[],
        );
    }

    #[test]
    fn unfinished_work() {
        let text = "todo!()\nlet x = unimplemented!(\"y\");\ndbg!(x); // FIXME\n// XXX HACK\n\
                    let not_todo = my_dbg!(HACKNEYED);\n";
        let says = [
            "`todo!`",
            "`unimplemented!`",
            "`dbg!`",
            "`FIXME`",
            "`XXX`",
            "`HACK`",
        ];
        assert_findings(&check_text("a/b.rs", text), &says);
    }

    #[test]
    fn only_the_rust_sdk_has_examples_in_doc_comments() {
        let text = "//! ```text\n//! ```\n/// ```\n/// run();\n/// ```\n";
        assert_findings(&check_text("sql/a.rs", text), &["sql/a.rs:3: only the"]);
        assert_findings(&check_text("client/a.rs", text), &[]);
    }

    #[test]
    fn long_files() {
        let long = "let a = 1;\n".repeat(801);
        assert_findings(
            &check_text("a/b.rs", &long),
            &["801 lines; the limit is 800"],
        );
        let code = "let a = 1;\n".repeat(501);
        let findings = check_text("a/b.rs", &code);
        assert_findings(&findings, &["warning: 501 lines before the tests"]);
        let tests = format!("a\n#[cfg(test)]\nmod tests {{\n{code}}}\n");
        assert_findings(&check_text("a/b.rs", &tests), &[]);
    }

    #[test]
    fn paths_of_one_machine() {
        for line in [
            "cd /root/a",
            "\"/Users/b\"",
            "(/root/)",
            "CARGO_HOME=/root/x",
            "cd /root",
        ] {
            let findings = check_text("a/b.md", &format!("{line}\n"));
            assert_findings(&findings, &["exists only on one machine"]);
        }
        for line in [
            "at https://a.io/root/b",
            "/home/a/root/b",
            "/rootspace",
            "./root/a",
            "/rooted",
        ] {
            assert_findings(&check_text("a/b.md", &format!("{line}\n")), &[]);
        }
    }

    #[test]
    fn ignored_without_reason() {
        let text = "#[test]\n#[ignore]\nfn a() {}\n#[ignore = \"minutes\"]\nfn b() {}\n";
        assert_findings(&check_text("a/b.rs", text), &["a/b.rs:2: add a reason"]);
    }

    #[test]
    fn sleeps_in_tests() {
        let text = "tokio::time::sleep(d).await;\n\n// sleep: the lease must run out\n\
                    thread::sleep(d);\nsleep(d);\nfn sleep(d: u8) {}\n// no sleep(d) here\n";
        let says = ["c.rs:1: sleep", "c.rs:5: sleep"];
        assert_findings(&check_text("cluster-tests/tests/c.rs", text), &says);
        assert_findings(&check_text("node/src/c.rs", text), &[]);
        let text = format!("sleep(d);\n#[cfg(test)]\nmod tests {{\n{text}}}\n");
        assert_findings(
            &check_text("node/src/c.rs", &text),
            &["c.rs:4: sleep", "c.rs:8: sleep"],
        );
    }

    #[test]
    fn discarded_results_are_found() {
        let text = "let _ = send();\n// The receiver is gone when the client is.\nlet _ = send();\n\
                    let _ = send(); // see above\nsend().ok();\nlet a = send().ok();\n\
                    #[cfg(test)]\nmod tests {\n    let _ = send();\n}\n";
        assert_findings(
            &check_text("a/b.rs", text),
            &["b.rs:1: discarded", "b.rs:5: discarded"],
        );
    }

    #[test]
    fn other_readers_of_rows() {
        let text = "row::decode(a);\nuse by_row::{A};\nopen(SystemReason::Job);\n";
        let says = ["a.rs:1: `row::decode` can", "a.rs:3: `SystemReason::`"];
        assert_findings(&check_text("sql/query/src/a.rs", text), &says);
        assert_findings(&check_text("sql/src/a.rs", text), &says[..1]);
        assert_findings(&check_text(ROW_READER, text), &[]);
    }
}
