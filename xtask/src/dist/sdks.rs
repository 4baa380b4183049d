//! Creates the packages of the SDKs for Python and TypeScript.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Release, output, recreate};

/// Writes the wheel `duetdb` into `dir` and returns its path. `python` must have hatchling.
pub fn wheel(release: &Release, root: &Path, python: &Path, dir: &Path) -> Result<PathBuf> {
    let mut build = Command::new(python);
    build.args(["-m", "hatchling", "build", "-t", "wheel", "-d"]);
    build.env("SOURCE_DATE_EPOCH", release.time.to_string());
    pack(build.current_dir(root.join("sdk/python")), dir)
}

/// Writes the npm package `duetdb` into `dir` and returns its path.
pub fn npm(root: &Path, dir: &Path) -> Result<PathBuf> {
    // The SDK's own `dist` may contain the output of deleted sources, and tests may be reading it.
    let (source, tree) = (root.join("sdk/typescript"), dir.join("sdk.tmp"));
    recreate(&tree)?;
    let mut compile = Command::new(root.join("node_modules/.bin/tsc"));
    compile.arg("--outDir").arg(tree.join("dist"));
    crate::cargo::run(compile.current_dir(&source))?;
    for file in ["package.json", "LICENSE", "README.md"] {
        fs::copy(source.join(file), tree.join(file))
            .with_context(|| format!("cannot copy the SDK's {file}"))?;
    }
    let mut guides = Command::new("node");
    guides.arg("pack-guides.js").arg(tree.join("docs"));
    crate::cargo::run(guides.current_dir(&source))?;
    let mut npm = Command::new("npm");
    npm.args([
        "pack",
        "--ignore-scripts",
        "--loglevel=error",
        "--pack-destination",
    ]);
    let path = pack(npm.current_dir(&tree), dir)?;
    fs::remove_dir_all(&tree)?;
    Ok(path)
}

/// Runs a tool that writes a package into the directory of its last argument, and moves the package
/// to `dir`. Only the tool knows the name of the file.
fn pack(tool: &mut Command, dir: &Path) -> Result<PathBuf> {
    let scratch = dir.join("package.tmp");
    recreate(&scratch)?;
    output(tool.arg(&scratch))?;
    let package = fs::read_dir(&scratch)?.next();
    let package = package.context("the tool wrote no package")??;
    let path = dir.join(package.file_name());
    fs::rename(package.path(), &path)?;
    fs::remove_dir_all(&scratch)?;
    Ok(path)
}
