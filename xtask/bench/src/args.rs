//! Defines the command line.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use api::headers::Consistency;
use clap::builder::RangedU64ValueParser;
use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::Serialize;

use crate::error::BenchError;

/// Largest number of clients. Each needs a socket here and one in a node.
const CLIENTS_MAX: u64 = 10_000;
/// Longest duration of a step, in seconds.
const SECONDS_MAX: u64 = 3_600;
/// Largest number of ids that SELECTs choose from.
const KEYS_MAX: u64 = 1_000_000;
/// Largest number of repetitions of a comparison.
const ROUNDS_MAX: u64 = 100;
/// Largest size of the data to back up, in GiB.
const GIB_MAX: u64 = 1_000;
/// Largest table on which an index is built, in millions of rows.
const ROWS_MILLIONS_MAX: u64 = 1_000;
/// Largest number of jobs with steps at once. Each needs one of PostgreSQL's 300 connections.
const JOBS_MAX: u64 = 256;
/// Bounds of the number of rows to search.
const SEARCH_ROWS_MIN: u64 = 100;
const SEARCH_ROWS_MAX: u64 = 1_000_000;
/// Largest number of tokens of an answer.
const TOKENS_MAX: u64 = 2_500;
/// The server's limit for the messages of one response.
const LIMIT_MAX: u64 = 10_000;
/// Separates the workloads that follow `cluster … --`.
const SEPARATOR: &str = "--";
/// Workloads that `cluster` runs by default.
const CLUSTER_DEFAULT: &[&[&str]] = &[
    &["insert"],
    &["point-select", "--consistency", "linearizable"],
    &["point-select", "--consistency", "local"],
    &["consume"],
    &["consume-group"],
];

/// Runs load tests against a Duet cluster and prints the results
#[derive(Parser, Debug)]
#[command(name = "bench", version)]
pub struct Arguments {
    #[command(flatten)]
    pub target: Target,
    /// Also print each result as a JSON object on its own line
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

/// The cluster and the credentials.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// URL of a node; repeat it to spread the connections over several nodes
    #[arg(long = "url", env = "DUET_URL", value_delimiter = ',')]
    pub urls: Vec<String>,
    /// User to log in as
    #[arg(long, env = "DUET_USER", default_value = "root")]
    pub user: String,
    /// Password of the user
    #[arg(long, env = "DUET_PASSWORD", hide_env_values = true)]
    pub password: Option<String>,
}

impl Target {
    /// Returns an error unless there is at least one URL and a password.
    pub fn checked(self) -> Result<Target, BenchError> {
        if self.urls.is_empty() {
            return Err(BenchError::Usage("--url is missing".into()));
        }
        if self.password.is_none() {
            return Err(BenchError::Usage("--password is missing".into()));
        }
        Ok(self)
    }
}

#[derive(Subcommand, Debug)]
pub enum Command {
    #[command(flatten)]
    Workload(Workload),
    /// Start three nodes on this machine, run workloads against them, and stop them
    Cluster(ClusterArgs),
    /// Compare Duet with other systems, three nodes of each on this machine, and write a page
    Compare(Box<CompareArgs>),
    /// Count the instructions and allocations of whole requests, and compare them with budgets
    Counts(CountsArgs),
    /// Return the same row for every request; `compare` starts this in a process of its own
    #[command(hide = true)]
    Handler(HandlerArgs),
}

/// The options of `counts`.
#[derive(Args, Debug)]
pub struct CountsArgs {
    /// The server, optimised and with symbols
    #[arg(long, value_name = "PATH")]
    pub duet: PathBuf,
    /// Numbers of nodes to count with
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = ["1", "3"])]
    pub nodes: Vec<String>,
    /// Keep callgrind's files in this directory, for callgrind_annotate
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub struct HandlerArgs {
    /// Address to listen on
    #[arg(value_name = "HOST:PORT")]
    pub listen: SocketAddr,
}

/// A workload to measure.
#[derive(Subcommand, Clone, Debug, PartialEq)]
pub enum Workload {
    /// Insert single rows into a table that is the source of a topic
    Insert(InsertArgs),
    /// Select single rows by primary key
    PointSelect(PointSelectArgs),
    /// Read the whole topic without a group, once from each node
    Consume(ConsumeArgs),
    /// Consume and acknowledge the whole topic as a new consumer group
    ConsumeGroup(ConsumeGroupArgs),
}

