//! Collects the results of a comparison.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use chrono::Utc;
use serde::Serialize;

use crate::args::Steps;
use crate::drain::Drained;
use crate::error::BenchError;
use crate::recorder::{Latency, Recorder};
use crate::servers::file_system;
use crate::step::Measured;
use crate::usage::Used;

/// Name of Duet in results.
pub const DUET: &str = "Duet";
/// Names of Duet for the different ways in which clients use it.
pub const AT_LEADER: &str = "Duet, at the leader";
pub const OVER_ALL_NODES: &str = "Duet, over all nodes";
pub const LOCAL_READS: &str = "Duet, local reads";
/// Names of the build that `--baseline` names, at the leader and over all nodes.
pub const BASELINE: [&str; 2] = ["Baseline, at the leader", "Baseline, over all nodes"];
/// Names of the ways in which jobs are done, in Duet and in the baseline.
pub const JOBS: [&str; 2] = ["Duet, Rust worker", "Duet, three commits"];
pub const BASELINE_JOBS: [&str; 2] = ["Baseline, Rust worker", "Baseline, three commits"];
/// Numbers of consumers that share the messages.
pub const CONSUMERS: [u32; 2] = [1, 4];
/// Number of messages that they consume in all.
pub const MESSAGES: u32 = 50_000;
/// Number of messages that a consumer receives and acknowledges at once.
pub const BATCH: u32 = 100;

/// The operation that clients measure in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// Insert a question, lease its message, and commit an answer with the acknowledgement.
    Job,
    /// Write a row of 200 bytes.
    Write,
    /// Read a row by its key.
    Read,
    /// Receive and acknowledge messages.
    Consume,
    /// Insert a row, over HTTP or with a prepared statement over PostgreSQL's protocol.
    Insert,
    /// Change the same row as all other clients.
    HotRow,
    /// Run pgbench's script `simple-update`.
    SimpleUpdate,
    /// Run pgbench's script `select-only`.
    SelectOnly,
}

/// Settings and results of all systems.
#[derive(Clone, Debug, Serialize)]
pub struct Results {
    /// Day on which the run started, in UTC.
    pub date: String,
    /// Command that repeats the run.
    pub command: String,
    /// Processors, memory, operating system and file system.
    pub machine: String,
    #[serde(flatten)]
    pub steps: Steps,
    /// Number of rounds so far.
    pub rounds: u32,
    pub systems: Vec<Described>,
    /// Reasons why systems were not measured.
    pub missing: Vec<String>,
    /// Shortest possible latencies of a replicated write, see `floor.rs`.
    pub floor: Vec<Latency>,
    /// Latencies of a round trip between two threads, see `floor.rs`.
    pub round_trip: Vec<Latency>,
    pub outcomes: Vec<Outcome>,
    /// Times until messages arrive, one element for each round.
    pub deliveries: Vec<Delivery>,
    /// Transfers of a large file, one element for each round.
    pub files: Vec<FileRates>,
    pub backup: Option<BackupTimes>,
    pub join: Option<JoinTimes>,
    /// Statements on many rows, one element for each system.
    pub sql: Vec<SqlTimes>,
    pub memory: Option<NodeMemory>,
}

/// Times from INSERTs until a consumer has received their messages.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Delivery {
    pub inserts_per_second: f64,
    /// Time since the request of the INSERT.
    pub since_request: Latency,
    /// Time since the response, which confirms the commit. It is 0 if the message arrived first.
    pub since_response: Latency,
}

/// Times of statements on many rows in one system. Latencies are those of one client.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SqlTimes {
    pub subject: &'static str,
    /// Rate of COPY.
    pub load_rows_per_second: f64,
    /// Latencies of a GROUP BY over the loaded rows.
    pub group: Latency,
    /// Latencies of selecting a row by its key.
    pub select: Latency,
    pub indexed_rows: u32,
    pub index_seconds: f64,
    /// Latencies of inserting single rows.
    pub insert_before_index: Latency,
    pub insert_during_index: Latency,
    /// The same statements on a small table, and on the one with `indexed_rows`.
    pub few: TableTimes,
    pub many: TableTimes,
}

/// Times of statements that should not depend on the size of a table.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TableTimes {
    /// Number of rows at the start.
    pub rows: u32,
    /// Rates of several clients.
    pub insert_per_second: f64,
    pub select_per_second: f64,
    /// Latencies of selecting about ten rows by a range of an indexed column.
    pub range: Latency,
    /// Latencies of selecting the ten smallest values of this column.
    pub smallest: Latency,
}

