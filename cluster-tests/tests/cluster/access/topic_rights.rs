//! No way to consume shows a message that the caller may not see.

use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};
use std::time::Duration;

use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

/// Returns a topic whose offsets 0 to 1,199 belong to Bob. Alice has the next one, and the last has
/// no owner.
async fn topic() -> Own {
    let own = Own::small().await;
    own.given(&[
        "CREATE USER TABLE {ns}.t (id INT PRIMARY KEY)",
        "CREATE TABLE {ns}.shared (id INT PRIMARY KEY)",
        "CREATE TOPIC {ns}.out",
        "ALTER TOPIC {ns}.out ADD SOURCE {ns}.t ON INSERT",
        "ALTER TOPIC {ns}.out ADD SOURCE {ns}.shared ON INSERT",
        "GRANT CONSUME ON TOPIC {ns}.out TO ROLE user",
    ])
    .await;
    own.bob
        .ok(&own.sql("INSERT INTO {ns}.t SELECT generate_series(1, 1200)"))
        .await;
    own.alice
        .ok(&own.sql("INSERT INTO {ns}.t VALUES (1)"))
        .await;
    own.given(&["INSERT INTO {ns}.shared VALUES (1)"]).await;
    own
}

fn first(own: &Own, group: Option<&str>) -> Value {
    json!({"topic_id": own.name("out"), "group_id": group, "start": "Earliest", "limit": 1})
}

async fn count(own: &Own, user: &User) -> usize {
    user.rows(&own.sql("CONSUME FROM {ns}.out FROM EARLIEST LIMIT 5"))
        .await
        .len()
}

#[tokio::test]
async fn a_grant_to_all_users_shows_no_rows_of_others() {
    let own = topic().await;
    assert_eq!(
        own.alice.consume(first(&own, None)).await.offsets(),
        [1_200]
    );
    assert_eq!(count(&own, &own.alice).await, 2);

    let (api, token) = (own.alice.api(), own.alice.bearer());
    let path = own.sql("/v1/api/topics/{ns}.out/stream?from=earliest");
    let mut events = api
        .events(api.next_url(), &path, &[("Authorization", &token)])
        .await;
    for user in [&own.bob, &own.alice] {
        user.ok(&own.sql("INSERT INTO {ns}.t VALUES (0)")).await;
    }
    for offset in [1_200, 1_201, 1_203] {
        assert_eq!(events.next().await.unwrap().data["offset"], offset);
    }

    own.given(&["EXECUTE AS USER '{ns}_carl' (INSERT INTO {ns}.t VALUES (1))"])
        .await;
    let later = own.root.create(&own.sql("{ns}_carl"), "user").await;
    assert_eq!(count(&own, &later).await, 1);
    own.given(&["GRANT CONSUME ON TOPIC {ns}.out TO {ns}_carl"])
        .await;
    assert_eq!(count(&own, &later).await, 5);
}

#[tokio::test]
async fn a_grant_to_all_users_does_not_take_messages_from_workers() {
    let own = topic().await;
    own.alice
        .consume(first(&own, Some("g")))
        .await
        .refused(403, "FORBIDDEN");
    let ack = json!({"topic_id": own.name("out"), "group_id": "g", "upto_offset": 5});
    own.alice.ack(ack).await.refused(403, "FORBIDDEN");
    for sql in [
        "CONSUME FROM {ns}.out GROUP 'g'",
        "ACK {ns}.out GROUP 'g' UPTO OFFSET 5",
    ] {
        own.alice
            .refused(&own.sql(sql), 403, "PERMISSION_DENIED")
            .await;
    }
    assert_eq!(
        own.agent.consume(first(&own, Some("g"))).await.offsets(),
        [0]
    );
    // The messages of a dropped source remain.
    own.given(&["ALTER TOPIC {ns}.out DROP SOURCE {ns}.t ON INSERT"])
        .await;
    own.alice
        .consume(first(&own, Some("g")))
        .await
        .refused(403, "FORBIDDEN");
}

