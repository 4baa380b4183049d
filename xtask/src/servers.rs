//! Builds the variants of the server that tests need, and keeps each under a name of its own.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cargo::{self, Workspace};

/// Environment variable with the path of the server that [`planted`] builds.
pub const PLANTED: &str = "DUET_PLANTED_BIN";
/// Environment variable with the path of the server that [`optimised`] builds.
pub const OPTIMISED: &str = "DUET_OPTIMISED_BIN";
/// The settings of that server. With `raft`, these crates take most of the time of a write, and
/// `validit` checks the whole state of Raft at each access.
const SETTINGS: [&str; 3] = [
    "profile.dev.package.service.opt-level=1",
    "profile.dev.package.node.opt-level=1",
    "profile.dev.package.validit.debug-assertions=false",
];

/// Builds the server with planted bugs and lowered thresholds. Only Duet's crates differ.
pub fn planted(workspace: &Workspace) -> Result<Pinned> {
    variant(workspace, "with-bugs", &["--features", "node/planted"])
}

/// Builds the server for the tests of size at full size.
pub fn optimised(workspace: &Workspace) -> Result<Pinned> {
    let args = SETTINGS.map(|setting| ["--config", setting]);
    variant(workspace, "optimised", args.as_flattened())
}

fn variant(workspace: &Workspace, name: &str, args: &[&str]) -> Result<Pinned> {
    cargo::run(workspace.programs_command(&["duet"])?.args(args))?;
    let dir = workspace.bin_dir().join(name);
    fs::create_dir_all(&dir)?;
    let pinned = Pinned::new(&workspace.duet()?, &dir)?;
    // Otherwise somebody could take the variant for the normal server, if the next build fails.
    fs::remove_file(workspace.duet()?)?;
    Ok(pinned)
}

/// A hard link to the server's binary, which the tests use. If the server is built again during the
/// tests, they still run the old one.
pub struct Pinned {
    path: PathBuf,
}

impl Pinned {
    const PREFIX: &str = "duet-under-test-";

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn new(binary: &Path, dir: &Path) -> Result<Pinned> {
        Pinned::remove_left_over(dir)?;
        let path = dir.join(format!("{}{}", Pinned::PREFIX, std::process::id()));
        fs::hard_link(binary, &path)
            .or_else(|_| fs::copy(binary, &path).map(drop))
            .with_context(|| format!("cannot create a link to {}", binary.display()))?;
        Ok(Pinned { path })
    }

    /// Removes links that earlier test runs have left because they were killed.
    fn remove_left_over(dir: &Path) -> Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let Some(pid) = name
                .to_str()
                .and_then(|name| name.strip_prefix(Pinned::PREFIX))
            else {
                continue;
            };
            // Without /proc, this cannot tell whether an earlier run has ended, so its link is
            // kept.
            if Path::new("/proc/self").exists() && !Path::new("/proc").join(pid).exists() {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.path) {
            eprintln!("xtask: cannot remove {}: {error}", self.path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_binary_exists_until_the_run_ends() {
        let dir = std::env::temp_dir().join(format!("xtask-pinned-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let binary = dir.join("duet");
        fs::write(&binary, "first").unwrap();
        let left_over = dir.join(format!("{}{}", Pinned::PREFIX, u32::MAX));
        fs::write(&left_over, "").unwrap();

        let pinned = Pinned::new(&binary, &dir).unwrap();
        fs::remove_file(&binary).unwrap();
        fs::write(&binary, "second").unwrap();
        assert_eq!(fs::read_to_string(&pinned.path).unwrap(), "first");
        assert!(!left_over.exists());

        let path = pinned.path.clone();
        drop(pinned);
        assert!(!path.exists());
        fs::remove_dir_all(&dir).unwrap();
    }
}
