//! `cargo xtask test`: runs a tier of tests. `.config/nextest.toml` lists the tests of each tier.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, fs, io, iter, thread};

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, Workspace};
use crate::steps::{self, Steps};
use crate::{Usage, bench, readme, releases, sdk, setup};

/// Environment variable with the path of the server's binary, for the tests in `cluster-tests`.
const DUET_BIN: &str = "DUET_BIN";
/// Environment variable with the path of the server from which a test upgrades.
const DUET_OLD_BIN: &str = "DUET_OLD_BIN";
/// Environment variable with the path of the server for the tests that measure its speed.
const DUET_OPTIMISED_BIN: &str = "DUET_OPTIMISED_BIN";
/// The settings of that server. These crates take most of the time of a write, and `validit` checks
/// the whole state of Raft at each access.
const OPTIMISED: [&str; 4] = [
    "profile.dev.package.raft.opt-level=1",
    "profile.dev.package.service.opt-level=1",
    "profile.dev.package.node.opt-level=1",
    "profile.dev.package.validit.debug-assertions=false",
];
/// Environment variable with the Python that has the packages for the tests of the SDKs.
const DUET_TEST_PYTHON: &str = "DUET_TEST_PYTHON";
/// Environment variable with the Python that has the packages for the workers of the benchmark.
const DUET_BENCH_PYTHON: &str = "DUET_BENCH_PYTHON";
/// Environment variable with the number of tests that run at the same time.
const THREADS: &str = "NEXTEST_TEST_THREADS";
/// Number of tests in the list of the slowest.
const SLOWEST: usize = 30;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Tier {
    /// The tests of the gate that start no cluster.
    Fast,
    #[default]
    Gate,
    /// All tests.
    Full,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options {
    tier: Tier,
    /// Arguments for nextest.
    filter: Vec<String>,
}

impl Options {
    pub fn parse(args: &[String]) -> Result<Options> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--fast" | "--full" | "--slow" if options.tier != Tier::Gate => {
                    return Err(Usage("give only one of --fast and --full".into()).into());
                }
                "--fast" => options.tier = Tier::Fast,
                "--full" | "--slow" => options.tier = Tier::Full,
                "--" => options.filter.extend(args.by_ref().cloned()),
                other => return Err(Usage(format!("`test` has no option `{other}`")).into()),
            }
        }
        Ok(options)
    }
}

