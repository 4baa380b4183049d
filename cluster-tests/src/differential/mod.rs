//! Runs the same statements on Duet and PostgreSQL and compares the results.
//!
//! The seed determines the tables and the statements. PostgreSQL's results are taken as correct.
//! Duet may return an error where PostgreSQL returns rows. It is a fault if Duet returns other
//! rows, or rows where PostgreSQL returns an error. Writes run in a transaction that is rolled
//! back, so every statement sees the same rows, and the test can reduce a failing statement by
//! running parts of it. Statements reach Duet over HTTP and PostgreSQL's protocol in turn.

pub mod answer;
pub mod compare;
pub mod duet;
mod generate;
mod grammar;
pub mod intended;
pub mod postgres;
mod tables;
mod tree;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::JoinSet;

use self::answer::Outcome;
use self::compare::{Difference, Fault};
use self::duet::Duet;
use self::generate::Statement;
use self::postgres::{Connection, Postgres};
use crate::Cluster;

/// Number of statements that are compared at the same time, each on its own connections.
const LANES: usize = 3;
/// Maximum number of smaller statements to try when a statement with a fault is reduced.
const SHRINKING_TRIES_MAX: usize = 250;
/// A run stops early after this many different faults.
const FAULTS_MAX: usize = 40;
/// Statements that once returned wrong results, or that the generator does not create.
const RECORDED: &str = include_str!("recorded.sql");
/// Statements for functions and operators that the generator does not use.
const FUNCTIONS: &str = include_str!("functions.sql");

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// The seed of the run. Passing it to [`run`] again repeats the same statements.
    pub seed: u64,
    /// Number of statements with equal results.
    pub equal: u64,
    /// Number of statements that failed on both servers.
    pub refused_by_both: u64,
    /// Number of statements that failed on Duet only, by error message.
    pub refused: BTreeMap<String, u64>,
    /// Number of intended differences.
    pub intended: u64,
    /// The differences that are not intended. Similar ones share an entry.
    pub faults: BTreeMap<String, Finding>,
}

/// A fault with a statement that reproduces it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The statement, reduced as far as possible.
    pub sql: String,
    /// The difference between the results.
    pub difference: Difference,
    /// Number of statements with a similar fault.
    pub count: u64,
}

impl Report {
    /// Returns the number of compared statements.
    pub fn compared(&self) -> u64 {
        let faults: u64 = self.faults.values().map(|finding| finding.count).sum();
        let refused: u64 = self.refused.values().sum();
        self.equal + self.refused_by_both + refused + self.intended + faults
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut findings: Vec<&Finding> = self.faults.values().collect();
        findings.sort_by_key(|finding| (finding.difference.fault, finding.sql.len()));
        for finding in findings {
            let Finding {
                sql,
                difference,
                count,
            } = finding;
            writeln!(
                f,
                "{difference}\n    {sql}\n    {count} statement(s) like it"
            )?;
        }
        write!(
            f,
            "seed {}: {} statements compared; {} had equal results, {} failed on both servers, {} \
             failed only on Duet, {} intended differences, {} kinds of fault",
            self.seed,
            self.compared(),
            self.equal,
            self.refused_by_both,
            self.refused.values().sum::<u64>(),
            self.intended,
            self.faults.len()
        )
    }
}

/// Connections to both servers, which have the same tables.
struct Pair {
    duet: Duet,
    /// Duet's port for PostgreSQL clients, and true if the current statement uses it.
    wire: (Connection, bool),
    postgres: Connection,
    /// Serializes writes, so that they do not wait for each other's locks.
    writing: Arc<Mutex<()>>,
}

/// Compares the recorded statements, then the generated ones with these numbers. Stops after
/// `length`. With `has_indexes`, Duet's tables get random indexes.
///
/// # Panics
/// If one of the servers cannot be started.
pub async fn run(seed: u64, numbers: Range<u64>, length: Duration, has_indexes: bool) -> Report {
    let (cluster, server) = tokio::join!(Cluster::start(1), Postgres::start());
    let duet = Duet::new(&cluster, "d").await;
    let connection = server.connect().await;
    for statement in tables::statements(seed) {
        for outcome in [
            duet.run(&statement, 0).await,
            connection.run(&statement).await,
        ] {
            assert!(
                matches!(outcome, Outcome::Answer(_)),
                "{statement}: {outcome:?}"
            );
        }
    }
    for statement in tables::indexes(seed).iter().filter(|_| has_indexes) {
        let outcome = duet.run(statement, 0).await;
        assert!(
            matches!(outcome, Outcome::Answer(_)),
            "{statement}: {outcome:?}"
        );
    }
    let report = Arc::new(Mutex::new(Report {
        seed,
        ..Report::default()
    }));
    let writing = Arc::new(Mutex::new(()));
    let next = Arc::new(AtomicU64::new(0));
    let started = Instant::now();
    let mut lanes = JoinSet::new();
    for _ in 0..LANES {
        let mut pair = Pair {
            duet: duet.clone(),
            wire: (Connection::to_duet(&cluster, "d").await, false),
            postgres: server.connect().await,
            writing: Arc::clone(&writing),
        };
        let (report, next) = (Arc::clone(&report), Arc::clone(&next));
        let numbers = numbers.clone();
        lanes.spawn(async move {
            while started.elapsed() < length {
                let number = next.fetch_add(1, Ordering::Relaxed);
                pair.wire.1 = (number % 2 == 0) == has_indexes;
                let recorded = recorded();
                let statement = match usize::try_from(number).ok().and_then(|at| recorded.get(at)) {
                    Some(sql) => Statement::recorded(sql),
                    None => {
                        let number = numbers.start + number - recorded.len() as u64;
                        if number >= numbers.end {
                            return;
                        }
                        generate::statement(seed, number)
                    }
                };
                pair.examine(&statement, &report).await;
                if report.lock().await.faults.len() >= FAULTS_MAX {
                    return;
                }
            }
        });
    }
    while let Some(lane) = lanes.join_next().await {
        lane.expect("no comparison panics");
    }
    drop(cluster);
    Arc::into_inner(report)
        .expect("all tasks have ended")
        .into_inner()
}

