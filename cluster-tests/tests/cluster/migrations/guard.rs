//! Runs ordinary migrations in every way, beside two writers, a prepared statement and a job.
//!
//! `MIGRATIONS_SEED` selects the gate's sample. The full tier runs all combinations.

use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, User};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::json;
use tokio_postgres::Client;

use super::cases::{CASES, OLD, SCHEMA, Shape, Step, rights};
use super::traffic::{FIRST_VALUE, Writer};
use super::{MIGRATION_MAX, migrate, migration, said};
use crate::messages::steps::{self, lease, records};
use crate::postgres::clients;

/// The lowered limit on the rows of a statement. A job builds indexes above 1,000 rows.
const STATEMENT_ROWS: &str = "1250";
/// The numbers of Ann's rows: below both limits, between them, and above.
const SIZES: [u64; 3] = [40, 1_010, 1_300];
const BOBS_IDS: std::ops::Range<u64> = 100_000..100_020;
const KINDS: [&str; 2] = ["SHARED", "USER"];
const WAYS: [Way; 4] = [Way::File, Way::Steps, Way::Session, Way::Transaction];
/// Number of random runs in the gate.
const SAMPLE: usize = 4;
/// The gate always runs these, each of which has lost data, hidden rows or never ended.
const ALWAYS: [Run; 8] = [
    ("fill", "USER", Way::Steps, 1_010),
    ("replace", "USER", Way::Steps, 40),
    ("helper", "USER", Way::Steps, 40),
    ("trigger", "SHARED", Way::File, 1_010),
    ("move", "USER", Way::Session, 40),
    ("index", "SHARED", Way::File, 1_010),
    ("retype key", "SHARED", Way::Transaction, 40),
    ("rename of policy", "USER", Way::File, 40),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    File,
    /// A file without a transaction.
    Steps,
    /// A PostgreSQL session.
    Session,
    /// The same with a transaction.
    Transaction,
}

/// The name of a case, the kind of its table, its way and the number of Ann's rows.
type Run = (&'static str, &'static str, Way, u64);

struct Guard {
    cluster: Cluster,
    root: User,
    users: [User; 2],
    /// Ann's connection.
    reader: Client,
}

impl Guard {
    async fn start() -> Guard {
        let lowered = [("DUET_TEST_STATEMENT_ROWS", STATEMENT_ROWS)];
        let cluster = Cluster::start_with(1, &lowered).await;
        let root = cluster.root().await;
        let users = [
            root.create("ann", "user").await,
            root.create("bob", "user").await,
        ];
        let reader = clients::connect(&cluster, 0, "ann", PASSWORD).await;
        Guard {
            cluster,
            root,
            users,
            reader,
        }
    }

