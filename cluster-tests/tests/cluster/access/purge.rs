//! DROP USER … PURGE erases a user, and leaves the data of all others as it is.

use std::path::Path;
use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::user::payload;
use cluster_tests::{Cluster, User, live, wait};
use serde_json::{Value, json};

use crate::statements::files::{cell, download, form, path, upload};
use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

const SECRET: &str = "xyzzy-secret";
const SCHEMA: &str = "
    CREATE NAMESPACE d;
    CREATE TABLE d.rooms (id INT PRIMARY KEY, note TEXT) WITH (ACCESS_LEVEL = 'PUBLIC');
    GRANT ALL ON d.rooms TO PUBLIC;
    INSERT INTO d.rooms VALUES (1, '');
    CREATE USER TABLE d.chat (body TEXT PRIMARY KEY, room INT REFERENCES d.rooms);
    CREATE USER TABLE d.notes (id INT PRIMARY KEY, body TEXT UNIQUE, attachment FILE);
    CREATE STREAM TABLE d.typing (body TEXT PRIMARY KEY) WITH (TTL_SECONDS = 3600);
    CREATE TOPIC d.asked; CREATE TOPIC d.dead; CREATE TOPIC d.other;
    ALTER TOPIC d.asked ADD SOURCE d.chat ON INSERT;
    ALTER TOPIC d.other ADD SOURCE d.chat ON INSERT DELIVER AT (now() + interval '1 day');
    ALTER TOPIC d.other ADD SOURCE d.chat ON DELETE;
    ALTER TOPIC d.other ADD SOURCE d.notes ON INSERT;
    ALTER TOPIC d.other ADD SOURCE d.rooms ON INSERT;
    CREATE CONSUMER GROUP 'queue' ON d.asked
        WITH (dead_letter = 'd.dead', max_deliveries = 1, ordered_by_key = true)";
const ENDS: &str = "/v1/api/topics/latest-offsets";

/// Returns true if a file in a backup has the text, compressed or not.
fn holds(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path).unwrap();
        return entries.any(|entry| holds(&entry.unwrap().path(), text));
    }
    let stored = std::fs::read(path).unwrap();
    let bytes = zstd::decode_all(&stored[..]).unwrap_or(stored);
    String::from_utf8_lossy(&bytes).contains(text)
}

async fn backup_holds(cluster: &Cluster, text: &str) -> bool {
    let directory = tempfile::tempdir().unwrap();
    let target = format!("file://{}", directory.path().display());
    cluster.duet_ok(&["backup", "--to", &target]).await;
    holds(directory.path(), text)
}

/// Consumes from the start. Returns the id of the lease, and the field `body` of each payload.
async fn consume(root: &User, topic: &str, group: Option<&str>, limit: u32) -> (String, Value) {
    let request = json!({
        "topic_id": topic, "group_id": group, "limit": limit, "start": "Earliest",
        "timeout_seconds": 0, "lease_seconds": group.map(|_| 600),
    });
    let reply = root.consume(request).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let lease = reply.body["lease_id"].as_str().unwrap_or_default();
    let bodies = reply
        .messages()
        .iter()
        .map(|of| payload(of)["body"].clone());
    (lease.to_owned(), bodies.collect())
}

async fn ends(root: &User) -> Value {
    let partition = |topic: &str| json!({"topic_id": topic, "partition_id": 0});
    let request = json!({"partitions": (["d.asked", "d.dead", "d.other"].map(partition))});
    let reply = root.post(ENDS, &request).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    reply.body
}

