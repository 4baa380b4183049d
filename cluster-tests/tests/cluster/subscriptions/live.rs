//! Subscribers follow the rows of tables, as server-sent events and over a WebSocket.

mod answers;
mod commits;
pub mod costs;
mod rights;
mod several;
mod socket;

use std::time::Duration;

use cluster_tests::live::{Mirror, path};
use cluster_tests::sse::{Event, Events};
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

const NOTES: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.notes (id INT PRIMARY KEY, chat TEXT, body TEXT);
    CREATE INDEX ON app.notes (chat)";

/// Starts a cluster with a table of notes. Returns it with `root` and the user `ann`.
async fn notes(nodes: usize) -> (Cluster, User, User) {
    let cluster = Cluster::start(nodes).await;
    let root = cluster.root().await;
    root.ok(NOTES).await;
    let ann = root.create_with_key("ann", "user").await;
    (cluster, root, ann)
}

pub async fn open(user: &User, path: &str) -> Events {
    user.follow(user.api().next_url(), path, "").await
}

/// Reads the next events, which must have these names and, after a blank, these ids of rows.
pub async fn expect(events: &mut Events, expected: &[&str]) -> Vec<Event> {
    let read = events.take(expected.len()).await;
    let brief = |event: &Event| match &event.data["row"]["id"] {
        Value::Null => event.name.clone(),
        id => format!("{} {id}", event.name),
    };
    assert_eq!(
        read.iter().map(brief).collect::<Vec<_>>(),
        expected,
        "{read:?}"
    );
    read
}

/// Reads events up to the next `ready` into a copy.
async fn until_ready(events: &mut Events, mirror: &mut Mirror) {
    loop {
        let event = events.take(1).await.remove(0);
        mirror.apply(&event).unwrap();
        if event.name == "ready" {
            return;
        }
    }
}

