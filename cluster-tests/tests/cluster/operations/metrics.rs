//! Checks that the text of `/metrics` is valid and that its values are correct.

use std::time::Duration;

use cluster_tests::{Cluster, Metrics, User, wait};
use serde_json::json;

/// Time limit for counters to be up to date. A node caches its metrics for a moment, so they may be
/// slightly outdated.
const SHOWN_MAX: Duration = Duration::from_secs(10);
const INSERTS: u64 = 7;

/// Waits until the metrics of a node fulfil a condition.
async fn shows(user: &User, url: &str, what: &str, met: impl Fn(&Metrics) -> bool) -> Metrics {
    wait::until(what, SHOWN_MAX, async || {
        Some(Metrics::seen_by(user, url).await).filter(&met)
    })
    .await
}

#[tokio::test]
async fn counters_change_on_the_nodes_that_did_the_work() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let urls = cluster.urls();
    let follower = (leader + 1) % urls.len();
    let root = cluster.root().await;
    for sql in [
        "CREATE NAMESPACE m",
        "CREATE TABLE m.t (id INT PRIMARY KEY)",
        "CREATE TOPIC m.events",
        "ALTER TOPIC m.events ADD SOURCE m.t ON INSERT",
    ] {
        root.ok(sql).await;
    }
    let asked = "duet_http_request_duration_seconds_count{operation=\"sql\",status=\"200\"}";
    let before = Metrics::seen_by(&root, &urls[follower])
        .await
        .find(asked)
        .unwrap_or(0.0);
    for id in 0..INSERTS {
        let sql = format!("INSERT INTO m.t VALUES ({id})");
        root.sql_on(&urls[follower], &sql, &[]).await.results();
    }
    let again = root
        .sql_on(&urls[follower], "INSERT INTO m.t VALUES (0)", &[])
        .await;
    again.refused(400, "UNIQUE_VIOLATION");

    // The follower receives the inserts, the leader runs them, and all nodes apply them.
    let inserts = INSERTS as f64;
    let kind = "duet_sql_statements_total{kind=\"INSERT\"}";
    let error = "duet_sql_errors_total{kind=\"INSERT\",code=\"UNIQUE_VIOLATION\"}";
    let at_leader = shows(
        &root,
        &urls[leader],
        "the leader's counters are up to date",
        |metrics| metrics.find(kind) == Some(inserts),
    )
    .await;
    assert_eq!(at_leader.get(error), 1.0);
    assert_eq!(at_leader.get("duet_raft_is_leader"), 1.0);
    assert_eq!(at_leader.get("duet_raft_voters"), 3.0);
    assert!(at_leader.get("duet_raft_elections_won_total") >= 1.0);
    let at_follower = shows(
        &root,
        &urls[follower],
        "the follower's counters are up to date",
        |metrics| metrics.get(asked) >= before + inserts,
    )
    .await;
    assert_eq!(at_follower.find(kind), None);
    assert_eq!(at_follower.get("duet_raft_is_leader"), 0.0);
    let appended = "duet_topic_messages_appended_total{topic=\"m.events\"}";
    for url in &urls {
        let metrics = shows(&root, url, "the messages are applied", |metrics| {
            metrics.find(appended) == Some(inserts)
        })
        .await;
        let leader_id = at_leader.get("duet_raft_leader_id");
        assert_eq!(metrics.get("duet_raft_leader_id"), leader_id);
        assert!(metrics.get("duet_raft_log_fsync_duration_seconds_count") > 0.0);
        assert!(metrics.get("duet_raft_apply_entries_sum") >= inserts);
        assert!(metrics.get("duet_storage_disk_bytes{area=\"log\"}") > 0.0);
        assert!(metrics.get("duet_storage_disk_free_bytes") > 0.0);
        assert!(metrics.get("process_resident_memory_bytes") > 0.0);
        assert!(metrics.get("process_open_fds") > 0.0);
    }
    // Only the leader reports how many entries the other nodes are behind.
    let lags = |metrics: &Metrics| metrics.find("duet_raft_peer_lag_entries{peer=\"2\"}");
    let leads_as_two = at_leader.get("duet_raft_leader_id") == 2.0;
    assert_eq!(lags(&at_leader).is_some(), !leads_as_two);
    assert_eq!(lags(&at_follower), None);
}

#[tokio::test]
async fn lag_and_leases_follow_a_group() {
    let cluster = Cluster::start(1).await;
    let (api, root) = (cluster.api(), cluster.root().await);
    let url = cluster.urls()[0].clone();
    for sql in [
        "CREATE NAMESPACE m",
        "CREATE TABLE m.t (id INT PRIMARY KEY)",
        "CREATE TOPIC m.events",
        "ALTER TOPIC m.events ADD SOURCE m.t ON INSERT",
        "INSERT INTO m.t VALUES (1), (2), (3), (4)",
    ] {
        root.ok(sql).await;
    }
    let body = json!({
        "topic_id": "m.events", "group_id": "a \"worker\"", "start": "Earliest", "limit": 3,
    });
    let taken = root.consume(body).await;
    assert_eq!(taken.offsets(), [0, 1, 2]);
    let labels = "{topic=\"m.events\",group=\"a \\\"worker\\\"\",partition=\"0\"}";
    let lag = format!("duet_topic_group_lag_messages{labels}");
    let in_flight = format!("duet_topic_group_in_flight_messages{labels}");
    let metrics = shows(&root, &url, "the messages are leased", |metrics| {
        metrics.find(&in_flight) == Some(3.0)
    })
    .await;
    assert_eq!(metrics.get(&lag), 4.0);
    assert_eq!(metrics.get("duet_topic_leases"), 1.0);
    assert_eq!(metrics.get("duet_topic_messages_delivered_total"), 3.0);
    assert_eq!(metrics.get("duet_topic_groups_left_out"), 0.0);

    let ack = json!({
        "topic_id": "m.events", "group_id": "a \"worker\"", "partition_id": 0, "upto_offset": 2,
    });
    assert_eq!(root.ack(ack).await.status, 200);
    let metrics = shows(&root, &url, "the messages are acknowledged", |metrics| {
        metrics.find(&lag) == Some(1.0)
    })
    .await;
    assert_eq!(metrics.get(&in_flight), 0.0);
    assert_eq!(metrics.get("duet_topic_leases"), 0.0);

    let bearer = root.bearer();
    let headers = [("Authorization", bearer.as_str())];
    let path = "/v1/api/topics/m.events/stream?from=earliest";
    let mut events = api.events(&url, path, &headers).await;
    events.take(4).await;
    let metrics = shows(
        &root,
        &url,
        "messages of the stream are counted",
        |metrics| metrics.find("duet_topic_messages_delivered_total") == Some(7.0),
    )
    .await;
    let opened = "duet_http_request_duration_seconds_count{operation=\"stream\",status=\"200\"}";
    assert_eq!(metrics.get(opened), 1.0);
}

