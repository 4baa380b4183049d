//! A subscriber sees only what SELECT would show, for as long as it would.

use cluster_tests::live::path;
use serde_json::json;

use super::{expect, notes, open};

#[tokio::test]
async fn a_stream_ends_with_its_grant_and_shows_nothing_from_before_it() {
    let (cluster, root, ann) = notes(3).await;
    root.ok("CREATE TABLE app.pay (id INT PRIMARY KEY, sum INT) WITH (ACCESS_LEVEL = 'PRIVATE')")
        .await;
    let pay = path("app.pay", &[]);
    ann.get(&pay).await.refused(403, "FORBIDDEN");
    root.ok("GRANT SELECT ON app.pay TO ann").await;
    let mut events = open(&ann, &pay).await;
    let before = expect(&mut events, &["ready"]).await.remove(0).id;
    root.ok("BEGIN; INSERT INTO app.pay VALUES (1, 5); REVOKE SELECT ON app.pay FROM ann; COMMIT")
        .await;
    let last = expect(&mut events, &["error"]).await;
    assert_eq!(last[0].data["code"], "FORBIDDEN");

    root.ok("UPDATE app.pay SET id = 2; GRANT SELECT ON app.pay TO ann")
        .await;
    let mut resumed = ann.follow(&cluster.urls()[1], &pay, &before).await;
    expect(&mut resumed, &["reset", "row 2", "ready"]).await;
    root.ok("TRUNCATE app.pay").await;
    expect(&mut resumed, &["reset", "ready"]).await;
    root.ok("INSERT INTO app.pay VALUES (3, 5)").await;
    expect(&mut resumed, &["insert 3"]).await;
}

#[tokio::test]
async fn a_new_user_cannot_resume_the_stream_of_a_namesake() {
    let (cluster, root, ann) = notes(1).await;
    // With this source, DROP USER deletes the rows one by one.
    root.ok("CREATE TOPIC app.gone; ALTER TOPIC app.gone ADD SOURCE app.notes ON DELETE")
        .await;
    let notes = path("app.notes", &[]);
    let mut events = open(&ann, &notes).await;
    let id = expect(&mut events, &["ready"]).await.remove(0).id;
    // Other changes of the account do not reset the stream.
    root.ok("GRANT CONSUME ON TOPIC app.gone TO ann").await;
    ann.ok("INSERT INTO app.notes VALUES (1, 'a', 'secret')")
        .await;
    expect(&mut events, &["insert 1"]).await;
    root.ok("DROP USER ann").await;
    let last = expect(&mut events, &["error"]).await;
    assert_eq!(last[0].data["code"], "TOKEN_EXPIRED");
    root.refused("CREATE USER ann", 400, "SQL_EXECUTION_ERROR")
        .await;
    root.ok("DROP USER ann PURGE").await;
    let namesake = root.create_with_key("ann", "user").await;
    let mut resumed = namesake.follow(&cluster.urls()[0], &notes, &id).await;
    expect(&mut resumed, &["reset", "ready"]).await;
}

#[tokio::test]
async fn a_ticket_opens_streams_on_any_node_and_nothing_else() {
    let cluster =
        cluster_tests::Cluster::start_with(3, &[("DUET_LOG", "debug,openraft=warn")]).await;
    let root = cluster.root().await;
    root.ok(super::NOTES).await;
    let ann = root.create("ann", "user").await;
    ann.ok("INSERT INTO app.notes VALUES (1)").await;
    let issued = ann.post("/v1/api/auth/ticket", &json!({})).await;
    let ticket = issued.body["ticket"].as_str().unwrap();
    let with = |ticket| path("app.notes", &[("ticket", ticket)]);
    let (api, urls) = (cluster.api(), cluster.urls());
    let mut streams = Vec::new();
    for url in &urls {
        let mut events = api.events(url, &with(ticket), &[]).await;
        expect(&mut events, &["row 1", "ready"]).await;
        streams.push(events);
    }
    let as_token = root.with_token("ann", ticket);
    as_token
        .refused("SELECT 1", 401, "INVALID_CREDENTIALS")
        .await;
    for path in ["/v1/api/auth/ticket", "/v1/api/auth/refresh"] {
        assert_eq!(as_token.post(path, &json!({})).await.status, 401);
    }
    let token_in_url = api.get_from(&urls[0], &with(&ann.token), &[]).await;
    token_in_url.refused(401, "INVALID_CREDENTIALS");
    let without = api.get_from(&urls[0], &path("app.notes", &[]), &[]).await;
    without.refused(401, "MISSING_AUTHORIZATION");

    root.ok("ALTER USER ann SET PASSWORD 'another long one'")
        .await;
    for mut events in streams {
        expect(&mut events, &["error"]).await;
    }
    let revoked = api.get_from(&urls[0], &with(ticket), &[]).await;
    revoked.refused(401, "TOKEN_EXPIRED");
    for node in cluster.nodes() {
        assert!(
            !std::fs::read_to_string(node.log())
                .unwrap()
                .contains(ticket)
        );
    }
}
