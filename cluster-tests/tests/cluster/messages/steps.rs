//! The steps of a message are stored once, with their writes, and stay until the message is done.

use std::time::SystemTime;

use cluster_tests::{Cluster, Reply, User};
use serde_json::{Value, json};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::postgres::clients;
use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

const SQL: &str = "/v1/api/sql";
const MIB: usize = 1 << 20;
/// A chat whose workers are in the group `g`.
pub const SCHEMA: &str = "
    CREATE USER TABLE {ns}.asked (id INT PRIMARY KEY, chat TEXT);
    CREATE TABLE {ns}.done (id INT PRIMARY KEY);
    CREATE TOPIC {ns}.work;
    CREATE TOPIC {ns}.dead;
    ALTER TOPIC {ns}.work ADD SOURCE {ns}.asked ON INSERT KEY (chat);
    CREATE CONSUMER GROUP 'g' ON {ns}.work WITH (ordered_by_key = true, user_signals = true,
        dead_letter = '{ns}.dead', backoff_ms = 0, lease_seconds = 600)";

/// Returns a chat in which Alice has one message, with the key `7`.
pub async fn chat() -> Own {
    let own = Own::new().await;
    own.given(&[SCHEMA]).await;
    let ask = own.sql("INSERT INTO {ns}.asked VALUES (1, '7')");
    own.alice.ok(&ask).await;
    own
}

/// Leases the next message of the group `g`. Returns the words with which statements name it.
pub async fn lease(worker: &User, ns: &str) -> String {
    let topic = format!("{ns}.work");
    let request = json!({"topic_id": topic, "group_id": "g", "limit": 1, "timeout_seconds": 20});
    let lease = worker.consume(request).await.lease();
    format!("{topic} GROUP 'g' LEASE '{lease}'")
}

/// Returns the name, the state, the result and the sender of each row of SHOW STEPS or WAIT.
pub async fn records(worker: &User, sql: &str) -> Value {
    let rows = worker.rows(sql).await;
    let record = |row: &Value| json!([row["name"], row["state"], row["result"], row["sender"]]);
    rows.iter().map(record).collect()
}

async fn store(worker: &User, message: &str, name: &str, result: Value) -> Reply {
    let step = format!("STEP {message} NAME $1 RESULT $2");
    worker.sql_params(&step, json!([name, result])).await
}

#[tokio::test]
async fn a_step_commits_once_with_its_writes_and_outlives_retries_and_redrive() {
    let own = chat().await;
    let (agent, first) = (&own.agent, lease(&own.agent, &own.ns).await);
    let step = |id: u32| {
        json!({"statements": [
            {"sql": own.sql("INSERT INTO {ns}.done VALUES ($1)"), "params": [id]},
            {"sql": format!("STEP {first} NAME 'plan' RESULT $1"), "params": ["{\"a\":  1}"]},
        ]})
    };
    for url in agent.api().urls() {
        let key = [("Idempotency-Key", "plan")];
        agent.post_with(url, SQL, &step(1), &key).await.results();
    }
    assert_eq!(agent.post(SQL, &step(2)).await.status, 409);
    let open = Open::begin(agent).await;
    let undone = format!("STEP {first} OFFSET 0 NAME 'undone' RESULT 1");
    open.sql(&undone).await.results();
    assert_eq!(
        open.sql(&format!("SHOW STEPS {first}")).await.rows().len(),
        1
    );
    open.sql("ROLLBACK").await.results();
    for refused in [undone.as_str(), &format!("SHOW STEPS {first}")] {
        own.alice.refused(refused, 403, "PERMISSION_DENIED").await;
    }

    agent.ok(&format!("NACK {first}")).await;
    for refused in [undone.as_str(), &format!("SHOW STEPS {first}")] {
        agent.refused(refused, 409, "LEASE_LOST").await;
    }
    let second = lease(agent, &own.ns).await;
    agent
        .ok(&format!("NACK {second} WITH (reject = true)"))
        .await;
    own.given(&["REDRIVE {ns}.dead"]).await;
    let third = lease(agent, &own.ns).await;
    let steps = records(agent, &format!("SHOW STEPS {third}")).await;
    assert_eq!(steps, json!([["plan", "done", "{\"a\":  1}", null]]));
    let done = agent.cells(&own.sql("SELECT id FROM {ns}.done")).await;
    assert_eq!(done, json!([[1]]));
}

