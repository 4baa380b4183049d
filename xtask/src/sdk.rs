//! Installs the tools for the code in Python and TypeScript, checks it, and starts its example.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo::{self, Workspace};
use crate::setup;

/// Installs the packages of both SDKs and their tools. Returns the directory of Python's programs.
pub fn install(root: &Path) -> Result<PathBuf> {
    install_node_packages(root)?;
    setup::python::environment("sdk-python", &root.join("sdk/requirements.txt"))
}

/// Installs the packages of the SDK for TypeScript and its tools.
pub fn install_node_packages(root: &Path) -> Result<()> {
    setup::ensure_npm()?;
    let installed = root.join("node_modules/.installed");
    let wanted = fs::read(root.join("package-lock.json")).context("package-lock.json")?;
    if !fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        let quiet = ["--no-audit", "--no-fund", "--loglevel=error"];
        cargo::run(npm(root, &["ci", "--ignore-scripts", "--prefer-offline"]).args(quiet))?;
        fs::write(&installed, wanted)?;
    }
    Ok(())
}

/// Compiles the SDK for TypeScript, which its tests import.
pub fn build(root: &Path) -> Result<()> {
    let script = ["run", "--silent", "build", "--workspace", "duetdb"];
    cargo::run(&mut npm(root, &script))
}

/// Runs the linters and formatters on all code, and the type checkers on the source. Checks that
/// the console's built files are current.
pub fn check(root: &Path) -> Result<()> {
    let programs = install(root)?;
    python(&programs, root, "ruff", &ruff(&["format", "--check"]))?;
    python(&programs, root, "ruff", &ruff(&["check"]))?;
    let typed = [
        "--strict",
        "python/src",
        "python/hatch_build.py",
        "../examples/chat/python",
    ];
    python(&programs, root, "mypy", &typed)?;
    cargo::run(&mut npm(root, &["run", "--silent", "check"]))
}

/// Formats the code, applies the linters' suggestions, and builds the console.
pub fn fix(root: &Path) -> Result<()> {
    let programs = install(root)?;
    python(&programs, root, "ruff", &ruff(&["format"]))?;
    python(&programs, root, "ruff", &ruff(&["check", "--fix"]))?;
    cargo::run(&mut npm(root, &["run", "--silent", "fix"]))
}

/// Replaces this process with the example `chat`, which then receives the signals.
pub fn chat(workspace: &Workspace) -> Result<()> {
    use std::os::unix::process::CommandExt;

    install_node_packages(workspace.root())?;
    workspace.build_programs(&["duet"])?;
    let script = ["start", "--silent", "--workspace", "duet-chat"];
    let mut start = npm(workspace.root(), &script);
    start.env("DUET_BIN", workspace.duet()?);
    Err(anyhow::Error::new(start.exec()).context("cannot start npm"))
}

fn npm(root: &Path, args: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.args(args).current_dir(root);
    npm
}

/// Returns the arguments of ruff for the SDK and the other programs in Python.
fn ruff<'a>(command: &[&'a str]) -> Vec<&'a str> {
    let files = [
        ".",
        "../cluster-tests/drivers/agents",
        "../cluster-tests/drivers/asyncpg/json_values.py",
        "../cluster-tests/drivers/asyncpg/suite.py",
        "../cluster-tests/drivers/psycopg/steps.py",
        "../cluster-tests/drivers/search",
        "../xtask/bench/workers",
        "../examples/chat/python",
        "../xtask/src/dist",
    ];
    [command, &["--quiet", "--config", "ruff.toml"], &files].concat()
}

fn python(programs: &Path, root: &Path, program: &str, args: &[&str]) -> Result<()> {
    let mut command = Command::new(programs.join(program));
    cargo::run(command.args(args).current_dir(root.join("sdk")))
}
