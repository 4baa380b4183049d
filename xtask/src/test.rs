//! `cargo xtask test`: runs a tier of tests. `.config/nextest.toml` lists the tests of each tier.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs, io, thread};

use anyhow::{Result, ensure};

use crate::budget::{self, TestTimes};
use crate::cargo::{self, Workspace};
use crate::resume::{self, Passed};
use crate::servers::{self, Pinned};
use crate::steps::{self, Steps};
use crate::usage::Usage;
use crate::{bench, readme, releases, sdk, setup};

/// Environment variable with the path of the server's binary, for the tests in `cluster-tests`.
const DUET_BIN: &str = "DUET_BIN";
/// Environment variable with the path of the server from which a test upgrades.
const DUET_OLD_BIN: &str = "DUET_OLD_BIN";
/// Environment variable that makes generators run widely, and more tests use three nodes.
const DUET_TEST_FULL: &str = "DUET_TEST_FULL";
/// Environment variable that makes the tests of size run at full size.
const DUET_TEST_LARGE: &str = "DUET_TEST_LARGE";
/// Environment variable with the Python that has the packages for the tests of the SDKs.
const DUET_TEST_PYTHON: &str = "DUET_TEST_PYTHON";
/// Environment variables with the paths of llama.cpp's server and of a small model for it.
const DUET_TEST_LLAMA: &str = "DUET_TEST_LLAMA";
const DUET_TEST_MODEL: &str = "DUET_TEST_MODEL";
/// Environment variable with the Python that has the packages for the workers of the benchmark.
const DUET_BENCH_PYTHON: &str = "DUET_BENCH_PYTHON";
/// Environment variable with the directory into which `.ci/cpu-time.sh` writes.
const DUET_TEST_TIMES: &str = "DUET_TEST_TIMES";
/// Environment variable with the number of slots for tests.
const THREADS: &str = "NEXTEST_TEST_THREADS";
/// Slots for each core. `.config/nextest.toml` says how many of them a test takes.
const SLOTS_PER_CORE: usize = 4;
/// The same on a machine on which a unit of work takes less than [`FAST_UNIT`]. Timers are no
/// faster there, so each test needs a smaller share of a core.
const SLOTS_PER_FAST_CORE: usize = 6;
const FAST_UNIT: Duration = Duration::from_millis(280);
/// Arguments of `cargo test` for the examples in doc comments, which only the Rust SDK has. The
/// last two packages give its dependencies the features that they have in the build of all tests.
const DOC_TESTS: [&str; 6] = [
    "--quiet",
    "--doc",
    "--package=client",
    "--package=duetdb",
    "--package=cluster-tests",
    "--package=node",
];
/// The tests of the gate if it has the lab. One run of chaos is enough there.
const WITH_LAB: &str = "not test(/^faults::chaos::without_the_lab/)";
/// Number of tests in the list of the slowest.
const SLOWEST: usize = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Tier {
    /// The tests of the gate that start no cluster.
    Fast,
    #[default]
    Gate,
    /// All tests, those of size at a tenth of their size.
    Full,
    /// All tests at full size.
    Large,
}

impl Tier {
    fn name(self) -> &'static str {
        match self {
            Tier::Fast => "fast",
            Tier::Gate => "gate",
            Tier::Full => "full",
            Tier::Large => "large",
        }
    }

    fn has_all(self) -> bool {
        matches!(self, Tier::Full | Tier::Large)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options {
    tier: Tier,
    /// True if tests that have passed on the same binaries are skipped.
    resumes: bool,
    /// Arguments for nextest.
    filter: Vec<String>,
}

impl Options {
    pub fn parse(args: &[String]) -> Result<Options> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match (arg.as_str(), options.tier) {
                ("--fast", Tier::Gate) => options.tier = Tier::Fast,
                ("--full" | "--slow", Tier::Gate) => options.tier = Tier::Full,
                ("--large", Tier::Gate | Tier::Full) | ("--full", Tier::Large) => {
                    options.tier = Tier::Large;
                }
                ("--fast" | "--full" | "--slow" | "--large", _) => {
                    return Err(Usage("give only one of --fast, --full and --large".into()).into());
                }
                ("--resume", _) => options.resumes = true,
                ("--", _) => options.filter.extend(args.by_ref().cloned()),
                (other, _) => return Err(Usage(format!("`test` has no option `{other}`")).into()),
            }
        }
        if options.resumes && !options.filter.is_empty() {
            return Err(Usage("--resume continues a whole tier, so give no filter".into()).into());
        }
        Ok(options)
    }
}

