//! Statements that change or check all rows of a large table. Background jobs execute them in
//! steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::api::SqlRequest;
use client::{Client, RequestOptions};
use cluster_tests::digests::assert_same_state;
use cluster_tests::{Cluster, User, wait};
use rand::RngExt;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// Number of rows in a large table. One log entry can change only a small part of them.
const ROWS: u64 = 120_000;
/// Number of rows for which a job still needs several steps.
const SOME_ROWS: u64 = 25_000;
/// Maximum number of rows that one statement inserts.
const ROWS_AT_ONCE: u64 = 20_000;
const TAGS: u64 = 1_000;
const WRITERS: u64 = 4;
/// Time limit for a job, which is long enough for a slow machine.
const JOB_MAX: Duration = Duration::from_secs(240);

/// Creates the table `name (id, tag, note)` with this number of rows.
async fn fill(root: &User, name: &str, rows: u64) {
    root.ok(&format!(
        "CREATE TABLE {name} (id INT PRIMARY KEY, tag INT, note TEXT)"
    ))
    .await;
    root.ok(&format!("INSERT INTO {name} VALUES (0, 0, 'n0')"))
        .await;
    let mut there = 1;
    while there < rows {
        let more = there.min(ROWS_AT_ONCE).min(rows - there);
        root.ok(&format!(
            "INSERT INTO {name} SELECT id + {there}, (id + {there}) % {TAGS}, \
             'n' || (id + {there}) FROM {name} WHERE id < {more}"
        ))
        .await;
        there += more;
    }
}

/// Writers that insert, change and delete rows until they are stopped.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<u64>,
}

impl Writers {
    fn start(client: &Client, name: &'static str) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            let (client, stop) = (client.clone(), Arc::clone(&stop));
            tasks.spawn(async move {
                let mut count = 0;
                while !stop.load(Ordering::Relaxed) {
                    let sql = change(name, writer, count);
                    let once = RequestOptions::idempotent(format!("{name} {writer} {count}"));
                    let once = once.timeout(Duration::from_secs(60));
                    client.execute(&SqlRequest::new(sql), &once).await.unwrap();
                    count += 1;
                }
                count
            });
        }
        Writers { stop, tasks }
    }

    /// Stops the writers. Returns the number of writes.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.iter().sum()
    }
}

fn change(name: &str, writer: u64, count: u64) -> String {
    let mut random = rand::rng();
    let (id, tag) = (random.random_range(0..ROWS), random.random_range(0..TAGS));
    match count % 4 {
        0 => {
            let id = ROWS + count * WRITERS + writer;
            format!("INSERT INTO {name} VALUES ({id}, {tag}, 'new')")
        }
        1 => format!("DELETE FROM {name} WHERE id = {id}"),
        2 => format!("UPDATE {name} SET note = 'changed' WHERE id = {id}"),
        _ => format!("UPDATE {name} SET tag = {tag} WHERE id = {id}"),
    }
}

#[tokio::test]
async fn an_index_is_built_while_rows_are_written_and_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    fill(&root, "shop.items", ROWS).await;
    let leader = cluster.leader().await;
    let client = cluster.client();
    let writers = Writers::start(&client, "shop.items");

    let follower = client.pinned_to((leader + 1) % 3);
    let create = tokio::spawn(async move {
        let sql = SqlRequest::new("CREATE INDEX by_tag ON shop.items (tag)");
        let once = RequestOptions::idempotent("by_tag").timeout(JOB_MAX);
        follower.execute(&sql, &once).await
    });
    let done = rows_done(&root, ROWS / 4).await;
    cluster.nodes_mut()[leader].kill9();
    println!("the leader was killed after {done} rows");
    assert!(
        done < ROWS * 3 / 4,
        "the job was almost complete when the leader was killed: {done} rows"
    );
    create
        .await
        .unwrap()
        .expect("the next leader continues the job");
    println!("{} writes meanwhile", writers.finish().await);
    cluster.restart(&[leader]).await;
    cluster.wait_for_voters(3).await;

    let jobs = root.rows("SELECT status FROM system.jobs").await;
    assert_eq!(jobs, [json!({"status": "done"})]);
    assert_index_holds_what_a_scan_finds(&root).await;
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn an_index_of_expressions_and_some_rows_is_built_while_rows_are_written() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    fill(&root, "shop.part", SOME_ROWS).await;
    let client = cluster.client();
    let writers = Writers::start(&client, "shop.part");
    let create = "CREATE INDEX newest ON shop.part (upper(note), id DESC) WHERE tag < 500";
    let once = RequestOptions::idempotent("newest").timeout(JOB_MAX);
    let created = client.execute(&SqlRequest::new(create), &once).await;
    created.unwrap();
    writers.finish().await;

    let query = |note: &str, tag: &str| {
        format!(
            "SELECT id, tag FROM shop.part WHERE {note} = 'CHANGED' AND {tag} < 500 \
             ORDER BY id DESC LIMIT 500"
        )
    };
    let by_index = query("upper(note)", "tag");
    let explained = root.ok(&format!("EXPLAIN {by_index}")).await.to_string();
    assert!(explained.contains("index=newest"), "{explained}");
    let by_scan = query("concat(upper(note), '')", "tag + 0");
    assert_eq!(root.rows(&by_index).await, root.rows(&by_scan).await);
    assert_same_state(&cluster).await;
}

