//! W12: clients write rows with foreign keys and unique values, two conflicting writes at a time,
//! while another client drops and creates indexes and constraints. No row may violate a constraint,
//! and an index must find the same rows as a scan. Foreign keys change rows too (ON DELETE
//! CASCADE), and these changes must have their messages.
//!
//! The other workloads already use the whole machine, so these clients pause after most requests.
//! They write without long pauses only while an index or a constraint is created.

mod rules;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use client::RequestOptions;
use rand::RngExt;
use serde_json::json;
use tokio::sync::watch;

use self::rules::{CHILDREN, DEFINITIONS, Found, ITEMS, PARENTS, REFERENCES};
use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::cluster::Ask;
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W12-constraints",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Constraints::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

/// Pause of a writer between two pairs of writes while no index is built, in ms.
const WRITE_PAUSE_MS: Range<u64> = 200..800;
/// Time between two reads, in ms.
const READ_PAUSE_MS: Range<u64> = 500..1_500;
/// Time between two changes of the definitions, in ms.
const BUILD_PAUSE_MS: Range<u64> = 500..2_500;
/// Number of attempts to create a constraint that existing rows violate. After each, these rows are
/// changed.
const ATTEMPTS: u32 = 3;
/// Number of parts into which the values of an index are divided during the run. A query reads one
/// part.
const PARTS: i64 = 20;
/// Same as [`PARTS`], for the checks at the end of the run.
const LAST_PARTS: i64 = 4;

/// Numbers of different ids and codes in the tables. They are small, so that writes often affect an
/// existing row and conflict with each other.
const PARENT_IDS: i64 = 20;
const PARENT_CODES: i64 = 40;
const CHILD_IDS: i64 = 60;
/// About half of these ids exist. A background job then builds the indexes, because a log entry can
/// do this for at most 1,000 rows.
const ITEM_IDS: i64 = 2_400;
const TOPIC: &str = "chaos_constraints.changes";

const SCHEMA: [&str; 10] = [
    "CREATE NAMESPACE chaos_constraints",
    "CREATE TABLE chaos_constraints.parents (id BIGINT PRIMARY KEY, code BIGINT NOT NULL UNIQUE)",
    "CREATE TABLE chaos_constraints.children (id BIGINT PRIMARY KEY, \
     guard BIGINT REFERENCES chaos_constraints.parents, \
     part BIGINT REFERENCES chaos_constraints.parents ON DELETE CASCADE ON UPDATE CASCADE, \
     friend BIGINT REFERENCES chaos_constraints.parents ON DELETE SET NULL)",
    "CREATE TABLE chaos_constraints.items (id BIGINT PRIMARY KEY, parent BIGINT, tag BIGINT, \
     size BIGINT, code BIGINT, serial BIGINT)",
    "CREATE INDEX by_parent ON chaos_constraints.items (parent)",
    "INSERT INTO chaos_constraints.items (id, tag, size, code, serial) \
     SELECT 2 * n, n % 20, n % 40, 80 * n, 80 * n FROM generate_series(0, 1199) n",
    "CREATE TOPIC chaos_constraints.changes",
    "ALTER TOPIC chaos_constraints.changes ADD SOURCE chaos_constraints.children ON INSERT",
    "ALTER TOPIC chaos_constraints.changes ADD SOURCE chaos_constraints.children ON UPDATE",
    "ALTER TOPIC chaos_constraints.changes ADD SOURCE chaos_constraints.children ON DELETE",
];

/// The successful requests of the clients, and the violations that they found.
#[derive(Clone, Debug, Default)]
struct Log {
    writes: Notes<()>,
    reads: Notes<()>,
    builds: Notes<()>,
    violations: Notes<String>,
}

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Constraints {
    crowd: Tasks,
    log: Log,
}

