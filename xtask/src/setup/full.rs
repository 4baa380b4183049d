//! Installs the programs that only the full tier of tests runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Need, PEER_NEEDS, Packages, ensure_all, on_path, succeeds};
use crate::{cargo, rocksdb};

/// File with the versions of the programs from PyPI, relative to the workspace.
const REQUIREMENTS: &str = "cluster-tests/requirements.txt";

const NEEDS: &[Need] = &[
    Need {
        what: "promtool",
        why: "it checks the alert rules",
        packages: Packages::named("prometheus"),
        present: || on_path(&["promtool"]),
    },
    Need {
        what: "Docker Compose",
        why: "it checks deploy/compose.yml",
        packages: Packages::named("docker-compose"),
        present: || {
            on_path(&["docker-compose"])
                || succeeds(Command::new("docker").args(["compose", "version"]))
        },
    },
    Need {
        what: "systemd-analyze",
        why: "it checks deploy/duet.service",
        packages: Packages::named("systemd"),
        present: || on_path(&["systemd-analyze"]),
    },
    Need {
        what: "curl",
        why: "the walkthrough sends requests with it",
        packages: Packages::named("curl"),
        present: || on_path(&["curl"]),
    },
    Need {
        what: "dpkg-shlibdeps",
        why: "a test builds the Debian package",
        packages: Packages::named("dpkg-dev"),
        present: || on_path(&["dpkg-shlibdeps"]),
    },
    Need {
        what: "Python's module venv",
        why: "it holds a server for S3 and a checker for Kubernetes",
        packages: Packages {
            apt: "python3-venv",
            ..Packages::named("python3")
        },
        present: || succeeds(Command::new("python3").args(["-c", "import ensurepip"])),
    },
];

/// Installs missing programs. Returns the directory of those from PyPI, which is not on the path.
pub fn ensure(root: &Path) -> Result<PathBuf> {
    ensure_all(NEEDS)?;
    ensure_all(PEER_NEEDS)?;
    let environment = rocksdb::cache_dir()?.join("python");
    let (programs, installed) = (environment.join("bin"), environment.join("installed"));
    let wanted = fs::read(root.join(REQUIREMENTS)).context(REQUIREMENTS)?;
    if !fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        let mut create = Command::new("python3");
        cargo::run(create.args(["-m", "venv", "--clear"]).arg(&environment))?;
        let mut pip = Command::new(programs.join("pip"));
        pip.args(["install", "--quiet", "--no-compile", "--requirement"]);
        cargo::run(pip.arg(root.join(REQUIREMENTS)))?;
        fs::write(&installed, wanted)?;
    }
    Ok(programs)
}
