//! Builds the servers of earlier releases, for the tests of upgrades, and records releases.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, Workspace};
use crate::rocksdb;
use crate::tidy::{File, interface};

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
    let list = rust_items(workspace, commit)?;
    fs::write(directory.join(interface::LIST), list)
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    let server = server(workspace, commit)?;
    workspace.build_programs(&["duet", "record-release"])?;
    let mut record = Command::new(workspace.bin_dir().join("record-release"));
    cargo::run(record.arg(directory).env("DUET_BIN", server))
}

/// Returns the list of the public Rust items of a commit.
pub fn rust_items(workspace: &Workspace, commit: &str) -> Result<String> {
    let git = |args: &[&str]| {
        let mut git = Command::new("git");
        let output = git.args(args).current_dir(workspace.root()).output();
        let output = output.context("cannot start git")?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "git: {}", error.trim());
        Ok(String::from_utf8(output.stdout)?)
    };
    let list = ["ls-tree", "-r", "--name-only", commit, interface::SHARED];
    let paths = git(&[&list[..], &interface::CRATES].concat())?;
    let mut files = Vec::new();
    for path in paths.lines().filter(|path| path.ends_with(".rs")) {
        files.push(File {
            path: path.to_owned(),
            text: git(&["show", &format!("{commit}:{path}")])?,
        });
    }
    Ok(interface::list(&files))
}
