//! `cargo xtask dist`: creates the files of a release.
//!
//! These are an archive, which deploy/install.sh installs into any directory, a Debian package, the
//! packages of the server and the SDKs for pip and npm, and the checksums of all. The same binary
//! and commit always result in the same archive.

mod archive;
mod build;
mod deb;
#[cfg(test)]
pub mod install_tests;
mod npm;
#[cfg(test)]
mod package_tests;
mod release;
mod sdks;
mod wheel;

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};

use self::release::{File, Release};
use crate::cargo::{self, Workspace};
use crate::usage::Usage;
use crate::{sdk, setup};

/// Shells for which Duet has completions, and the path of each file below the installation
/// directory.
const COMPLETIONS: &[(&str, &str)] = &[
    ("bash", "share/bash-completion/completions/duet"),
    ("fish", "share/fish/vendor_completions.d/duet.fish"),
    ("zsh", "share/zsh/site-functions/_duet"),
];
/// Files of the repository that have the same path in the archive.
const DOCUMENTS: &[&str] = &[
    "LICENSE",
    "README.md",
    "deploy/duet.env",
    "deploy/duet.service",
    "deploy/duet.toml",
];
const CHECKSUMS: &str = "SHA256SUMS";
/// Directory with the files of the server's packages for pip and npm.
const SERVER_FILES: &str = "deploy/server-packages";
const SERVER_SUMMARY: &str = "The server and the command line of the database Duet";

#[derive(Default)]
struct Options {
    /// Binary to package instead of building one.
    binary: Option<PathBuf>,
    /// Whether to package the server of `cargo xtask chat` and of the tests instead of a release.
    is_dev: bool,
    /// A binary of the same version for this machine. It creates the completions and manual pages
    /// if the packaged binary is for another platform.
    native: Option<PathBuf>,
    target: Option<String>,
    /// Directory for the files, instead of `target/dist`.
    out: Option<PathBuf>,
    /// Whether the npm packages of all platforms will be published together with this one.
    all_platforms: bool,
}

pub fn run(workspace: &Workspace, args: &[String]) -> Result<()> {
    let options = Options::parse(args)?;
    let target = options.target.map_or_else(host_target, Ok)?;
    let binary = match options.binary {
        Some(binary) => binary,
        None if options.is_dev => build::for_development(workspace)?,
        None => {
            setup::ensure()?;
            build::binary(workspace, &target)?
        }
    };
    let native = options.native.as_ref().unwrap_or(&binary);
    let out = match options.out {
        Some(out) => out,
        None => workspace.target_dir()?.join("dist"),
    };
    fs::create_dir_all(&out).with_context(|| format!("cannot create {}", out.display()))?;

    let release = Release::collect(workspace.root(), &binary, native, target, &out)?;
    println!("{}", archive::write(&release, &out)?.display());
    match deb::missing(&release.target) {
        None => println!(
            "{}",
            deb::write(&release, workspace.root(), &out)?.display()
        ),
        Some(reason) => eprintln!("xtask: skipping the Debian package: {reason}"),
    }
    if !npm::supports(&release.target) {
        let target = &release.target;
        eprintln!("xtask: skipping the packages for pip and npm: there are none for {target}");
    } else if let Some(tool) = ["python3", "npm"]
        .iter()
        .find(|tool| !setup::on_path(&[tool]))
    {
        eprintln!("xtask: skipping the packages for pip and npm: {tool} is missing");
    } else {
        write_packages(&release, workspace.root(), options.all_platforms, &out)?;
    }
    write_checksums(&release, &out)?;
    println!("{}", out.join(CHECKSUMS).display());
    Ok(())
}

/// Writes the packages of the server and the SDKs for pip and npm, and prints their paths.
fn write_packages(release: &Release, root: &Path, all_platforms: bool, out: &Path) -> Result<()> {
    let python = sdk::install(root)?.join("python");
    for path in [
        wheel::write(release, root, &python, out)?,
        sdks::wheel(release, root, &python, out)?,
        npm::write_binary(release, root, out)?,
        npm::write_command(release, root, all_platforms, out)?,
        sdks::npm(root, out)?,
    ] {
        println!("{}", path.display());
    }
    Ok(())
}

/// Makes a build for this machine link the same RocksDB as a release.
pub fn link_rocksdb(workspace: &Workspace, command: &mut Command) -> Result<()> {
    build::link_rocksdb(workspace, &host_target()?, command)
}

impl Options {
    fn parse(args: &[String]) -> Result<Options> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(flag) = args.next() {
            let mut value = || {
                args.next()
                    .ok_or_else(|| Usage(format!("`dist {flag}` needs a value")))
            };
            match flag.as_str() {
                "--binary" => options.binary = Some(existing(value()?)?),
                "--native" => options.native = Some(existing(value()?)?),
                "--target" => options.target = Some(value()?.clone()),
                "--out" => options.out = Some(std::path::absolute(value()?)?),
                "--dev" => options.is_dev = true,
                "--all-platforms" => options.all_platforms = true,
                _ => return Err(Usage(format!("`dist` has no option `{flag}`")).into()),
            }
        }
        if options.is_dev && (options.binary.is_some() || options.target.is_some()) {
            return Err(Usage("`dist --dev` takes neither --binary nor --target".into()).into());
        }
        Ok(options)
    }
}

