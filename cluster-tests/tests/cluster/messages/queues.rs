//! Consumer groups with options, as workers use them. Each request goes to another node.

mod abandoned;
mod commits;
mod dead_letters;
mod definitions;
mod large_jobs;
mod losses;
mod schedules;
mod shared_commits;
mod sources;
mod wake_ups;

use std::time::Duration;

use cluster_tests::{Cluster, ROOT_PASSWORD, Reply, User, wait};
use serde_json::{Value, json};
use tokio_postgres::NoTls;

use crate::postgres::clients::{config, root as connect_root};
use crate::transactions::open_transactions::Open;

/// Time limit for work that the leader does in the background.
const SOON: Duration = Duration::from_secs(30);

const CHAT: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.messages (id INT PRIMARY KEY, chat TEXT, author TEXT DEFAULT 'user',
        msg TEXT, attachment FILE);
    CREATE TOPIC app.work;
    CREATE TOPIC app.dead;
    ALTER TOPIC app.work ADD SOURCE app.messages ON INSERT WHERE author = 'user' KEY (chat)";

/// Starts a cluster with a chat, and runs more statements in it.
async fn chat(nodes: usize, statements: &str) -> (Cluster, User) {
    let cluster = Cluster::start(nodes).await;
    let root = cluster.root().await;
    root.ok(&format!("{CHAT}; {statements}")).await;
    (cluster, root)
}

/// Inserts messages of a user, each with its id and its chat.
async fn say(root: &User, user: &str, rows: &str) {
    let insert = format!("INSERT INTO app.messages (id, chat) VALUES {rows}");
    root.ok(&format!("EXECUTE AS USER '{user}' ({insert})"))
        .await;
}

/// Returns the fields of `base` and those of `more`.
fn with(mut base: Value, more: Value) -> Value {
    for (name, value) in more.as_object().unwrap() {
        base[name] = value.clone();
    }
    base
}

/// Consumes from `app.work` in the group `g`, without waiting.
async fn take(user: &User, more: Value) -> Reply {
    let base = json!({
        "topic_id": "app.work", "group_id": "g", "timeout_seconds": 0, "payload_format": "json",
    });
    user.consume(with(base, more)).await
}

async fn nack(user: &User, leased: &Reply, more: Value) -> Reply {
    let base = json!({"topic_id": "app.work", "group_id": "g", "lease_id": leased.lease()});
    user.post("/v1/api/topics/nack", &with(base, more)).await
}

/// Returns the ids of the rows in a response.
fn ids(reply: &Reply) -> Vec<i64> {
    let id = |message: &Value| message["payload"]["id"].as_i64().unwrap();
    reply.messages().iter().map(id).collect()
}

/// Returns the messages of a topic's first partition, once it has `count` of them.
async fn all_of(root: &User, topic: &str, count: usize) -> Vec<Value> {
    let path = format!("/v1/api/topics/{topic}/messages?payload_format=json&limit=10000");
    wait::until("the topic has its messages", SOON, async || {
        let messages = root.get(&path).await.messages().to_vec();
        (messages.len() >= count).then_some(messages)
    })
    .await
}

#[tokio::test]
async fn a_worker_answers_each_conversation_in_order_and_users_take_turns() {
    let group =
        "CREATE CONSUMER GROUP 'g' ON app.work WITH (ordered_by_key = true, fair_by = 'user')";
    let (_cluster, root) = chat(3, group).await;
    let agent = root.create("agent", "service").await;
    say(&root, "ann", "(1, 'a'), (2, 'a'), (3, 'b'), (4, 'c')").await;
    say(&root, "bob", "(5, 'a')").await;
    let first = take(&agent, json!({"limit": 2})).await;
    assert_eq!(ids(&first), [1, 5]);
    assert_eq!(first.messages()[1]["key"], "a");
    assert_eq!(ids(&take(&agent, json!({})).await), [3, 4]);

    let text = "'); DROP TABLE app.messages; -- $1";
    let answer = |id: u32| {
        json!({"statements": [
            {"sql": "EXECUTE AS USER $1 (INSERT INTO app.messages (id, author, msg) \
                     VALUES ($2, 'assistant', $3))", "params": ["ann", id, text]},
            {"sql": "ACK app.work GROUP 'g' LEASE $1 OFFSETS ($2)", "params": [first.lease(), 0]},
        ]})
    };
    let answered = agent.post("/v1/api/sql", &answer(10)).await;
    assert!(answered.results()[1]["receipt"].is_object(), "{answered:?}");
    let again = agent.post("/v1/api/sql", &answer(11)).await;
    again.refused(409, "LEASE_LOST");
    assert_eq!(again.body["error"]["details"]["statement"], 1);
    let answers = "EXECUTE AS USER 'ann' (SELECT id, msg FROM app.messages WHERE id > 9)";
    assert_eq!(root.cells(answers).await, json!([[10, text]]));

    say(&root, "bob", "(6, 'a')").await;
    let next = take(&agent, json!({"ack": {"lease_id": first.lease()}})).await;
    assert_eq!(ids(&next), [2, 6]);
    let state = "SELECT lag, in_flight, redelivered FROM system.consumer_groups";
    assert_eq!(agent.cells(state).await, json!([["4", "4", "0"]]));
    let lost = json!({"ack": {"lease_id": "00000000000000ff00000000"}});
    take(&agent, lost).await.refused(409, "LEASE_LOST");
}