impl Constraints {
    /// Creates the tables, and starts the clients.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Constraints {
        for sql in SCHEMA {
            root.ok(sql).await;
        }
        let (mut crowd, log) = (Tasks::new(), Log::default());
        let recorder = |name: &str| {
            let client = cluster.client_via_proxies();
            history.recorder(format!("constraints-{name}"), client)
        };
        let (building, is_building) = watch::channel(false);
        for writer in ["writer-1", "writer-2"] {
            let (log, building) = (log.clone(), is_building.clone());
            crowd.add(write(recorder(writer), log, building, crowd.stopped()));
        }
        crowd.add(read(recorder("reader"), log.clone(), crowd.stopped()));
        let builder = Builder {
            recorder: recorder("builder"),
            log: log.clone(),
            building,
            exists: vec![false; DEFINITIONS.len()],
        };
        crowd.add(builder.run(crowd.stopped()));
        Constraints { crowd, log }
    }

    /// Stops the clients and checks the rows of every node.
    async fn verdict(self, cluster: &Cluster, root: &User) -> Verdict {
        self.crowd.finish().await;
        let index = root.sql("SELECT 1").await.index();
        let found = async |sql: String| {
            let rows = cluster.same_everywhere(root, index, &Ask::Rows(sql)).await;
            Found::of(&rows)
        };
        let mut wrong: BTreeSet<String> = self.log.violations.take().into_iter().collect();
        for definition in &DEFINITIONS {
            for part in 0..LAST_PARTS {
                let sql = definition.lookup_sql(part, LAST_PARTS);
                wrong.extend(found(sql).await.violations());
            }
            if let Some(sql) = definition.rows_sql() {
                wrong.extend(found(sql).await.violations());
            }
            // The comparison above tests the index only if the query uses it.
            let condition = definition.condition(0, LAST_PARTS);
            let explain = format!("EXPLAIN SELECT id FROM {ITEMS} WHERE {condition}");
            let plan = root.ok(&explain).await.to_string();
            if !plan.contains(&format!("index={},", definition.index)) {
                wrong.insert(format!("indexes: {condition} does not use one: {plan}"));
            }
        }
        let family = found(rules::family_sql(false)).await;
        let messages = Ask::Messages {
            topic: TOPIC.into(),
            partition: 0,
        };
        let messages = cluster.same_everywhere(root, index, &messages).await;
        wrong.extend(family.without_message(&messages));
        let count = |notes: Notes<()>| notes.take().len() as u64;
        Verdict {
            checked: vec![
                ("writes under constraints", count(self.log.writes)),
                ("reads of constrained rows", count(self.log.reads)),
                ("indexes and constraints built", count(self.log.builds)),
            ],
            violations: wrong.into_iter().collect(),
        }
    }
}

impl Running for Constraints {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(cluster, root))
    }
}