#[tokio::test]
async fn a_waiting_consume_gets_nothing_that_is_written_after_revoke() {
    let own = topic().await;
    own.given(&["GRANT CONSUME ON TOPIC {ns}.out TO {ns}_alice"])
        .await;
    let waits = |group: Option<&str>| {
        json!({
            "topic_id": own.name("out"), "group_id": group, "start": {"Offset": 1_202},
            "timeout_seconds": 5,
        })
    };
    let revokes = async {
        let groups = own.sql("SELECT 1 FROM system.topic_offsets WHERE topic_id = '{ns}.out'");
        wait::until(
            "the consume has created its group",
            Duration::from_secs(30),
            async || own.root.rows(&groups).await.pop(),
        )
        .await;
        own.given(&["BEGIN; REVOKE ALL ON TOPIC {ns}.out FROM {ns}_alice;
            REVOKE ALL ON TOPIC {ns}.out FROM ROLE user;
            INSERT INTO {ns}.shared VALUES (2); COMMIT"])
            .await;
    };
    let (alone, in_group, ()) = tokio::join!(
        own.alice.consume(waits(None)),
        own.alice.consume(waits(Some("g"))),
        revokes
    );
    alone.refused(403, "FORBIDDEN");
    in_group.refused(403, "FORBIDDEN");
    assert_eq!(own.agent.consume(waits(Some("g"))).await.offsets(), [1_202]);
}

#[tokio::test]
async fn a_grant_to_all_users_gives_no_groups_while_a_topic_has_a_published_message_of_a_user() {
    let own = Own::small().await;
    own.given(&[
        "CREATE TOPIC {ns}.out",
        "GRANT CONSUME ON TOPIC {ns}.out TO ROLE user",
        "CREATE CONSUMER GROUP 'g' ON {ns}.out",
    ])
    .await;
    let reset = own.sql("RESET CONSUMER GROUP 'g' ON {ns}.out TO LATEST");
    let open = Open::begin(&own.alice).await;
    assert_eq!(open.sql(&reset).await.status, 200);
    own.given(&["EXECUTE AS USER '{ns}_bob' (PUBLISH INTO {ns}.out VALUES ('k', '1'))"])
        .await;
    assert_ne!(open.sql("COMMIT").await.status, 200);
    own.alice.refused(&reset, 403, "PERMISSION_DENIED").await;

    let leased = own.agent.consume(first(&own, Some("g"))).await;
    assert_eq!(leased.offsets(), [0]);
    let by_lease = format!("ACK {{ns}}.out GROUP 'g' LEASE '{}'", leased.lease());
    own.alice
        .refused(&own.sql(&by_lease), 403, "PERMISSION_DENIED")
        .await;
    let ack = json!({"topic_id": own.name("out"), "group_id": "g", "upto_offset": 0});
    own.alice.ack(ack).await.refused(403, "FORBIDDEN");

    own.given(&["CLEAR TOPIC {ns}.out"]).await;
    own.alice.ok(&reset).await;
}

#[tokio::test]
async fn only_a_reader_of_the_table_gets_the_types_of_its_messages() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("
        CREATE NAMESPACE app; CREATE TABLE app.t (id BIGINT) WITH (ACCESS_LEVEL = 'dba');
        CREATE TOPIC app.e; ALTER TOPIC app.e ADD SOURCE app.t ON INSERT;
        INSERT INTO app.t VALUES (1)")
        .await;
    let worker = root.create("worker", "service").await;
    let read = json!({"topic_id": "app.e", "start": "Earliest", "column_types": true});
    for (user, schema) in [(&root, json!(0)), (&worker, json!(null))] {
        let reply = user.consume(read.clone()).await;
        assert_eq!(reply.messages()[0]["schema"], schema, "{reply:?}");
    }
}