#[tokio::test]
async fn rows_enter_and_leave_and_a_stream_resumes_after_its_node_is_killed() {
    let (mut cluster, root, ann) = notes(3).await;
    ann.ok("INSERT INTO app.notes (id, chat) VALUES (1, 'a'), (2, 'a'), (3, 'b'), (4, 'a')")
        .await;
    let (leader, urls) = (cluster.leader().await, cluster.urls());
    let query = [
        ("where", "chat = 'a'"),
        ("columns", "id,body"),
        ("last", "2"),
    ];
    let path = path("app.notes", &query);
    let mut events = ann.follow(&urls[leader], &path, "").await;
    let first = expect(&mut events, &["row 2", "row 4", "ready"]).await;
    assert_eq!(first[0].data["row"], json!({"id": 2, "body": null}));
    assert!(first[0].id.is_empty() && first[2].data["index"].is_u64());

    root.ok("INSERT INTO app.notes VALUES (9, 'a', 'of root')")
        .await;
    ann.ok("BEGIN; INSERT INTO app.notes VALUES (8, 'a'); ROLLBACK;
            UPDATE app.notes SET chat = CASE chat WHEN 'a' THEN 'b' ELSE 'a' END WHERE id > 2;
            UPDATE app.notes SET body = E'two\\n\\nlines' WHERE id = 2")
        .await;
    let changes = expect(&mut events, &["insert 3", "delete 4", "update 2"]).await;
    assert_eq!(changes[2].data["row"]["body"], "two\n\nlines");
    assert_eq!(changes[2].data["key"], first[0].data["key"]);

    cluster.nodes_mut()[leader].kill9();
    assert_eq!(events.next().await, None);
    cluster.restart(&[leader]).await;
    ann.ok("UPDATE app.notes SET id = 5 WHERE id = 2").await;
    // The first id is in the middle of a commit.
    for url in &urls {
        let mut events = ann.follow(url, &path, &changes[0].id).await;
        let missed = ["delete 4", "update 2", "delete 2", "insert 5", "ready"];
        expect(&mut events, &missed).await;
    }
}

#[tokio::test]
async fn a_copy_equals_select_for_many_rows_of_many_types_beside_writes() {
    let (_cluster, root, _) = notes(3).await;
    root.ok("CREATE TYPE app.mood AS ENUM ('calm', 'glad');
             CREATE TABLE app.wide (n BIGINT, code CHAR(4), doc JSONB, mood app.mood, tags TEXT[],
                 price NUMERIC, at TIMESTAMPTZ DEFAULT now(), raw BYTEA);
             INSERT INTO app.wide (n, code, doc, mood, tags, price, raw)
                 SELECT n, 'x', '{\"a\": 1}', 'glad', ARRAY['a,'], 1.50, '\\x01'
                 FROM generate_series(1, 1500) n;
             ALTER TABLE app.wide ADD COLUMN later INT DEFAULT 7")
        .await;
    let condition = "mood = 'glad' AND n % 3 <> 0 AND current_user = 'root'";
    let path = path("app.wide", &[("where", condition)]);
    let writes = async {
        for n in 1..20 {
            let update = format!("UPDATE app.wide SET n = n + 1 WHERE n % 50 = {n}");
            root.ok(&format!("{update}; DELETE FROM app.wide WHERE n = {n}"))
                .await;
        }
        root.ok("INSERT INTO app.wide (n, mood) VALUES (-1, 'glad')")
            .await;
    };
    let follows = async {
        let (mut events, mut mirror) = (open(&root, &path).await, Mirror::default());
        until_ready(&mut events, &mut mirror).await;
        while !mirror.rows.values().any(|row| row["n"] == "-1") {
            mirror.apply(&events.take(1).await[0]).unwrap();
        }
        mirror
    };
    let ((), mirror) = tokio::join!(writes, follows);
    let rows = format!("SELECT * FROM app.wide WHERE {condition}");
    let rows = root.rows(&rows).await;
    assert!(rows.len() > 900 && mirror.equals(&rows), "{:?}", rows[0]);
    assert_eq!(mirror.resets, 0);
}

#[tokio::test]
async fn truncate_ddl_and_a_restore_reset_a_stream() {
    let (cluster, root, ann) = notes(1).await;
    let notes = path("app.notes", &[]);
    let mut events = open(&ann, &notes).await;
    let oldest = expect(&mut events, &["ready"]).await.remove(0).id;
    root.ok("INSERT INTO app.notes VALUES (9); TRUNCATE app.notes")
        .await;
    ann.ok("INSERT INTO app.notes VALUES (1)").await;
    expect(&mut events, &["insert 1"]).await;
    ann.ok("BEGIN; TRUNCATE app.notes; INSERT INTO app.notes VALUES (2); COMMIT")
        .await;
    expect(&mut events, &["reset", "row 2", "ready"]).await;
    let url = &cluster.urls()[0];
    let mut resumed = ann.follow(url, &notes, &oldest).await;
    expect(&mut resumed, &["insert 1", "reset", "row 2", "ready"]).await;

    root.ok("ALTER TABLE app.notes ADD COLUMN done BOOLEAN DEFAULT false")
        .await;
    let again = expect(&mut events, &["reset", "row 2", "ready"]).await;
    assert_eq!(again[1].data["row"]["done"], false);
    let other_query = path("app.notes", &[("where", "id > 0")]);
    let mut other = ann.follow(url, &other_query, &again[2].id).await;
    expect(&mut other, &["reset", "row 2", "ready"]).await;

    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;
    ann.ok("INSERT INTO app.notes VALUES (3)").await;
    let lost = expect(&mut events, &["insert 3"]).await.remove(0).id;
    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    restored.duet_ok(&restore).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let mut resumed = ann.follow(&restored.urls()[0], &notes, &lost).await;
    expect(&mut resumed, &["reset", "row 2", "ready"]).await;

    root.ok("DROP TABLE app.notes").await;
    let last = expect(&mut events, &["reset", "error"]).await;
    assert_eq!(last[1].data["code"], "NOT_FOUND");
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn bad_queries_and_positions_are_refused() {
    let (cluster, root, ann) = notes(1).await;
    root.ok("CREATE VIEW app.v AS SELECT * FROM app.notes; CREATE SEQUENCE app.s")
        .await;
    let long = format!("chat = '{}'", "x".repeat(20_000));
    let deep = format!("{}true{}", "(".repeat(2_000), ")".repeat(2_000));
    for (table, name, value, status, code) in [
        ("app.none", "last", "1", 404, "NOT_FOUND"),
        ("notes", "last", "1", 400, "INVALID_INPUT"),
        ("app.v", "last", "1", 400, "INVALID_INPUT"),
        ("system.users", "last", "1", 400, "INVALID_INPUT"),
        ("app.notes", "last", "-1", 400, "INVALID_INPUT"),
        ("app.notes", "last", "10001", 400, "INVALID_INPUT"),
        ("app.notes", "limit", "1", 400, "INVALID_INPUT"),
        ("app.notes", "last_event_id", "7", 400, "INVALID_INPUT"),
        ("app.notes", "columns", "id,none", 400, "INVALID_SQL"),
        ("app.notes", "where", "none = 1", 400, "INVALID_SQL"),
        ("app.notes", "where", "id", 400, "INVALID_SQL"),
        ("app.notes", "where", "true; SELECT 1", 400, "INVALID_SQL"),
        ("app.notes", "where", "id IN (SELECT 1)", 400, "INVALID_SQL"),
        ("app.notes", "where", "count(*) > 1", 400, "INVALID_SQL"),
        ("app.notes", "where", "random() < 0.5", 400, "INVALID_SQL"),
        (
            "app.notes",
            "where",
            "chat < now()::text",
            400,
            "INVALID_SQL",
        ),
        (
            "app.notes",
            "where",
            "nextval('app.s') > 0",
            400,
            "INVALID_SQL",
        ),
        ("app.notes", "where", "id = $1", 400, "INVALID_PARAMETER"),
        ("app.notes", "where", &long, 400, "INVALID_INPUT"),
        ("app.notes", "where", &deep, 400, "INVALID_SQL"),
    ] {
        let reply = ann.get(&path(table, &[(name, value)])).await;
        assert_eq!(
            (reply.status, reply.code()),
            (status, code),
            "{value}: {reply:?}"
        );
    }
    let divides = path("app.notes", &[("where", "10 / id > 1")]);
    let mut events = open(&ann, &divides).await;
    let id = expect(&mut events, &["ready"]).await.remove(0).id;
    let future = format!("{divides}&last_event_id=fff{id}");
    ann.get(&future).await.refused(400, "INVALID_INPUT");
    ann.ok("INSERT INTO app.notes VALUES (0)").await;
    let error = expect(&mut events, &["error"]).await.remove(0).data;
    assert!(
        error["error"]
            .as_str()
            .unwrap()
            .contains("division by zero"),
        "{error}"
    );
    until_subscriptions(&cluster, 0.0, Duration::from_secs(10)).await;
}

async fn until_subscriptions(cluster: &Cluster, count: f64, limit: Duration) {
    wait::until("the number of subscriptions", limit, async || {
        let open = cluster.metrics(0).await.get("duet_live_subscriptions");
        ((open - count).abs() < 0.5).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_reader_that_stalls_is_disconnected_and_resumes() {
    let (cluster, _, ann) = notes(1).await;
    let (notes, mut mirror) = (path("app.notes", &[]), Mirror::default());
    let mut events = open(&ann, &notes).await;
    until_ready(&mut events, &mut mirror).await;
    for id in 0..80 {
        let insert = format!("INSERT INTO app.notes VALUES ({id}, 'a', repeat('x', 500000))");
        ann.ok(&insert).await;
    }
    until_subscriptions(&cluster, 0.0, Duration::from_secs(60)).await;
    while let Some(event) = events.next().await {
        mirror.apply(&event).unwrap();
    }
    assert!(mirror.rows.len() < 80);
    let mut events = ann
        .follow(&cluster.urls()[0], &notes, &mirror.resume())
        .await;
    until_ready(&mut events, &mut mirror).await;
    assert_eq!((mirror.rows.len(), mirror.resets), (80, 0));
}
