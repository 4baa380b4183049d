//! The wall clocks of some nodes are wrong. Messages, idempotency keys and tokens must still not
//! expire early.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

use crate::messages::groups::Jobs;

/// Change of a clock, in seconds.
const MONTH: i64 = 30 * 86_400;
/// Largest difference between `NOW()` and this machine's clock, in seconds. A busy machine responds
/// late.
const NOW_OFF_MAX_S: u64 = 20;
/// Longest time until retention has run. It runs every second, but a busy machine may be late.
const SOON: Duration = Duration::from_secs(40);

pub async fn cluster_with_clocks(nodes: usize) -> Cluster {
    let mut cluster = Cluster::describe(nodes, &[]);
    cluster.give_clocks();
    cluster.bootstrap().await;
    cluster
}

/// Returns the difference between `NOW()` on a node and this machine's clock, in seconds.
pub async fn now_is_off(root: &User, url: &str) -> u64 {
    let sql = "SELECT date_part('epoch', NOW()) AS now";
    let reply = root.sql_on(url, sql, &[]).await;
    let now = reply.rows()[0]["now"].as_f64().unwrap();
    (now as u64).abs_diff(unix_seconds())
}

fn unix_seconds() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap().as_secs()
}

/// Creates a topic whose messages expire after `seconds`.
async fn topic(root: &User, name: &str, seconds: u32) {
    root.ok(&format!(
        "CREATE TOPIC {name} WITH (retention_seconds = {seconds})"
    ))
    .await;
    root.ok(&format!("ALTER TOPIC {name} ADD SOURCE t.rows ON INSERT"))
        .await;
}

/// Returns the first offset of a topic.
async fn earliest(root: &User, topic: &str) -> u64 {
    let body = json!({"topic_id": topic, "start": {"Offset": 0}, "timeout_seconds": 0});
    let reply = root.consume(body).await;
    match reply.status {
        416 => reply.body["earliest"].as_u64().unwrap(),
        _ => reply.offsets().first().copied().unwrap_or(0),
    }
}