/// Returns the absolute path. A name without a slash would be searched in `PATH`.
fn existing(path: &str) -> Result<PathBuf> {
    fs::canonicalize(path).with_context(|| format!("cannot find {path}"))
}

/// Returns the platform of this machine's compiler.
fn host_target() -> Result<String> {
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = output(Command::new(rustc).arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host
        .context("the output of `rustc -vV` has no host")?
        .to_owned())
}

impl Release {
    /// Reads the binary and the documents, and creates completions and manual pages with `native`.
    /// `scratch` is a directory for temporary files.
    fn collect(
        root: &Path,
        binary: &Path,
        native: &Path,
        target: String,
        scratch: &Path,
    ) -> Result<Release> {
        let version = output(Command::new(native).arg("--version")).with_context(|| {
            "a binary for another platform also needs one of the same version for this machine: \
             pass it with --native"
        })?;
        let version = version.trim().strip_prefix("duet ").with_context(|| {
            let native = native.display();
            format!("`{native} --version` does not print a version of duet")
        })?;

        let mut files = BTreeMap::new();
        let mut add = |path: &str, mode, contents| {
            files.insert(path.to_owned(), File { mode, contents });
        };
        add("bin/duet", 0o755, read(binary)?);
        for path in DOCUMENTS {
            add(path, 0o644, read(&root.join(path))?);
        }
        for (shell, path) in COMPLETIONS {
            let script = output(Command::new(native).args(["completions", shell]))?;
            add(path, 0o644, script.into_bytes());
        }
        for (name, page) in manual_pages(native, &scratch.join("man.tmp"))? {
            add(&format!("share/man/man1/{name}"), 0o644, page);
        }
        Ok(Release {
            version: version.to_owned(),
            target,
            time: source_time(root)?,
            files,
        })
    }
}

/// Returns the manual pages with their file names. Creates `dir` and removes it again.
fn manual_pages(native: &Path, dir: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    recreate(dir)?;
    output(Command::new(native).arg("man-pages").arg(dir))?;
    let mut pages = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        pages.push((name, read(&entry.path())?));
    }
    fs::remove_dir_all(dir)?;
    ensure!(
        !pages.is_empty(),
        "{} wrote no manual pages",
        native.display()
    );
    Ok(pages)
}

/// Returns `SOURCE_DATE_EPOCH`, or the time of the last commit.
fn source_time(root: &Path) -> Result<u64> {
    let time = match env::var("SOURCE_DATE_EPOCH") {
        Ok(time) => time,
        Err(_) => output(
            Command::new("git")
                .args(["log", "-1", "--format=%ct"])
                .current_dir(root),
        )
        .context(
            "without a git checkout, set SOURCE_DATE_EPOCH to the time of the packaged files",
        )?,
    };
    let time = time.trim();
    time.parse()
        .with_context(|| format!("not a number of seconds since 1970: {time:?}"))
}

/// Writes the checksums of this version's archives and packages in `dir`, in the format of
/// `sha256sum`.
fn write_checksums(release: &Release, dir: &Path) -> Result<()> {
    let version = &release.version;
    // A version that Python cannot express has no wheels.
    let python = wheel::version(version).unwrap_or_default();
    let starts_and_ends = [
        (format!("duet-{version}-"), ".tar.gz".to_owned()),
        (
            format!("duet_{}_", deb::version(version)),
            ".deb".to_owned(),
        ),
        (format!("duetdb-{python}-"), ".whl".to_owned()),
        (format!("duetdb_server-{python}-"), ".whl".to_owned()),
        ("duetdb".to_owned(), format!("-{version}.tgz")),
    ];
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let mut kinds = starts_and_ends.iter();
        if kinds.any(|(start, end)| name.starts_with(start) && name.ends_with(end)) {
            names.push(name);
        }
    }
    names.sort();
    // macOS has only `shasum`.
    let tool = ["sha256sum", "shasum"]
        .into_iter()
        .find(|tool| setup::on_path(&[tool]));
    let mut command = Command::new(tool.context("neither sha256sum nor shasum is installed")?);
    if tool == Some("shasum") {
        command.args(["-a", "256"]);
    }
    let sums = output(command.args(names).current_dir(dir))?;
    fs::write(dir.join(CHECKSUMS), sums).context("cannot write the checksums")
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Writes a file below `tree`. Sets the mode explicitly, because that of new files depends on the
/// umask.
fn put(tree: &Path, path: &str, mode: u32, contents: &[u8]) -> Result<()> {
    let file = tree.join(path);
    let parent = file.parent().context("the file has no parent directory")?;
    fs::create_dir_all(parent)?;
    for dir in parent.ancestors().take_while(|dir| dir.starts_with(tree)) {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    }
    fs::write(&file, contents).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(fs::set_permissions(
        &file,
        fs::Permissions::from_mode(mode),
    )?)
}

/// Creates an empty directory and deletes any previous contents.
fn recreate(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))
}

/// Runs a command and returns its output. Returns an error if its status is not 0.
fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {}", cargo::describe(command)))?;
    if !output.status.success() {
        bail!("{} exited with {}", cargo::describe(command), output.status);
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("the output of {} is not UTF-8", cargo::describe(command)))
}
