//! Checks which anomalies each isolation level allows and prevents, over HTTP and over PostgreSQL's
//! protocol. The two transactions of each check run on different nodes.

use std::time::Duration;

use cluster_tests::{Cluster, wait};
use serde_json::json;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::postgres::clients::root;
use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

/// Time limit for another leader to return the outcome of a COMMIT.
const OUTCOME_MAX: Duration = Duration::from_secs(60);

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// An open transaction.
enum Session<'a> {
    Http(Open<'a>),
    Postgres(Client),
}

impl Session<'_> {
    /// Runs a statement. Returns the first cell of its result, or an empty text if it has none.
    /// Returns `None` if the transaction conflicts with another one.
    async fn run(&self, sql: &str) -> Option<String> {
        match self {
            Session::Http(open) => {
                let reply = open.sql(sql).await;
                if reply.code() == "WRITE_CONFLICT" {
                    assert_eq!(reply.body["error"]["maybe_applied"], false);
                    return None;
                }
                let cell = &reply.results()[0]["rows"][0][0];
                Some(cell.to_string().trim_matches('"').to_owned())
            }
            Session::Postgres(client) => {
                let messages = match client.simple_query(sql).await {
                    Err(error) if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) => {
                        return None;
                    }
                    messages => messages.unwrap_or_else(|error| panic!("{sql}: {error:?}")),
                };
                let cell = messages.iter().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0),
                    _ => None,
                });
                Some(cell.unwrap_or_default().to_owned())
            }
        }
    }

    /// Runs a statement that must violate a foreign key, and ends the transaction.
    async fn violates(&self, sql: &str) {
        match self {
            Session::Http(open) => {
                open.sql(sql).await.refused(400, "FOREIGN_KEY_VIOLATION");
                open.sql("ROLLBACK").await;
            }
            Session::Postgres(client) => {
                let error = client.batch_execute(sql).await.unwrap_err();
                assert_eq!(error.code(), Some(&SqlState::FOREIGN_KEY_VIOLATION));
                client.batch_execute("ROLLBACK").await.unwrap();
            }
        }
    }

    async fn ok(&self, sql: &str) {
        assert!(self.run(sql).await.is_some(), "{sql} has a conflict");
    }

    async fn is(&self, sql: &str, expected: &str) {
        assert_eq!(self.run(sql).await.as_deref(), Some(expected), "{sql}");
    }
}

/// Begins two transactions on a table with the rows (1, 10) and (2, 20).
async fn begin<'a>(own: &'a Own, level: &str, is_http: bool) -> [Session<'a>; 2] {
    own.given(&[
        "DELETE FROM {ns}.t",
        "INSERT INTO {ns}.t VALUES (1, 10), (2, 20)",
    ])
    .await;
    [
        begin_on(own, 0, level, is_http).await,
        begin_on(own, 1, level, is_http).await,
    ]
}

/// Begins a transaction. A PostgreSQL client connects to this node.
async fn begin_on<'a>(own: &'a Own, node: usize, level: &str, is_http: bool) -> Session<'a> {
    let session = match is_http {
        true => Session::Http(Open::begin(&own.root).await),
        false => Session::Postgres(root(&own.cluster, node).await),
    };
    session.ok(&format!("BEGIN ISOLATION LEVEL {level}")).await;
    session
}

