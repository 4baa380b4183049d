//! `cargo xtask`: the development commands of this repository.
//!
//! This crate does not depend on Duet's crates. It starts Duet only as a process. Its only
//! dependency is `anyhow`, so it compiles quickly.

mod bench;
mod budget;
mod cargo;
mod dist;
mod features;
mod readme;
mod releases;
mod resume;
mod rocksdb;
mod sdk;
mod servers;
mod setup;
mod steps;
mod test;
mod tidy;
mod usage;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Result;

use crate::cargo::Workspace;
use crate::steps::Steps;
use crate::usage::Usage;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  setup                 install missing tools, or print the command that does, and compile RocksDB
  demo [ARGS]           build, then run `duet demo ARGS`
  chat                  build, then start the example in examples/chat
  test [--fast|--full|--large] [--resume | -- FILTER]
                        build, then run the tests of the gate; --fast leaves out those that start a
                        cluster, --full runs all tests (needs root), --large also runs the tests of
                        size at full size; --resume skips those that have passed on the same
                        binaries; FILTER is passed to nextest
  chaos [ARGS]          build, then inject faults into a loaded cluster and check its guarantees;
                        --minutes N, --seed S, --faults F1,F2-power-all, --workloads W2,
                        --nodes N, --history FILE, --plan, --bucket
  planted [ARGS]        plant bugs and verify that the checks find them (needs root);
                        --bugs NAME,NAME, --list, --no-control, --points --times N
  differential [ARGS]   build, then compare Duet's answers to SQL with PostgreSQL's; --minutes N,
                        --seed S, --first N, --refused
  age [ARGS]            build, then fill a cluster and measure its upkeep while users chat; --gib N
  backlog [ARGS]        build, then compare claims with a small and a large backlog; --messages N,
                        --waiting N, --capped N,
                        --shapes one-key,many-keys,scheduled,waiting,capped
  subscribers [ARGS]    build, then measure idle subscribers; --idle N, --rooms N
  bench [ARGS]          build a release, compare Duet with PostgreSQL, Redis, etcd and NATS, and
                        write the results into docs and README.md; takes hours. A trial with
                        ARGS writes to target/bench: --seconds N, --systems duet,nats,
                        --parts steps,search, --gib N, --rows-millions N, --clients 1,64,
                        --rounds N, --answers 20,200, --answer-rounds N, --jobs 1,16,
                        --search-rows N, --out DIR
  bench --quick [ARGS]  the same with an incremental build for tuning, by default only for Duet's
                        writes, reads and jobs; then count the instructions of an INSERT
  dist [OPTIONS]        build a release and package it in target/dist; --dev packages the server of
                        `chat` and `test` instead, within minutes; --binary PATH packages an
                        existing binary, --target TRIPLE is its platform, --native PATH is the same
                        version for this machine, --out DIR is another directory, and with
                        --all-platforms the npm package depends on the binaries of all platforms
  record-release COMMIT write the data, backups and interface of a release to cluster-tests/releases
  readme                run the commands of README.md and docs/walkthrough.md
  verify                check formatting, lints and house rules without changing files
  fix                   format, and apply the linters' suggestions
  tidy                  check the house rules only
  ci                    run the checks of verify, and test, without changing Cargo.lock
";

/// Arguments of cargo that select all code.
const ALL_CODE: [&str; 2] = ["--all-targets", "--workspace"];
/// Exit code for an invalid command line, as for `duet`.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let Some((command, args)) = args.split_first() else {
        eprint!("{USAGE}");
        return ExitCode::from(EXIT_USAGE);
    };
    if matches!(command.as_str(), "help" | "--help" | "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    match run(command, args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            let usage = error.is::<Usage>();
            if usage {
                ExitCode::from(EXIT_USAGE)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

/// Returns the only argument of a command.
fn commit<'a>(command: &str, args: &'a [String]) -> Result<&'a str> {
    match args {
        [commit] => Ok(commit),
        _ => Err(Usage(format!("`{command}` takes the id of a commit")).into()),
    }
}