#[tokio::test]
async fn a_result_comes_back_as_it_was_or_is_refused_at_once() {
    let own = chat().await;
    let (agent, message) = (&own.agent, lease(&own.agent, &own.ns).await);
    let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
    let texts = [
        r#""\u0000""#,
        r#""\ud800""#,
        "1e999",
        &"9".repeat(400),
        &deep,
    ];
    let mut cases: Vec<_> = texts.iter().map(|text| (json!(text), *text)).collect();
    cases.extend([
        (json!(null), "null"),
        (json!(true), "true"),
        (json!(7), "7"),
        (json!([]), "[]"),
    ]);
    for (at, (param, _)) in cases.iter().enumerate() {
        let stored = store(agent, &message, &at.to_string(), param.clone()).await;
        stored.results();
    }
    let too_large = format!("\"{}\"", "x".repeat(MIB - 1));
    for (name, result, code) in [
        ("a", "yes", "TYPE_MISMATCH"),
        ("a", "", "TYPE_MISMATCH"),
        ("a", too_large.as_str(), "VALUE_TOO_LARGE"),
        ("", "1", "INVALID_INPUT"),
        ("n".repeat(257).as_str(), "1", "INVALID_INPUT"),
    ] {
        let reply = store(agent, &message, name, json!(result)).await;
        reply.refused(400, code);
    }
    let rows = agent.rows(&format!("SHOW STEPS {message}")).await;
    let results: Vec<_> = rows.iter().map(|row| row["result"].as_str()).collect();
    let expected: Vec<_> = cases.iter().map(|(_, text)| Some(*text)).collect();
    assert_eq!(results, expected);

    let large = json!(format!("\"{}\"", "x".repeat(MIB - 10_000)));
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        store(agent, &message, name, large.clone()).await.results();
    }
    let reply = store(agent, &message, "i", large).await;
    reply.refused(400, "VALUE_TOO_LARGE");
    let rows = agent.rows(&format!("SHOW STEPS {message}")).await;
    assert_eq!(rows.len(), cases.len() + 8);
}

#[tokio::test]
async fn statements_that_cannot_share_a_transaction_are_refused() {
    let own = chat().await;
    let tokens = "CREATE USER TABLE {ns}.tokens (id INT PRIMARY KEY)
        WITH (TTL_SECONDS = 60, durable = false)";
    own.given(&[tokens]).await;
    let message = lease(&own.agent, &own.ns).await;
    let wait = format!("WAIT {message} NAME 'sleep' WITH (timeout_ms = 0)");
    for inner in [
        wait.clone(),
        format!("SHOW STEPS {message}"),
        own.sql("SHOW CANCELLED {ns}.work GROUP 'g'"),
        format!("INSERT INTO {{ns}}.tokens VALUES (1); STEP {message} NAME 'a' RESULT 1"),
    ] {
        let sql = own.sql(&format!("BEGIN; {inner}; COMMIT"));
        own.agent.refused(&sql, 400, "INVALID_SQL").await;
    }
    let alone = json!({"statements": [{"sql": wait}]});
    assert_eq!(own.agent.post(SQL, &alone).await.rows()[0]["name"], "sleep");
}