/// Highest resident memory of any node of Duet since its start.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NodeMemory {
    /// Memory after the statements of [`SqlTimes`], before the `queries`.
    pub before_mb: f64,
    /// Queries that need more memory than the limit, in order.
    pub queries: Vec<LargeQuery>,
}

/// A query that needs more memory than the limit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LargeQuery {
    pub name: &'static str,
    pub seconds: f64,
    /// True if the node refused the query because of its memory.
    pub is_refused: bool,
    /// Highest resident memory of any node until the end of the query.
    pub peak_mb: f64,
}

/// Rates at which a large file is written and read. 1 MB is 1 000 000 bytes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FileRates {
    pub upload_mb_per_second: f64,
    pub download_mb_per_second: f64,
    /// Rate at which the same bytes are written to a file on the same disk, without a database.
    pub disk_write_mb_per_second: f64,
    pub disk_read_mb_per_second: f64,
    /// Highest resident memory of each node.
    pub node_memory_mb: Vec<f64>,
}

/// Times of a backup and of restoring it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BackupTimes {
    /// Size of the texts and files.
    pub data_mb: f64,
    pub backup_seconds: f64,
    pub restore_seconds: f64,
    /// Latencies of one client that inserts single rows.
    pub insert_during_backup: Latency,
    pub insert_without_backup: Latency,
}

/// Times of a node that joins.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct JoinTimes {
    /// Size of the texts and files.
    pub data_mb: f64,
    /// Time from the start of the node until it is a voter.
    pub seconds: f64,
    /// Latencies of one client that inserts single rows.
    pub insert_before: Latency,
    pub insert_meanwhile: Latency,
}

/// A measured system.
#[derive(Clone, Debug, Serialize)]
pub struct Described {
    pub name: &'static str,
    pub version: String,
    /// Settings and schema that differ from the defaults, as Markdown.
    pub settings: String,
}

/// Result of one step in one round.
#[derive(Clone, Debug, Serialize)]
pub struct Outcome {
    pub operation: Operation,
    /// Name of the system, with the way in which clients use it, such as `Duet, at the leader`.
    pub subject: &'static str,
    pub clients: u32,
    pub round: u32,
    #[serde(flatten)]
    pub figures: Figures,
    /// Number of failed requests by code.
    pub errors: BTreeMap<String, u64>,
}

/// The measured values. CPU times are per operation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Figures {
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// CPU time of all servers, in microseconds.
    pub server_cpu_us: f64,
    pub client_cpu_us: f64,
}

/// The medians of all rounds of a step.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub operation: Operation,
    pub subject: &'static str,
    pub clients: u32,
    pub figures: Figures,
    /// Number of failed requests in all rounds.
    pub errors: u64,
}

/// The values of a finished step from which [`Figures`] are calculated.
#[derive(Clone, Copy, Debug)]
pub struct Finished<'a> {
    operations: u64,
    elapsed: Duration,
    recorder: &'a Recorder,
    used: Option<Used>,
}

impl<'a, C> From<&'a Measured<C>> for Finished<'a> {
    fn from(measured: &'a Measured<C>) -> Finished<'a> {
        Finished {
            operations: measured.recorder.successes(),
            elapsed: measured.elapsed,
            recorder: &measured.recorder,
            used: measured.used,
        }
    }
}

impl<'a, C> From<&'a Drained<C>> for Finished<'a> {
    fn from(drained: &'a Drained<C>) -> Finished<'a> {
        Finished {
            operations: drained.acked,
            elapsed: drained.elapsed,
            recorder: &drained.recorder,
            used: drained.used,
        }
    }
}

impl Finished<'_> {
    fn figures(&self, latency: Latency, used: Used) -> Figures {
        let per_operation = |amount: f64| amount / self.operations as f64;
        let microseconds = |seconds: f64| per_operation(seconds * 1_000_000.0);
        Figures {
            per_second: self.operations as f64 / self.elapsed.as_secs_f64(),
            p50_ms: latency.p50_ms,
            p99_ms: latency.p99_ms,
            server_cpu_us: microseconds(used.server_cpu_seconds),
            client_cpu_us: microseconds(used.client_cpu_seconds),
        }
    }
}

impl Results {
    /// Returns results without outcomes. The data of the servers will be in `directory`, and
    /// `command` repeats the run.
    pub fn new(directory: &Path, steps: &Steps, command: String) -> Results {
        Results {
            date: Utc::now().format("%Y-%m-%d").to_string(),
            command,
            machine: machine(directory),
            steps: steps.clone(),
            rounds: 0,
            systems: Vec::new(),
            missing: Vec::new(),
            floor: Vec::new(),
            round_trip: Vec::new(),
            outcomes: Vec::new(),
            deliveries: Vec::new(),
            files: Vec::new(),
            backup: None,
            join: None,
            sql: Vec::new(),
            memory: None,
        }
    }

