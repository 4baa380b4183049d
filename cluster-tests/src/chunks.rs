//! Lists the parts of files that a node stores.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the paths of the chunks in a data directory, ordered by their names.
pub fn stored(data_dir: &Path) -> Vec<PathBuf> {
    // The node moves chunks to subdirectories, so list those last.
    let files = data_dir.join("files");
    let mut chunks = list(&files);
    chunks.retain(|path| !path.is_dir());
    chunks.extend(list(&files).iter().flat_map(|path| list(path)));
    chunks.sort_by(|a, b| a.file_name().cmp(&b.file_name()));
    chunks.dedup_by(|a, b| a.file_name() == b.file_name());
    chunks
}

/// Returns the total size of the chunks in a data directory, including the cached ones.
pub fn bytes(data_dir: &Path) -> usize {
    let paths = [stored(data_dir), list(&data_dir.join("files-cache"))];
    let chunks = paths.iter().flatten().flat_map(fs::metadata);
    chunks.map(|chunk| chunk.len() as usize).sum()
}

fn list(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}