    /// Creates the namespace `app` with its rows, and a job that waits for a signal.
    async fn prepare(&self, kind: &str, rows: u64) {
        let (schema, rights) = (SCHEMA.replace("{kind}", kind), rights(kind, "t").join(";"));
        let jobs = steps::SCHEMA.replace("{ns}", "app");
        let mut sql = format!(
            "DROP NAMESPACE IF EXISTS app CASCADE; BEGIN; CREATE NAMESPACE app; USE app;
             {schema}; {rights}; {jobs}; INSERT INTO asked VALUES (1, '7');"
        );
        for (user, ids) in [("ann", 0..rows), ("bob", BOBS_IDS)] {
            sql += &format!(
                "EXECUTE AS USER '{user}' (INSERT INTO t (room, id, title)
                 SELECT 1, n, n + {FIRST_VALUE} FROM generate_series({}, {}) n);",
                ids.start,
                ids.end - 1
            );
        }
        self.root.ok(&(sql + "COMMIT")).await;
        self.root.ok(&self.wait().await).await;
    }

    /// Leases the job, and returns its statement that waits.
    async fn wait(&self) -> String {
        let message = lease(&self.root, "app").await;
        format!("WAIT {message} NAME 'go' WITH (signal = 'go')")
    }

    async fn apply(&self, steps: &[Step], kind: &str, way: Way) -> Result<(), String> {
        let in_transaction = matches!(way, Way::File | Way::Transaction);
        let all = steps.iter().map(|of| of.statements(kind, in_transaction));
        let mut all = Vec::from_iter(["USE app".to_owned()].into_iter().chain(all.flatten()));
        match way {
            Way::File => return migrate(&self.cluster, &all.join(";\n")).await.map(drop),
            Way::Steps => {
                let text = format!("-- duet:no-transaction\n{}", all.join(";\n"));
                return migrate(&self.cluster, &text).await.map(drop);
            }
            Way::Session => {}
            Way::Transaction => {
                all.splice(1..1, ["BEGIN", "LOCK TABLE t"].map(str::to_owned));
                all.push("COMMIT".to_owned());
            }
        }
        let session = clients::root(&self.cluster, 0).await;
        for sql in all {
            let done = tokio::time::timeout(MIGRATION_MAX, session.batch_execute(&sql)).await;
            if let Err(error) = done.expect(&sql) {
                session.batch_execute("ROLLBACK").await.unwrap();
                return Err(format!("{sql}: {:?}", error.as_db_error()));
            }
        }
        Ok(())
    }

    /// Reads a row until `is_done`, and prepares its statement again when drivers do.
    async fn read(&self, after: &Shape, is_done: &AtomicBool) {
        for table in [OLD.table, after.table].iter().cycle() {
            let sql = format!("SELECT * FROM app.{table} WHERE room = 1 AND id = 5");
            let mut read = self.reader.prepare(&sql).await.map(|of| (of, 1));
            while let Ok((statement, rows)) = read {
                assert_eq!(rows, 1, "{sql}");
                if is_done.load(Ordering::Relaxed) {
                    return;
                }
                let rows = self.reader.query(&statement, &[]).await;
                read = rows.map(|rows| (statement, rows.len()));
            }
            let error = read.err().unwrap();
            let error = error.as_db_error().unwrap();
            let is_changed = error.routine() == Some("RevalidateCachedQuery");
            assert!(is_changed || error.code().code() == "42P01", "{error}");
        }
    }

    async fn run(&self, run @ (name, kind, way, rows): Run) {
        let (_, steps, after) = CASES.iter().find(|case| case.0 == name).unwrap();
        self.prepare(kind, rows).await;
        let code = vec![OLD.code("app"), after.code("app")];
        let writers = [
            Writer::start(&self.users[0], 0..rows, code.clone()).await,
            Writer::start(&self.users[1], BOBS_IDS, code).await,
        ];
        let is_done = AtomicBool::new(false);
        let migration = async {
            let mut applied = Ok(());
            for part in steps.chunk_by(|_, next| *next != Step::Finish) {
                if applied.is_ok() {
                    applied = self.apply(part, kind, way).await;
                }
            }
            is_done.store(true, Ordering::Relaxed);
            applied
        };
        let (applied, ()) = tokio::join!(migration, self.read(after, &is_done));
        println!("{run:?}: {applied:?}");
        if let Err(error) = &applied {
            let is_guarded = kind == "USER" && matches!(way, Way::Steps | Way::Session);
            let is_clear = (is_guarded && error.contains("cannot drop"))
                || (rows == SIZES[2] && error.contains("a background job is needed"));
            assert!(
                is_clear && error.contains("with a trigger"),
                "{run:?}: {error}"
            );
        }
        let Shape { table, read, n, .. } = if applied.is_ok() { after } else { &OLD };
        for (user, writer) in self.users.iter().zip(writers) {
            let written = writer.stop().await;
            let values = format!("SELECT id, ({read})::text FROM app.{table}");
            let lost = written.differences(&user.cells(&values).await);
            assert!(lost.is_empty(), "{run:?}: {} has lost {lost:?}", user.name);
            // A move that was refused has left the view on the new table.
            if name == "move" && applied.is_err() {
                continue;
            }
            let viewed = format!("(SELECT id, {n} AS n FROM app.{table}) v");
            for condition in ["true", "id = 5", "id + n = 7"] {
                let query = |from| format!("SELECT * FROM {from} WHERE {condition} ORDER BY id");
                let of_view = user.cells(&query("app.v")).await;
                assert_eq!(of_view, user.cells(&query(&viewed)).await, "{run:?}");
            }
        }
        let signal = "SIGNAL app.work KEY 7 NAME 'go' VALUE 2 FOR USER root";
        self.root.ok(signal).await;
        let waited = records(&self.root, &self.wait().await).await;
        assert_eq!(waited, json!([["go", "signalled", "2", "root"]]), "{run:?}");
    }
}