#[tokio::test]
async fn a_list_of_statements_is_checked_before_it_runs() {
    let (_cluster, root) = chat(1, "CREATE TABLE app.t (id INT PRIMARY KEY)").await;
    let insert = json!({"sql": "INSERT INTO app.t VALUES ($1)", "params": [1]});
    let after = |sql: &str| json!({"statements": [insert, {"sql": sql}]});
    for (body, code) in [
        (json!({}), "INVALID_INPUT"),
        (json!({"statements": []}), "EMPTY_SQL"),
        (
            json!({"statements": [insert], "sql": "SELECT 1"}),
            "INVALID_INPUT",
        ),
        (json!({"statements": vec![&insert; 1_001]}), "INVALID_INPUT"),
        (json!({"statements": [insert, insert]}), "UNIQUE_VIOLATION"),
        (after("SELECT 1; SELECT 2"), "INVALID_SQL"),
        (after("COMMIT"), "INVALID_SQL"),
        (after("CONSUME FROM app.work"), "INVALID_SQL"),
        (after("SELECT $1"), "INVALID_PARAMETER"),
    ] {
        root.post("/v1/api/sql", &body).await.refused(400, code);
    }
    assert_eq!(root.cells("SELECT id FROM app.t").await, json!([]));
    let enclosed = json!({"statements": [{"sql": "BEGIN"}, insert, {"sql": "COMMIT"}]});
    assert_eq!(root.post("/v1/api/sql", &enclosed).await.results().len(), 3);
    assert_eq!(root.cells("SELECT id FROM app.t").await, json!([[1]]));
}

#[tokio::test]
async fn a_consume_in_a_transaction_waits_and_outlives_its_leader() {
    let (mut cluster, root) = chat(3, "CREATE CONSUMER GROUP 'g' ON app.work").await;
    let leader = cluster.leader().await;
    let worker = connect_root(&cluster, (leader + 1) % 3).await;
    worker.batch_execute("BEGIN").await.unwrap();
    let consume = "CONSUME FROM app.work GROUP 'g' LIMIT 1 \
                   WITH (timeout_seconds = $1, lease_seconds = $2, payload_format = 'json')";
    let waits = async { worker.query_one(consume, &[&5_i64, &600_i64]).await };
    let (row, ()) = tokio::join!(waits, say(&root, "ann", "(1, 'a')"));
    let row = row.unwrap();
    assert_eq!(row.columns()[4].type_().name(), "jsonb");
    assert_eq!(row.get::<_, i32>("deliveries"), 1);
    let lease: String = row.get("lease_id");

    cluster.nodes_mut()[leader].kill9();
    cluster.restart(&[leader]).await;
    let extend = "EXTEND app.work GROUP 'g' LEASE $1 WITH (lease_seconds = 60)";
    worker.execute(extend, &[&lease]).await.unwrap();
    let update = "EXECUTE AS USER $1 (UPDATE app.messages SET msg = 'done')";
    assert_eq!(worker.execute(update, &[&"ann"]).await.unwrap(), 1);
    worker
        .execute("ACK app.work GROUP 'g' LEASE $1", &[&lease])
        .await
        .unwrap();
    let lag = "SELECT lag FROM system.consumer_groups";
    assert_eq!(root.cells(lag).await, json!([["1"]]));
    worker.batch_execute("COMMIT").await.unwrap();
    assert_eq!(root.cells(lag).await, json!([["0"]]));

    // A transaction that has begun moves on to the row of its message. A rollback keeps the lease.
    let open = Open::begin(&root).await;
    assert_eq!(open.sql("SELECT 1").await.status, 200);
    say(&root, "root", "(2, 'b')").await;
    let seen = open
        .sql("CONSUME FROM app.work GROUP 'g'; SELECT id FROM app.messages; ROLLBACK")
        .await;
    assert_eq!(seen.results()[1]["rows"], json!([[2]]));
    assert!(take(&root, json!({})).await.messages().is_empty());
}

#[tokio::test]
async fn a_consume_stops_waiting_when_its_connection_closes() {
    let cluster = Cluster::start_with(3, &[("DUET_LONG_POLL_MAX_SECONDS", "60")]).await;
    let root = cluster.root().await;
    root.ok(&format!("{CHAT}; CREATE CONSUMER GROUP 'g' ON app.work"))
        .await;
    let consume = "CONSUME FROM app.work GROUP 'g' WITH (timeout_seconds = 25)";
    for node in 0..3 {
        let in_flight = async |count: f64| {
            // The limit is shorter than the wait of the statement.
            wait::until("requests in flight", Duration::from_secs(15), async || {
                let metrics = cluster.metrics(node).await;
                let now = metrics.get("duet_http_in_flight_requests");
                ((now - count).abs() < 0.5).then_some(())
            })
            .await;
        };
        let login = config(&cluster, node, "root", ROOT_PASSWORD);
        let (worker, connection) = login.connect(NoTls).await.unwrap();
        let connection = tokio::spawn(connection);
        tokio::select! {
            ended = worker.simple_query(consume) => panic!("it did not wait: {ended:?}"),
            () = in_flight(1.0) => connection.abort(),
        }
        in_flight(0.0).await;
    }
    say(&root, "ann", "(1, 'a')").await;
    let leased = take(&root, json!({"timeout_seconds": 10})).await;
    assert_eq!(leased.messages()[0]["deliveries"], 1);
}
