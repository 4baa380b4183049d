//! Notices changed files by comparing their times and sizes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Directories that tools fill, and that are not searched.
const GENERATED: [&str; 2] = ["node_modules", "__pycache__"];

/// The inode, size and time of the last change of each file.
type Listing = BTreeMap<PathBuf, (u64, u64, i64, i64)>;

/// Some files and directories, and their state when a change was last reported.
#[derive(Default)]
pub struct Watch {
    paths: Vec<PathBuf>,
    reported: Listing,
    last: Listing,
}

impl Watch {
    /// Starts to watch paths, which need not exist yet.
    pub fn new(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Watch {
        let paths: Vec<PathBuf> = paths.into_iter().map(Into::into).collect();
        let now = list(&paths);
        Watch {
            paths,
            reported: now.clone(),
            last: now,
        }
    }

    /// Returns true once after a change. The files must be the same in two calls in a row, because
    /// an editor saves in several steps.
    pub fn has_changed(&mut self) -> bool {
        let now = list(&self.paths);
        let has_changed = now == self.last && now != self.reported;
        if has_changed {
            self.reported.clone_from(&now);
        }
        self.last = now;
        has_changed
    }
}

fn list(paths: &[PathBuf]) -> Listing {
    let mut listing = Listing::new();
    for path in paths {
        add(path, true, &mut listing);
    }
    listing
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
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if !name.starts_with(['.', '#']) && !name.ends_with('~') && !GENERATED.contains(&&*name)
            {
                // Links to directories can form a cycle.
                add(
                    &entry.path(),
                    entry.file_type().is_ok_and(|kind| kind.is_dir()),
                    listing,
                );
            }
        }
    }
}