    /// Adds a system, unless an earlier round has.
    pub fn describe(&mut self, name: &'static str, version: &str, settings: &str) {
        if !self.systems.iter().any(|system| system.name == name) {
            self.systems.push(Described {
                name,
                version: version.to_owned(),
                settings: settings.to_owned(),
            });
        }
    }

    /// Adds and prints the result of a step. Returns an error if there is nothing to compare.
    pub fn add<'a>(
        &mut self,
        operation: Operation,
        subject: &'static str,
        clients: u32,
        step: impl Into<Finished<'a>>,
    ) -> Result<(), BenchError> {
        let step: Finished<'a> = step.into();
        let name = format!("{operation:?}, {subject}, {clients} clients");
        let Some(latency) = step.recorder.latency() else {
            return Err(BenchError::NoSuccess {
                step: name,
                errors: step.recorder.errors_text(),
            });
        };
        let figures = step.figures(latency, step.used.ok_or(BenchError::NoUsage)?);
        println!(
            "round {}  {name}: {:.0}/s, ms p50 {:.2}  p99 {:.2}, errors: {}",
            self.rounds,
            figures.per_second,
            figures.p50_ms,
            figures.p99_ms,
            step.recorder.errors_text()
        );
        self.outcomes.push(Outcome {
            operation,
            subject,
            clients,
            round: self.rounds,
            figures,
            errors: step.recorder.errors().clone(),
        });
        Ok(())
    }

    /// Returns the medians of all rounds, in the order of the first round.
    pub fn medians(&self) -> Vec<Row> {
        let key = |outcome: &Outcome| (outcome.operation, outcome.subject, outcome.clients);
        let mut rows: Vec<Row> = Vec::new();
        for outcome in self.outcomes.iter().filter(|outcome| outcome.round == 1) {
            let same = self
                .outcomes
                .iter()
                .filter(|other| key(other) == key(outcome));
            let figures: Vec<Figures> = same.clone().map(|outcome| outcome.figures).collect();
            let median = |value: fn(&Figures) -> f64| median(figures.iter().map(value));
            rows.push(Row {
                operation: outcome.operation,
                subject: outcome.subject,
                clients: outcome.clients,
                figures: Figures {
                    per_second: median(|figures| figures.per_second),
                    p50_ms: median(|figures| figures.p50_ms),
                    p99_ms: median(|figures| figures.p99_ms),
                    server_cpu_us: median(|figures| figures.server_cpu_us),
                    client_cpu_us: median(|figures| figures.client_cpu_us),
                },
                errors: same.flat_map(|outcome| outcome.errors.values()).sum(),
            });
        }
        rows
    }
}

/// Returns the title and the rows for the README and the plot: the jobs or, in a run without them,
/// the writes. Leaves out the baseline.
pub fn headline(rows: &[Row]) -> (&'static str, Vec<&Row>) {
    let (title, operation, baseline) = match rows.iter().any(|row| row.operation == Operation::Job)
    {
        true => ("Jobs per second", Operation::Job, BASELINE_JOBS),
        false => ("Writes per second", Operation::Write, BASELINE),
    };
    let is_shown = |row: &&Row| row.operation == operation && !baseline.contains(&row.subject);
    (title, rows.iter().filter(is_shown).collect())
}

/// Returns the subjects of the rows, each once.
pub fn subjects(rows: &[&Row]) -> Vec<&'static str> {
    let mut subjects = Vec::new();
    for row in rows {
        if !subjects.contains(&row.subject) {
            subjects.push(row.subject);
        }
    }
    subjects
}

/// Returns the numbers of clients in the rows, each once and the smallest first.
pub fn clients(rows: &[&Row]) -> Vec<u32> {
    let mut clients: Vec<u32> = rows.iter().map(|row| row.clients).collect();
    clients.sort_unstable();
    clients.dedup();
    clients
}

/// Returns the median, or the mean of the two middle values. There must be at least one value.
pub fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let (low, high) = ((values.len() - 1) / 2, values.len() / 2);
    f64::midpoint(values[low], values[high])
}

/// Describes the processors, the memory, the operating system, and the file system of a directory.
fn machine(directory: &Path) -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let mut lines = processors.lines();
    let model = lines.find_map(|line| Some(line.strip_prefix("model name")?.split_once(": ")?.1));
    let model = model.unwrap_or("unknown processor");
    let memory = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory = memory_gb(&memory).map_or_else(
        || "unknown memory".into(),
        |gb| format!("{gb:.0} GB of memory"),
    );
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    // The part after the hyphen names a distribution or a cloud provider.
    let kernel = kernel.trim().split('-').next().unwrap_or_default();
    let disk = file_system(directory).unwrap_or_else(|| "unknown file system".into());
    format!("{cores} cores ({model}), {memory}, Linux {kernel}, {disk}")
}

