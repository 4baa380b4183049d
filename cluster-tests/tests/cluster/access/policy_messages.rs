//! The role `user` gets no messages of tables with row security, and messages name their writers.

use cluster_tests::User;
use serde_json::{Value, json};

use crate::support::own::Own;

const ENABLE: &str = "ALTER TABLE {ns}.t ENABLE ROW LEVEL SECURITY";

/// Returns a topic `out` with Alice's message of the table `t`, and a published one. Alice has a
/// grant by name on all topics, and Bob has one through his role.
async fn topic(kind: &str) -> Own {
    let own = Own::small().await;
    own.given(&[
        &format!("CREATE {kind} TABLE {{ns}}.t (id INT PRIMARY KEY)"),
        "CREATE TOPIC {ns}.out; CREATE TOPIC {ns}.dead",
        "ALTER TOPIC {ns}.out ADD SOURCE {ns}.t ON INSERT",
        "CREATE CONSUMER GROUP 'g' ON {ns}.out WITH (dead_letter = 'dead')",
        "GRANT ALL ON NAMESPACE {ns} TO {ns}_alice",
        "GRANT CONSUME ON NAMESPACE {ns} TO ROLE user",
    ])
    .await;
    let insert = own.sql("INSERT INTO {ns}.t VALUES (1)");
    own.alice.ok(&insert).await;
    own.given(&["PUBLISH INTO {ns}.out VALUES ('k', '1')"])
        .await;
    own
}

fn first(own: &Own, topic: &str, group: Option<&str>) -> Value {
    json!({"topic_id": own.name(topic), "group_id": group, "start": "Earliest", "limit": 1})
}

async fn count(own: &Own, user: &User, topic: &str) -> usize {
    let sql = format!("CONSUME FROM {} FROM EARLIEST", own.name(topic));
    user.rows(&sql).await.len()
}

/// Makes the first message of `out` a dead letter, and returns the message.
async fn reject(own: &Own) -> Value {
    let leased = own.agent.consume(first(own, "out", Some("g"))).await;
    let lease = leased.lease();
    let nack = format!("NACK {{ns}}.out GROUP 'g' LEASE '{lease}' WITH (reject = true)");
    own.given(&[&nack]).await;
    leased.messages()[0].clone()
}

/// Checks that users get this number of messages of a topic, and cannot use its groups.
async fn assert_closed(own: &Own, topic: &str, visible: usize) {
    let name = own.name(topic);
    for user in [&own.alice, &own.bob] {
        assert_eq!(count(own, user, topic).await, visible);
        let claim = user.consume(first(own, topic, Some("mine"))).await;
        claim.refused(403, "FORBIDDEN");
        let ack = json!({"topic_id": name, "group_id": "mine", "upto_offset": 0});
        user.ack(ack).await.refused(403, "FORBIDDEN");
        for sql in [
            format!("CONSUME FROM {name} GROUP 'mine'"),
            format!("RESET CONSUMER GROUP 'mine' ON {name} TO LATEST"),
        ] {
            user.refused(&sql, 403, "PERMISSION_DENIED").await;
        }
    }
    assert_eq!(count(own, &own.agent, topic).await, visible + 1);
}

#[tokio::test]
async fn row_security_hides_earlier_messages_until_it_is_disabled() {
    for kind in ["SHARED", "USER"] {
        let own = topic(kind).await;
        own.given(&[ENABLE]).await;
        assert_closed(&own, "out", 1).await;

        let (api, token) = (own.alice.api(), own.alice.bearer());
        let index = own.root.sql("SELECT 1").await.index().to_string();
        let headers = [("Authorization", &*token), ("Duet-Min-Index", &*index)];
        let path = own.sql("/v1/api/topics/{ns}.out/stream?from=earliest");
        let mut events = api.events(api.next_url(), &path, &headers).await;
        assert_eq!(events.next().await.unwrap().data["offset"], 1);

        own.given(&["ALTER TABLE {ns}.t DISABLE ROW LEVEL SECURITY"])
            .await;
        assert_eq!(count(&own, &own.alice, "out").await, 2);
        let reset = own.sql("RESET CONSUMER GROUP 'mine' ON {ns}.out TO LATEST");
        let consume = own.sql("CONSUME FROM {ns}.out GROUP 'mine'");
        own.alice.ok(&format!("{consume}; {reset}")).await;
    }
}

#[tokio::test]
async fn messages_stay_hidden_after_their_source_is_dropped() {
    let drop_source = "ALTER TOPIC {ns}.out DROP SOURCE {ns}.t ON INSERT";
    for steps in [[drop_source, ENABLE], [ENABLE, "DROP TABLE {ns}.t CASCADE"]] {
        let own = topic("SHARED").await;
        own.given(&steps).await;
        assert_closed(&own, "out", 1).await;
    }
}

#[tokio::test]
async fn dead_letters_stay_hidden_after_their_group_has_left() {
    for end in [
        "SELECT 1",
        "ALTER CONSUMER GROUP 'g' ON {ns}.out WITH (dead_letter = NULL)",
        "DROP CONSUMER GROUP 'g' ON {ns}.out",
        "DROP TOPIC {ns}.out",
    ] {
        let own = topic("SHARED").await;
        reject(&own).await;
        own.given(&[end, ENABLE]).await;
        assert_closed(&own, "dead", 0).await;
    }
}

#[tokio::test]
async fn a_dead_letter_and_a_redriven_message_keep_their_writer() {
    let own = topic("SHARED").await;
    let message = reject(&own).await;
    let letter = own.read("dead").await.messages()[0].clone();
    let published = own.agent.consume(first(&own, "out", Some("g"))).await;
    assert_eq!(published.messages()[0].get("writer"), None);
    own.given(&["REDRIVE {ns}.dead"]).await;
    let redriven = own.agent.consume(first(&own, "out", Some("g"))).await;
    for message in [&message, &letter, &redriven.messages()[0]] {
        assert_eq!(message["writer"], own.sql("{ns}_alice"));
        assert_eq!(message.get("user"), None);
    }
}

#[tokio::test]
async fn a_backfill_and_a_row_with_an_owner_have_no_writer() {
    let own = topic("USER").await;
    assert_eq!(own.read("out").await.messages()[0].get("writer"), None);
    own.given(&[
        "CREATE TABLE {ns}.old (id INT PRIMARY KEY); INSERT INTO {ns}.old VALUES (1)",
        "ALTER TOPIC {ns}.dead ADD SOURCE {ns}.old ON INSERT WITH (backfill = true)",
    ])
    .await;
    assert_eq!(own.read("dead").await.messages()[0].get("writer"), None);
}
