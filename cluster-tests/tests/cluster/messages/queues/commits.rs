//! Claims share the commits of messages, of acknowledgements and of each other.

use std::collections::BTreeSet;

use cluster_tests::{Cluster, Reply, User, wait};
use futures::future::join_all;
use serde_json::{Value, json};

use super::{SOON, chat, ids, say, take};

const GROUP: &str = "CREATE CONSUMER GROUP 'g' ON app.work WITH (ordered_by_key = true)";
const STATE: &str = "SELECT lag, in_flight FROM system.consumer_groups";

/// Returns the log index of the entry that has granted a lease.
fn granted_at(delivery: &Value) -> u64 {
    u64::from_str_radix(&delivery["lease_id"].as_str().unwrap()[..16], 16).unwrap()
}

pub async fn until_waiting(cluster: &Cluster, count: usize) {
    wait::until("the consumers wait", SOON, async || {
        let mut waiting = 0.0;
        for node in 0..cluster.urls().len() {
            waiting += cluster.metrics(node).await.get("duet_raft_waiting_claims");
        }
        (waiting == count as f64).then_some(())
    })
    .await;
}

/// Runs `event` once `count` consumers wait for one message each, and returns what they get.
async fn waiting(cluster: &Cluster, user: &User, count: usize, event: impl Future) -> Vec<Reply> {
    let polls = (0..count).map(|_| take(user, json!({"limit": 1, "timeout_seconds": 5})));
    let event = async {
        until_waiting(cluster, count).await;
        event.await;
    };
    tokio::join!(join_all(polls), event).0
}

/// Returns the request that commits an answer with this id.
pub fn answer(id: u32, delivery: &Value, next: Value) -> Value {
    json!({"next": next, "statements": [
        {"sql": "INSERT INTO app.messages (id, author) VALUES ($1, 'agent')", "params": [id]},
        {"sql": "ACK app.work GROUP 'g' LEASE $1", "params": [delivery["lease_id"]]},
    ]})
}

#[tokio::test]
async fn waiting_workers_get_their_leases_in_the_commit_of_the_messages() {
    let (cluster, root) = chat(3, GROUP).await;
    let replies = waiting(
        &cluster,
        &root,
        3,
        say(&root, "ann", "(1, 'a'), (2, 'b'), (3, 'c')"),
    )
    .await;
    for reply in &replies {
        assert_eq!(reply.messages()[0]["index"], granted_at(&reply.body));
    }
    assert_eq!(
        BTreeSet::from_iter(replies.iter().flat_map(ids)),
        [1, 2, 3].into()
    );

    // A worker that has left gets nothing.
    tokio::select! {
        reply = take(&root, json!({"timeout_seconds": 5})) => panic!("{reply:?}"),
        () = until_waiting(&cluster, 1) => {}
    }
    until_waiting(&cluster, 0).await;
    say(&root, "ann", "(4, 'd')").await;
    assert_eq!(root.cells(STATE).await, json!([["4", "3"]]));
}

#[tokio::test]
async fn workers_that_wait_during_a_pause_share_commits_after_it() {
    const WORKERS: usize = 31;
    let alter = "ALTER CONSUMER GROUP 'g' ON app.work";
    let (cluster, root) = chat(1, &format!("{GROUP}; {alter} PAUSE")).await;
    let rows: Vec<String> = (0..WORKERS).map(|id| format!("({id}, '{id}')")).collect();
    let resume = async {
        say(&root, "ann", &rows.join(", ")).await;
        until_waiting(&cluster, WORKERS).await;
        assert_eq!(root.cells(STATE).await[0][1], "0");
        root.ok(&format!("{alter} RESUME")).await;
    };
    let replies = waiting(&cluster, &root, WORKERS, resume).await;
    assert_eq!(
        BTreeSet::from_iter(replies.iter().flat_map(ids)).len(),
        WORKERS
    );
    let entries = BTreeSet::from_iter(replies.iter().map(|reply| granted_at(&reply.body)));
    assert!(entries.len() < WORKERS, "{entries:?}");
}

#[tokio::test]
async fn the_commit_of_an_answer_leases_the_next_message_once() {
    let (mut cluster, root) = chat(3, GROUP).await;
    let follower = &cluster.urls()[(cluster.leader().await + 1) % 3];
    let post = async |body: &Value, key: &str| {
        root.post_with(follower, "/v1/api/sql", body, &[("Idempotency-Key", key)])
            .await
    };
    say(&root, "ann", "(1, 'a'), (2, 'a'), (3, 'a')").await;
    let first = take(&root, json!({})).await.body;
    let request = answer(10, &first, json!({"payload_format": "json"}));
    let answered = post(&request, "a").await;
    let second = &answered.body["next"];
    assert_eq!(second["messages"][0]["payload"]["id"], 2, "{answered:?}");
    assert_eq!(
        answered.results()[1]["receipt"]["index"],
        granted_at(second)
    );

    // Neither a repeated nor a refused request leases the message that is ready.
    say(&root, "bob", "(4, 'a')").await;
    let repeated = post(&request, "a").await;
    assert_eq!((repeated.status, repeated.body.get("next")), (200, None));
    let ack_first =
        json!({"next": {}, "statements": [request["statements"][1], {"sql": "SELECT 1"}]});
    for (body, status, code) in [
        (answer(11, &first, json!({})), 409, "LEASE_LOST"),
        (answer(10, second, json!({})), 400, "UNIQUE_VIOLATION"),
        (json!({"sql": "SELECT 1", "next": {}}), 400, "INVALID_INPUT"),
        (ack_first, 400, "INVALID_INPUT"),
    ] {
        post(&body, "b").await.refused(status, code);
    }
    for (next, reason) in [
        (json!({"limit": 0}), "limit"),
        (json!({"consumer_id": "c"}), "unknown field `consumer_id`"),
        (json!(true), "expected an object"),
    ] {
        let refused = post(&answer(11, second, next), "b").await;
        assert!(refused.body.to_string().contains(reason), "{refused:?}");
        refused.refused(400, "INVALID_INPUT");
    }
    assert_eq!(root.cells(STATE).await, json!([["3", "1"]]));

    let last = take(&root, json!({"ack": {"lease_id": second["lease_id"]}})).await;
    assert_eq!(ids(&last), [3, 4]);
    // The claim is not the first command of its entry.
    assert!(!last.lease().ends_with("00000000"), "{last:?}");
    // A claim that cannot succeed does not keep the answer from committing.
    let done = post(&answer(11, &last.body, json!({"partition_id": 9})), "c").await;
    assert_eq!((done.status, done.body.get("next")), (200, None));
    assert_eq!(root.cells(STATE).await, json!([["0", "0"]]));
}

#[tokio::test]
async fn a_waiting_worker_that_has_lost_its_role_gets_no_message() {
    let (cluster, root) = chat(1, GROUP).await;
    let agent = root.create("agent", "service").await;
    let demote = async {
        root.ok("ALTER USER agent SET ROLE 'user'").await;
        say(&root, "ann", "(1, 'a')").await;
    };
    waiting(&cluster, &agent, 1, demote).await[0].refused(401, "TOKEN_EXPIRED");
    let taken = take(&root, json!({"timeout_seconds": 5})).await;
    assert_eq!(taken.messages()[0]["deliveries"], 1);
}
