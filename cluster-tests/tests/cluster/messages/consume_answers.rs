//! Checks the size of consume responses, the leases of messages that do not fit into one, and
//! requests that wait for messages.

use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Reply, User, wait};
use serde_json::{Value, json};

use crate::messages::groups::Jobs;
use crate::support::own::Own;

async fn jobs(count: u32, partitions: u32) -> (Own, Jobs) {
    let own = Own::new().await;
    let jobs = Jobs::create(&own.root, &own.ns, partitions).await;
    if count > 0 {
        jobs.add(&own.root, 0..count).await;
    }
    (own, jobs)
}

#[tokio::test]
async fn messages_that_do_not_fit_follow_in_order() {
    let (own, jobs) = jobs(5, 1).await;
    for offset in 0..5 {
        let reply = jobs.take(&own.agent, json!({"max_bytes": 1})).await;
        assert_eq!(reply.offsets(), [offset]);
        assert_eq!(reply.body["has_more"], offset < 4, "{reply:?}");
        assert_eq!(reply.messages()[0]["deliveries"], 1, "{reply:?}");
    }
    assert_eq!(jobs.take(&own.agent, json!({})).await.offsets(), [0; 0]);
}

#[tokio::test]
async fn sql_consume_splits_large_results() {
    let (own, _) = jobs(0, 1).await;
    // SQL returns payloads as arrays of numbers, which need several times as much space as the
    // text.
    let body = "x".repeat(700_000);
    for id in 0..8 {
        let sql = own.sql(&format!("INSERT INTO {{ns}}.jobs VALUES ({id}, '{body}')"));
        own.root.ok(&sql).await;
    }
    let consume = own.sql("CONSUME FROM {ns}.work GROUP 'g' FROM EARLIEST LIMIT 100");
    let mut seen = Vec::new();
    let mut answers = 0;
    while seen.len() < 8 {
        let reply = own.agent.sql(&consume).await;
        let offsets: Vec<Value> = reply.rows().iter().map(|r| r["offset"].clone()).collect();
        assert!(!offsets.is_empty(), "a response contains no messages");
        assert!(reply.results()[0]["lease_id"].is_string());
        seen.extend(offsets);
        answers += 1;
    }
    let expected: Vec<Value> = (0..8).map(|offset| json!(offset.to_string())).collect();
    assert_eq!(seen, expected, "each message must arrive once and in order");
    assert!(answers > 1, "one response contained all messages");
}

#[tokio::test]
async fn consumed_messages_are_released_if_the_batch_fails() {
    let (own, jobs) = jobs(2, 1).await;
    let sql = own.sql("CONSUME FROM {ns}.work GROUP 'g' FROM EARLIEST; SELECT nope FROM {ns}.jobs");
    let reply = own.agent.sql(&sql).await;
    assert_eq!(reply.status, 400, "{reply:?}");
    let reply = jobs.take(&own.agent, json!({"timeout_seconds": 5})).await;
    assert_eq!(reply.offsets(), [0, 1]);
    assert_eq!(
        reply.messages()[0]["deliveries"],
        1,
        "a released message must not count as delivered"
    );
}

#[tokio::test]
async fn waiting_for_one_partition_does_not_block_others() {
    let (own, jobs) = jobs(1, 2).await;
    let agent = &own.agent;
    let read = |partition: u32| {
        agent.consume(json!({
            "topic_id": jobs.topic, "partition_id": partition, "start": "Earliest",
            "timeout_seconds": 0,
        }))
    };
    let busy = u32::from(read(0).await.offsets().is_empty());
    let poll = |partition: u32, seconds: u64| {
        let more = json!({"partition_id": partition, "timeout_seconds": seconds});
        jobs.take(agent, more)
    };
    let idle = poll(1 - busy, 5);
    let work = async {
        // The first request of a group stores its position and then waits.
        let position = own.sql(&format!(
            "SELECT group_id FROM system.topic_offsets \
             WHERE topic_id = '{{ns}}.work' AND partition_id = {}",
            1 - busy
        ));
        wait::until("a poll waits", Duration::from_secs(20), async || {
            let rows = own.root.rows(&position).await;
            (!rows.is_empty()).then_some(())
        })
        .await;
        poll(busy, 5).await
    };
    let (idle, work) = tokio::join!(idle, work);
    assert_eq!(work.offsets(), [0]);
    assert_eq!(idle.offsets(), [0; 0]);
    assert!(
        work.took + Duration::from_secs(1) < idle.took,
        "{:?} of {:?}",
        work.took,
        idle.took
    );
}

