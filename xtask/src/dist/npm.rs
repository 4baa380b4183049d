//! Creates the server's packages for npm.
//!
//! `duetdb-server-OS-CPU` contains the binary. `duetdb-server` contains the command that starts it,
//! and has those packages as optional dependencies, of which npm installs the one for the machine.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{Release, SERVER_FILES, SERVER_SUMMARY, archive, read};

/// The targets of a release, with Node.js's names of their system and processor.
const PLATFORMS: &[(&str, &str, &str)] = &[
    ("aarch64-apple-darwin", "darwin", "arm64"),
    ("aarch64-unknown-linux-gnu", "linux", "arm64"),
    ("x86_64-unknown-linux-gnu", "linux", "x64"),
];

pub fn supports(target: &str) -> bool {
    PLATFORMS.iter().any(|platform| platform.0 == target)
}

/// Writes the package with the binary into `dir` and returns its path.
pub fn write_binary(release: &Release, root: &Path, dir: &Path) -> Result<PathBuf> {
    let (_, os, cpu) = PLATFORMS
        .iter()
        .find(|platform| platform.0 == release.target)
        .with_context(|| format!("there is no npm package for {}", release.target))?;
    let mut fields = vec![format!(r#""os": ["{os}"]"#), format!(r#""cpu": ["{cpu}"]"#)];
    if *os == "linux" {
        fields.push(r#""libc": ["glibc"]"#.to_owned());
    }
    // Yarn would otherwise keep the binary in a ZIP file, where it cannot run.
    fields.push(r#""preferUnplugged": true"#.to_owned());
    let name = format!("duetdb-server-{os}-{cpu}");
    let files = [("duet", 0o755, release.binary())];
    write(release, root, &name, &fields, &files, dir)
}

/// Writes the package with the command into `dir` and returns its path. It depends only on the
/// package for the release's target, unless `all_platforms` is set, so that npm does not ask the
/// registry for packages that were never built.
pub fn write_command(
    release: &Release,
    root: &Path,
    all_platforms: bool,
    dir: &Path,
) -> Result<PathBuf> {
    let dependencies: Vec<String> = PLATFORMS
        .iter()
        .filter(|platform| all_platforms || platform.0 == release.target)
        .map(|(_, os, cpu)| format!(r#""duetdb-server-{os}-{cpu}": "{}""#, release.version))
        .collect();
    let fields = [
        r#""bin": {"duet": "duet"}"#.to_owned(),
        r#""engines": {"node": ">=26"}"#.to_owned(),
        r#""main": "index.cjs""#.to_owned(),
        r#""types": "index.d.cts""#.to_owned(),
        format!(r#""optionalDependencies": {{{}}}"#, dependencies.join(", ")),
    ];
    let source = |name: &str| read(&root.join(SERVER_FILES).join(name));
    let (command, index, types) = (
        source("duet")?,
        source("index.cjs")?,
        source("index.d.cts")?,
    );
    let files = [
        ("duet", 0o755, &command[..]),
        ("index.cjs", 0o644, &index[..]),
        ("index.d.cts", 0o644, &types[..]),
    ];
    write(release, root, "duetdb-server", &fields, &files, dir)
}

/// Writes a package with further `fields` of package.json, and `files` with their modes.
fn write(
    release: &Release,
    root: &Path,
    name: &str,
    fields: &[String],
    files: &[(&str, u32, &[u8])],
    dir: &Path,
) -> Result<PathBuf> {
    let (version, fields) = (&release.version, fields.join(",\n  "));
    let manifest = format!(
        r#"{{
  "name": "{name}",
  "version": "{version}",
  "description": "{SERVER_SUMMARY}",
  "license": "Apache-2.0",
  {fields}
}}
"#
    );
    let license = read(&root.join("LICENSE"))?;
    let readme = read(&root.join(SERVER_FILES).join("README.md"))?;
    let common = [
        ("package.json", 0o644, manifest.as_bytes()),
        ("LICENSE", 0o644, &license[..]),
        ("README.md", 0o644, &readme[..]),
    ];
    let path = dir.join(format!("{name}-{version}.tgz"));
    archive::write_files(release, "package", &[&common, files].concat(), &path)?;
    Ok(path)
}