async fn check_anomalies(own: &Own, level: &str, is_http: bool) {
    let case = format!("{level}, http: {is_http}");
    let is_serializable = level == "SERIALIZABLE";
    let sees_commits = level == "READ COMMITTED";
    let first = own.sql("SELECT v FROM {ns}.t WHERE id = 1");
    let second = own.sql("SELECT v FROM {ns}.t WHERE id = 2");
    let set = |id: i32, v: i32| own.sql(&format!("UPDATE {{ns}}.t SET v = {v} WHERE id = {id}"));

    // Dirty read and read skew.
    let [one, two] = begin(own, level, is_http).await;
    two.is(&first, "10").await;
    assert!(one.run(&set(1, 11)).await.is_some());
    assert!(one.run(&set(2, 21)).await.is_some());
    two.is(&first, "10").await;
    assert!(one.run("COMMIT").await.is_some(), "{case}");
    two.is(&second, if sees_commits { "21" } else { "20" })
        .await;
    assert!(
        two.run("COMMIT").await.is_some(),
        "{case}: a transaction that only reads must commit"
    );

    // Lost update.
    let [one, two] = begin(own, level, is_http).await;
    two.is(&first, "10").await;
    assert!(one.run(&set(1, 11)).await.is_some());
    assert!(one.run("COMMIT").await.is_some(), "{case}");
    assert!(two.run(&set(1, 12)).await.is_some());
    let commits = two.run("COMMIT").await.is_some();
    assert_eq!(commits, sees_commits, "{case}: lost update");

    // Write skew.
    let [one, two] = begin(own, level, is_http).await;
    let sum = own.sql("SELECT sum(v) FROM {ns}.t");
    for (session, id) in [(&one, 1), (&two, 2)] {
        session.is(&sum, "30").await;
        assert!(session.run(&set(id, 0)).await.is_some());
    }
    assert!(one.run("COMMIT").await.is_some(), "{case}");
    let conflicts = two.run("COMMIT").await.is_none();
    assert_eq!(conflicts, is_serializable, "{case}: write skew");

    // Phantoms.
    let [one, two] = begin(own, level, is_http).await;
    let count = own.sql("SELECT count(*) FROM {ns}.t WHERE v > 100");
    for (session, id) in [(&one, 3), (&two, 4)] {
        session.is(&count, "0").await;
        let insert = own.sql(&format!("INSERT INTO {{ns}}.t VALUES ({id}, 200)"));
        assert!(session.run(&insert).await.is_some());
    }
    assert!(one.run("COMMIT").await.is_some(), "{case}");
    two.is(&count, if sees_commits { "2" } else { "1" }).await;
    let conflicts = two.run("COMMIT").await.is_none();
    assert_eq!(conflicts, is_serializable, "{case}: phantom");
}

#[tokio::test]
async fn each_level_prevents_its_anomalies_over_http() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v INT)"])
        .await;
    for level in LEVELS {
        check_anomalies(&own, level, true).await;
    }
}

#[tokio::test]
async fn each_level_prevents_its_anomalies_for_postgres_clients() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v INT)"])
        .await;
    for level in LEVELS {
        check_anomalies(&own, level, false).await;
    }
}

#[tokio::test]
async fn the_first_query_takes_the_snapshot() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.t AS SELECT 0 AS v",
        "CREATE TABLE {ns}.other (id INT)",
    ])
    .await;
    let (query, add) = (
        own.sql("SELECT v FROM {ns}.t"),
        "UPDATE {ns}.t SET v = v + 1",
    );
    let mut value = 0;
    for (level, is_http, before) in [
        ("REPEATABLE READ", true, "USE {ns}"),
        ("SERIALIZABLE", true, "SET CONSTRAINTS ALL DEFERRED"),
        ("REPEATABLE READ", false, "SET LOCAL lock_timeout = 100"),
        ("SERIALIZABLE", false, "LOCK TABLE {ns}.other"),
    ] {
        let session = begin_on(&own, 2, level, is_http).await;
        session.ok(&own.sql(before)).await;
        session.ok("SAVEPOINT s").await;
        own.given(&[add]).await;
        session.is(&query, &(value + 1).to_string()).await;
        own.given(&[add]).await;
        session.ok("ROLLBACK TO s").await;
        session.is(&query, &(value + 1).to_string()).await;
        session.ok("COMMIT").await;
        value += 2;
    }
}

async fn with_deferred_key() -> Own {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.parent (id INT PRIMARY KEY)",
        "CREATE TABLE {ns}.child (id INT REFERENCES {ns}.parent DEFERRABLE INITIALLY DEFERRED)",
    ])
    .await;
    own
}

#[tokio::test]
async fn read_committed_refuses_a_child_whose_parent_came_and_went() {
    let own = with_deferred_key().await;
    for (is_http, between) in [(true, "SELECT 1"), (false, "SET CONSTRAINTS ALL IMMEDIATE")] {
        let session = begin_on(&own, 0, "READ COMMITTED", is_http).await;
        session
            .ok(&own.sql("INSERT INTO {ns}.child VALUES (1)"))
            .await;
        own.given(&["INSERT INTO {ns}.parent VALUES (1)"]).await;
        session.ok(between).await;
        own.given(&["DELETE FROM {ns}.parent"]).await;
        session.violates("COMMIT").await;
    }
    let children = own.sql("SELECT id FROM {ns}.child");
    assert_eq!(own.root.cells(&children).await, json!([]));
}