#[tokio::test]
async fn a_long_poll_notices_that_its_topic_was_recreated() {
    let (own, jobs) = jobs(0, 1).await;
    let poll = |start: Value| {
        let body = json!({"topic_id": jobs.topic, "start": start, "timeout_seconds": 5});
        own.agent.consume(body)
    };
    let drop = async { own.root.ok(&own.sql("DROP TOPIC {ns}.work")).await };
    let (gone, _) = tokio::join!(poll(json!("Latest")), drop);
    gone.refused(404, "NOT_FOUND");

    own.given(&[
        "CREATE TOPIC {ns}.work",
        "ALTER TOPIC {ns}.work ADD SOURCE {ns}.jobs ON INSERT",
    ])
    .await;
    // Drop and create the topic in one transaction, so that the name always exists.
    let again = async {
        own.root
            .ok(&own.sql(
                "BEGIN; DROP TOPIC {ns}.work; CREATE TOPIC {ns}.work; \
                 ALTER TOPIC {ns}.work ADD SOURCE {ns}.jobs ON INSERT; COMMIT",
            ))
            .await;
        jobs.add(&own.root, 2..3).await;
    };
    let (reply, ()) = tokio::join!(poll(json!({"Offset": 0})), again);
    assert_eq!(reply.offsets(), [0]);
    assert_eq!(cluster_tests::user::payload(&reply.messages()[0])["id"], 2);
}

#[tokio::test]
async fn a_local_read_returns_immediately() {
    let (own, jobs) = jobs(1, 1).await;
    let index = own.root.sql("SELECT 1").await.index().to_string();
    let headers = [
        ("Duet-Consistency", "local"),
        ("Duet-Min-Index", index.as_str()),
    ];
    for url in own.cluster.urls() {
        let ask = async |body: Value| -> Reply {
            let path = "/v1/api/topics/consume";
            own.agent.post_with(&url, path, &body, &headers).await
        };
        let all = ask(json!({"topic_id": jobs.topic, "start": "Earliest"})).await;
        assert_eq!(all.offsets(), [0]);
        let none = ask(json!({"topic_id": jobs.topic})).await;
        assert_eq!(none.offsets(), [0; 0]);
        assert!(none.took < Duration::from_secs(4), "{:?}", none.took);
        ask(json!({"topic_id": "no.such"}))
            .await
            .refused(404, "NOT_FOUND");
    }
}

#[tokio::test]
async fn all_partitions_of_a_topic_can_be_asked_for_at_once() {
    let (own, jobs) = jobs(0, 1_024).await;
    let partition = |id: u32| json!({"topic_id": jobs.topic, "partition_id": id});
    let path = "/v1/api/topics/latest-offsets";
    let body = json!({"partitions": (0..1_024).map(partition).collect::<Vec<_>>()});
    let reply = own.agent.post(path, &body).await;
    assert_eq!(
        reply.body["offsets"].as_array().map(Vec::len),
        Some(1_024),
        "{reply:?}"
    );
    let body = json!({"partitions": (0..1_025).map(partition).collect::<Vec<_>>()});
    own.agent
        .post(path, &body)
        .await
        .refused(400, "INVALID_INPUT");
}

