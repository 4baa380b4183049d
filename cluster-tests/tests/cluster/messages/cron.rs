//! Tests the schedules of CREATE SCHEDULE. `sql/functions/src/times/cron.rs` tests summer time.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

use crate::faults::clocks::cluster_with_clocks;
use crate::transactions::open_transactions::Open;

const SOON: Duration = Duration::from_secs(40);
const TOPIC: &str = "CREATE NAMESPACE app; CREATE TOPIC app.ticks";
const EACH_SECOND: &str =
    r#"CREATE SCHEDULE tick ON app.ticks CRON '* * * * * *' KEY 'k' PAYLOAD '{"it''s": 1}'"#;

/// Returns the messages of `app.ticks`, once it has at least `count` of them.
async fn ticks(root: &User, count: usize) -> Vec<Value> {
    let path = "/v1/api/topics/app.ticks/messages?payload_format=json&limit=10000";
    wait::until("the schedule fires", SOON, async || {
        let messages = root.get(path).await.messages().to_vec();
        (messages.len() >= count).then_some(messages)
    })
    .await
}

/// Returns the whole part of the number that a query selects.
async fn number(root: &User, sql: &str) -> usize {
    root.cells(sql).await[0][0].as_f64().expect(sql) as usize
}

#[tokio::test]
async fn a_schedule_appends_one_message_for_each_time_also_across_a_failover() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(&format!("{TOPIC}; {EACH_SECOND}")).await;
    let first = ticks(&root, 1).await.remove(0);
    assert_eq!(first["key"], "k");
    assert_eq!(first["payload"], json!({"it's": 1}));

    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    cluster.restart(&[leader]).await;
    cluster.wait_for_voters(3).await;

    // The schedule fires while this transaction is open.
    let open = Open::begin(&root).await;
    let altered = open.sql("ALTER SCHEDULE tick CRON '0 0 29 2 *'").await;
    assert_eq!(altered.status, 200, "{altered:?}");
    let so_far = ticks(&root, 1).await.len();
    ticks(&root, so_far + 2).await;
    let committed = open.sql("COMMIT").await;
    assert_eq!(committed.status, 200, "{committed:?}");

    let created = "SELECT date_part('epoch', \"timestamp\") FROM system.audit_log
        WHERE action = 'CREATE SCHEDULE'";
    let last = "SELECT date_part('epoch', last_at) FROM system.schedules";
    let times = number(&root, last).await - number(&root, created).await;
    assert_eq!(ticks(&root, times).await.len(), times);
    root.ok("DROP SCHEDULE tick").await;
}

#[tokio::test]
async fn a_schedule_appends_one_message_after_an_outage() {
    let mut cluster = cluster_with_clocks(1).await;
    let root = cluster.root().await;
    let hour = "SELECT date_part('hour', now() + interval '12 hours')";
    let hour = number(&root, hour).await;
    let daily = format!("CREATE SCHEDULE tick ON app.ticks CRON '0 {hour} * * *' PAYLOAD ''");
    root.ok(&format!("{TOPIC}; {daily}")).await;
    cluster.kill_all();
    cluster.nodes()[0].clock().set(3 * 86_400);
    cluster.restart(&[0]).await;

    let root = cluster.root().await;
    ticks(&root, 1).await;
    let waits = root.cells("SELECT next_at > now() FROM system.schedules");
    assert_eq!(waits.await, json!([[true]]));
    assert_eq!(ticks(&root, 1).await.len(), 1);
}

#[tokio::test]
async fn a_schedule_and_a_limit_return_from_a_backup() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let table = "CREATE TABLE app.t (id INT PRIMARY KEY)";
    let limit = "ALTER TOPIC app.ticks SET LIMIT PER USER (messages = 5, per_seconds = 60)";
    root.ok(&format!("{TOPIC}; {table}; {limit}; {EACH_SECOND}"))
        .await;
    ticks(&root, 1).await;
    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;

    let from = ["restore", "--from", target.as_str()];
    let copy = [&from[..], &["--namespace", "app", "--as", "app_old"]].concat();
    cluster.duet_ok(&copy).await;
    let all = "SELECT topic_id, key, payload FROM system.schedules WHERE name = 'tick' ORDER BY 1";
    let row = |topic: &str| json!([topic, "k", r#"{"it's": 1}"#]);
    let expected = json!([row("app.ticks"), row("app_old.ticks")]);
    assert_eq!(root.cells(all).await, expected);
    let limited = root.cells("SELECT topic_id FROM system.topic_limits ORDER BY 1");
    assert_eq!(limited.await, json!([["app.ticks"], ["app_old.ticks"]]));

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let whole = [&from[..], &["--data-dir", data_dir.as_str()]].concat();
    restored.duet_ok(&whole).await;
    restored.restart(&[0]).await;
    let root = restored.root().await;
    let so_far = ticks(&root, 1).await.len();
    ticks(&root, so_far + 1).await;
}

#[tokio::test]
async fn a_schema_file_runs_twice_and_users_see_the_schedules_that_they_may_consume() {
    let schema = "
        CREATE NAMESPACE IF NOT EXISTS app;
        CREATE USER TABLE IF NOT EXISTS app.notes (id INT PRIMARY KEY, due TIMESTAMPTZ);
        CREATE TABLE IF NOT EXISTS app.guarded (id INT PRIMARY KEY, due TIMESTAMPTZ);
        ALTER TABLE app.guarded ENABLE ROW LEVEL SECURITY;
        CREATE TOPIC IF NOT EXISTS app.ticks;
        ALTER TOPIC app.ticks DROP SOURCE IF EXISTS app.notes ON UPDATE;
        ALTER TOPIC app.ticks DROP SOURCE IF EXISTS app.missing ON INSERT;
        ALTER TOPIC app.ticks ADD SOURCE IF NOT EXISTS app.notes ON INSERT DELIVER AT (due);
        ALTER TOPIC app.ticks ADD SOURCE IF NOT EXISTS app.guarded ON INSERT DELIVER AT (due);
        DROP SCHEDULE IF EXISTS old;
        CREATE SCHEDULE IF NOT EXISTS tick ON app.ticks CRON '0 3 * * *'
            TIME ZONE 'Europe/Berlin' PAYLOAD '{}'";
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    let worker = root.create("worker", "service").await;
    root.ok(schema).await;
    root.ok("INSERT INTO app.guarded VALUES (1, '2100-01-01');
        EXECUTE AS USER 'ann' (INSERT INTO app.notes VALUES (2, '2100-01-02'));
        EXECUTE AS USER 'bob' (INSERT INTO app.notes VALUES (3, '2100-01-03'))")
        .await;
    root.ok(schema).await;

    let all = "SELECT name, user_id, row_key FROM system.schedules ORDER BY next_at";
    let (tick, own) = (json!(["tick", null, null]), json!([null, "ann", "2"]));
    let everything = json!([tick, [null, null, "1"], own, [null, "bob", "3"]]);
    assert_eq!(worker.cells(all).await, everything);
    assert_eq!(ann.cells(all).await, json!([]));
    root.ok("GRANT CONSUME ON TOPIC app.ticks TO ROLE user")
        .await;
    assert_eq!(ann.cells(all).await, json!([tick, own]));

    for sql in [
        EACH_SECOND,
        "ALTER SCHEDULE tick KEY 'k'",
        "DROP SCHEDULE tick",
    ] {
        for user in [&ann, &worker] {
            user.refused(sql, 403, "PERMISSION_DENIED").await;
        }
    }
}
