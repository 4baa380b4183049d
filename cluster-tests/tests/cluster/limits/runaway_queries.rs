//! One user runs very expensive queries. The node and other users must not be affected.

use std::time::{Duration, Instant};

use cluster_tests::lab::process::peak_memory_bytes;
use cluster_tests::node::Node;
use cluster_tests::{Cluster, Times, User, wait};
use tokio_postgres::types::Type;

use crate::postgres::clients::{connect, root};

/// Number of expensive queries of one user. There are more than a user can run at the same time.
const RUNAWAYS: usize = 32;
/// Largest number of queries that a user can run on a node at the same time. The others wait.
const RUNNING: usize = 8;
const ROWS: usize = 5_000;
/// A query that compares 125 billion combinations of rows and finds none. It needs little memory.
const RUNAWAY: &str = "SELECT count(*) FROM app.m a, \
                       (SELECT b.id * c.id AS x FROM app.m b, app.m c) AS bc \
                       WHERE a.id + bc.x = -77";
const DEADLINE: Duration = Duration::from_secs(10);
/// Duration of the load without runaway queries, for comparison.
const QUIET: Duration = Duration::from_secs(5);
/// Longest time for any other request meanwhile. It allows for a machine that is busy with other
/// nodes and tests. If the queries blocked the threads of a node, other requests would have to wait
/// for [`DEADLINE`].
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Longest time after its deadline in which a query must have a response and free its thread.
const LATE_MAX: Duration = Duration::from_secs(2);

/// Number of columns of a query. Each column has a value of 60 MB.
const LARGE_COLUMNS: usize = 200;
/// Largest growth of the node's memory for such a query. A user's statements can hold 512 MiB.
const GROWTH_MAX_BYTES: u64 = 1_000_000_000;

#[tokio::test]
async fn large_results_of_functions_do_not_fill_the_memory() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let mallory = root.create("mallory", "user").await;
    let column = |nth| format!("repeat(i::text, {}) AS c{nth}", 60_000_000 + nth);
    let columns: Vec<String> = (0..LARGE_COLUMNS).map(column).collect();
    let query = format!(
        "SELECT {} FROM generate_series(1, 1) g(i)",
        columns.join(", ")
    );
    let process = cluster.nodes()[0].pid();
    let before = peak_memory_bytes(process);
    mallory.refused(&query, 400, "SQL_EXECUTION_ERROR").await;
    let growth = peak_memory_bytes(process) - before;
    println!("the node's memory grew by {growth} bytes");
    assert!(before > 0 && growth < GROWTH_MAX_BYTES, "{growth} bytes");
    assert_eq!(mallory.rows("SELECT 1 AS n").await.len(), 1);
}

#[tokio::test]
async fn runaway_queries_do_not_affect_others() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE app").await;
    root.ok("CREATE USER TABLE app.m (id INT PRIMARY KEY)")
        .await;
    root.ok("CREATE USER TABLE app.t (id INT PRIMARY KEY, n INT)")
        .await;
    let (mallory, bob) = (
        root.create("mallory", "user").await,
        root.create("bob", "user").await,
    );
    let rows: Vec<String> = (0..ROWS).map(|id| format!("({id})")).collect();
    mallory
        .ok(&format!("INSERT INTO app.m VALUES {}", rows.join(",")))
        .await;
    bob.ok("INSERT INTO app.t VALUES (1, 0)").await;

    let leader = cluster.leader().await;
    let term = cluster.client().cluster_status().await.unwrap().term;
    let url = cluster.urls()[leader].clone();
    let mut written = 0;
    let quiet = load(&bob, &url, &mut written, QUIET).await;

    let queries: Vec<_> = (0..RUNAWAYS).map(|_| runaway(&mallory, &url)).collect();
    let queries: Vec<_> = queries.into_iter().map(tokio::spawn).collect();
    let leader_node = &cluster.nodes()[leader];
    wait::until("as many queries as possible run", LATE_MAX, async || {
        (long_statements(leader_node) == RUNNING).then_some(())
    })
    .await;
    // The load ends before the deadline of the queries, so the queries run during the whole load.
    let busy = load(&bob, &url, &mut written, DEADLINE - 2 * LATE_MAX).await;
    assert_eq!(
        long_statements(leader_node),
        RUNNING,
        "the queries must run until the end of the load"
    );
    for query in queries {
        let took = query.await.unwrap();
        assert!(
            took < DEADLINE + LATE_MAX,
            "the response came after {took:?} instead of at the deadline"
        );
    }
    wait::until("the threads are free again", LATE_MAX, async || {
        (long_statements(leader_node) == 0).then_some(())
    })
    .await;

    for (what, quiet, busy) in [
        ("lookups", &quiet.lookups, &busy.lookups),
        ("writes", &quiet.writes, &busy.writes),
        ("health", &quiet.health, &busy.health),
    ] {
        println!("{what}: {quiet}; with {RUNAWAYS} runaway queries: {busy}");
        assert!(busy.percentile(100) < ANSWER_MAX, "{what}: {busy}");
    }
    let now = cluster.client().cluster_status().await.unwrap().term;
    assert_eq!(now, term, "there must be no election");
}

/// Number of connections that send a long text at the same time.
const SENDERS: usize = 24;