/// Puts the secret into every kind of record. Returns the leases of `plain` and of `queue`.
async fn spread(root: &User, ann: &User, bob: &User) -> [String; 2] {
    let url = &root.api().urls()[0];
    let mut events = bob.follow(url, &live::path("d.chat", &[]), "").await;
    assert_eq!(events.next().await.unwrap().name, "ready");
    let ask = |body: &str| format!("INSERT INTO d.chat VALUES ('{body}', 1) RETURNING body");
    for number in 0..3 {
        let (sql, key) = (ask(&format!("{SECRET} {number}")), number.to_string());
        let reply = ann.sql_on(url, &sql, &[("Idempotency-Key", &key)]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    bob.ok(&ask("first")).await;
    let sql = format!("EXECUTE AS USER 'ann' ({})", ask(SECRET));
    let reply = root.sql_on(url, &sql, &[("Idempotency-Key", "k")]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    ann.ok(&format!(
        "INSERT INTO d.chat SELECT '{SECRET}' || n, 1 FROM generate_series(1, 600) n;
         INSERT INTO d.typing VALUES ('{SECRET}');
         INSERT INTO d.rooms VALUES (2, '{SECRET}')"
    ))
    .await;
    let copy = "UPDATE d.rooms SET note = note RETURNING note";
    let reply = root.sql_on(url, copy, &[("Idempotency-Key", "copy")]).await;
    assert!(reply.body.to_string().contains(SECRET), "{reply:?}");
    root.ok("UPDATE d.rooms SET note = ''").await;
    bob.ok(&ask("last")).await;
    let sql = format!("INSERT INTO d.notes VALUES (1, '{SECRET}', FILE('{SECRET}'))");
    let reply = upload(ann, url, form(&sql, &[(SECRET, SECRET.as_bytes())]), &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let (lease, _) = consume(root, "d.asked", Some("queue"), 2).await;
    root.ok(&format!(
        "NACK d.asked GROUP 'queue' LEASE '{lease}' WITH (error = '{SECRET}');
         REDRIVE d.dead PARTITION 0 OFFSETS (0)"
    ))
    .await;
    let (plain, _) = consume(root, "d.asked", Some("plain"), 4).await;
    root.ok(&format!(
        "STEP d.asked GROUP 'plain' LEASE '{plain}' OFFSET 0 NAME '{SECRET}' RESULT '\"{SECRET}\"';
         SIGNAL d.asked KEY '{SECRET}' NAME '{SECRET}' VALUE '\"{SECRET}\"' FOR USER ann"
    ))
    .await;
    let (lease, _) = consume(root, "d.asked", Some("queue"), 1).await;
    let wait = format!("WAIT d.asked GROUP 'queue' LEASE '{lease}' NAME '{SECRET}'");
    root.ok(&format!("{wait} WITH (signal = '{SECRET} later')"))
        .await;
    [plain, consume(root, "d.asked", Some("queue"), 2).await.0]
}

#[tokio::test]
async fn a_backup_after_a_purge_has_none_of_the_users_text() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    let ann = root.create("ann", "user").await;
    let bob = root.create("bob", "user").await;
    let leases = spread(&root, &ann, &bob).await;
    assert!(backup_holds(&cluster, SECRET).await);
    let before = ends(&root).await;
    let url = cluster.urls().remove(0);
    let are_lost = async || {
        let mut lost = Vec::new();
        for (user, column) in [(&root, "note"), (&root, "id"), (&bob, "note")] {
            let sql = format!("UPDATE d.rooms SET note = '' WHERE id = 1 RETURNING {column}");
            let reply = user
                .sql_on(&url, &sql, &[("Idempotency-Key", column)])
                .await;
            lost.push(reply.results()[0]["result_lost"] == true);
        }
        lost
    };
    // The second round gets the stored responses.
    for _ in 0..2 {
        assert_eq!(are_lost().await, [false; 3]);
    }

    root.ok("ALTER USER ann NOLOGIN; DROP USER ann PURGE").await;

    assert!(!backup_holds(&cluster, SECRET).await);
    assert_eq!(are_lost().await, [true, false, false]);
    assert_eq!(ends(&root).await, before);
    cluster.duet_ok(&["cluster", "check"]).await;
    let locked = root.cells("SELECT is_locked_out FROM system.user_settings");
    assert_eq!(locked.await, json!([[true]]));
    assert_eq!(bob.cells("SELECT count(*) FROM d.chat").await[0][0], "2");
    for (group, lease) in ["plain", "queue"].iter().zip(leases) {
        let fenced = format!("BEGIN; FENCE d.asked GROUP '{group}' LEASE '{lease}'; COMMIT");
        assert_eq!(root.sql(&fenced).await.code(), "LEASE_LOST");
    }
    root.ok("CREATE CONSUMER GROUP 'late' ON d.asked FROM EARLIEST WITH (fair_by = 'user')")
        .await;
    for group in ["plain", "queue", "new", "late"] {
        let (lease, bodies) = consume(&root, "d.asked", Some(group), 100).await;
        assert_eq!(bodies, json!(["first", "last"]), "{group}");
        let ack = format!("ACK d.asked GROUP '{group}' LEASE '{lease}'");
        root.ok(&ack).await;
    }
    assert_eq!(consume(&root, "d.asked", None, 1).await.1, json!(["first"]));
    for (topic, group) in [("d.dead", None), ("d.other", None), ("d.other", Some("g"))] {
        assert_eq!(consume(&root, topic, group, 100).await.1, json!([]));
    }
    cluster.duet_ok(&["cluster", "check"]).await;
}

#[tokio::test]
async fn the_log_of_a_node_gets_no_text_that_a_purge_would_have_to_erase() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE NAMESPACE d; CREATE USER TABLE d.t (body TEXT PRIMARY KEY, n INT);
         EXECUTE AS USER 'ann' (INSERT INTO d.t VALUES ('{SECRET}', 0))"
    ))
    .await;
    let task = "EXECUTE AS EVERY USER (UPDATE d.t SET n = body::int)";
    let reply = root.sql(task).await;
    assert!(reply.body.to_string().contains(SECRET), "{reply:?}");

    let request = SqlRequest::new(format!(
        "SELECT ('1' || repeat('{SECRET}', (i / 90000)::int))::int AS n
         FROM generate_series(1, 100000) AS g(i)"
    ));
    let (client, options) = (cluster.client(), RequestOptions::read());
    let mut rows = client.row_lines(&request, &options).await.unwrap();
    let error = loop {
        match rows.next().await {
            Ok(row) => assert!(row.is_some(), "the result ended without an error"),
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains(SECRET), "{error}");

    let lines = ["background job ended", "a streamed result is incomplete"];
    let log = wait::until("both are logged", Duration::from_secs(60), async || {
        let log = std::fs::read_to_string(cluster.nodes()[0].log()).ok()?;
        lines.iter().all(|line| log.contains(*line)).then_some(log)
    })
    .await;
    assert!(!log.contains(SECRET), "{log}");
}

#[tokio::test]
async fn purges_at_the_same_time_erase_the_messages_of_exactly_their_users() {
    let own = Own::small().await;
    own.given(&[
        "CREATE USER TABLE {ns}.t (body TEXT)",
        "CREATE TOPIC {ns}.asked",
        "ALTER TOPIC {ns}.asked ADD SOURCE {ns}.t ON INSERT",
    ])
    .await;
    // Each name is a part of the next one.
    let names = ["x", "xx", "xxx", "xxxx", "xxxxx"].map(|end| format!("{}_{end}", own.ns));
    for (name, rows) in names.iter().zip([150, 150, 150, 150, 1]) {
        let insert =
            format!("INSERT INTO {{ns}}.t SELECT '{name}' FROM generate_series(1, {rows})");
        own.given(&[&format!("EXECUTE AS USER '{name}' ({insert})")])
            .await;
    }
    let purge = async |name: &String| own.root.ok(&format!("DROP USER {name} PURGE")).await;
    futures::future::join_all(names[..4].iter().map(purge)).await;
    let left = consume(&own.root, &own.name("asked"), None, 100).await.1;
    assert_eq!(left, json!([names[4]]));
}

#[tokio::test]
async fn a_write_that_began_before_the_purge_of_a_name_without_an_account_fails() {
    let own = Own::small().await;
    own.given(&["CREATE USER TABLE {ns}.t (id INT PRIMARY KEY)"])
        .await;
    let as_guest = |sql: &str| own.sql(&format!("EXECUTE AS USER '{{ns}}_guest' ({sql})"));
    own.root
        .ok(&as_guest("INSERT INTO {ns}.t VALUES (1)"))
        .await;
    let open = Open::begin(&own.root).await;
    let reply = open.sql(&as_guest("INSERT INTO {ns}.t VALUES (2)")).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let purge = own.sql("DROP USER {ns}_guest PURGE");
    own.alice.refused(&purge, 403, "PERMISSION_DENIED").await;
    own.root.ok(&purge).await;
    assert_ne!(open.sql("COMMIT").await.status, 200);
    own.root
        .ok(&as_guest("INSERT INTO {ns}.t VALUES (3)"))
        .await;
    let left = own.root.cells(&as_guest("SELECT id FROM {ns}.t")).await;
    assert_eq!(left, json!([[3]]));
}

#[tokio::test]
async fn a_service_gets_no_file_of_a_dropped_dba() {
    let own = Own::new().await;
    own.given(&["CREATE USER TABLE {ns}.t (id INT PRIMARY KEY, attachment FILE)"])
        .await;
    let (url, table) = (&own.cluster.urls()[0], own.name("t"));
    let admin = own.root.create(&own.sql("{ns}_admin"), "dba").await;
    let worker = own.root.create(&own.sql("{ns}_reader"), "service").await;
    let insert = own.sql("INSERT INTO {ns}.t VALUES (1, FILE('a'))");
    upload(&admin, url, form(&insert, &[("a", b"hello")]), &[]).await;
    let file = path(&table, &cell(&admin, &table, 1).await);
    let file = format!("{file}?user_id={}", admin.name);
    own.given(&["DROP USER {ns}_admin"]).await;
    assert_eq!(download(&worker, url, &file, &[]).await.status, 404);
    assert_eq!(download(&own.root, url, &file, &[]).await.status, 200);
}
