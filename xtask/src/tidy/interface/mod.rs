//! Checks that Rust programs of earlier releases still compile: the crates `api` and `client` keep
//! every item that a release had, and their new types can grow.
//!
//! Each release has a list of its items, see [`items`]. The check compares the text of
//! declarations, so it does not notice if a name in them comes to mean another type.

mod items;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};

use self::items::{EXHAUSTIVE, Item, Kind};
use super::{File, Finding};

/// Name of the list in the directory of a release.
pub const LIST: &str = "rust.txt";
/// The crates that programs use.
pub const CRATES: [&str; 2] = ["api", "client"];
/// The crate of which they expose some types.
pub const SHARED: &str = "types";
/// The types of [`SHARED`] that programs can reach through [`CRATES`], by their files.
const EXPOSED: [(&str, &[&str]); 6] = [
    ("error", &["Error", "ErrorCode", "ErrorDetails", "Subject"]),
    ("file", &["FileId", "FileReference"]),
    ("numeric", &["Digits"]),
    ("opaque", &["OpaqueType"]),
    ("sql_state", &["SqlState"]),
    ("value", &["DataType", "ElementType"]),
];

pub fn check(files: &[File]) -> Vec<Finding> {
    let is_list = |file: &&File| {
        file.path.starts_with("cluster-tests/releases/") && file.path.ends_with(LIST)
    };
    let current = describe(files);
    let mut findings: Vec<Finding> = files.iter().flat_map(unlisted_imports).collect();
    let (mut released, mut changed) = (BTreeSet::new(), BTreeSet::new());
    for list in files.iter().filter(is_list) {
        for (number, line) in list.lines() {
            if released.insert(line) && !current.contains_key(line) {
                let message = format!(
                    "a released item was changed or removed, which breaks programs: `{line}`; \
                     restore it, and add new fields to the JSON only, as api/src/workers.rs does"
                );
                findings.push(list.finding(number, message));
                changed.insert(head(line));
            }
        }
    }
    for (line, file) in &current {
        let is_new = !released.contains(line.as_str()) && !changed.contains(head(line));
        if is_new && line.contains(EXHAUSTIVE) {
            let message = format!("a new public type needs #[non_exhaustive]: `{line}`");
            findings.push(file.finding(0, message));
        }
    }
    findings
}

/// Returns a line without the members of its type.
fn head(line: &str) -> &str {
    line.split_once(" {").map_or(line, |(head, _)| head)
}

/// Finds the types that a file of [`CRATES`] imports from [`SHARED`], and that [`EXPOSED`] lacks.
fn unlisted_imports(file: &File) -> Vec<Finding> {
    if !CRATES.contains(&file.top()) {
        return Vec::new();
    }
    let is_type =
        |name: &&str| name.starts_with(char::is_uppercase) && name.to_uppercase() != *name;
    let is_unlisted = |name: &&str| !EXPOSED.iter().any(|(_, names)| names.contains(name));
    let names = items::imports(&file.text, "released");
    let names = names.iter().map(String::as_str);
    let names = names.filter(is_type).filter(is_unlisted);
    let advice = "add it to EXPOSED in xtask/src/tidy/interface/mod.rs";
    let finding = |name| file.finding(0, format!("uses `{name}` of `{SHARED}`; {advice}"));
    names.map(finding).collect()
}

/// Returns the text of [`LIST`] for these files.
pub fn list(files: &[File]) -> String {
    let lines = describe(files).into_keys();
    lines.map(|line| line + "\n").collect()
}

/// Returns the lines that describe all public items, each with its file.
fn describe(files: &[File]) -> BTreeMap<String, &File> {
    let mut lines = BTreeMap::new();
    for name in CRATES {
        let modules = modules(files, name);
        let mut reachable = BTreeSet::new();
        let mut public = vec![name.to_owned()];
        while let Some(module) = public.pop() {
            let Some((file, items)) = modules.get(&module) else {
                continue;
            };
            for item in items.iter().filter(|item| item.kind != Kind::Impl) {
                let path = format!("{module}::{}", item.name);
                lines.insert(format!("{name}: name {path}"), *file);
                reachable.insert(&item.name);
                public.extend((item.kind == Kind::Module).then_some(path));
            }
        }
        for (file, items) in modules.values() {
            let items = items.iter().filter(|item| reachable.contains(&item.name));
            let described = items.flat_map(|item| &item.lines);
            lines.extend(described.map(|line| (format!("{name}: {line}"), *file)));
        }
    }
    for (module, names) in EXPOSED {
        // The crate takes the modules that it does not have from that of the server.
        let paths =
            ["src", "server/src"].map(|directory| format!("{SHARED}/{directory}/{module}.rs"));
        if let Some(file) = paths
            .iter()
            .find_map(|path| files.iter().find(|file| file.path == *path))
        {
            let items = items::of(&file.text).into_iter();
            let items = items.filter(|item| names.contains(&item.name.as_str()));
            let described = items.flat_map(|item| item.lines);
            lines.extend(described.map(|line| (format!("{SHARED}: {line}"), file)));
        }
    }
    lines
}

/// Returns the files of a crate and their items, by the paths of their modules.
fn modules<'a>(files: &'a [File], name: &str) -> BTreeMap<String, (&'a File, Vec<Item>)> {
    let module = |file: &'a File| {
        let path = file.path.strip_prefix(name)?.strip_prefix("/src")?;
        let path = path.strip_suffix(".rs")?;
        let path = path.trim_end_matches("/lib").trim_end_matches("/mod");
        let path = format!("{name}{}", path.replace('/', "::"));
        Some((path, (file, items::of(&file.text))))
    };
    files.iter().filter_map(module).collect()
}

#[cfg(test)]
mod tests;