/// Environment variables for the tests.
type Variables = Vec<(&'static str, OsString)>;

pub fn run(workspace: &Workspace, options: &Options, steps: &mut Steps) -> Result<()> {
    let (has_all, is_whole) = (options.tier.has_all(), options.filter.is_empty());
    ensure!(
        !(has_all && is_whole) || setup::has_lab(),
        "the full tier skips no test, so it needs root and loop devices"
    );
    let mut variables = steps.run("tools of the tests", || install(workspace, options.tier))?;
    let is_large = options.tier == Tier::Large;
    let needs = |variable| env::var_os(variable).is_none();
    if has_all && needs(DUET_OLD_BIN) {
        let build = || releases::server(workspace, releases::LATEST);
        variables.push((DUET_OLD_BIN, steps.run("build of a release", build)?.into()));
    }
    let mut pinned = Vec::new();
    if is_large && needs(servers::OPTIMISED) {
        let server = steps.run("optimised build", || servers::optimised(workspace))?;
        pinned.push((servers::OPTIMISED, server));
    }
    if has_all && needs(servers::PLANTED) {
        let server = steps.run("build with planted bugs", || servers::planted(workspace))?;
        pinned.push((servers::PLANTED, server));
    }
    // Build everything at once, so that the tests and the server share all dependencies.
    let everything = ["--workspace", "--bins", "--tests"];
    steps.run("build", || workspace.build("build", &everything))?;
    pinned.push((
        DUET_BIN,
        Pinned::new(&workspace.duet()?, workspace.bin_dir())?,
    ));
    variables.extend((pinned.iter()).map(|(variable, server)| (*variable, server.path().into())));
    if has_all {
        variables.push((DUET_TEST_FULL, "1".into()));
    }
    if is_large {
        variables.push((DUET_TEST_LARGE, "1".into()));
    }
    if is_whole {
        // nextest cannot run these.
        let examples = || workspace.build("test", &DOC_TESTS);
        steps.run("examples in doc comments", examples)?;
    }
    if is_whole && has_all {
        steps.run("commands in the manual", || readme::run(workspace))?;
    }
    let times = workspace.bin_dir().join("test-times");
    if times.exists() {
        fs::remove_dir_all(&times)?;
    }
    fs::create_dir(&times)?;
    variables.push((DUET_TEST_TIMES, times.clone().into()));
    if !is_whole || options.resumes {
        return steps.run("tests", || nextest(workspace, options, &variables));
    }
    let tests = || steps.run("tests", || nextest(workspace, options, &variables));
    let (result, unit) = budget::with_unit(tests);
    steps.tier = Some((options.tier.name(), TestTimes::read(&times, unit?)?));
    result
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
    variables.push(("PATH", setup::python::path_for_tests(workspace.root())?));
    // Without compiled modules, each start of Python would take seconds for its imports.
    let modules = workspace.target_dir()?.join("python");
    variables.push(("PYTHONPYCACHEPREFIX", modules.into()));
    variables.push(("PYTHONDONTWRITEBYTECODE", OsString::new()));
    if tier.has_all() {
        setup::full::ensure()?;
        let model = setup::model::file(workspace.root())?;
        variables.push((DUET_TEST_MODEL, model.into()));
        variables.push((DUET_TEST_LLAMA, setup::model::server()?.into()));
    }
    Ok(variables)
}

/// Runs the tests and prints the slowest.
fn nextest(workspace: &Workspace, options: &Options, variables: &Variables) -> Result<()> {
    let (profile, filterset) = match options.tier {
        Tier::Fast => ("gate", "not package(cluster-tests)"),
        Tier::Gate if setup::has_lab() && options.filter.is_empty() => ("gate", WITH_LAB),
        Tier::Gate if setup::has_lab() => ("gate", "all()"),
        Tier::Gate => {
            println!("xtask: skipping the tests of the lab, which need root and loop devices");
            ("gate", "not group(lab)")
        }
        Tier::Full => ("full", "all()"),
        Tier::Large => ("large", "all()"),
    };
    let ignored = if options.tier.has_all() {
        "all"
    } else {
        "default"
    };
    let selection = [
        "--workspace",
        "--profile",
        profile,
        "--run-ignored",
        ignored,
    ];
    // nextest writes here even if the target directory is elsewhere.
    let report = format!("target/nextest/{profile}/junit.xml");
    let report = workspace.root().join(report);
    if report.exists() {
        fs::remove_file(&report)?;
    }
    let mut tests = workspace.build_command("nextest run", &selection)?;
    tests.args(["--no-tests", "fail"]).envs(variables.clone());
    let runner = workspace.root().join(".ci/cpu-time.sh");
    tests.args([
        "--config",
        &format!("target.'cfg(unix)'.runner=[{runner:?}]"),
    ]);
    if env::var_os(THREADS).is_none() {
        let per_core = match budget::time_unit()?.min(budget::time_unit()?) < FAST_UNIT {
            true => SLOTS_PER_FAST_CORE,
            false => SLOTS_PER_CORE,
        };
        let slots = thread::available_parallelism()?.get() * per_core;
        tests.env(THREADS, slots.to_string());
    }
    // nextest joins several filtersets with "or", so `all()` would override that of a user.
    let filterset = match filterset {
        "all()" => Vec::new(),
        some => vec!["--filterset", some],
    };
    let result = if options.filter.is_empty() {
        let tier = options.tier.name();
        let mut passed = Passed::open(workspace, tier, &binaries(workspace, variables)?)?;
        if options.resumes {
            let all = resume::list(workspace, &[&selection[..], &filterset].concat())?;
            let left = passed.resume(&all);
            if left.is_empty() {
                return Ok(());
            }
            tests.args(left.iter().flat_map(|test| ["--filterset", test]));
        } else {
            passed.forget()?;
            tests.args(filterset);
        }
        passed.record(&mut tests)
    } else {
        // The results are the output of this command, so they belong on stdout.
        tests.args(filterset).args(&options.filter);
        cargo::run(tests.stderr(Stdio::from(io::stdout())))
    };
    // There is no report if nextest has refused its arguments.
    if let Ok(report) = fs::read_to_string(report) {
        print!("{}", steps::slowest_tests(&report, SLOWEST));
    }
    result
}

/// Returns the paths of the programs that contain tests, and of the servers that these start.
fn binaries(workspace: &Workspace, variables: &Variables) -> Result<Vec<PathBuf>> {
    let tests = resume::list(workspace, &["--workspace", "--list-type", "binaries-only"])?;
    let mut paths: Vec<PathBuf> = tests.into_iter().map(|(_, path)| path.into()).collect();
    for server in [DUET_BIN, DUET_OLD_BIN, servers::PLANTED, servers::OPTIMISED] {
        let own = variables.iter().find(|(name, _)| *name == server);
        let path = own.map(|(_, path)| path.clone());
        paths.extend(path.or_else(|| env::var_os(server)).map(PathBuf::from));
    }
    Ok(paths)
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
        for args in [
            &["--large"][..],
            &["--full", "--large"],
            &["--large", "--full"],
        ] {
            assert_eq!(parse(args).unwrap().tier, Tier::Large);
        }
        assert!(parse(&["--full", "--resume"]).unwrap().resumes);
        assert!(parse(&["--resume", "--", "a"]).unwrap_err().is::<Usage>());
        assert!(parse(&["--fast", "--large"]).unwrap_err().is::<Usage>());
        assert!(parse(&["--fats"]).unwrap_err().is::<Usage>());
        assert!(parse(&["--fast", "--slow"]).unwrap_err().is::<Usage>());
    }
}