#[tokio::test]
async fn a_sample_ends_and_keeps_every_value() {
    let seed = std::env::var("MIGRATIONS_SEED").map_or(0, |seed| seed.parse().unwrap());
    let (guard, mut random) = (Guard::start().await, StdRng::seed_from_u64(seed));
    for run in ALWAYS {
        guard.run(run).await;
    }
    // Small tables come most often, because they are cheap.
    let sizes = [&[SIZES[0]; 4][..], &SIZES].concat();
    for _ in 0..SAMPLE {
        let (name, ..) = CASES.choose(&mut random).unwrap();
        let (kind, way) = (KINDS.choose(&mut random), WAYS.choose(&mut random));
        let rows = sizes.choose(&mut random).unwrap();
        guard.run((name, kind.unwrap(), *way.unwrap(), *rows)).await;
    }
}

#[tokio::test]
async fn a_file_that_resumes_after_100_other_tasks_keeps_every_value() {
    let guard = Guard::start().await;
    let Guard { cluster, root, .. } = &guard;
    guard.prepare("USER", SIZES[0]).await;
    let writer = Writer::start(&guard.users[0], 0..SIZES[0], vec![OLD.code("app")]).await;
    let file = "-- duet:no-transaction
        ALTER TABLE app.t ADD task TEXT; EXECUTE AS EVERY USER (UPDATE app.t SET task = title);
        SELECT FROM app.later; ALTER TABLE app.t DROP title";
    let (mut command, path) = migration(cluster, file);
    said(&command.output().await.unwrap()).unwrap_err();
    let written = writer.stop().await;
    let tasks = "EXECUTE AS EVERY USER (DELETE FROM app.later);".repeat(10);
    root.ok("CREATE USER TABLE app.later (id INT)").await;
    futures::future::join_all((0..11).map(|_| root.ok(&tasks))).await;
    let directory = path.parent().unwrap().to_str().unwrap();
    for (step, resumes) in [("3", false), ("4", false), ("2", true)] {
        let arguments = ["migrate", "--dir", directory, "--resume-at", step];
        let error = said(&cluster.duet(&arguments).await).err();
        let is_clear = error.as_ref().map(|of| of.contains("--resume-at 2"));
        assert_eq!(is_clear, (!resumes).then_some(true), "{error:?}");
    }
    let values = guard.users[0].cells("SELECT id, task FROM app.t").await;
    assert_eq!(written.differences(&values), [0; 0]);
}

/// Defines a test of all migrations for each way.
macro_rules! in_every_way {
    ($($test:ident: $way:ident),+) => {$(
        #[tokio::test]
        #[ignore = "runs all migrations on each kind and size of table"]
        async fn $test() {
            let guard = Guard::start().await;
            for (name, ..) in CASES {
                for (kind, rows) in KINDS.iter().flat_map(|kind| SIZES.map(|of| (kind, of))) {
                    guard.run((name, kind, Way::$way, rows)).await;
                }
            }
        }
    )+};
}

in_every_way!(all_as_files: File, all_as_steps: Steps, all_in_sessions: Session,
    all_in_transactions: Transaction);