fn run(command: &str, args: &[String]) -> Result<()> {
    let takes_args = matches!(
        command,
        "demo"
            | "test"
            | "chaos"
            | "planted"
            | "differential"
            | "age"
            | "backlog"
            | "subscribers"
            | "bench"
            | "dist"
            | "record-release"
    );
    if !takes_args && !args.is_empty() {
        return Err(Usage(format!("`{command}` takes no arguments")).into());
    }
    let workspace = Workspace::locate()?;
    match command {
        "setup" => {
            prepare(&workspace)?;
            setup::ensure_unit_tests()?;
            setup::ensure_cluster_tests()?;
            bench::python(workspace.root())?;
            setup::report();
        }
        "demo" => {
            prepare(&workspace)?;
            demo(&workspace, args)?;
        }
        "chat" => {
            prepare(&workspace)?;
            sdk::chat(&workspace)?;
        }
        "test" => {
            let options = test::Options::parse(args)?;
            prepare(&workspace)?;
            Steps::timed(&workspace, |steps| test::run(&workspace, &options, steps))?;
        }
        "chaos" => {
            prepare(&workspace)?;
            setup::ensure_lab()?;
            exec_test_program(&workspace, "chaos", args)?;
        }
        "planted" => {
            prepare(&workspace)?;
            setup::ensure_lab()?;
            planted(&workspace, args)?;
        }
        "differential" => {
            prepare(&workspace)?;
            setup::ensure_reference()?;
            exec_test_program(&workspace, "differential", args)?;
        }
        name @ ("age" | "backlog" | "subscribers") => {
            prepare(&workspace)?;
            exec_test_program(&workspace, name, args)?;
        }
        "bench" => {
            prepare(&workspace)?;
            bench::run(&workspace, args)?;
        }
        "dist" => dist::run(&workspace, args)?,
        "readme" => {
            prepare(&workspace)?;
            readme::run(&workspace)?;
        }
        "record-release" => {
            let commit = commit(command, args)?;
            prepare(&workspace)?;
            setup::ensure_cluster_tests()?;
            releases::record(&workspace, commit)?;
        }
        "verify" => verify(&workspace.linting())?,
        "fix" => {
            prepare(&workspace)?;
            fix(&workspace)?;
        }
        "tidy" => tidy::run(workspace.root())?,
        "ci" => ci(&workspace.locked().linting())?,
        other => return Err(Usage(format!("unknown command `{other}`\n\n{USAGE}")).into()),
    }
    Ok(())
}

/// Installs missing tools and compiles RocksDB.
fn prepare(workspace: &Workspace) -> Result<()> {
    setup::ensure()?;
    rocksdb::ensure(workspace)
}

/// Replaces this process with `duet demo`, which then receives the signals and sets the exit code.
fn demo(workspace: &Workspace, args: &[String]) -> Result<()> {
    use std::os::unix::process::CommandExt;

    workspace.build_programs(&["duet"])?;
    let mut duet = std::process::Command::new(workspace.duet()?);
    duet.arg("demo").args(args);
    Err(anyhow::Error::new(duet.exec()).context("cannot start duet"))
}

/// Replaces this process with a program of `cluster-tests`, which then sets the exit code.
fn exec_test_program(workspace: &Workspace, name: &str, args: &[String]) -> Result<()> {
    use std::os::unix::process::CommandExt;

    let mut build = workspace.programs_command(&["duet", name])?;
    cargo::run(cargo::optimised(&mut build))?;
    let mut program = std::process::Command::new(workspace.bin_dir().join(name));
    program.args(args).env("DUET_BIN", workspace.duet()?);
    if args.iter().any(|arg| arg == "--bucket") {
        program.env("PATH", setup::python::path_for_tests(workspace.root())?);
    }
    Err(anyhow::Error::new(program.exec()).context(format!("cannot start {name}")))
}

/// Runs `cluster-tests`' program `planted` with the server that contains planted bugs.
fn planted(workspace: &Workspace, args: &[String]) -> Result<()> {
    let with_bugs = servers::planted(workspace)?;
    workspace.build_programs(&["duet", "planted"])?;
    let mut cases = std::process::Command::new(workspace.bin_dir().join("planted"));
    cases.args(args).env("DUET_BIN", workspace.duet()?);
    cargo::run(cases.env(servers::PLANTED, with_bugs.path()))
}

/// Runs the checks that compile nothing, the quickest first, and stops at the first that fails.
fn check_sources(workspace: &Workspace, steps: &mut Steps) -> Result<()> {
    cargo::ensure_component("fmt", "rustfmt")?;
    cargo::ensure_component("clippy", "clippy")?;
    // rustfmt prints colours even if stdout is not a terminal.
    let color = if std::io::stdout().is_terminal() {
        "auto"
    } else {
        "never"
    };
    let format = ["--all", "--check", "--", "--color", color];
    steps.run("tidy", || tidy::run(workspace.root()))?;
    steps.run("features", || features::check(workspace))?;
    steps.run("formatting", || workspace.cargo("fmt", &format))?;
    steps.run("Python and TypeScript", || sdk::check(workspace.root()))?;
    steps.run("compilers and RocksDB", || prepare(workspace))
}

fn verify(workspace: &Workspace) -> Result<()> {
    Steps::timed(workspace, |steps| {
        check_sources(workspace, steps)?;
        // `cargo clippy` could take the results of another checkout for those of this one.
        steps.run("clippy", || workspace.build("check", &ALL_CODE))
    })
}

fn fix(workspace: &Workspace) -> Result<()> {
    cargo::ensure_component("fmt", "rustfmt")?;
    cargo::ensure_component("clippy", "clippy")?;
    // Without this flag, clippy refuses to change files with uncommitted changes.
    workspace.build("clippy", &[ALL_CODE, ["--fix", "--allow-dirty"]].concat())?;
    workspace.cargo("fmt", &["--all"])?;
    sdk::fix(workspace.root())
}

/// Runs the gate. Its build of the tests also lints them.
fn ci(workspace: &Workspace) -> Result<()> {
    Steps::timed(workspace, |steps| {
        check_sources(workspace, steps)?;
        // Beside the other crates, `api` has the feature `exhaustive`, which programs lack.
        let alone = ["--quiet", "--locked", "--package=duetdb"];
        steps.run("Rust SDK alone", || workspace.cargo("check", &alone))?;
        test::run(workspace, &test::Options::default(), steps)
    })
}