/// Environment variables for the tests.
type Variables = Vec<(&'static str, OsString)>;

pub fn run(workspace: &Workspace, options: &Options, steps: &mut Steps) -> Result<()> {
    let (is_full, is_whole) = (options.tier == Tier::Full, options.filter.is_empty());
    ensure!(
        !(is_full && is_whole) || setup::has_lab(),
        "the full tier skips no test, so it needs root and loop devices"
    );
    let mut variables = steps.run("tools of the tests", || install(workspace, options.tier))?;
    if is_full && env::var_os(DUET_OLD_BIN).is_none() {
        let build = || releases::server(workspace, releases::LATEST);
        let server = steps.run("build of the latest release", build)?;
        variables.push((DUET_OLD_BIN, server.into()));
    }
    let optimised = if is_full && env::var_os(DUET_OPTIMISED_BIN).is_none() {
        Some(steps.run("build of an optimised server", || {
            optimised_server(workspace)
        })?)
    } else {
        None
    };
    variables.extend(
        optimised
            .iter()
            .map(|server| (DUET_OPTIMISED_BIN, server.path().into())),
    );
    // Build everything at once, so that the tests and the server share all dependencies.
    let everything = ["--workspace", "--bins", "--tests"];
    steps.run("build", || workspace.build("build", &everything))?;
    let duet = Pinned::new(&workspace.duet()?, workspace.bin_dir())?;
    variables.push((DUET_BIN, duet.path().into()));
    if is_whole {
        // nextest cannot run these.
        let examples = || workspace.build("test", &["--quiet", "--workspace", "--doc"]);
        steps.run("examples in doc comments", examples)?;
    }
    if is_whole && is_full {
        steps.run("commands in the manual", || readme::run(workspace))?;
    }
    steps.run("tests", || nextest(workspace, options, variables))
}

/// Installs the tools that a tier needs. Returns the variables with which tests find them.
fn install(workspace: &Workspace, tier: Tier) -> Result<Variables> {
    setup::ensure_unit_tests()?;
    if tier == Tier::Fast {
        return Ok(Vec::new());
    }
    setup::ensure_cluster_tests()?;
    let python = sdk::install(workspace.root())?.join("python");
    sdk::build(workspace.root())?;
    let mut variables = vec![(DUET_TEST_PYTHON, python.into())];
    variables.push((DUET_BENCH_PYTHON, bench::python(workspace.root())?.into()));
    if tier == Tier::Full {
        let path = env::var_os("PATH").unwrap_or_default();
        let programs = setup::full::ensure(workspace.root())?;
        let path = iter::once(programs).chain(env::split_paths(&path));
        variables.push(("PATH", env::join_paths(path)?));
    }
    Ok(variables)
}

fn optimised_server(workspace: &Workspace) -> Result<Pinned> {
    let mut build = workspace.programs_command(&["duet"])?;
    cargo::run(build.args(OPTIMISED.iter().flat_map(|setting| ["--config", setting])))?;
    let dir = workspace.bin_dir().join("optimised");
    fs::create_dir_all(&dir)?;
    Pinned::new(&workspace.duet()?, &dir)
}

/// Runs the tests and prints the slowest.
fn nextest(workspace: &Workspace, options: &Options, variables: Variables) -> Result<()> {
    let (profile, selection): (&str, &[&str]) = match options.tier {
        Tier::Fast => ("gate", &["--filterset", "not package(cluster-tests)"]),
        Tier::Gate if setup::has_lab() => ("gate", &[]),
        Tier::Gate => {
            println!("xtask: skipping the tests of the lab, which need root and loop devices");
            ("gate", &["--filterset", "not group(lab)"])
        }
        Tier::Full => ("full", &["--run-ignored", "all"]),
    };
    // nextest writes here even if the target directory is elsewhere.
    let report = format!("target/nextest/{profile}/junit.xml");
    let report = workspace.root().join(report);
    if report.exists() {
        fs::remove_file(&report)?;
    }
    let mut tests = workspace.build_command("nextest run", &["--workspace"])?;
    tests.args(["--profile", profile, "--no-tests", "fail"]);
    tests.args(selection).args(&options.filter).envs(variables);
    if env::var_os(THREADS).is_none() {
        // Many tests wait for timers, so one test per core would leave cores idle.
        let threads = thread::available_parallelism()?.get() + 1;
        tests.env(THREADS, threads.to_string());
    }
    // The results are the output of this command, so they belong on stdout.
    let result = cargo::run(tests.stderr(Stdio::from(io::stdout())));
    // There is no report if nextest has refused its arguments.
    if let Ok(report) = fs::read_to_string(report) {
        print!("{}", steps::slowest_tests(&report, SLOWEST));
    }
    result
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

    fn parse(args: &[&str]) -> Result<Options> {
        Options::parse(&args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn options() {
        assert_eq!(parse(&[]).unwrap(), Options::default());
        assert_eq!(parse(&["--fast"]).unwrap().tier, Tier::Fast);
        assert_eq!(parse(&["--full"]).unwrap().tier, Tier::Full);
        assert_eq!(parse(&["--slow"]).unwrap().tier, Tier::Full);
        assert_eq!(
            parse(&["--", "lease", "ack"]).unwrap().filter,
            ["lease", "ack"]
        );
        assert!(parse(&["--fats"]).unwrap_err().is::<Usage>());
        assert!(parse(&["--fast", "--slow"]).unwrap_err().is::<Usage>());
    }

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
