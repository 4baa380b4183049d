//! Scheduled messages return with their rows.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

use crate::backups::restored_tables::{backup, messages, restore};

const SCHEMA: &str = "
    CREATE NAMESPACE s;
    CREATE TABLE s.t (id INT PRIMARY KEY, due TIMESTAMPTZ);
    CREATE USER TABLE s.own (id INT PRIMARY KEY);
    CREATE TOPIC s.soon PARTITIONS 1; CREATE TOPIC s.later; CREATE TOPIC s.ended;
    ALTER TOPIC s.soon ADD SOURCE s.t ON INSERT DELIVER AT (due);
    ALTER TOPIC s.later ADD SOURCE s.t ON UPDATE DELIVER AT (now() + interval '1 day');
    ALTER TOPIC s.later ADD SOURCE s.own ON INSERT DELIVER AT (now() + interval '1 day');
    ALTER TOPIC s.ended ADD SOURCE s.own ON INSERT DELIVER AT (now() + interval '1 day');
    CREATE USER ann; CREATE USER bob; GRANT ALL ON s.t TO ann, bob;
    CREATE USER adm WITH PASSWORD 'password' ROLE 'dba'";
const WAITING: &str = "SELECT topic_id, table_id, user_id, row_key, next_at FROM system.schedules
                       WHERE topic_id <> 's.ended' ORDER BY 1, 2, 3, 4";
const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Ann and Bob write rows whose messages are due at once. Row 3 has sent its message, and row 4
/// waits for two topics.
async fn fill(root: &User) {
    for (user, id) in [("ann", 1), ("bob", 2)] {
        let insert = format!(
            "EXECUTE AS USER '{user}' (INSERT INTO s.t VALUES ({id}, now() + interval '1 ms'));
             EXECUTE AS USER '{user}' (INSERT INTO s.own VALUES (1), (2))"
        );
        let url = root.api().next_url();
        let reply = root.sql_on(url, &insert, &[("traceparent", TRACE)]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    root.ok("INSERT INTO s.t VALUES (3, NULL), (4, '2100-01-01'), (5, '2100-01-01')")
        .await;
    root.ok("UPDATE s.t SET due = '2101-01-01' WHERE id = 4")
        .await;
}

#[tokio::test]
async fn scheduled_messages_return_with_their_times_writers_and_traces() {
    let mut cluster = Cluster::start(1).await;
    // Messages that are due keep waiting until the next restart.
    cluster.kill_all();
    cluster.nodes_mut()[0].spawn(&["--no-background-work".into()]);
    cluster.nodes_mut()[0].ready().await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    fill(&root).await;
    let backup = backup(&cluster).await;
    // A row that still exists keeps its newer time.
    root.ok("UPDATE s.t SET due = '2102-01-01' WHERE id = 5")
        .await;
    let before = root.cells(WAITING).await;
    assert_eq!(before.as_array().unwrap().len(), 10, "{before}");
    root.ok("DELETE FROM s.t WHERE id < 5; ALTER TOPIC s.ended DROP SOURCE s.own ON INSERT")
        .await;
    for user in ["ann", "bob"] {
        root.ok(&format!("EXECUTE AS USER '{user}' (DELETE FROM s.own)"))
            .await;
    }

    let (code, said) = restore(&cluster, &backup, ["--table", "s.own", "--into", "s.own"]).await;
    let left_out = "not restored: 4 scheduled messages of topic s.ended";
    assert!(code == Some(0) && said.contains(left_out), "{said}");
    root.ok("REVOKE ALL ON s.t FROM bob; DROP USER bob").await;
    let mut expected = before.as_array().unwrap().clone();
    expected.retain(|message| message[2] != "bob");
    // The second run finds nothing to do.
    for _ in 0..2 {
        let (code, said) = restore(&cluster, &backup, ["--table", "s.t", "--into", "s.t"]).await;
        assert!(code == Some(0) && !said.contains("not restored"), "{said}");
        assert_eq!(root.cells(WAITING).await, json!(expected));
    }
    refuses_invalid_lists(&cluster).await;

    cluster.kill_all();
    cluster.restart(&[0]).await;
    wait::until(
        "the messages are sent",
        Duration::from_secs(60),
        async || (messages(&root, "s.soon").await == 3).then_some(()),
    )
    .await;
    let sent = root
        .all_messages(root.api().next_url(), "s.soon", 0, &[])
        .await;
    let shown = |of: &Value| json!([of["key"], of["writer"], of["traceparent"]]);
    let restored: Vec<Value> = sent[1..].iter().map(shown).collect();
    assert_eq!(
        json!(restored),
        json!([["1", "ann", TRACE], ["2", null, TRACE]])
    );
}

async fn refuses_invalid_lists(cluster: &Cluster) {
    let adm = User::login(cluster.api(), "adm", "password").await;
    let with = |field: &str, value: Value| {
        let mut message =
            json!({"row": 0, "namespace": "s", "topic": "soon", "op": "Insert", "due_at": 1});
        message[field] = value;
        message
    };
    let valid = with("row", json!(0));
    for (list, reason) in [
        (json!({}), "invalid scheduled message"),
        (json!([with("row", json!(1))]), "VALUES has no row 1"),
        (json!([with("topic", json!("later"))]), "has no source"),
        (json!([with("traceparent", json!("x"))]), "traceparent"),
        (json!([with("writer", json!("root"))]), "cannot act as"),
        (json!([valid, valid]), "two messages"),
    ] {
        let insert = format!(
            "INSERT INTO s.t WITHOUT MESSAGES OR TRIGGERS EXCEPT '{list}' VALUES (9, NULL)"
        );
        let reply = adm.sql(&insert).await;
        let is_refused = reply.status >= 400 && reply.body.to_string().contains(reason);
        assert!(is_refused, "{insert}: {reply:?}");
    }
}