/// Options of steps in which each client has exactly one request in flight.
#[derive(Args, Clone, Debug, PartialEq, Serialize)]
pub struct Steps {
    /// Number of clients; give several for several steps
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256],
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=CLIENTS_MAX))]
    pub clients: Vec<u32>,
    /// Duration of a step, in seconds
    #[arg(long, default_value_t = 10,
          value_parser = RangedU64ValueParser::<u64>::new().range(1..=SECONDS_MAX))]
    pub seconds: u64,
    /// Duration of the warm-up before a step, in seconds
    #[arg(long, default_value_t = 2,
          value_parser = RangedU64ValueParser::<u64>::new().range(..=SECONDS_MAX))]
    pub warm_up_seconds: u64,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub struct InsertArgs {
    #[command(flatten)]
    pub steps: Steps,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub struct PointSelectArgs {
    #[command(flatten)]
    pub steps: Steps,
    /// Consistency of the reads: linearizable or local
    #[arg(long, default_value_t = Consistency::Linearizable)]
    pub consistency: Consistency,
    /// Number of existing ids to choose from
    #[arg(long, default_value_t = 10_000,
          value_parser = RangedU64ValueParser::<u64>::new().range(1..=KEYS_MAX))]
    pub keys: u64,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub struct ConsumeArgs {
    /// Number of messages per request
    #[arg(long, default_value_t = 1_000,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=LIMIT_MAX))]
    pub limit: u32,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub struct ConsumeGroupArgs {
    /// Number of consumers; give several for several runs, each with a new group
    #[arg(long, value_delimiter = ',', default_values_t = [1, 4],
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=CLIENTS_MAX))]
    pub consumers: Vec<u32>,
    /// Number of messages per request
    #[arg(long, default_value_t = 100,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=LIMIT_MAX))]
    pub limit: u32,
}

#[derive(Args, Debug)]
pub struct ClusterArgs {
    /// Path of the `duet` program; use a release build
    #[arg(long, value_name = "PATH")]
    pub duet: PathBuf,
    /// Directory for the nodes' data; it must be on a disk, because fsync costs nothing in memory
    /// [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Workloads with their options, separated by `--` [default: all]
    #[arg(last = true, value_name = "WORKLOAD")]
    workloads: Vec<String>,
}

#[derive(Args, Debug)]
pub struct CompareArgs {
    /// Path of the `duet` program; use a release build
    #[arg(long, value_name = "PATH")]
    pub duet: PathBuf,
    /// Path of another `duet` program, such as an older release; its jobs, steps and writes are
    /// measured too
    #[arg(long, value_name = "PATH")]
    pub baseline: Option<PathBuf>,
    /// Commit whose SDKs work with the baseline in the part `steps`; by default, the checkout's do
    #[arg(long, value_name = "COMMIT", requires = "baseline")]
    pub baseline_sdk: Option<String>,
    /// Path of pgmq.sql, from PGMQ's package for Python; without it, jobs leave out PGMQ
    #[arg(long, value_name = "PATH")]
    pub pgmq: Option<PathBuf>,
    /// Directory for comparison.md, performance.svg and the results in JSON. The tables
    /// between the markers of performance.md and ../README.md are updated too, if there are any
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Directory for the servers' data; it must be on a disk, because fsync costs nothing in memory
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    pub dir: PathBuf,
    /// Systems to measure
    #[arg(long, value_delimiter = ',', value_enum,
          default_values_t = System::value_variants().to_vec())]
    pub systems: Vec<System>,
    /// Parts of the comparison to run
    #[arg(long, value_delimiter = ',', value_enum,
          default_values_t = Part::value_variants().to_vec())]
    pub parts: Vec<Part>,
    /// Size of the data to back up and to copy, in GiB; the disk needs about six times as much
    #[arg(long, default_value_t = 1,
          value_parser = RangedU64ValueParser::<u64>::new().range(1..=GIB_MAX))]
    pub gib: u64,
    /// Size of the large table, in millions of rows
    #[arg(long, default_value_t = 1,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=ROWS_MILLIONS_MAX))]
    pub rows_millions: u32,
    /// Numbers of jobs at once in the part `steps`
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 128],
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=JOBS_MAX))]
    pub jobs: Vec<u32>,
    /// Workers of the part `steps`
    #[arg(long, value_delimiter = ',', value_enum,
          default_values_t = Worker::value_variants().to_vec())]
    pub workers: Vec<Worker>,
    /// Number of texts and of vectors in the part `search`
    #[arg(long, default_value_t = 100_000,
          value_parser = RangedU64ValueParser::<u32>::new()
              .range(SEARCH_ROWS_MIN..=SEARCH_ROWS_MAX))]
    pub search_rows: u32,
    /// Number of times to start and measure each system, except for `answers`; results are medians
    #[arg(long, default_value_t = 3,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=ROUNDS_MAX))]
    pub rounds: u32,
    #[command(flatten)]
    pub steps: Steps,
    #[command(flatten)]
    pub answers: AnswerArgs,
}

