//! Finds the workspace and its builds, and runs cargo.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::rocksdb;

/// Environment variable with the program that compiles Duet's own crates; see `.cargo/config.toml`.
const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// With these arguments, dependencies have the same features as in a build of all tests, so cargo
/// compiles them only once. `--examples` adds the features that dev-dependencies enable.
const SAME_FEATURES: &[&str] = &["--workspace", "--examples"];

pub struct Workspace {
    root: PathBuf,
    /// Directory of this profile's binaries, which contains this program.
    bin_dir: PathBuf,
    locked: bool,
    lints: bool,
    /// True if `.cargo/rocksdb.toml` selects the RocksDB that `cargo xtask setup` has compiled.
    rocksdb_is_ours: bool,
}

impl Workspace {
    /// Finds the workspace from the environment variables that `cargo run` sets. A path that is
    /// compiled into this binary could be that of another checkout with the same target directory.
    pub fn locate() -> Result<Workspace> {
        let manifest_dir =
            env::var_os("CARGO_MANIFEST_DIR").context("start this program with `cargo xtask`")?;
        let root = Path::new(&manifest_dir)
            .parent()
            .context("xtask is outside a workspace")?
            .to_path_buf();
        let exe = env::current_exe().context("cannot find the path of this program")?;
        let bin_dir = exe
            .parent()
            .context("this program has no parent directory")?
            .to_path_buf();
        Ok(Workspace {
            rocksdb_is_ours: rocksdb::is_configured(&root),
            root,
            bin_dir,
            locked: false,
            lints: false,
        })
    }

    /// Returns the workspace with the setting that builds must not change Cargo.lock.
    pub fn locked(self) -> Workspace {
        Workspace {
            locked: true,
            ..self
        }
    }

    /// Returns the workspace with the setting that clippy compiles Duet's crates.
    pub fn linting(self) -> Workspace {
        Workspace {
            lints: true,
            ..self
        }
    }

    /// Returns true if `.cargo/rocksdb.toml` selects the RocksDB to link, and false if the user's
    /// environment variables do.
    pub fn rocksdb_is_ours(&self) -> bool {
        self.rocksdb_is_ours
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn bin_dir(&self) -> &Path {
        &self.bin_dir
    }

    /// Returns cargo's target directory: `target` or `CARGO_TARGET_DIR`.
    pub fn target_dir(&self) -> Result<&Path> {
        let dir = self.bin_dir.parent();
        dir.context("this program is outside a target directory")
    }

    /// Returns the path of the server's binary.
    pub fn duet(&self) -> Result<PathBuf> {
        let path = self.bin_dir.join("duet");
        if !path.is_file() {
            bail!("the build created no binary at {}", path.display());
        }
        Ok(path)
    }

    /// Returns a cargo command that compiles. `subcommand` may have two words (`nextest run`).
    pub fn build_command(&self, subcommand: &str, args: &[&str]) -> Result<Command> {
        let mut command = self.command(subcommand);
        if self.locked {
            command.arg("--locked");
        }
        command.args(args);
        Ok(command)
    }

    pub fn build(&self, subcommand: &str, args: &[&str]) -> Result<()> {
        run(&mut self.build_command(subcommand, args)?)
    }

    /// Returns the command that builds the programs with these names.
    pub fn programs_command(&self, names: &[&str]) -> Result<Command> {
        let mut command = self.build_command("build", SAME_FEATURES)?;
        command.args(names.iter().flat_map(|name| ["--bin", name]));
        Ok(command)
    }

    pub fn build_programs(&self, names: &[&str]) -> Result<()> {
        run(&mut self.programs_command(names)?)
    }

    /// Builds the server of another checkout, with the settings and the compiled dependencies of
    /// this one. [`Workspace::duet`] is that server until the next build.
    pub fn build_server_of(&self, checkout: &Path) -> Result<()> {
        let mut command = self.command("build");
        // With the same wrapper, its crates would replace those of this checkout.
        command.env(WRAPPER, "");
        command
            .args(SAME_FEATURES)
            .args(["--locked", "--bin", "duet"]);
        command.arg("--target-dir").arg(self.target_dir()?);
        run(command
            .arg("--manifest-path")
            .arg(checkout.join("Cargo.toml")))
    }

    /// Runs a cargo command that does not compile.
    pub fn cargo(&self, subcommand: &str, args: &[&str]) -> Result<()> {
        run(self.command(subcommand).args(args))
    }

    /// Returns the output of a cargo command that does not compile.
    pub fn output(&self, subcommand: &str, args: &[&str]) -> Result<String> {
        let mut command = self.command(subcommand);
        command.args(args).stderr(Stdio::inherit());
        let output = command
            .output()
            .with_context(|| format!("cannot start {}", describe(&command)))?;
        if !output.status.success() {
            bail!("{} exited with {}", describe(&command), output.status);
        }
        String::from_utf8(output.stdout)
            .with_context(|| format!("the output of {} is not UTF-8", describe(&command)))
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(cargo_program());
        command.args(subcommand.split(' ')).current_dir(&self.root);
        // Cargo has passed variables about xtask to this program. With them, the build scripts of
        // some dependencies would run again after each change between `cargo xtask` and `cargo`,
        // or between two checkouts, and half of all crates would be compiled again.
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
                command.env_remove(&name);
            }
        }
        if self.lints {
            command.env(WRAPPER, self.root.join(".ci/lint.sh"));
        }
        if self.rocksdb_is_ours {
            // Cargo passes these variables to this program. They would override a newer
            // configuration file.
            command
                .env_remove(rocksdb::LIB_DIR)
                .env_remove(rocksdb::STATIC);
        }
        command
    }
}