/// Returns the size of the memory in `/proc/meminfo`, see proc(5).
fn memory_gb(meminfo: &str) -> Option<f64> {
    let mut lines = meminfo.lines();
    let value = lines.find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: f64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib * 1_024.0 / 1_000_000_000.0)
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Returns results of three rounds, in which the rate is 100, 200 and 600 per client.
    pub fn results() -> Results {
        let steps = Steps {
            clients: vec![1, 16],
            seconds: 10,
            warm_up_seconds: 2,
        };
        let mut results = Results::new(Path::new("/"), &steps, "cargo xtask bench".into());
        results.date = "2026-01-31".into();
        results.machine = "2 cores (Model), ext4".into();
        results.describe("Duet", "1.2.3", "Defaults.");
        for rate in [100.0, 600.0, 200.0] {
            results.rounds += 1;
            let floor = Latency {
                p50_ms: 0.5,
                p99_ms: 1.5,
                p999_ms: 2.5,
                max_ms: 3.5,
            };
            results.floor.push(floor);
            results.round_trip.push(Latency {
                p50_ms: 0.025,
                ..floor
            });
            for clients in [1, 16] {
                for subject in ["Duet, at the leader", "etcd"] {
                    results.outcomes.push(Outcome {
                        operation: Operation::Write,
                        subject,
                        clients,
                        round: results.rounds,
                        figures: Figures {
                            per_second: rate * f64::from(clients),
                            p50_ms: 1.25,
                            p99_ms: 12.5,
                            server_cpu_us: 330.4,
                            client_cpu_us: 20.0,
                        },
                        errors: BTreeMap::new(),
                    });
                }
            }
        }
        results
    }

    /// Returns the same times for each system, which do not depend on the size of the table.
    pub fn sql_times(subject: &'static str) -> SqlTimes {
        let latency = results().floor[0];
        let table = |rows| TableTimes {
            rows,
            insert_per_second: 3_000.0,
            select_per_second: 20_000.0,
            range: latency,
            smallest: latency,
        };
        SqlTimes {
            subject,
            load_rows_per_second: 30_000.0,
            group: latency,
            select: latency,
            indexed_rows: 5_000_000,
            index_seconds: 60.0,
            insert_before_index: latency,
            insert_during_index: latency,
            few: table(1_000),
            many: table(5_000_000),
        }
    }

    #[test]
    fn medians_ignore_outliers() {
        assert_eq!(median([3.0, 900.0, 1.0].into_iter()), 3.0);
        assert_eq!(median([4.0, 1.0, 2.0, 900.0].into_iter()), 3.0);
        let rows = results().medians();
        assert_eq!(rows.len(), 4);
        assert_eq!((rows[1].subject, rows[1].clients), ("etcd", 1));
        assert_eq!(rows[1].figures.per_second, 200.0);
        assert_eq!(rows[3].figures.per_second, 3_200.0);
    }

    #[test]
    fn memory_is_in_billions_of_bytes() {
        let meminfo = "MemTotal:       16000000 kB\nMemFree:        1 kB\n";
        assert_eq!(memory_gb(meminfo), Some(16.384));
        assert_eq!(memory_gb(""), None);
    }

    #[test]
    fn figures_are_per_operation() {
        let mut recorder = Recorder::default();
        for _ in 0..1_000 {
            recorder.success(Duration::from_millis(2));
        }
        let measured: Measured<()> = Measured {
            elapsed: Duration::from_secs(2),
            recorder,
            callers: Vec::new(),
            cores: Vec::new(),
            used: Some(Used {
                client_cpu_seconds: 0.1,
                server_cpu_seconds: 0.5,
            }),
        };
        let mut results = results();
        results.add(Operation::Read, "etcd", 4, &measured).unwrap();
        let figures = results.outcomes.last().unwrap().figures;
        assert_eq!(figures.per_second, 500.0);
        assert!((figures.server_cpu_us - 500.0).abs() < 0.001);
        assert!((figures.client_cpu_us - 100.0).abs() < 0.001);
    }

    #[test]
    fn a_step_without_success_is_an_error() {
        let measured: Measured<()> = Measured {
            elapsed: Duration::from_secs(1),
            recorder: Recorder::default(),
            callers: Vec::new(),
            cores: Vec::new(),
            used: None,
        };
        let result = results().add(Operation::Read, "etcd", 4, &measured);
        assert!(matches!(result, Err(BenchError::NoSuccess { .. })));
    }
}
