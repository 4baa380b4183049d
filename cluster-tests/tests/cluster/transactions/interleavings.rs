//! Interleaves the writes and migrations of three clients, and compares the table with a model.
//!
//! In the model, the reported effects of a transaction happen at its commit, and a migration
//! changes no row. `INTERLEAVINGS_SEED` selects other statements.

use std::collections::{BTreeMap, VecDeque};

use cluster_tests::Cluster;
use cluster_tests::sound::assert_sound;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use crate::postgres::clients::root;
use crate::transactions::concurrent_writers::run;

const STEPS: usize = 1_500;
/// There are few keys and values, so that writes often meet or leave a row as it is.
const KEYS: i32 = 8;
const VALUES: i32 = 2;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const MIGRATIONS: [&[&str]; 5] = [
    &[
        "ALTER TABLE t RENAME TO old",
        "CREATE TABLE t (LIKE old INCLUDING ALL)",
        "INSERT INTO t SELECT * FROM old",
        "DROP TABLE old",
    ],
    &[
        "ALTER TABLE t ADD w INT",
        "UPDATE t SET w = v",
        "ALTER TABLE t DROP v",
        "ALTER TABLE t RENAME w TO v",
    ],
    &[
        "CREATE TABLE saved AS SELECT * FROM t",
        "TRUNCATE t",
        "INSERT INTO t SELECT * FROM saved",
        "DROP TABLE saved",
    ],
    &[
        "ALTER TABLE t ALTER v TYPE BIGINT",
        "ALTER TABLE t ALTER v TYPE INT",
    ],
    &["CREATE INDEX by_value ON t (v)", "DROP INDEX by_value"],
];

type Rows = BTreeMap<i32, i32>;