#[tokio::test]
async fn read_committed_checks_deferred_keys_in_the_latest_state() {
    let own = with_deferred_key().await;
    let begin = async || begin_on(&own, 1, "READ COMMITTED", false).await;
    // The parent is committed after its child was inserted.
    let session = begin().await;
    session
        .ok(&own.sql("INSERT INTO {ns}.child VALUES (1)"))
        .await;
    own.given(&["INSERT INTO {ns}.parent VALUES (1)"]).await;
    session.ok("COMMIT").await;

    // It is committed after the last statement that has read the state.
    let session = begin().await;
    session.ok("SET CONSTRAINTS ALL IMMEDIATE").await;
    own.given(&["INSERT INTO {ns}.parent VALUES (2)"]).await;
    session
        .ok(&own.sql("INSERT INTO {ns}.child VALUES (2)"))
        .await;
    session.ok("COMMIT").await;

    // Another client removes the children of a deleted parent.
    let session = begin().await;
    session
        .ok(&own.sql("DELETE FROM {ns}.parent WHERE id = 1"))
        .await;
    own.given(&["DELETE FROM {ns}.child WHERE id = 1"]).await;
    session.ok("COMMIT").await;

    // Another client adds a child after the transaction has removed all that it sees.
    let session = begin().await;
    session.ok(&own.sql("DELETE FROM {ns}.parent")).await;
    session.ok(&own.sql("DELETE FROM {ns}.child")).await;
    own.given(&["INSERT INTO {ns}.child VALUES (2)"]).await;
    assert_eq!(session.run("COMMIT").await, None);
}

#[tokio::test]
async fn the_level_can_be_set_until_the_first_query() {
    let own = Own::new().await;
    let client = root(&own.cluster, 2).await;
    let texts = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE";
    client.batch_execute("BEGIN").await.unwrap();
    client.batch_execute(texts).await.unwrap();
    let level = client.simple_query("SHOW transaction_isolation").await;
    let is_serializable = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.get(0) == Some("serializable"),
        _ => false,
    };
    assert!(level.unwrap().iter().any(is_serializable));
    client.batch_execute("COMMIT").await.unwrap();

    client.batch_execute("BEGIN").await.unwrap();
    client.batch_execute("SELECT 1").await.unwrap();
    assert!(client.batch_execute(texts).await.is_err());
    let ignored = client.batch_execute("SELECT 1").await.unwrap_err();
    assert_eq!(ignored.code(), Some(&SqlState::IN_FAILED_SQL_TRANSACTION));
    client.batch_execute("ROLLBACK").await.unwrap();
}

#[tokio::test]
async fn concurrent_batches_are_serializable() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v INT)"])
        .await;
    // Each batch inserts the number of rows that it sees. If the batches are serializable, no two
    // of them see the same number.
    let batch = |id: i32| {
        own.sql(&format!(
            "BEGIN ISOLATION LEVEL SERIALIZABLE;
             INSERT INTO {{ns}}.t SELECT {id}, count(*) FROM {{ns}}.t; COMMIT"
        ))
    };
    let batches = (0..8).map(|id| {
        let (root, batch) = (&own.root, batch(id));
        async move { root.sql(&batch).await }
    });
    let replies = futures::future::join_all(batches).await;
    let committed = replies.iter().filter(|reply| reply.status == 200).count();
    assert!(committed > 0, "{replies:?}");
    for reply in replies.iter().filter(|reply| reply.status != 200) {
        reply.refused(409, "WRITE_CONFLICT");
    }
    let distinct = own.sql("SELECT count(DISTINCT v), count(*) FROM {ns}.t");
    let count = committed.to_string();
    assert_eq!(own.root.cells(&distinct).await, json!([[count, count]]));
}

