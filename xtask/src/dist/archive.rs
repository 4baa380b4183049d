//! Creates the archive `duet-VERSION-TARGET.tar.gz`, and the archives that npm installs.
//!
//! It does not use `tar`, because the options for owners, times and the order of files differ
//! between systems.

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use super::Release;

/// Block size of a tar archive, in bytes.
const BLOCK_BYTES: usize = 512;
/// Longest path that the format allows, in bytes.
const PATH_BYTES_MAX: usize = 100;

/// Writes the archive into `dir` and returns its path.
pub fn write(release: &Release, dir: &Path) -> Result<PathBuf> {
    let name = format!("duet-{}-{}", release.version, release.target);
    let path = dir.join(format!("{name}.tar.gz"));
    let files = release.files.iter();
    let files: Vec<_> = files
        .map(|(path, file)| (path.as_str(), file.mode, &file.contents[..]))
        .collect();
    write_files(release, &name, &files, &path)?;
    Ok(path)
}

/// Writes an archive whose directory `top` contains `files`, each with its path and mode.
pub fn write_files(
    release: &Release,
    top: &str,
    files: &[(&str, u32, &[u8])],
    path: &Path,
) -> Result<()> {
    let file =
        std::fs::File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
    // With `-n` the header has no name and no time, so that the same files always give the same
    // archive.
    let mut gzip = Command::new("gzip")
        .args(["-n", if release.is_debug_build() { "-1" } else { "-9" }])
        .stdin(Stdio::piped())
        .stdout(file)
        .spawn()
        .context("cannot start gzip")?;
    let input = gzip.stdin.take().context("cannot open the input of gzip")?;
    let written = write_tar(top, files, release.time, BufWriter::new(input));
    let status = gzip.wait().context("cannot wait for gzip")?;
    if !status.success() {
        bail!("gzip exited with {status}");
    }
    written.with_context(|| format!("cannot write {}", path.display()))
}

fn write_tar(
    top: &str,
    files: &[(&str, u32, &[u8])],
    time: u64,
    mut out: impl Write,
) -> Result<()> {
    for &(path, mode, contents) in files {
        out.write_all(&header(
            &format!("{top}/{path}"),
            mode,
            contents.len(),
            time,
        )?)?;
        out.write_all(contents)?;
        let padding = contents.len().next_multiple_of(BLOCK_BYTES) - contents.len();
        out.write_all(&[0; BLOCK_BYTES][..padding])?;
    }
    // Two empty blocks end the archive.
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    Ok(out.flush()?)
}

/// Returns the header block of a file, in the ustar format of POSIX. The owner is root.
fn header(path: &str, mode: u32, bytes: usize, time: u64) -> Result<[u8; BLOCK_BYTES]> {
    ensure!(
        path.len() <= PATH_BYTES_MAX,
        "the path is longer than {PATH_BYTES_MAX} bytes: {path}"
    );
    let mut block = [0; BLOCK_BYTES];
    let mut set = |at: usize, text: &str| {
        block[at..at + text.len()].copy_from_slice(text.as_bytes());
    };
    set(0, path);
    set(100, &format!("{mode:07o}"));
    set(108, "0000000");
    set(116, "0000000");
    set(124, &format!("{bytes:011o}"));
    set(136, &format!("{time:011o}"));
    // The format requires that the field of the checksum contains spaces while the checksum is
    // calculated.
    set(148, "        ");
    set(156, "0");
    set(257, "ustar\x0000");
    let sum: u32 = block.iter().map(|&byte| u32::from(byte)).sum();
    block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    Ok(block)
}
