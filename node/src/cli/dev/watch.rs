//! Notices changed files by comparing their times and sizes.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use glob::Pattern;

/// Directories that tools fill, and that are not searched.
const GENERATED: [&str; 2] = ["node_modules", "__pycache__"];

/// The inode, size and time of the last change of each file.
type Listing = BTreeMap<PathBuf, (u64, u64, i64, i64)>;

/// Some files and directories, and their state when a change was last reported.
#[derive(Default)]
pub struct Watch {
    patterns: Vec<PathBuf>,
    reported: Listing,
    last: Listing,
}

impl Watch {
    /// Starts to watch paths, which need not exist yet. They can have `*`, `**`, `?`, `[a-z]` and
    /// `{a,b}`. A name such as `[id]` also matches itself.
    pub fn new(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Watch {
        let mut patterns = Vec::new();
        for path in paths {
            let path: PathBuf = path.into();
            patterns.extend(alternatives(&path.to_string_lossy()));
        }
        let now = list(&patterns);
        Watch {
            patterns,
            reported: now.clone(),
            last: now,
        }
    }

    /// Returns true if no file matches.
    pub fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Describes a change once, as in "src/a.ts has changed". The files must be the same in two
    /// calls in a row, because an editor saves in several steps.
    pub fn change(&mut self) -> Option<String> {
        let now = list(&self.patterns);
        if now != self.last {
            self.last = now;
            return None;
        }
        let before = std::mem::replace(&mut self.reported, now);
        let paths = before.keys().chain(self.last.keys());
        let differs = |path: &&PathBuf| before.get(*path) != self.last.get(*path);
        let changed: BTreeSet<&PathBuf> = paths.filter(differs).collect();
        let mut names = changed.iter().map(|path| path.display());
        let first = names.next()?;
        Some(match (names.next(), names.len()) {
            (None, _) => format!("{first} has changed"),
            (Some(second), 0) => format!("{first} and {second} have changed"),
            (Some(_), more) => format!("{first} and {} other files have changed", more + 1),
        })
    }
}

/// Returns a pattern itself, and one for each choice in its braces.
fn alternatives(pattern: &str) -> BTreeSet<PathBuf> {
    let mut all = BTreeSet::from([PathBuf::from(pattern)]);
    if let Some((before, rest)) = pattern.rsplit_once('{')
        && let Some((choices, after)) = rest.split_once('}')
    {
        for choice in choices.split(',') {
            all.extend(alternatives(&format!("{before}{choice}{after}")));
        }
    }
    all
}

fn list(patterns: &[PathBuf]) -> Listing {
    let mut listing = Listing::new();
    for pattern in patterns {
        let parts: Vec<&OsStr> = pattern.iter().collect();
        find(Path::new(""), &parts, &mut listing);
    }
    listing
}

/// Adds the paths below `base` that match the parts of a pattern. `glob::glob` would search all of
/// `node_modules`, and follow cycles of links.
fn find(base: &Path, parts: &[&OsStr], listing: &mut Listing) {
    let Some((part, rest)) = parts.split_first() else {
        return add(base, true, listing);
    };
    let text = part.to_string_lossy();
    if text == "**" && !rest.is_empty() {
        find(base, rest, listing);
        for entry in entries(base).filter(|entry| counts(entry) && is_directory(entry)) {
            find(&base.join(entry.file_name()), parts, listing);
        }
        return;
    }
    find(&base.join(part), rest, listing);
    if text.contains(['*', '?', '['])
        && let Ok(pattern) = Pattern::new(&text.replace("**", "*"))
    {
        for entry in entries(base).filter(|entry| counts(entry) || text.starts_with('.')) {
            if pattern.matches(&entry.file_name().to_string_lossy()) {
                find(&base.join(entry.file_name()), rest, listing);
            }
        }
    }
}

/// Adds a file, or with `descend` the files below a directory. Those that cannot be read count as
/// missing.
fn add(path: &Path, descend: bool, listing: &mut Listing) {
    let Ok(found) = fs::metadata(path) else {
        return;
    };
    if !found.is_dir() {
        let state = (found.ino(), found.len(), found.mtime(), found.mtime_nsec());
        listing.insert(path.to_owned(), state);
    } else if descend {
        for entry in entries(path).filter(counts) {
            add(&path.join(entry.file_name()), is_directory(&entry), listing);
        }
    }
}

/// Lists a directory. The empty path is the current one.
fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> {
    let entries = fs::read_dir(Path::new(".").join(directory));
    entries.into_iter().flatten().flatten()
}

/// Returns false for hidden and generated files, and for the backups of editors.
fn counts(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    let name = name.to_string_lossy();
    !name.starts_with(['.', '#']) && !name.ends_with('~') && !GENERATED.contains(&&*name)
}

/// Returns false for a link to a directory, which can form a cycle.
fn is_directory(entry: &DirEntry) -> bool {
    entry.file_type().is_ok_and(|kind| kind.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, names: &str) {
        for path in names.split(' ').map(|name| root.join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
    }

    #[test]
    fn patterns_match_files_and_directories() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        write(
            root,
            ".env.local a.ts src/[id]/c.tsx src/a.ts src/b/b.ts src/b/b.md",
        );
        write(
            root,
            "src/.hidden/a.ts src/node_modules/a.ts src/.#a.ts {a}",
        );
        std::os::unix::fs::symlink(root, root.join("src/b/cycle")).unwrap();
        for (pattern, expected) in [
            ("src/**/*.ts", "src/a.ts src/b/b.ts"),
            ("**/?.ts", "a.ts src/a.ts src/b/b.ts"),
            ("src/*.ts", "src/a.ts"),
            (
                "src/*/*.{md,ts{,x}}",
                "src/[id]/c.tsx src/b/b.md src/b/b.ts",
            ),
            ("src/[a-c]", "src/b/b.md src/b/b.ts"),
            ("src/**", "src/[id]/c.tsx src/a.ts src/b/b.md src/b/b.ts"),
            ("src/[id]", "src/[id]/c.tsx"),
            ("src/node_modules/*", "src/node_modules/a.ts"),
            (".env*", ".env.local"),
            ("{a}", "{a}"),
            ("src/[", ""),
        ] {
            let found: Vec<PathBuf> = Watch::new([root.join(pattern)]).last.into_keys().collect();
            let expected = expected.split_whitespace().map(|name| root.join(name));
            assert_eq!(found, expected.collect::<Vec<_>>(), "{pattern}");
        }
    }

    #[test]
    fn a_change_names_new_and_removed_files_once() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let mut watch = Watch::new([root.join("**/*.ts")]);
        let mut assert_change = |expected: &str| {
            let said = [watch.change(), watch.change(), watch.change()];
            let prefix = format!("{}/", root.display());
            let said = said.map(|said| said.unwrap_or_default().replace(&prefix, ""));
            assert_eq!(said, ["", expected, ""]);
        };
        write(root, "a.md");
        assert_change("");
        write(root, "a.ts b.ts new/c.ts");
        assert_change("a.ts and 2 other files have changed");
        fs::remove_file(root.join("b.ts")).unwrap();
        assert_change("b.ts has changed");
        fs::rename(root.join("a.ts"), root.join("d.ts")).unwrap();
        assert_change("a.ts and d.ts have changed");
    }
}
