//! `cargo xtask bench`: compares Duet with other systems on this machine.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::cargo::Workspace;
use crate::{sdk, setup};

/// Option of the benchmark program that names the directory for its results.
const OUT: &str = "--out";

/// Returns the commands that build the server and the benchmark program, with line tables. In a
/// single build, the client of NATS would change the features of the server's dependencies.
pub fn build_commands(workspace: &Workspace) -> Result<[Command; 2]> {
    let command = |package: &[&str]| -> Result<Command> {
        let args = [&["--release", "--package"], package].concat();
        let mut build = workspace.build_command("build", &args)?;
        build.env("CARGO_PROFILE_RELEASE_DEBUG", "line-tables-only");
        // The packaged server has one unit too.
        build.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1");
        Ok(build)
    };
    Ok([
        command(&["node"])?,
        command(&["bench", "--features", "nats"])?,
    ])
}

/// Replaces this process with the benchmark program.
pub fn run(workspace: &Workspace, args: &[String]) -> Result<()> {
    let programs = workspace.target_dir()?.join("release");
    let mut bench = Command::new(programs.join("bench"));
    bench
        .arg("compare")
        .arg("--duet")
        .arg(programs.join("duet"));
    sdk::install_node_packages(workspace.root())?;
    let python = python_with_peers(workspace)?;
    bench.arg("--python").arg(&python);
    bench.arg("--checkout").arg(workspace.root());
    match pgmq(&python) {
        Ok(sql) => {
            bench.arg("--pgmq").arg(sql);
        }
        Err(error) => eprintln!("xtask: cannot find PGMQ: {error:#}"),
    }
    if let Some(directory) = default_directory(workspace, args)? {
        bench.arg(OUT).arg(directory);
    }
    Err(anyhow::Error::new(bench.args(args).exec()).context("cannot start the measurement"))
}

/// Installs the packages of the workers and of PGMQ, and returns the Python that has them.
pub fn python(root: &Path) -> Result<PathBuf> {
    let requirements = root.join("bench/requirements.txt");
    Ok(setup::python::environment("bench-python", &requirements)?.join("python"))
}

/// Like [`python`], with the packages that only measurements need, and no test.
fn python_with_peers(workspace: &Workspace) -> Result<PathBuf> {
    let read = |name: &str| fs::read(workspace.root().join("bench").join(name));
    let both = [read("requirements.txt")?, read("requirements-peers.txt")?];
    // With a single list, a change of either file renews the environment.
    let requirements = workspace.target_dir()?.join("bench-requirements.txt");
    fs::write(&requirements, both.concat())?;
    Ok(setup::python::environment("bench-peers", &requirements)?.join("python"))
}

/// Returns the path of the SQL in PGMQ's package.
fn pgmq(python: &Path) -> Result<PathBuf> {
    let script = "import sysconfig; print(sysconfig.get_path('purelib'))";
    let packages = Command::new(python).args(["-c", script]).output()?.stdout;
    let sql = PathBuf::from(String::from_utf8(packages)?.trim()).join("pgmq/sql/pgmq.sql");
    ensure!(sql.is_file(), "{} does not exist", sql.display());
    Ok(sql)
}

/// Returns the directory for the results, or none if the user has chosen one. A run with any other
/// option is a trial, whose results must not replace the published ones in `docs`.
fn default_directory(workspace: &Workspace, args: &[String]) -> Result<Option<PathBuf>> {
    if args.iter().any(|arg| arg.split('=').next() == Some(OUT)) {
        return Ok(None);
    }
    if args.is_empty() {
        return Ok(Some(workspace.root().join("docs")));
    }
    Ok(Some(workspace.target_dir()?.join("bench")))
}