#[derive(Clone, Copy, Debug)]
enum Write {
    Insert(i32, i32),
    Upsert(i32, i32),
    Set(i32, i32),
    Add(i32),
    Delete(i32),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Begin(&'static str),
    Write(Write),
    Read,
    Migrate(&'static str),
    Savepoint,
    RollbackTo,
    Commit,
}

impl Write {
    fn random(random: &mut StdRng) -> Write {
        let (id, v) = (random.random_range(0..KEYS), random.random_range(0..VALUES));
        let all = [
            Write::Insert(id, v),
            Write::Upsert(id, v),
            Write::Set(id, v),
            Write::Add(id),
            Write::Delete(id),
        ];
        all[random.random_range(0..all.len())]
    }

    fn sql(self) -> String {
        match self {
            Write::Insert(id, v) => format!("INSERT INTO t VALUES ({id}, {v})"),
            Write::Upsert(id, v) => {
                format!("INSERT INTO t VALUES ({id}, {v}) ON CONFLICT (id) DO UPDATE SET v = {v}")
            }
            Write::Set(id, v) => format!("UPDATE t SET v = {v} WHERE id = {id}"),
            Write::Add(id) => format!("UPDATE t SET v = v + 1 WHERE id = {id}"),
            Write::Delete(id) => format!("DELETE FROM t WHERE id = {id}"),
        }
    }
}

/// Returns the rows after writes, or `None` if one of them could not have affected a row.
fn after(rows: &Rows, writes: &[Write]) -> Option<Rows> {
    let mut rows = rows.clone();
    for write in writes {
        match *write {
            Write::Insert(id, _) if rows.contains_key(&id) => return None,
            Write::Insert(id, v) | Write::Upsert(id, v) => *rows.entry(id).or_default() = v,
            Write::Set(id, v) => *rows.get_mut(&id)? = v,
            Write::Add(id) => *rows.get_mut(&id)? += 1,
            Write::Delete(id) => rows.remove(&id).map(drop)?,
        }
    }
    Some(rows)
}

/// Returns the steps of a transaction, or a write that commits on its own.
fn script(random: &mut StdRng) -> VecDeque<Step> {
    if random.random_ratio(1, 4) {
        return [Step::Write(Write::random(random))].into();
    }
    let mut steps = VecDeque::from([Step::Begin(LEVELS[random.random_range(0..LEVELS.len())])]);
    for _ in 0..random.random_range(1..4) {
        let write = Step::Write(Write::random(random));
        match random.random_range(0..10) {
            0 | 1 => {
                let migration = MIGRATIONS[random.random_range(0..MIGRATIONS.len())];
                steps.extend(migration.iter().copied().map(Step::Migrate));
            }
            2 | 3 => steps.push_back(Step::Read),
            4 => steps.extend([Step::Savepoint, write, Step::RollbackTo]),
            _ => steps.push_back(write),
        }
    }
    steps.push_back(Step::Commit);
    steps
}

async fn read(client: &Client) -> Result<Rows, Error> {
    let rows = client.query_typed("SELECT id, v FROM t", &[]).await?;
    Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
}

/// The steps, reads and writes of a client's current transaction.
#[derive(Default)]
struct Progress {
    steps: VecDeque<Step>,
    level: Option<&'static str>,
    /// Position in the history of the state at BEGIN.
    began: usize,
    writes: Vec<Write>,
    /// Number of writes before the savepoint.
    saved: usize,
    /// The result of each read, with the writes before it.
    reads: Vec<(Rows, Vec<Write>)>,
    has_migrated: bool,
}

impl Progress {
    /// Runs a step. `history` has all committed states. Returns true if the step has committed.
    async fn run(&mut self, client: &Client, step: Step, history: &[Rows]) -> Result<bool, Error> {
        match step {
            Step::Begin(level) => {
                (self.level, self.began) = (Some(level), history.len() - 1);
                client
                    .batch_execute(&format!("BEGIN ISOLATION LEVEL {level}"))
                    .await?;
            }
            Step::Write(write) => {
                let count = client.execute(&write.sql(), &[]).await?;
                self.writes.extend((count == 1).then_some(write));
            }
            Step::Read => {
                if self.level == Some("READ COMMITTED") {
                    (self.began, self.reads) = (history.len() - 1, Vec::new());
                }
                self.reads.push((read(client).await?, self.writes.clone()));
                let explains = |state| {
                    self.reads
                        .iter()
                        .all(|(rows, writes)| after(state, writes).as_ref() == Some(rows))
                };
                let states = &history[self.began..];
                assert!(
                    states.iter().any(explains),
                    "{:?} in {states:?}",
                    self.reads
                );
            }
            Step::Migrate(sql) => {
                self.has_migrated = true;
                client.batch_execute(sql).await?;
            }
            Step::Savepoint => {
                self.saved = self.writes.len();
                client.batch_execute("SAVEPOINT s").await?;
            }
            Step::RollbackTo => {
                self.writes.truncate(self.saved);
                client.batch_execute("ROLLBACK TO s").await?;
            }
            Step::Commit => client.batch_execute("COMMIT").await?,
        }
        Ok(self.steps.is_empty())
    }
}

#[tokio::test]
async fn the_table_has_exactly_the_committed_writes() {
    let seed = std::env::var("INTERLEAVINGS_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let cluster = Cluster::start(1).await;
    let observer = root(&cluster, 0).await;
    run(&observer, &["CREATE TABLE t (id INT PRIMARY KEY, v INT)"]).await;
    let mut clients = Vec::new();
    for _ in 0..3 {
        let client = root(&cluster, 0).await;
        // Only one statement runs at a time, so a writer would wait in vain.
        run(&client, &["SET lock_timeout = 1"]).await;
        clients.push((client, Progress::default()));
    }
    let (mut history, mut migrations, mut conflicts) = (vec![Rows::new()], 0, 0);
    let mut number = 0;
    for _ in 0..STEPS {
        if random.random_ratio(1, 2) {
            number = random.random_range(0..clients.len());
        }
        let (client, progress) = &mut clients[number];
        if progress.steps.is_empty() {
            *progress = Progress {
                steps: script(&mut random),
                ..Progress::default()
            };
        }
        let step = progress.steps.pop_front().unwrap();
        println!("client {number}: {step:?}");
        match progress.run(client, step, &history).await {
            Ok(false) => continue,
            Ok(true) => {
                let rows = after(history.last().unwrap(), &progress.writes);
                history.push(rows.expect("the writes are possible at their commit"));
                migrations += usize::from(progress.has_migrated);
            }
            Err(error) => {
                println!("client {number}: {:?}", error.code());
                match error.code() {
                    Some(&SqlState::T_R_SERIALIZATION_FAILURE) => conflicts += 1,
                    code => assert_eq!(code, Some(&SqlState::UNIQUE_VIOLATION), "{error:?}"),
                }
                progress.steps.clear();
                run(client, &["ROLLBACK"]).await;
            }
        }
        assert_eq!(Some(&read(&observer).await.unwrap()), history.last());
    }
    assert_sound(&cluster).await;
    let counts = format!(
        "{} commits, {migrations} migrations, {conflicts} conflicts",
        history.len()
    );
    assert!(
        history.len() > 100 && migrations > 5 && conflicts > 5,
        "{counts}"
    );
}