/// Returns all files that git does not ignore, as paths relative to the root.
pub fn source_files(root: &Path) -> Result<Vec<String>> {
    let output = Command::new("git")
        .args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ])
        .current_dir(root)
        .output()
        .context("cannot start git")?;
    if !output.status.success() {
        bail!(
            "git ls-files: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    let listing = String::from_utf8(output.stdout).context("a file name is not UTF-8")?;
    let mut paths: Vec<String> = listing
        .split('\0')
        // Git also lists deleted files until the deletion is committed.
        .filter(|path| !path.is_empty() && root.join(path).is_file())
        .map(str::to_owned)
        .collect();
    paths.sort();
    paths.dedup();
    Ok(paths)
}

fn cargo_program() -> std::ffi::OsString {
    env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Makes a build optimise Duet's own crates, and keeps all assertions. Nodes then handle twice as
/// many writes, which helps long tests, but compiling takes minutes longer.
pub fn optimised(command: &mut Command) -> &mut Command {
    command.env("CARGO_PROFILE_DEV_OPT_LEVEL", "1")
}

/// Runs a command. Returns an error that names the command if its status is not 0.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot start {}", describe(command)))?;
    if !status.success() {
        bail!("{} exited with {status}", describe(command));
    }
    Ok(())
}

/// Formats a command as a user would type it.
pub fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program())
        .file_name()
        .unwrap_or(command.get_program());
    let mut line = program.to_string_lossy().into_owned();
    for arg in command.get_args() {
        line.push(' ');
        line.push_str(&arg.to_string_lossy());
    }
    line
}

/// Returns true if `cargo NAME` exists on this machine.
pub fn has_subcommand(name: &str) -> bool {
    Command::new(cargo_program())
        .args([name, "--version"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Installs rustfmt or clippy if the toolchain lacks them.
pub fn ensure_component(subcommand: &str, component: &str) -> Result<()> {
    if has_subcommand(subcommand) {
        return Ok(());
    }
    run(Command::new("rustup").args(["component", "add", component]))
        .with_context(|| format!("`cargo {subcommand}` is missing: install {component}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_gets_no_variables_about_this_package() {
        let command = Workspace::locate().unwrap().command("build");
        let variables: Vec<_> = command.get_envs().collect();
        for name in ["CARGO_MANIFEST_DIR", "CARGO_PKG_NAME"] {
            assert!(variables.contains(&(name.as_ref(), None)), "{name}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_wrapper_changes_only_programs_in_development() {
        let wrapper = Workspace::locate().unwrap().root.join(".cargo/rustc.sh");
        // Cargo decides the directories below that of the profile, so take them from this program.
        let exe = env::current_exe().unwrap();
        let dir = exe.parent().unwrap().to_str().unwrap();
        let (_, out) = dir.rsplit_once("/debug/").unwrap();
        let fixed = " -C relocation-model=static";
        for (kind, profile, added) in [
            ("--test", "debug", &*format!(" -C opt-level=0{fixed}")),
            ("--crate-type bin", "debug", fixed),
            ("--crate-type lib", "debug", ""),
            ("--test", "release", ""),
            ("--crate-type bin", "dist", ""),
        ] {
            let args = format!("{kind} --out-dir /target/{profile}/{out} -L a");
            let mut echo = Command::new(&wrapper);
            let output = echo.arg("echo").args(args.split(' ')).output().unwrap();
            assert_eq!(output.stdout, format!("{args}{added}\n").as_bytes());
        }
    }
}
