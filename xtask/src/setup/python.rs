//! Installs packages from PyPI into virtual environments in the cache.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, iter};

use anyhow::{Context, Result};

use super::{Need, Packages, ensure_all, succeeds};
use crate::{cargo, rocksdb};

const NEEDS: &[Need] = &[Need {
    what: "Python's module venv",
    why: "it holds the tools from PyPI",
    packages: Packages {
        apt: "python3-venv",
        ..Packages::named("python3")
    },
    present: || succeeds(Command::new("python3").args(["-c", "import ensurepip"])),
}];

/// Makes the environment `name` contain the packages that a file lists. Returns the directory of
/// its programs, which is not on the path.
pub fn environment(name: &str, requirements: &Path) -> Result<PathBuf> {
    let environment = rocksdb::cache_dir()?.join(name);
    let (programs, installed) = (environment.join("bin"), environment.join("installed"));
    let wanted = fs::read(requirements).with_context(|| requirements.display().to_string())?;
    if !fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        ensure_all(NEEDS)?;
        let mut create = Command::new("python3");
        cargo::run(create.args(["-m", "venv", "--clear"]).arg(&environment))?;
        let mut pip = Command::new(programs.join("pip"));
        pip.args(["install", "--quiet", "--no-compile", "--requirement"]);
        cargo::run(pip.arg(requirements))?;
        fs::write(&installed, wanted)?;
    }
    Ok(programs)
}

/// Installs the programs that the tests of clusters start, and returns a `PATH` that has them.
pub fn path_for_tests(root: &Path) -> Result<OsString> {
    let programs = environment("python", &root.join("cluster-tests/requirements.txt"))?;
    let path = env::var_os("PATH").unwrap_or_default();
    let path = iter::once(programs).chain(env::split_paths(&path));
    Ok(env::join_paths(path)?)
}