#[tokio::test]
async fn credentials_are_checked_before_the_query_string() {
    let (own, jobs) = jobs(0, 1).await;
    for url in own.cluster.urls() {
        for route in ["messages", "stream"] {
            for path in [
                format!("/v1/api/topics/{}/{route}?from=x", jobs.topic),
                format!("/v1/api/topics/%ff/{route}"),
            ] {
                let api = own.agent.api();
                api.get_from(&url, &path, &[])
                    .await
                    .refused(401, "MISSING_AUTHORIZATION");
                let bearer = own.agent.bearer();
                let headers = [("Authorization", bearer.as_str())];
                api.get_from(&url, &path, &headers)
                    .await
                    .refused(400, "INVALID_INPUT");
            }
        }
        let metrics = own.agent.api().text_from(&url, "/metrics").await;
        for counted in ["consume", "stream"] {
            let line = format!("_count{{operation=\"{counted}\",status=\"401\"}}");
            assert!(metrics.contains(&line), "{line}");
        }
    }
}

#[tokio::test]
async fn long_polls_are_short_by_default() {
    let cluster = Cluster::start_with(1, &[("DUET_LONG_POLL_MAX_SECONDS", "60")]).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    let jobs = Jobs::create(&root, "t", 1).await;
    for group in [None, Some("g")] {
        let reply = root
            .consume(json!({"topic_id": jobs.topic, "group_id": group}))
            .await;
        assert_eq!(reply.offsets(), [0; 0]);
        assert!(reply.took > Duration::from_secs(4), "{:?}", reply.took);
        assert!(reply.took < Duration::from_secs(20), "{:?}", reply.took);
    }
}

/// Starts a cluster of three nodes with a topic, and returns the position of its leader.
async fn breakable() -> (Cluster, User, Jobs, usize) {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    let jobs = Jobs::create(&root, "t", 1).await;
    let leader = cluster.leader().await;
    (cluster, root, jobs, leader)
}

#[tokio::test]
async fn a_lease_for_a_disconnected_client_is_released() {
    let (cluster, root, jobs, leader) = breakable().await;
    jobs.add(&root, 0..1).await;
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    for node in &others {
        cluster.nodes()[*node].pause();
    }
    let body = json!({"topic_id": jobs.topic, "group_id": "g", "start": "Earliest"});
    let headers = [("Duet-Timeout-Ms", "500")];
    let url = &cluster.urls()[leader];
    let path = "/v1/api/topics/consume";
    let late = root.post_with(url, path, &body, &headers).await;
    assert!(
        late.status >= 500,
        "a leader without a majority must return an error: {late:?}"
    );
    for node in &others {
        cluster.nodes()[*node].resume();
    }
    // The limit is much shorter than the lease of one minute, so the message must have been
    // released early.
    let limit = Duration::from_secs(30);
    let reply = wait::until("another client receives the message", limit, async || {
        let reply = jobs.take(&root, json!({"timeout_seconds": 1})).await;
        (reply.status == 200 && !reply.messages().is_empty()).then_some(reply)
    })
    .await;
    assert_eq!(reply.offsets(), [0]);
    assert_eq!(
        reply.messages()[0]["deliveries"],
        1,
        "a released message must not count as delivered"
    );
}

#[tokio::test]
async fn a_long_poll_ends_on_time_after_the_leader_is_lost() {
    let (mut cluster, root, jobs, leader) = breakable().await;
    let url = cluster.urls().remove((leader + 1) % 3);
    let body = json!({
        "topic_id": jobs.topic, "group_id": "g", "start": "Earliest", "timeout_seconds": 5,
    });
    let began = Instant::now();
    let poll = root.post_with(&url, "/v1/api/topics/consume", &body, &[]);
    let elected = async {
        let position = "SELECT group_id FROM system.topic_offsets WHERE topic_id = 't.work'";
        wait::until(
            "the request is waiting",
            Duration::from_secs(20),
            async || (!root.rows(position).await.is_empty()).then_some(()),
        )
        .await;
        cluster.nodes_mut()[leader].kill9();
        cluster.leader().await;
        began.elapsed()
    };
    let (reply, elected) = tokio::join!(poll, elected);
    assert_eq!(reply.offsets(), [0; 0]);
    let most = elected.max(Duration::from_secs(5)) + Duration::from_secs(2);
    assert!(
        reply.took < most,
        "waited {:?}, with a leader after {elected:?}",
        reply.took
    );
}