/// Options of the part `answers`.
#[derive(Args, Debug)]
pub struct AnswerArgs {
    /// Numbers of streamed answers at once; the costs are those with the smallest
    #[arg(long, value_delimiter = ',', default_values_t = [20, 60, 100, 200, 400],
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=CLIENTS_MAX))]
    pub answers: Vec<u32>,
    /// Number of tokens of an answer, at 50 a second
    #[arg(long, default_value_t = 500,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=TOKENS_MAX))]
    pub tokens: u32,
    /// Number of rounds of the streamed answers
    #[arg(long, default_value_t = 5,
          value_parser = RangedU64ValueParser::<u32>::new().range(1..=ROUNDS_MAX))]
    pub answer_rounds: u32,
    /// Python for the workers, with the packages of xtask/bench/requirements*.txt
    #[arg(long, value_name = "PATH", default_value = "python3")]
    pub python: PathBuf,
    /// Duet's repository, with the chat example, the SDK and the workers
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub checkout: PathBuf,
}

impl CompareArgs {
    /// Returns the path of `duet` for Duet or for the baseline.
    pub fn program(&self, system: System) -> &Path {
        match (system, &self.baseline) {
            (System::Baseline, Some(baseline)) => baseline,
            _ => &self.duet,
        }
    }

    /// Returns the command that repeats this run in a checkout. It has all values, so that it stays
    /// valid if a default changes.
    pub fn command(&self) -> String {
        let clients: Vec<String> = self.steps.clients.iter().map(u32::to_string).collect();
        let answers: Vec<String> = self.answers.answers.iter().map(u32::to_string).collect();
        let jobs: Vec<String> = self.jobs.iter().map(u32::to_string).collect();
        let sdk = match &self.baseline_sdk {
            Some(commit) => format!(" --baseline-sdk {commit}"),
            None => String::new(),
        };
        let baseline = match &self.baseline {
            Some(path) => format!(" --baseline {}", path.display()),
            None => String::new(),
        };
        format!(
            "cargo xtask bench --out docs --systems {} --parts {} --clients {} --seconds {} \
             --warm-up-seconds {} --rounds {} --rows-millions {} --gib {} --answers {} \
             --tokens {} --answer-rounds {} --jobs {} --workers {} --search-rows {}{baseline}{sdk}",
            names(&self.systems),
            names(&self.parts),
            clients.join(","),
            self.steps.seconds,
            self.steps.warm_up_seconds,
            self.rounds,
            self.rows_millions,
            self.gib,
            answers.join(","),
            self.answers.tokens,
            self.answers.answer_rounds,
            jobs.join(","),
            names(&self.workers),
            self.search_rows
        )
    }
}

/// Returns values as they are written on the command line.
fn names<T: ValueEnum>(values: &[T]) -> String {
    let names = values.iter().filter_map(T::to_possible_value);
    let names: Vec<String> = names.map(|name| name.get_name().to_owned()).collect();
    names.join(",")
}

/// A system that can be compared.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    Duet,
    Postgres,
    Etcd,
    Nats,
    /// The program that `--baseline` names.
    #[value(skip)]
    Baseline,
}