async fn rest(ms: Range<u64>) {
    let ms = rand::rng().random_range(ms);
    // sleep: the request rate is part of the workload
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

// ---- Writers ---------------------------------------------------------------------------------

async fn write(
    recorder: RecordingClient,
    log: Log,
    mut building: watch::Receiver<bool>,
    stopped: watch::Receiver<bool>,
) {
    while !*stopped.borrow() {
        let [one, other] = writes();
        tokio::join!(send(&recorder, &log, &one), send(&recorder, &log, &other));
        pause().await;
        let begins = async { drop(building.wait_for(|building| *building).await) };
        tokio::select! {
            () = rest(WRITE_PAUSE_MS) => {}
            () = begins => {}
        }
    }
}

/// Sends a write. It may be refused, but only because of a constraint.
async fn send(recorder: &RecordingClient, log: &Log, sql: &str) {
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    let told = recorder.sql("write", sql, sql, &options).await;
    match &told.answer {
        Ok(_) => log.writes.add(()),
        Err(error) => {
            let said = error.received().filter(|said| said.status == 400);
            if said.is_some_and(|said| !is_violation(&said.code)) {
                log.violations.add(format!("writes: {sql}: {error}"));
            }
        }
    }
}

fn is_violation(code: &str) -> bool {
    ["UNIQUE_VIOLATION", "FOREIGN_KEY_VIOLATION"].contains(&code)
}

/// Returns two random writes to send at the same time. Many pairs conflict with each other or
/// violate a constraint.
fn writes() -> [String; 2] {
    let mut random = rand::rng();
    let column = REFERENCES[random.random_range(0..REFERENCES.len())];
    let mut below = |end: i64| random.random_range(0..end);
    let (parent, other, code) = (below(PARENT_IDS), below(PARENT_IDS), below(PARENT_CODES));
    let (child, item, next) = (below(CHILD_IDS), below(ITEM_IDS), below(ITEM_IDS));
    let (tag, size, number) = (below(20), below(40), below(100_000));
    match below(10) {
        0..2 => [parent, other].map(|id| format!("INSERT INTO {PARENTS} VALUES ({id}, {code})")),
        2..5 => [
            format!("DELETE FROM {PARENTS} WHERE id = {parent}"),
            format!("INSERT INTO {CHILDREN} (id, {column}) VALUES ({child}, {parent})"),
        ],
        5 => [
            format!("UPDATE {PARENTS} SET id = {other}, code = {code} WHERE id = {parent}"),
            format!("UPDATE {CHILDREN} SET {column} = {parent} WHERE id = {child}"),
        ],
        6 => [
            format!("DELETE FROM {CHILDREN} WHERE id = {child}"),
            format!("UPDATE {ITEMS} SET parent = {parent} WHERE id = {item}"),
        ],
        7 => [
            format!("UPDATE {ITEMS} SET tag = {tag}, size = {size} WHERE id = {item}"),
            // This changes the primary key, so the row is stored under another key.
            format!("UPDATE {ITEMS} SET id = {next} WHERE id = {item}"),
        ],
        _ => [
            format!("INSERT INTO {ITEMS} VALUES ({item}, NULL, {tag}, {size}, {number}, {number})"),
            format!("DELETE FROM {ITEMS} WHERE id = {next}"),
        ],
    }
}

// ---- Reader ----------------------------------------------------------------------------------

async fn read(recorder: RecordingClient, log: Log, stopped: watch::Receiver<bool>) {
    while !*stopped.borrow() {
        let (at, part) = {
            let mut random = rand::rng();
            let at = random.random_range(0..=DEFINITIONS.len());
            (at, random.random_range(0..PARTS))
        };
        let sql = match DEFINITIONS.get(at) {
            Some(definition) => definition.lookup_sql(part, PARTS),
            None => rules::family_sql(false),
        };
        // A node may return an outdated state here, because every state must satisfy the
        // constraints.
        check(&recorder, &log, sql, RequestOptions::local_from(0)).await;
        rest(READ_PAUSE_MS).await;
    }
}

/// Runs a query of `rules` on a random node, and checks its rows. One query reads one snapshot, so
/// the rows must agree with each other.
async fn check(recorder: &RecordingClient, log: &Log, sql: String, options: RequestOptions) {
    let options = options.timeout(REQUEST_MAX);
    let told = recorder.sql("read", &sql, sql.as_str(), &options).await;
    let Ok(answer) = told.answer else {
        return;
    };
    let result = answer.results.first();
    let rows = json!(result.and_then(|result| result.rows.as_ref()));
    log.reads.add(());
    for violation in Found::of(&rows).violations() {
        log.violations.add(format!("{violation}, in {sql}"));
    }
}

// ---- Builder ---------------------------------------------------------------------------------

/// The client that drops and creates indexes and constraints.
struct Builder {
    recorder: RecordingClient,
    log: Log,
    /// Tells the writers when an index or a constraint is created.
    building: watch::Sender<bool>,
    /// Says for each of the [`DEFINITIONS`] whether it exists.
    exists: Vec<bool>,
}

impl Builder {
    async fn run(mut self, stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            let at = rand::rng().random_range(0..DEFINITIONS.len());
            if self.exists[at] {
                self.remove(at).await;
            }
            self.create(at).await;
            rest(BUILD_PAUSE_MS).await;
        }
        // Create what is missing, so that the final checks cover all indexes and constraints.
        for (at, definition) in DEFINITIONS.iter().enumerate() {
            if !self.exists[at] {
                self.create(at).await;
            }
            if !self.exists[at] {
                let create = definition.create;
                let wrong = format!("definitions: {create} fails, although nobody writes");
                self.log.violations.add(wrong);
            }
        }
    }

    /// Checks the rows, and then drops an index or a constraint. The check must use a linearizable
    /// read, because an older state may be from before the constraint was created.
    async fn remove(&mut self, at: usize) {
        if let Some(sql) = DEFINITIONS[at].rows_sql() {
            check(&self.recorder, &self.log, sql, RequestOptions::read()).await;
        }
        self.exists[at] = !self.change(DEFINITIONS[at].drop).await;
    }

    /// Creates an index or a constraint. If rows violate it, changes them and tries again.
    async fn create(&mut self, at: usize) {
        let definition = &DEFINITIONS[at];
        self.building.send_replace(true);
        for _ in 0..ATTEMPTS {
            self.exists[at] = self.change(definition.create).await;
            let repair = definition.repair_sql().filter(|_| !self.exists[at]);
            let Some(repair) = repair else {
                break;
            };
            self.change(&repair).await;
        }
        self.building.send_replace(false);
        self.log.builds.add(());
    }

    /// Repeats a statement with the same idempotency key until it succeeds or is refused. Returns
    /// true if it has succeeded. The loop ends, because all faults are repaired before the clients
    /// stop.
    async fn change(&self, sql: &str) -> bool {
        let key = format!("constraints-{}", rand::random::<u64>());
        let options = RequestOptions::idempotent(key).timeout(REQUEST_MAX);
        loop {
            let told = self.recorder.sql("define", sql, sql, &options).await;
            let Err(error) = &told.answer else {
                return true;
            };
            if let Some(said) = error.received().filter(|said| !said.retryable) {
                if !is_violation(&said.code) {
                    let wrong = format!("definitions: {sql}: {error}");
                    self.log.violations.add(wrong);
                }
                return false;
            }
            pause().await;
        }
    }
}