/// Returns the recorded statements in order.
fn recorded() -> Vec<&'static str> {
    let is_statement = |line: &&str| !line.is_empty() && !line.starts_with("--");
    let lines = RECORDED.lines().chain(FUNCTIONS.lines());
    lines.filter(is_statement).collect()
}

impl Pair {
    /// Compares the results of a statement and adds them to the report. Reduces the statement if it
    /// has a fault.
    async fn examine(&self, statement: &Statement, report: &Mutex<Report>) {
        let sql = statement.tree.to_string();
        let (duet, postgres) = self.ask(&sql, statement.shows.as_deref()).await;
        let difference = compare::compare(&sql, &duet, &postgres);
        let Some(difference) = difference else {
            let mut report = report.lock().await;
            match (duet, postgres) {
                (Outcome::Refusal(_), Outcome::Refusal(_)) => report.refused_by_both += 1,
                (Outcome::Refusal(error), _) => {
                    *report.refused.entry(error.message).or_default() += 1;
                }
                _ => report.equal += 1,
            }
            return;
        };
        if intended::is_intended(&difference) {
            report.lock().await.intended += 1;
            return;
        }
        let finding = self.smallest(statement, difference).await;
        let mut report = report.lock().await;
        let found = report
            .faults
            .entry(likeness(&finding))
            .or_insert(finding.clone());
        found.count += 1;
        if finding.sql.len() < found.sql.len() {
            (found.sql, found.difference) = (finding.sql, finding.difference);
        }
    }

    /// Runs a statement on both servers. After a write, `shows` reads the changed table.
    async fn ask(&self, sql: &str, shows: Option<&str>) -> (Outcome, Outcome) {
        let (wire, uses_wire) = &self.wire;
        let Some(shows) = shows else {
            return match uses_wire {
                true => tokio::join!(wire.run(sql), self.postgres.run(sql)),
                false => tokio::join!(self.duet.run(sql, 0), self.postgres.run(sql)),
            };
        };
        let _writing = self.writing.lock().await;
        let transaction = format!("BEGIN; {sql}; {shows}; ROLLBACK");
        let [expected, expected_rows] = self.postgres.rehearse(sql, shows).await;
        let [found, found_rows] = match uses_wire {
            true => wire.rehearse(sql, shows).await,
            false => [
                self.duet.run(&transaction, 1).await,
                self.duet.run(&transaction, 2).await,
            ],
        };
        // If the results of the statement itself are equal, compare the content of the table
        // instead.
        match (compare::compare(sql, &found, &expected), &found) {
            (None, Outcome::Answer(_)) => (found_rows, expected_rows),
            _ => (found, expected),
        }
    }

    /// Replaces the statement with smaller ones as long as they still have a fault of the same
    /// kind.
    async fn smallest(&self, statement: &Statement, difference: Difference) -> Finding {
        let (mut tree, mut difference) = (statement.tree.clone(), difference);
        let mut tries = SHRINKING_TRIES_MAX;
        'smaller: loop {
            let length = tree.to_string().len();
            let parts = tree.smaller(&generate::simplest);
            for smaller in parts {
                let sql = smaller.to_string();
                if sql.len() >= length {
                    continue;
                }
                if tries == 0 {
                    break 'smaller;
                }
                tries -= 1;
                let (duet, postgres) = self.ask(&sql, statement.shows.as_deref()).await;
                let found = compare::compare(&sql, &duet, &postgres);
                if let Some(found) = found
                    && found.fault == difference.fault
                    && !intended::is_intended(&found)
                {
                    (tree, difference) = (smaller, found);
                    continue 'smaller;
                }
            }
            break;
        }
        Finding {
            sql: tree.to_string(),
            difference,
            count: 0,
        }
    }
}

/// Returns a text that is equal for similar findings, so that the report lists them once. It has
/// the kind of fault and the words of the statement, without columns, tables and literals.
fn likeness(finding: &Finding) -> String {
    let fault = finding.difference.fault;
    if fault == Fault::Name || fault == Fault::Type {
        return format!("{fault:?} {}", finding.difference.detail);
    }
    let is_part = |character: char| character.is_alphanumeric() || "_'.".contains(character);
    let words = finding.sql.split(|character| !is_part(character));
    let known = tables::COLUMNS.iter().map(|(name, _)| *name);
    let known: Vec<&str> = known
        .chain(tables::WIDE)
        .chain(["a", "b", "z", "other"])
        .collect();
    let telling = words.filter(|word| {
        let name = word.rsplit('.').next().unwrap_or(word);
        let is_literal = word.starts_with(|first: char| first == '\'' || first.is_ascii_digit());
        !word.is_empty() && !is_literal && !known.contains(&name)
    });
    format!("{fault:?} {}", telling.collect::<Vec<_>>().join(" "))
}