/// A worker for jobs with steps.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Worker {
    /// Duet's SDK for Python, with asyncio
    Async,
    /// Duet's SDK for Python, with threads
    Threads,
    /// Duet's SDK for TypeScript
    Typescript,
    /// Absurd for Python, on PostgreSQL
    Absurd,
    /// DBOS for Python, on PostgreSQL
    Dbos,
}

/// A part of the comparison.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Streamed answers, with Duet and with PostgreSQL and Redis
    Answers,
    /// Jobs of ten steps, with Duet and with Absurd and DBOS on PostgreSQL
    Steps,
    /// Streamed answers that the SDK for Python follows, with Duet
    Follow,
    /// Search in texts and vectors, with Duet and PostgreSQL; only in the first round
    Search,
    /// CPU time of an application's ordinary queries, with one server of Duet and of PostgreSQL
    Queries,
    /// Questions that workers answer, with Duet and with queues in PostgreSQL
    Jobs,
    /// Writes, reads and messages, with all systems
    Systems,
    /// PostgreSQL's own benchmark, with Duet and PostgreSQL
    Pgbench,
    /// Prepared INSERTs over HTTP and over PostgreSQL's protocol, with Duet
    Protocols,
    /// Statements on many rows, with Duet and PostgreSQL; only in the first round
    Sql,
    /// Upload and download of a large file, with Duet
    Files,
    /// Backup and restore, with Duet; only in the first round
    Backup,
    /// Writes while a new node copies the data, with Duet; only in the first round
    Join,
}

impl Part {
    /// Returns true if the part measures this system.
    pub fn covers(self, system: System) -> bool {
        match self {
            Part::Jobs | Part::Steps => !matches!(system, System::Etcd | System::Nats),
            Part::Systems => true,
            Part::Answers | Part::Search | Part::Queries | Part::Pgbench | Part::Sql => {
                matches!(system, System::Duet | System::Postgres)
            }
            Part::Follow | Part::Protocols | Part::Files | Part::Backup | Part::Join => {
                system == System::Duet
            }
        }
    }

    /// Returns true if only the first round has the part. Such a part takes so long that its
    /// results hardly differ between rounds.
    pub fn runs_once(self) -> bool {
        matches!(self, Part::Search | Part::Sql | Part::Backup | Part::Join)
    }
}

impl ClusterArgs {
    /// Returns the workloads in order.
    pub fn workloads(&self) -> Result<Vec<Workload>, BenchError> {
        let named = self.workloads.split(|word| word == SEPARATOR);
        if self.workloads.is_empty() {
            return CLUSTER_DEFAULT
                .iter()
                .map(|words| parse(words.iter().copied()))
                .collect();
        }
        named
            .map(|words| parse(words.iter().map(String::as_str)))
            .collect()
    }
}

/// A workload as given after `--`.
#[derive(Parser)]
#[command(name = "bench cluster --", no_binary_name = true)]
struct Line {
    #[command(subcommand)]
    workload: Workload,
}

