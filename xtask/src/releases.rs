//! Builds the server of a release, for the tests of upgrades, and records releases.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo::{self, Workspace};
use crate::rocksdb;

/// The commit of the latest release.
pub const LATEST: &str = "27dd1a1a";

/// Returns the path of the server of a commit. It is built once per machine.
pub fn server(workspace: &Workspace, commit: &str) -> Result<PathBuf> {
    let dir = rocksdb::cache_dir()?.join("releases").join(commit);
    let server = dir.join("duet");
    if server.is_file() {
        return Ok(server);
    }
    let checkout = dir.join("checkout");
    if checkout.exists() {
        fs::remove_dir_all(&checkout)?;
    }
    let mut clone = Command::new("git");
    clone.args(["clone", "--quiet", "--no-checkout"]);
    cargo::run(clone.arg(workspace.root()).arg(&checkout))?;
    let mut select = Command::new("git");
    select.args(["checkout", "--quiet", "--detach", commit]);
    cargo::run(select.current_dir(&checkout))
        .with_context(|| format!("this clone lacks {commit}: run `git fetch --unshallow`"))?;

    workspace.build_server_of(&checkout)?;
    // Only a complete file gets the final name.
    let copy = checkout.join("duet");
    fs::copy(workspace.duet()?, &copy)?;
    fs::rename(&copy, &server)?;
    fs::remove_dir_all(&checkout)?;
    Ok(server)
}

/// Lets the server of a commit write the files in `cluster-tests/releases/COMMIT`.
pub fn record(workspace: &Workspace, commit: &str) -> Result<()> {
    let directory = workspace.root().join("cluster-tests/releases").join(commit);
    let server = server(workspace, commit)?;
    workspace.build_programs(&["duet", "record-release"])?;
    let mut record = Command::new(workspace.bin_dir().join("record-release"));
    cargo::run(record.arg(directory).env("DUET_BIN", server))
}