#[tokio::test]
async fn a_session_on_a_follower_survives_a_killed_leader_but_its_transaction_does_not() {
    let mut cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    admin
        .ok("CREATE NAMESPACE n; CREATE TABLE n.t (id INT PRIMARY KEY)")
        .await;
    let leader = cluster.leader().await;
    let client = root(&cluster, (leader + 1) % 3).await;
    let insert = "INSERT INTO n.t SELECT count(*) FROM n.t";
    for text in ["BEGIN ISOLATION LEVEL SERIALIZABLE", insert] {
        client.batch_execute(text).await.unwrap();
    }
    cluster.nodes_mut()[leader].kill9();
    cluster.leader().await;
    let ended = client.batch_execute("COMMIT").await.unwrap_err();
    assert_eq!(ended.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));
    for text in ["BEGIN ISOLATION LEVEL SERIALIZABLE", insert, "COMMIT"] {
        client.batch_execute(text).await.unwrap();
    }
    let count = client.query_one("SELECT count(*) FROM n.t", &[]).await;
    assert_eq!(count.unwrap().get::<_, i64>(0), 1);
}

#[tokio::test]
async fn a_client_can_ask_for_the_outcome_of_an_unanswered_commit() {
    let mut cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    admin
        .ok("CREATE NAMESPACE n; CREATE TABLE n.t (id INT PRIMARY KEY)")
        .await;
    let open = Open::begin(&admin).await;
    assert_eq!(open.sql("INSERT INTO n.t VALUES (1)").await.status, 200);
    let leader = cluster.leader().await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for node in followers {
        cluster.nodes()[node].pause();
    }
    // Without a quorum, the leader cannot commit, so the response to this COMMIT does not say what
    // happened.
    let headers = [
        ("Duet-Transaction", open.id.as_str()),
        ("Duet-Timeout-Ms", "1000"),
    ];
    let (url, body) = (cluster.nodes()[leader].url(), json!({"sql": "COMMIT"}));
    let unanswered = admin.post_with(&url, "/v1/api/sql", &body, &headers).await;
    assert_ne!(unanswered.status, 200, "{unanswered:?}");
    let maybe_applied = unanswered.body["error"]["maybe_applied"] == true;
    for node in followers {
        cluster.nodes()[node].resume();
    }
    let is_committed = wait::until("the outcome is known", OUTCOME_MAX, async || {
        let reply = open.sql("COMMIT").await;
        match (reply.status, reply.code()) {
            (200, _) => Some(true),
            (409, "WRITE_CONFLICT") => Some(false),
            _ => None,
        }
    })
    .await;
    let count = admin.cells("SELECT count(*) FROM n.t").await;
    let expected = if is_committed { "1" } else { "0" };
    assert_eq!(count, json!([[expected]]));
    // If the first COMMIT did not reach the leader, a repeated one may have committed the
    // transaction.
    assert!(maybe_applied || unanswered.body["error"]["retryable"] == true);
}

#[tokio::test]
async fn a_leader_without_a_quorum_does_not_deny_a_commit() {
    let mut cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    let leader = cluster.leader().await;
    for node in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.nodes()[node].pause();
    }
    // As far as this node knows, the others may have a new leader that has committed it.
    let id = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
    let headers = [("Duet-Transaction", id), ("Duet-Timeout-Ms", "500")];
    let reply = admin
        .sql_on(&cluster.nodes()[leader].url(), "COMMIT", &headers)
        .await;
    assert_ne!(reply.code(), "WRITE_CONFLICT");
    assert_eq!(reply.body["error"]["maybe_applied"], true, "{reply:?}");
}

#[tokio::test]
async fn writers_of_one_row_take_turns() {
    const CLIENTS: u64 = 16;
    const UPDATES: u64 = CLIENTS * 20;
    let cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    let table = "CREATE NAMESPACE n; CREATE TABLE n.t (id INT PRIMARY KEY, v INT); \
                 INSERT INTO n.t VALUES (1, 0)";
    admin.ok(table).await;
    let before = admin.sql("SELECT 1").await.index();
    let client = async || {
        for _ in 0..UPDATES / CLIENTS {
            admin.ok("UPDATE n.t SET v = v + 1 WHERE id = 1").await;
        }
    };
    futures::future::join_all((0..CLIENTS).map(|_| client())).await;
    assert_eq!(admin.cells("SELECT v FROM n.t").await, json!([[UPDATES]]));
    // Writers that wait for each other's commits need a log entry for each update.
    let entries = admin.sql("SELECT 1").await.index() - before;
    assert!(entries < UPDATES, "{entries} log entries");
}