/// Waits until the only job has processed at least this number of rows. Returns the number.
async fn rows_done(root: &User, least: u64) -> u64 {
    wait::until("the job has processed enough rows", JOB_MAX, async || {
        let jobs = root.rows("SELECT rows_done FROM system.jobs").await;
        let done = jobs.first()?["rows_done"].as_str()?.parse().ok()?;
        (done >= least).then_some(done)
    })
    .await
}

async fn assert_index_holds_what_a_scan_finds(root: &User) {
    let mut by_scan: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for row in root
        .rows("SELECT id, tag FROM shop.items ORDER BY id")
        .await
    {
        by_scan
            .entry(row["tag"].to_string())
            .or_default()
            .push(json!({"id": row["id"]}));
    }
    assert_eq!(by_scan.len() as u64, TAGS);
    let explained = root
        .ok("EXPLAIN SELECT id FROM shop.items WHERE tag = 5")
        .await;
    assert!(
        explained.to_string().contains("index="),
        "the query does not use the index: {explained}"
    );
    // Check only some of the tags. Each of them has rows in all parts of the table.
    for (tag, ids) in by_scan.into_iter().step_by(5) {
        let sql = format!("SELECT id FROM shop.items WHERE tag = {tag} ORDER BY id");
        assert_eq!(root.rows(&sql).await, ids, "tag {tag}");
    }
}

