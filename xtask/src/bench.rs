//! `cargo xtask bench`: compares Duet with other systems on this machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::cargo::{self, Workspace};
use crate::{dist, sdk, setup};

/// Option of the benchmark program that names the directory for its results.
const OUT: &str = "--out";
/// Option that selects the build for tuning.
const QUICK: &str = "--quick";
/// What the quick build measures unless the arguments say otherwise. This takes about a minute.
const QUICK_DEFAULTS: [(&str, &str); 5] = [
    ("--systems", "duet"),
    ("--parts", "jobs,systems"),
    ("--clients", "64"),
    ("--seconds", "2"),
    ("--rounds", "1"),
];
/// Both builds select these packages, so that their dependencies have the same features.
const PACKAGES: [&str; 6] = ["-p", "node", "-p", "bench", "-p", "service"];

/// Builds the server and measures it.
pub fn run(workspace: &Workspace, args: &[String]) -> Result<()> {
    let is_quick = args.iter().any(|arg| arg == QUICK);
    setup::install_peers();
    let mut build = command(workspace, "build", is_quick)?;
    cargo::run(build.args(["--bin", "duet", "--bin", "bench"]))?;
    if !is_quick {
        return measure(workspace, &workspace.target_dir()?.join("release"), args);
    }
    let programs = set_aside(workspace)?;
    measure(workspace, &programs, &quick_args(args))?;
    count_instructions(workspace, &programs)
}

/// Counts the instructions of whole requests and of a join in the quick build. Returns an error if
/// they exceed their budgets.
fn count_instructions(workspace: &Workspace, programs: &Path) -> Result<()> {
    setup::ensure_valgrind()?;
    let mut counts = Command::new(programs.join("bench"));
    cargo::run(counts.args(["counts", "--duet"]).arg(programs.join("duet")))?;
    let mut test = command(workspace, "test", true)?;
    test.args(["--quiet", "--test", "instructions"]);
    cargo::run(test.args(["--", "--ignored", "--nocapture"]))
}

/// Returns a command of cargo for the release build, or for the quick one. They use the same
/// profile, so that they share the optimised dependencies.
fn command(workspace: &Workspace, subcommand: &str, is_quick: bool) -> Result<Command> {
    let mut command = workspace.build_command(subcommand, &PACKAGES)?;
    command.args(["--release", "--config", ".cargo/bench.toml"]);
    if is_quick {
        command.args(["--config", ".cargo/quick.toml"]);
        // This variable would override the file.
        command.env_remove("CARGO_INCREMENTAL");
    }
    // The RocksDB for development is slower, above all at checksums.
    dist::link_rocksdb(workspace, &mut command)?;
    Ok(command)
}

/// Moves the programs of the quick build to a directory of their own, which it returns. Otherwise
/// somebody could take them for a release.
fn set_aside(workspace: &Workspace) -> Result<PathBuf> {
    let target = workspace.target_dir()?;
    let directory = target.join("quick");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir(&directory)?;
    for program in ["duet", "bench"] {
        fs::rename(
            target.join("release").join(program),
            directory.join(program),
        )?;
    }
    Ok(directory)
}

/// Returns the arguments of the benchmark program for the quick build.
fn quick_args(args: &[String]) -> Vec<String> {
    let missing = QUICK_DEFAULTS.iter().filter(|(name, _)| !has(args, name));
    let defaults = missing.map(|(name, value)| format!("{name}={value}"));
    let given = args.iter().filter(|arg| *arg != QUICK).cloned();
    defaults.chain(given).collect()
}

fn has(args: &[String], option: &str) -> bool {
    args.iter().any(|arg| arg.split('=').next() == Some(option))
}

/// Runs the benchmark program in a directory, with the server beside it.
fn measure(workspace: &Workspace, programs: &Path, args: &[String]) -> Result<()> {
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
    cargo::run(bench.args(args))
}

/// Installs the packages of the workers and of PGMQ, and returns the Python that has them.
pub fn python(root: &Path) -> Result<PathBuf> {
    let requirements = root.join("xtask/bench/requirements.txt");
    Ok(setup::python::environment("bench-python", &requirements)?.join("python"))
}

/// Like [`python`], with the packages that only measurements need, and no test.
fn python_with_peers(workspace: &Workspace) -> Result<PathBuf> {
    let read = |name: &str| fs::read(workspace.root().join("xtask/bench").join(name));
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
    if has(args, OUT) {
        return Ok(None);
    }
    if args.is_empty() {
        return Ok(Some(workspace.root().join("docs")));
    }
    Ok(Some(workspace.target_dir()?.join("bench")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_replace_the_defaults_of_the_quick_build() {
        let given = ["--parts=steps", "--quick", "--seconds", "9"].map(String::from);
        let expected = "--systems=duet --clients=64 --rounds=1 --parts=steps --seconds 9";
        assert_eq!(quick_args(&given).join(" "), expected);
    }
}