#[tokio::test]
async fn long_texts_of_postgresql_clients_do_not_delay_others() {
    let cluster = Cluster::start(1).await;
    let password = "correct horse battery";
    let other = root(&cluster, 0).await;
    let create = format!("CREATE USER mallory WITH PASSWORD '{password}' ROLE user");
    other.batch_execute(&create).await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..SENDERS {
        clients.push(connect(&cluster, 0, "mallory", password).await);
    }
    // The node splits the whole text into tokens before it finds the syntax error.
    let text = format!("PREPARE /**/ SELECT $1{}", ",".repeat(1_000_000));
    let send = |client: tokio_postgres::Client| {
        let text = text.clone();
        tokio::spawn(async move { client.prepare_typed(&text, &[Type::JSONB]).await.map(drop) })
    };
    let senders: Vec<_> = clients.into_iter().map(send).collect();
    let mut longest = Duration::ZERO;
    while !senders.iter().all(tokio::task::JoinHandle::is_finished) {
        let started = Instant::now();
        other.batch_execute("SHOW search_path").await.unwrap();
        longest = longest.max(started.elapsed());
    }
    for sender in senders {
        let refused = sender.await.unwrap().unwrap_err();
        // The texts of one user wait for each other, so the last ones can time out.
        assert!(
            matches!(refused.code().unwrap().code(), "42601" | "57014"),
            "{refused:?}"
        );
    }
    println!("the longest statement took {longest:?}");
    assert!(longest < ANSWER_MAX, "{longest:?}");
}

/// A query like [`RUNAWAY`], but with more combinations and without a table.
const ENDLESS: &str = "SELECT count(*) FROM generate_series(1, 20000) a(i), \
                       (SELECT b.i * c.i AS x FROM generate_series(1, 20000) b(i), \
                       generate_series(1, 20000) c(i)) AS bc WHERE a.i + bc.x = -77";
/// Timeout of the requests in the test of disconnected clients, in milliseconds. It is much longer
/// than the test.
const TIMEOUT_MS: &str = "600000";
/// Longest time until a statement has started, and until it has ended, on a busy machine.
const SOON: Duration = Duration::from_secs(30);

#[tokio::test]
async fn a_statement_ends_when_its_client_disconnects() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE app").await;
    root.ok("CREATE TABLE app.t (n BIGINT PRIMARY KEY)").await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let url = cluster.urls().remove(follower);
    // A follower runs queries itself, and forwards writes to the leader.
    for (sql, node) in [
        (ENDLESS.to_owned(), follower),
        (format!("INSERT INTO app.t {ENDLESS}"), leader),
    ] {
        let node = &cluster.nodes()[node];
        let headers = [("Duet-Timeout-Ms", TIMEOUT_MS)];
        let running = wait::until("the statement runs", SOON, async || {
            (long_statements(node) == 1).then_some(())
        });
        tokio::select! {
            reply = root.sql_on(&url, &sql, &headers) => panic!("{sql} has ended: {reply:?}"),
            () = running => {}
        }
        // Dropping the request has closed its connection.
        wait::until("the statement has ended", SOON, async || {
            (long_statements(node) == 0).then_some(())
        })
        .await;
    }
}

/// Runs an expensive query on a node until its deadline. Returns the time until the response.
fn runaway(user: &User, url: &str) -> impl Future<Output = Duration> + Send + 'static {
    let (user, url) = (user.clone(), url.to_owned());
    async move {
        let timeout = DEADLINE.as_millis().to_string();
        let headers = [("Duet-Timeout-Ms", timeout.as_str())];
        let reply = user.sql_on(&url, RUNAWAY, &headers).await;
        reply.refused(504, "DEADLINE_EXCEEDED");
        reply.took
    }
}

/// Latencies of the responses.
struct Answers {
    lookups: Times,
    writes: Times,
    health: Times,
}

/// Sends lookups by primary key and writes to all nodes, and health checks to the node `watched`,
/// for some time. Returns how long the responses took.
async fn load(user: &User, watched: &str, written: &mut u64, during: Duration) -> Answers {
    let began = Instant::now();
    let (mut lookups, mut writes, mut health) = (Vec::new(), Vec::new(), Vec::new());
    while began.elapsed() < during {
        for url in user.api().urls() {
            *written += 1;
            let update = format!("UPDATE app.t SET n = {written} WHERE id = 1");
            let reply = user.sql_on(url, &update, &[]).await;
            assert_eq!(reply.status, 200, "{reply:?}");
            writes.push(reply.took);
            let reply = user
                .sql_on(url, "SELECT n FROM app.t WHERE id = 1", &[])
                .await;
            assert_eq!(reply.rows(), [serde_json::json!({ "n": *written })]);
            lookups.push(reply.took);
        }
        for path in ["/health", "/ready"] {
            let reply = user.api().get_from(watched, path, &[]).await;
            assert_eq!(reply.status, 200, "{path}: {reply:?}");
            health.push(reply.took);
        }
    }
    Answers {
        lookups: lookups.into_iter().collect(),
        writes: writes.into_iter().collect(),
        health: health.into_iter().collect(),
    }
}

/// Returns the number of a node's threads that evaluate long statements.
fn long_statements(node: &Node) -> usize {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
    let names = threads.filter_map(|thread| {
        // A thread may end meanwhile.
        std::fs::read_to_string(thread.ok()?.path().join("comm")).ok()
    });
    names.filter(|name| name.trim() == "statement").count()
}
