//! One stream of events carries several subscriptions.

use std::time::{Duration, Instant};

use cluster_tests::User;
use cluster_tests::live::path;
use cluster_tests::sse::{Event, Events};
use serde_json::{Value, json};

use super::{expect, notes, open, until_subscriptions};

const PATH: &str = "/v1/api/tables/stream";

async fn open_all(user: &User, path: &str, subscriptions: Value) -> Events {
    let (api, body) = (user.api(), json!({"subscriptions": subscriptions}));
    api.post_events(api.next_url(), path, &body, &user.bearer())
        .await
}

/// Reads the next events, which must be these in any order of their subscriptions. Returns them in
/// the order of their subscriptions.
async fn expect_each(events: &mut Events, expected: &[&str]) -> Vec<Event> {
    let mut read = events.take(expected.len()).await;
    read.sort_by_key(|event| event.data["subscription"].as_u64());
    let brief = |Event { name, data, .. }: &Event| {
        let detail = data.get("code").or(data["row"].get("id"));
        let detail = detail.map(|detail| format!(" {detail}").replace('"', ""));
        let (number, detail) = (&data["subscription"], detail.unwrap_or_default());
        format!("{number} {name}{detail}")
    };
    assert_eq!(read.iter().map(brief).collect::<Vec<_>>(), expected);
    read
}

#[tokio::test]
async fn subscriptions_fail_alone_and_resume_on_another_node() {
    let (_cluster, root, ann) = notes(3).await;
    root.ok("CREATE TABLE app.secret (id INT) WITH (ACCESS_LEVEL = 'PRIVATE')")
        .await;
    ann.ok("INSERT INTO app.notes VALUES (1, 'a'), (2, 'a'), (3, 'b')")
        .await;
    let mut wanted = json!([
        {"table": "app.notes", "where": "chat = 'a'", "columns": "id", "last": 1},
        {"table": "app.notes", "where": "10 / id < 4", "last_event_id": ""},
        {"table": "app.none"},
        {"table": "app.secret"},
        {"table": "app.notes", "last_event_id": "7"},
    ]);
    let mut events = open_all(&ann, PATH, wanted.clone()).await;
    let errors = [
        "2 error NOT_FOUND",
        "3 error FORBIDDEN",
        "4 error INVALID_INPUT",
    ];
    let rows = ["0 row 2", "0 ready", "1 row 3", "1 ready"];
    let first = expect_each(&mut events, &[&rows[..], &errors].concat()).await;
    assert_eq!(first[0].data["row"], json!({"id": 2}));
    ann.ok("INSERT INTO app.notes VALUES (0, 'a')").await;
    expect_each(&mut events, &["0 insert 0", "1 error SQL_EXECUTION_ERROR"]).await;
    ann.ok("INSERT INTO app.notes VALUES (4, 'a'), (5, 'a')")
        .await;
    let changes = expect_each(&mut events, &["0 insert 4", "0 insert 5"]).await;
    assert_eq!(changes[0].data["more"], true);

    wanted[0]["last_event_id"] = json!(changes[0].id);
    let mut resumed = open_all(&ann, "/api/v1/tables/stream", json!([wanted[2], wanted[0]])).await;
    let missed = ["0 error NOT_FOUND", "1 insert 5", "1 ready"];
    expect_each(&mut resumed, &missed).await;

    // Only the subscription that runs together with the first one confirms its commit.
    let of = |chat: &str| json!({"table": "app.notes", "where": format!("chat = '{chat}'")});
    let (path, three) = (
        format!("{PATH}?together=0,2"),
        json!([of("c"), of("d"), of("e")]),
    );
    let mut together = open_all(&ann, &path, three).await;
    expect_each(&mut together, &["0 ready", "1 ready", "2 ready"]).await;
    for id in [6, 7] {
        let insert = format!("INSERT INTO app.notes VALUES ({id}, 'c')");
        ann.ok(&insert).await;
        expect_each(&mut together, &[&format!("0 insert {id}"), "2 ready"]).await;
    }

    let both = json!([{"table": "app.notes", "last": 0}, {"table": "app.notes", "last": 0}]);
    let mut events = open_all(&ann, PATH, both).await;
    expect_each(&mut events, &["0 ready", "1 ready"]).await;
    root.ok("DROP USER ann").await;
    expect_each(&mut events, &["null error TOKEN_EXPIRED"]).await;
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn many_first_rows_do_not_hold_up_other_subscriptions() {
    let (cluster, _, ann) = notes(1).await;
    ann.ok(
        "INSERT INTO app.notes SELECT n, 'a', repeat('x', 70000) FROM generate_series(1, 100) n",
    )
    .await;
    expect(
        &mut open(&ann, &path("app.notes", &[("last", "0")])).await,
        &["ready"],
    )
    .await;
    let mut wanted = vec![json!({"table": "app.notes", "last": 0}); 100];
    wanted[0] = json!({"table": "app.notes"});
    let mut events = open_all(&ann, PATH, json!(wanted)).await;
    let read = events.take(200).await;
    let last = &read[199];
    assert_eq!(
        (&*last.name, &last.data["subscription"]),
        ("ready", &json!(0))
    );
    until_subscriptions(&cluster, 100.0, Duration::from_secs(10)).await;
    drop(events);
    until_subscriptions(&cluster, 0.0, Duration::from_secs(10)).await;
}

#[tokio::test]
async fn bad_lists_are_refused_and_idle_streams_get_comments() {
    let (_cluster, root, ann) = notes(1).await;
    let one = json!({"table": "app.notes"});
    for list in [
        json!([]),
        json!(vec![&one; 101]),
        json!([{"where": "true"}]),
        json!([{"table": "app.notes", "limit": 1}]),
        json!([{"table": "app.notes", "last": -1}]),
    ] {
        let reply = ann.post(PATH, &json!({"subscriptions": list})).await;
        reply.refused(400, "INVALID_INPUT");
    }
    let body = json!({"subscriptions": [one]});
    for together in ["", "1", "0,", "-1", "a"] {
        let path = format!("{PATH}?together={together}");
        ann.post(&path, &body).await.refused(400, "INVALID_INPUT");
    }
    let anonymous = ann.api().post(PATH, &body, &[]).await;
    anonymous.refused(401, "MISSING_AUTHORIZATION");
    let mut failed = open_all(&ann, PATH, json!([{"table": "app.none"}])).await;
    expect_each(&mut failed, &["0 error NOT_FOUND"]).await;
    assert_eq!(failed.next().await, None);

    // The path of this table begins like that of the stream with several subscriptions.
    root.ok("CREATE NAMESPACE streams; CREATE USER TABLE streams.t (id INT)")
        .await;
    let began = Instant::now();
    let single = open(&ann, &path("streams.t", &[])).await;
    for mut events in [single, open_all(&ann, PATH, json!([one])).await] {
        expect(&mut events, &["ready"]).await;
        events.comment().await;
    }
    assert!(began.elapsed() < Duration::from_secs(9));
}