#[tokio::test]
async fn a_statement_returns_the_error_of_its_job() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE large").await;
    fill(&root, "large.t", SOME_ROWS).await;
    let last = SOME_ROWS - 1;

    // Give the last row the same value as another row, so that the job fails at its end.
    root.ok(&format!("UPDATE large.t SET note = 'n7' WHERE id = {last}"))
        .await;
    let unique = "CREATE UNIQUE INDEX by_note ON large.t (note)";
    root.refused(unique, 400, "UNIQUE_VIOLATION").await;
    root.ok(&format!(
        "INSERT INTO large.t VALUES ({SOME_ROWS}, NULL, 'n7')"
    ))
    .await;
    root.ok(&format!(
        "UPDATE large.t SET note = 'm' || id WHERE id >= {last}"
    ))
    .await;
    root.ok(unique).await;
    let again = format!("INSERT INTO large.t VALUES (-1, 1, 'm{last}')");
    root.refused(&again, 400, "UNIQUE_VIOLATION").await;

    // The last row contains NULL, so SET NOT NULL must fail.
    let set = "ALTER TABLE large.t ALTER COLUMN tag SET NOT NULL";
    root.refused(set, 400, "NOT_NULL_VIOLATION").await;
    root.ok("UPDATE large.t SET tag = 0 WHERE tag IS NULL")
        .await;
    root.ok(set).await;
    let null = "INSERT INTO large.t VALUES (-1, NULL, 'x')";
    root.refused(null, 400, "NOT_NULL_VIOLATION").await;

    // The client's deadline is too short, because other writes delay the job. The job continues,
    // and a later request can wait for it.
    fill(&root, "large.busy", 2 * SOME_ROWS).await;
    let writers = Writers::start(&cluster.client(), "large.busy");
    let index = "INDEX IF NOT EXISTS by_tag ON large.busy (tag)";
    let url = cluster.urls()[0].clone();
    let soon = [("Duet-Timeout-Ms", "300")];
    let late = ("Duet-Timeout-Ms", "120000");
    let reply = root.sql_on(&url, &format!("CREATE {index}"), &soon).await;
    println!("after 300 ms: {}", reply.body);
    reply.refused(504, "DEADLINE_EXCEEDED");
    assert_eq!(reply.body["error"]["maybe_applied"], true, "{reply:?}");
    let reply = root.sql_on(&url, &format!("CREATE {index}"), &[late]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let running = root
        .rows("SELECT job_id FROM system.jobs WHERE status = 'running'")
        .await;
    assert_eq!(running, Vec::<Value>::new());

    // A repeated request waits for the job of the first one, and does not add a second constraint.
    let jobs = async || root.rows("SELECT job_id FROM system.jobs").await.len();
    for (key, add) in [
        ("statement", "ALTER TABLE large.busy ADD UNIQUE (id, tag)"),
        (
            "block",
            "DO $$ BEGIN ALTER TABLE large.busy ADD UNIQUE (tag, id); END $$",
        ),
    ] {
        let (before, key) = (jobs().await, ("Idempotency-Key", key));
        let reply = root.sql_on(&url, add, &[key, soon[0]]).await;
        reply.refused(504, "DEADLINE_EXCEEDED");
        let reply = root.sql_on(&url, add, &[key, late]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(jobs().await, before + 1);
    }
    writers.finish().await;
}

/// Number of rows that one UPDATE changes. It is too large for one log entry.
const UPDATED_ROWS: u64 = 60_000;

#[tokio::test]
async fn readers_see_all_of_an_update_or_nothing_when_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    fill(&root, "shop.items", UPDATED_ROWS).await;
    root.ok("CREATE INDEX by_tag ON shop.items (tag)").await;
    let leader = cluster.leader().await;
    let client = cluster.client();
    let follower = client.pinned_to((leader + 1) % 3);
    let readers = Readers::start(&follower);

    let update = tokio::spawn({
        let follower = follower.clone();
        async move {
            let sql = SqlRequest::new("UPDATE shop.items SET tag = tag + 1000000");
            let once = RequestOptions::idempotent("update").timeout(JOB_MAX);
            follower.execute(&sql, &once).await
        }
    });
    let status = "SELECT rows_done FROM system.jobs WHERE status = 'running'";
    wait::until(
        "the update has processed enough rows",
        JOB_MAX,
        async || {
            let jobs = root.rows(status).await;
            let done: u64 = jobs.first()?["rows_done"].as_str()?.parse().ok()?;
            (done >= UPDATED_ROWS / 4).then_some(())
        },
    )
    .await;
    cluster.nodes_mut()[leader].kill9();
    // This write waits for the update, which must not change the new row.
    let sql = SqlRequest::new("INSERT INTO shop.items VALUES (-1, -1, 'late')");
    let once = RequestOptions::idempotent("late").timeout(JOB_MAX);
    follower.execute(&sql, &once).await.unwrap();
    let updated = update
        .await
        .unwrap()
        .expect("the next leader continues the job");
    assert_eq!(updated.body.results[0].row_count, UPDATED_ROWS);
    println!("{} reads meanwhile", readers.finish().await);

    cluster.restart(&[leader]).await;
    cluster.wait_for_voters(3).await;
    let count = "SELECT COUNT(*) AS n FROM shop.items WHERE tag >= 1000000";
    assert_eq!(
        root.rows(count).await,
        [json!({"n": UPDATED_ROWS.to_string()})]
    );
    assert_eq!(
        root.rows("SELECT id FROM shop.items WHERE tag = -1").await,
        [json!({"id": -1})]
    );
    let deleted = root.ok("DELETE FROM shop.items").await;
    assert_eq!(deleted["row_count"], UPDATED_ROWS + 1);
    assert_same_state(&cluster).await;
}

/// Readers that check that either no row or all rows are updated, until they are stopped.
struct Readers {
    stop: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<u64>,
}

impl Readers {
    fn start(client: &Client) -> Readers {
        let (client, stop) = (client.clone(), Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let task = tokio::spawn(async move {
            let mut count = 0;
            while !stopped.load(Ordering::Relaxed) {
                let sql = "SELECT COUNT(*) AS n FROM shop.items WHERE tag >= 1000000";
                let options = RequestOptions::read().timeout(Duration::from_secs(60));
                let answer = client
                    .execute(&SqlRequest::new(sql), &options)
                    .await
                    .unwrap();
                let seen = serde_json::to_string(&answer.body.results[0].rows).unwrap();
                let whole = ["0", "60000"].map(|n| format!("\"{n}\""));
                assert!(
                    whole.iter().any(|n| seen.contains(n)),
                    "a reader saw only part of the update: {seen}"
                );
                count += 1;
            }
            count
        });
        Readers { stop, task }
    }

    /// Stops the readers. Returns the number of reads.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}