/// Waits until retention has removed the first messages of `t.short`, up to `offset`.
async fn retention_reaches(root: &User, offset: u64) {
    wait::until("retention removes old messages", SOON, async || {
        (earliest(root, "t.short").await >= offset).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_leader_with_a_fast_clock_expires_nothing_early() {
    let mut cluster = cluster_with_clocks(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.rows (id INT PRIMARY KEY, at TIMESTAMP DEFAULT NOW())")
        .await;
    topic(&root, "t.hour", 3_600).await;
    let insert = SqlRequest::new("INSERT INTO t.rows (id) VALUES (1)");
    let once = RequestOptions::idempotent("once");
    let client = cluster.client();
    let first = client.execute(&insert, &once).await.unwrap();

    let (ids, wrong) = (cluster.ids().await, (cluster.leader().await + 1) % 3);
    cluster.nodes()[wrong].clock().set(MONTH);
    client.transfer_leader(ids[wrong]).await.unwrap();
    assert_eq!(cluster.leader().await, wrong);
    // This message expires after a second. When it is gone, the new leader has checked all topics.
    topic(&root, "t.short", 1).await;
    root.ok("INSERT INTO t.rows (id) VALUES (2)").await;
    retention_reaches(&root, 1).await;
    assert_eq!(earliest(&root, "t.hour").await, 0);
    for url in cluster.urls() {
        let off = now_is_off(&root, &url).await;
        assert!(off < NOW_OFF_MAX_S, "{url}: NOW() is off by {off} s");
    }

    // Correct all clocks and let another node lead.
    cluster.nodes()[wrong].clock().set(0);
    let next = (wrong + 1) % 3;
    client.transfer_leader(ids[next]).await.unwrap();
    assert_eq!(cluster.leader().await, next);
    root.ok("INSERT INTO t.rows (id) VALUES (3)").await;
    retention_reaches(&root, 2).await;
    assert_eq!(earliest(&root, "t.hour").await, 0);
    let again = client.execute(&insert, &once).await.unwrap();
    let index =
        |answer: &client::api::SqlResponse| answer.results[0].receipt.clone().unwrap().index;
    assert_eq!(
        index(&again),
        index(&first),
        "the idempotency key has expired"
    );
    for url in cluster.urls() {
        let off = now_is_off(&root, &url).await;
        assert!(off < NOW_OFF_MAX_S, "{url}: NOW() is off by {off} s");
    }
}

#[tokio::test]
async fn tokens_work_on_a_node_that_starts_with_a_wrong_clock() {
    let mut cluster = cluster_with_clocks(3).await;
    let root = cluster.root().await;
    let wrong = (cluster.leader().await + 1) % 3;
    let node = &mut cluster.nodes_mut()[wrong];
    node.terminate().await;
    node.clock().set(MONTH);
    cluster.restart(&[wrong]).await;
    let url = cluster.urls()[wrong].clone();
    assert_eq!(root.sql_on(&url, "SELECT 1", &[]).await.status, 200);
    let off = now_is_off(&root, &url).await;
    assert!(off < NOW_OFF_MAX_S, "NOW() is off by {off} s");
    let login = json!({"user": "root", "password": cluster_tests::ROOT_PASSWORD});
    let api = cluster.api();
    let reply = api.post_to(&url, "/v1/api/auth/login", &login, &[]).await;
    let token = reply.body["access_token"].as_str().unwrap();
    let claims = token.split('.').nth(1).unwrap();
    let claims = URL_SAFE_NO_PAD.decode(claims).unwrap();
    let claims: Value = serde_json::from_slice(&claims).unwrap();
    let issued = claims["iat"].as_u64().unwrap();
    assert!(issued.abs_diff(unix_seconds()) < NOW_OFF_MAX_S, "{claims}");
}

#[tokio::test]
async fn now_follows_the_corrected_clock_of_a_single_node() {
    let mut cluster = Cluster::describe(1, &[]);
    cluster.give_clocks();
    cluster.nodes()[0].clock().set(MONTH);
    cluster.bootstrap().await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.rows (id INT PRIMARY KEY)").await;
    let url = cluster.urls()[0].clone();
    assert!(now_is_off(&root, &url).await > NOW_OFF_MAX_S);
    let client = cluster.client();
    let insert = SqlRequest::new("INSERT INTO t.rows (id) VALUES (1)");
    let once = RequestOptions::idempotent("once");
    client.execute(&insert, &once).await.unwrap();

    cluster.nodes()[0].clock().set(0);
    wait::until("NOW() is right", SOON, async || {
        // This request also checks that the token of `root` stays valid while the clock changes.
        (now_is_off(&root, &url).await < NOW_OFF_MAX_S).then_some(())
    })
    .await;
    root.ok("INSERT INTO t.rows (id) VALUES (2)").await;
    assert!(now_is_off(&root, &url).await < NOW_OFF_MAX_S);
    client.execute(&insert, &once).await.unwrap();
}

/// Duration of the lease in the test that kills leaders.
const LEASE: Duration = Duration::from_secs(8);
/// Number of leaders that are killed.
const LEADERS: usize = 4;
/// Longest time until the lease has expired. This can take longer than [`LEASE`]: if a killed node
/// leads again, the time for which it was down may not count.
const LEASE_MAX: Duration = Duration::from_secs(24);

#[tokio::test]
async fn a_lease_expires_without_writes_while_leaders_are_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    let jobs = Jobs::create(&root, "t", 1).await;
    jobs.add(&root, 0..1).await;
    let seconds = json!({"lease_seconds": LEASE.as_secs()});
    let taken = Instant::now();
    assert_eq!(jobs.take(&root, seconds.clone()).await.offsets(), [0]);
    for _ in 0..LEADERS {
        let leader = cluster.leader().await;
        cluster.nodes_mut()[leader].kill9();
        cluster.restart(&[leader]).await;
    }
    wait::until("the lease expires", LEASE_MAX, async || {
        let offsets = jobs.take(&root, seconds.clone()).await.offsets();
        (!offsets.is_empty()).then_some(())
    })
    .await;
    let lasted = taken.elapsed();
    println!("a lease of {LEASE:?} lasted {lasted:?} over {LEADERS} leaders");
    assert!((LEASE..LEASE_MAX).contains(&lasted), "{lasted:?}");
}

#[tokio::test]
async fn a_lease_outlasts_the_loss_of_the_quorum() {
    const SECONDS: u64 = 12;
    let mut cluster = Cluster::start(2).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    let jobs = Jobs::create(&root, "t", 1).await;
    jobs.add(&root, 0..1).await;
    let follower = 1 - cluster.leader().await;
    let lease = jobs
        .take(&root, json!({"lease_seconds": SECONDS}))
        .await
        .lease();
    let taken = Instant::now();
    cluster.nodes_mut()[follower].kill9();
    wait::until("the outage exceeds the lease", SOON, async || {
        (taken.elapsed().as_secs() > SECONDS).then_some(())
    })
    .await;
    cluster.restart(&[follower]).await;
    root.ok(&format!(
        "BEGIN; FENCE t.work GROUP 'g' LEASE '{lease}'; DELETE FROM t.jobs; COMMIT"
    ))
    .await;
}

#[tokio::test]
async fn a_limit_that_has_ended_does_not_return_with_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(
        "CREATE NAMESPACE t; CREATE USER TABLE t.rows (id INT); CREATE TOPIC t.e;
        ALTER TOPIC t.e ADD SOURCE t.rows ON INSERT;
        ALTER TOPIC t.e SET LIMIT PER USER (messages = 1, per_seconds = 8)",
    )
    .await;
    let ann = root.create("ann", "user").await;
    ann.ok("INSERT INTO t.rows VALUES (1)").await;
    let written = Instant::now();
    assert_eq!(ann.sql("INSERT INTO t.rows VALUES (2)").await.status, 429);
    wait::until("the limit has ended", SOON, async || {
        (written.elapsed().as_secs() >= 12).then_some(())
    })
    .await;
    cluster.kill_all();
    cluster.restart(&[0]).await;
    ann.ok("INSERT INTO t.rows VALUES (2)").await;
}

#[tokio::test]
async fn a_schedule_goes_on_after_the_clock_was_ahead() {
    let cluster = cluster_with_clocks(1).await;
    cluster
        .root()
        .await
        .ok("CREATE NAMESPACE t; CREATE TOPIC t.e;
        CREATE SCHEDULE tick ON t.e CRON '* * * * * *' PAYLOAD 'x'")
        .await;
    for offset in [MONTH, 0] {
        cluster.nodes()[0].clock().set(offset);
        let query = format!(
            "SELECT abs(date_part('epoch', next_at) - {}) < 3600 FROM system.schedules",
            unix_seconds() as i64 + offset
        );
        wait::until("the schedule follows the clock", SOON, async || {
            // A token can expire by the jump.
            let reply = cluster.root().await.sql(&query).await;
            (reply.body["results"][0]["rows"] == json!([[true]])).then_some(())
        })
        .await;
    }
}