fn parse<'a>(words: impl Iterator<Item = &'a str>) -> Result<Workload, BenchError> {
    Ok(Line::try_parse_from(words)?.workload)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> Arguments {
        Arguments::try_parse_from(line.split_whitespace()).unwrap()
    }

    fn cluster(line: &str) -> Result<Vec<Workload>, BenchError> {
        match arguments(line).command {
            Command::Cluster(cluster) => cluster.workloads(),
            other => panic!("not a cluster: {other:?}"),
        }
    }

    #[test]
    fn insert_with_its_options() {
        let arguments = arguments(
            "bench --url http://a:1 --url http://b:2 --user root --password x --json \
             insert --clients 1,16 --seconds 3 --warm-up-seconds 0",
        );
        assert!(arguments.json);
        assert_eq!(arguments.target.urls, ["http://a:1", "http://b:2"]);
        let Command::Workload(Workload::Insert(insert)) = arguments.command else {
            panic!("{:?}", arguments.command);
        };
        assert_eq!(insert.steps.clients, [1, 16]);
        assert_eq!((insert.steps.seconds, insert.steps.warm_up_seconds), (3, 0));
    }

    #[test]
    fn default_steps() {
        let arguments = arguments("bench point-select --consistency local");
        let Command::Workload(Workload::PointSelect(select)) = arguments.command else {
            panic!("{:?}", arguments.command);
        };
        assert_eq!(select.consistency, Consistency::Local);
        assert_eq!(select.steps.clients, [1, 16, 64, 256]);
        assert_eq!(
            (select.steps.seconds, select.steps.warm_up_seconds),
            (10, 2)
        );
    }

    #[test]
    fn a_comparison_can_be_limited_to_some_systems_and_parts() {
        let compare = |options: &str| {
            let line = format!("bench compare --duet duet --out docs {options}");
            match arguments(&line).command {
                Command::Compare(compare) => compare,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(compare("").systems, System::value_variants());
        let short = compare("--systems nats,duet --seconds 1");
        assert_eq!(short.systems, [System::Nats, System::Duet]);
        assert_eq!(short.steps.seconds, 1);
        assert_eq!(short.parts, Part::value_variants());
        let backup = compare("--parts backup,files --gib 3");
        assert_eq!(
            (&backup.parts[..], backup.gib),
            (&[Part::Backup, Part::Files][..], 3)
        );
        let sql = compare("--parts sql --rows-millions 2");
        assert_eq!((&sql.parts[..], sql.rows_millions), (&[Part::Sql][..], 2));
    }

    #[test]
    fn the_command_of_a_comparison_repeats_it() {
        let compare = |line: &str| match arguments(line).command {
            Command::Compare(compare) => compare,
            other => panic!("{other:?}"),
        };
        let options = "--systems duet,etcd --parts sql,backup --clients 1,64 --seconds 3 \
                       --warm-up-seconds 1 --rounds 2 --rows-millions 20 --gib 10 \
                       --answers 20,200 --tokens 100 --answer-rounds 3 --jobs 1,8 \
                       --workers async,dbos --search-rows 500 --baseline old --baseline-sdk v1";
        let command = compare(&format!("bench compare --duet duet --out x {options}")).command();
        assert_eq!(command, format!("cargo xtask bench --out docs {options}"));
        let repeated = command.replace("cargo xtask bench", "bench compare --duet duet");
        assert_eq!(compare(&repeated).command(), command);
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for line in [
            "bench insert --clients 0",
            "bench insert --clients 1,x",
            "bench insert --seconds 0",
            "bench consume --limit 10001",
            "bench point-select --consistency eventual",
            "bench cluster",
            "bench compare --duet duet",
            "bench compare --duet duet --out docs --systems oracle",
            "bench compare --duet duet --out docs --parts backup --gib 0",
            "bench compare --duet duet --out docs --parts sql --rows-millions 0",
            "bench compare --duet duet --out docs --baseline-sdk v1",
            "bench",
        ] {
            assert!(
                Arguments::try_parse_from(line.split_whitespace()).is_err(),
                "{line}"
            );
        }
    }

    #[test]
    fn a_workload_needs_nodes_and_a_password() {
        let target = |urls: &[&str], password: Option<&str>| Target {
            urls: urls.iter().map(|&url| url.to_owned()).collect(),
            user: "root".into(),
            password: password.map(str::to_owned),
        };
        assert!(target(&[], Some("x")).checked().is_err());
        assert!(target(&["http://a:1"], None).checked().is_err());
        assert!(target(&["http://a:1"], Some("x")).checked().is_ok());
    }

    #[test]
    fn a_cluster_runs_several_workloads() {
        let workloads = cluster(
            "bench cluster --duet duet -- insert --clients 4 -- consume -- consume-group \
             --consumers 2",
        );
        let [
            Workload::Insert(insert),
            Workload::Consume(_),
            Workload::ConsumeGroup(group),
        ] = &workloads.unwrap()[..]
        else {
            panic!("other workloads");
        };
        assert_eq!(insert.steps.clients, [4]);
        assert_eq!(group.consumers, [2]);
    }

    #[test]
    fn a_cluster_runs_everything_by_default() {
        assert_eq!(cluster("bench cluster --duet duet").unwrap().len(), 5);
    }

    #[test]
    fn a_cluster_refuses_unknown_workloads() {
        for line in [
            "bench cluster --duet duet -- insert --frequency 3",
            "bench cluster --duet duet -- insert -- ",
            "bench cluster --duet duet -- cluster --duet duet",
        ] {
            assert!(cluster(line).is_err(), "{line}");
        }
    }
}