#[tokio::test]
async fn strangers_get_totals_without_names() {
    let cluster = Cluster::start(1).await;
    let (url, root) = (&cluster.urls()[0], cluster.root().await);
    root.ok("CREATE NAMESPACE hidden; CREATE TABLE hidden.t (id INT PRIMARY KEY, due TIMESTAMPTZ)")
        .await;
    for topic in ["hidden.a", "hidden.b"] {
        root.ok(&format!(
            "CREATE TOPIC {topic}; ALTER TOPIC {topic} ADD SOURCE hidden.t ON INSERT"
        ))
        .await;
    }
    root.ok("CREATE TOPIC hidden.c; ALTER TOPIC hidden.c ADD SOURCE hidden.t ON INSERT DELIVER AT (due)").await;
    root.ok(
        "INSERT INTO hidden.t SELECT n, now() + interval '1 day' FROM generate_series(1, 3) n(n)",
    )
    .await;
    for (topic, limit) in [("hidden.a", 1), ("hidden.b", 2)] {
        let body =
            json!({"topic_id": topic, "group_id": "hidden", "start": "Earliest", "limit": limit});
        assert_eq!(root.consume(body).await.status, 200);
    }
    root.create("prometheus", "service").await;
    let key = root.create_key("prometheus").await.body["key"].take();
    let prometheus = root.with_token("prometheus", key.as_str().unwrap());
    let in_flight = "duet_topic_group_in_flight_messages";
    let of_b = format!("{in_flight}{{topic=\"hidden.b\",group=\"hidden\",partition=\"0\"}}");
    let named = shows(&prometheus, url, "the names are shown", |metrics| {
        metrics.find(&of_b) == Some(2.0)
    });
    assert_eq!(named.await.find(in_flight), None);

    root.ok("DROP USER prometheus").await;
    let mut texts = vec![root.api().text_from(url, "/metrics").await];
    for stranger in [
        root.create("ann", "user").await,
        root.with_token("", "wrong"),
        prometheus,
    ] {
        texts.push(Metrics::text(&stranger, url).await);
    }
    for text in texts {
        assert!(!text.contains("hidden"), "{text}");
        let totals = Metrics::parse(&text).unwrap();
        assert_eq!(totals.get(in_flight), 3.0);
        assert_eq!(totals.get("duet_topic_group_lag_messages"), 6.0);
        assert_eq!(totals.get("duet_topic_messages_appended_total"), 6.0);
        assert_eq!(totals.get("duet_topic_group_dead_lettered_total"), 0.0);
    }
}

#[tokio::test]
async fn a_scheduled_message_is_overdue_until_it_is_appended() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    for sql in [
        "CREATE NAMESPACE m",
        "CREATE TABLE m.t (id INT PRIMARY KEY, due TIMESTAMPTZ)",
        "CREATE TOPIC m.events",
        "ALTER TOPIC m.events ADD SOURCE m.t ON INSERT DELIVER AT (due)",
        "INSERT INTO m.t VALUES (1, now() + interval '1 day')",
    ] {
        root.ok(sql).await;
    }
    let alone = cluster.leader().await;
    let url = cluster.urls()[alone].clone();
    let overdue = "duet_topic_schedule_overdue_seconds{topic=\"m.events\",table=\"m.t\"}";
    let is_on_time = |metrics: &Metrics| metrics.find(overdue) == Some(0.0);
    shows(&root, &url, "no message is due", is_on_time).await;

    // The read ensures that the node has applied the row. Without a quorum, it cannot append.
    for sql in [
        "INSERT INTO m.t VALUES (2, now() + interval '5 seconds')",
        "SELECT * FROM m.t",
    ] {
        root.sql_on(&url, sql, &[]).await.results();
    }
    let others: Vec<usize> = (0..3).filter(|node| *node != alone).collect();
    for node in &others {
        cluster.nodes_mut()[*node].kill9();
    }
    let is_late = |metrics: &Metrics| metrics.get(overdue) >= 1.0;
    let metrics = shows(&root, &url, "the message is overdue", is_late).await;
    assert!(metrics.get(overdue) < 60.0, "the unit is seconds");
    let appended = "duet_topic_messages_appended_total{topic=\"m.events\"}";
    assert_eq!(metrics.get(appended), 0.0);
    let totals = cluster.metrics(alone).await;
    assert!(totals.get("duet_topic_schedule_overdue_seconds") >= 1.0);

    cluster.restart(&others).await;
    let metrics = shows(&root, &url, "the message is appended", is_on_time).await;
    assert_eq!(metrics.get(appended), 1.0);
}
