//! A worker gets back the messages of claims whose responses it has lost.

use serde_json::{Value, json};

use super::commits::{answer, until_waiting};
use super::{chat, ids, say, take};

const GROUP: &str = "CREATE CONSUMER GROUP 'g' ON app.work WITH (max_deliveries = 1)";

fn deliveries(messages: &[Value]) -> Vec<&Value> {
    let messages = messages.iter();
    messages.map(|message| &message["deliveries"]).collect()
}

#[tokio::test]
async fn the_messages_that_a_hung_follower_or_a_dead_leader_loses_cost_no_attempt() {
    let (mut cluster, root) = chat(3, GROUP).await;
    let (leader, urls) = (cluster.leader().await, cluster.urls());
    let (hung, healthy) = ((leader + 1) % 3, &urls[(leader + 2) % 3]);
    let poll = async |url: &str, id: &str, abandoned: &[&str]| {
        let body = json!({
            "topic_id": "app.work", "group_id": "g", "payload_format": "json",
            "claim_id": id, "abandoned_claims": abandoned,
        });
        root.post_with(url, "/v1/api/topics/consume", &body, &[])
            .await
    };
    let recover = async {
        until_waiting(&cluster, 1).await;
        cluster.nodes()[hung].pause();
        let insert = "INSERT INTO app.messages (id) VALUES (1)";
        root.sql_on(healthy, insert, &[]).await.results();
        let reply = poll(healthy, "second", &["first"]).await;
        cluster.nodes()[hung].resume();
        reply
    };
    let (_, reply) = tokio::join!(poll(&urls[hung], "first", &[]), recover);
    assert_eq!(ids(&reply), [1]);
    assert_eq!(deliveries(reply.messages()), [1]);

    let insert = |rows| format!("INSERT INTO app.messages (id) VALUES {rows}");
    root.ok(&insert("(2), (3)")).await;
    assert_eq!(ids(&poll(healthy, "third", &[]).await), [2, 3]);
    root.ok(&insert("(4)")).await;
    assert_eq!(ids(&poll(healthy, "fourth", &[]).await), [4]);
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    let next = &urls[cluster.leader().await];
    // A node repeats a claim under the same id, and a client abandons it.
    let repeated = poll(next, "third", &[]).await;
    assert_eq!(ids(&repeated), [2, 3]);
    assert_eq!(deliveries(repeated.messages()), [1, 1]);
    assert_eq!(ids(&poll(next, "fifth", &["fourth"]).await), [4]);
}

#[tokio::test]
async fn only_its_user_abandons_a_claim_at_any_time() {
    let (cluster, root) = chat(1, GROUP).await;
    let other = root.create("other", "service").await;

    // A claim that is abandoned while it waits keeps no message.
    let abandon = async {
        until_waiting(&cluster, 1).await;
        take(&root, json!({"abandoned_claims": ["a"]})).await;
        say(&root, "ann", "(1, 'a')").await;
    };
    let waiting = take(&root, json!({"claim_id": "a", "timeout_seconds": 5}));
    let (refused, ()) = tokio::join!(waiting, abandon);
    refused.refused(400, "INVALID_INPUT");
    let first = take(&root, json!({"claim_id": "b", "timeout_seconds": 5})).await;
    assert_eq!(deliveries(first.messages()), [1]);
    let foreign = take(&other, json!({"abandoned_claims": ["b"]})).await;
    assert!(foreign.messages().is_empty(), "{foreign:?}");

    // The claim of a commit can be abandoned too, and a lease that has ended stays so.
    say(&root, "ann", "(2, 'a')").await;
    let mut commit = answer(10, &first.body, json!({}));
    commit["claim_id"] = json!("c");
    let committed = root.post("/v1/api/sql", &commit).await;
    assert!(committed.body["next"].is_object(), "{committed:?}");
    let again = take(&root, json!({"abandoned_claims": ["b", "c", "unknown"]})).await;
    assert_eq!(ids(&again), [2]);
    assert_eq!(deliveries(again.messages()), [1]);

    for bad in [
        json!({"claim_id": ""}),
        json!({"claim_id": 7}),
        json!({"abandoned_claims": ["x".repeat(256)]}),
        json!({"abandoned_claims": vec!["x"; 65]}),
    ] {
        take(&root, bad).await.refused(400, "INVALID_INPUT");
    }
}