#[tokio::test]
async fn a_driver_prepares_the_statements_of_a_worker() {
    let own = chat().await;
    let pg = clients::root(&own.cluster, 1).await;
    let message = lease(&own.agent, &own.ns).await;
    let step = format!("STEP {message} OFFSET $1 NAME $2 RESULT $3");
    let prepared = pg.prepare(&step).await.unwrap();
    assert_eq!(prepared.params(), [Type::INT8, Type::TEXT, Type::JSONB]);
    let plan = json!({"a": [1]});
    pg.execute(&prepared, &[&0_i64, &"a", &plan]).await.unwrap();
    let twice = pg.execute(&prepared, &[&0_i64, &"a", &plan]).await;
    assert_eq!(twice.unwrap_err().code(), Some(&SqlState::UNIQUE_VIOLATION));
    let typed = |of: Type| [Type::INT2, Type::TEXT, of];
    let as_text = pg.prepare_typed(&step, &typed(Type::TEXT)).await.unwrap();
    pg.execute(&as_text, &[&0_i16, &"b", &"2"]).await.unwrap();
    let as_json = pg.prepare_typed(&step, &typed(Type::JSON)).await.unwrap();
    pg.execute(&as_json, &[&0_i16, &"c", &plan]).await.unwrap();

    let signal = own.sql("EXECUTE AS USER $1 (SIGNAL {ns}.work KEY $2 NAME 'go' VALUE $3)");
    let types = [Type::TEXT, Type::INT4];
    let signal = pg.prepare_typed(&signal, &types).await.unwrap();
    let sent = pg
        .query_one(&signal, &[&own.alice.name, &7_i32, &plan])
        .await;
    assert_eq!(sent.unwrap().get::<_, i64>("messages"), 1);
    let wait = format!("WAIT {message} NAME 'd' WITH (signal = $1, timeout_ms = $2)");
    pg.batch_execute("BEGIN").await.unwrap();
    let row = pg.query_one(&wait, &[&"go", &None::<i64>]).await.unwrap();
    assert_eq!(row.get::<_, &str>("sender"), own.alice.name);
    assert!(row.get::<_, SystemTime>("at") > SystemTime::UNIX_EPOCH);

    pg.batch_execute("ROLLBACK; BEGIN READ ONLY").await.unwrap();
    let rows = pg
        .query(&format!("SHOW STEPS {message}"), &[])
        .await
        .unwrap();
    let results: Value = rows.iter().map(|row| row.get::<_, Value>(2)).collect();
    assert_eq!(results, json!([plan, 2, plan, plan]));
    let cancelled = own.sql("SHOW CANCELLED {ns}.work GROUP $1 WITH (after = $2)");
    assert!(
        pg.query(&cancelled, &[&"none", &0_i64])
            .await
            .unwrap()
            .is_empty()
    );
    let refused = pg.query(&wait, &[&"go", &None::<i64>]).await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::READ_ONLY_SQL_TRANSACTION));
}

#[tokio::test]
async fn a_restored_backup_has_steps_signals_and_waits() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    root.ok("INSERT INTO public.asked VALUES (1, '7')").await;
    let message = lease(&root, "public").await;
    let signal = |of: &str| format!("SIGNAL public.work KEY 7 NAME '{of}' VALUE 2 FOR USER root");
    let wait = |of: &str, name: &str| format!("WAIT {of} NAME '{name}' WITH (signal = '{name}')");
    store(&root, &message, "plan", json!(1)).await.results();
    root.ok(&signal("early")).await;
    root.ok(&wait(&message, "late")).await;
    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    restored.duet_ok(&restore).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let root = restored.root().await;
    let consume = "CONSUME FROM public.work GROUP 'g'";
    assert_eq!(root.cells(consume).await, json!([]));
    root.ok(&signal("late")).await;
    let message = lease(&root, "public").await;
    root.ok(&wait(&message, "late")).await;
    root.ok(&wait(&message, "early")).await;
    let expected = json!([
        ["plan", "done", "1", null],
        ["late", "signalled", "2", "root"],
        ["early", "signalled", "2", "root"],
    ]);
    let steps = records(&root, &format!("SHOW STEPS {message}")).await;
    assert_eq!(steps, expected);
    restored.duet_ok(&["cluster", "check"]).await;
}
