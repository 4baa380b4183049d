//! The options `max_in_flight_per_user` and a fractional `max_per_second` hold over all partitions.

use cluster_tests::sound::assert_sound;
use cluster_tests::{Cluster, User};
use serde_json::{Value, json};

use crate::messages::signals::woken;

const GROUP: &str = "public.work GROUP 'g'";
const POLL: &str = "CONSUME FROM public.work GROUP 'g' WITH (timeout_seconds = 25)";
const ALTER: &str = "ALTER CONSUMER GROUP 'g' ON public.work WITH";
/// Appends messages with twenty keys, which reach all partitions.
const PUBLISH: &str = "PUBLISH INTO public.work SELECT n::text, '{}' FROM generate_series(1, 20) n";

/// Starts a cluster with a group that has these options. Ann has twenty messages in it.
async fn queue(options: &str) -> (Cluster, User) {
    let cluster = Cluster::start_with(3, &[("DUET_LONG_POLL_MAX_SECONDS", "60")]).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE TOPIC public.work PARTITIONS 4;
         CREATE CONSUMER GROUP 'g' ON public.work WITH (lease_seconds = 600, {options});
         EXECUTE AS USER 'ann' ({PUBLISH})"
    ))
    .await;
    (cluster, root)
}

/// Leases all messages that the group delivers. Returns each user with the number of leased ones.
async fn fill(root: &User) -> Value {
    let consume = format!("CONSUME FROM {GROUP} LIMIT 2");
    while !root.rows(&consume).await.is_empty() {}
    let leased = "SELECT user_id, count(*)::int FROM system.pending_messages
        WHERE state = 'running' GROUP BY 1 ORDER BY 1";
    root.cells(leased).await
}

/// Returns the words with which statements name the only message of a CONSUME.
fn held(rows: &[Value]) -> String {
    assert_eq!(rows.len(), 1, "{rows:?}");
    format!("{GROUP} LEASE '{}'", rows[0]["lease_id"].as_str().unwrap())
}

#[tokio::test]
async fn ann_leaves_workers_for_bob() {
    let (cluster, root) = queue("max_in_flight_per_user = 3, ordered_by_key = true").await;
    assert_eq!(fill(&root).await, json!([["ann", 3]]));
    root.ok(&format!("EXECUTE AS USER 'bob' ({PUBLISH})")).await;
    let each = |count: u32| json!([["ann", count], ["bob", count]]);
    assert_eq!(fill(&root).await, each(3));
    for (cap, count) in [
        ("4", 4),
        ("1", 4),
        ("5, fair_by = 'key'", 5),
        ("NULL", 20),
        ("21", 20),
    ] {
        root.ok(&format!("{ALTER} (max_in_flight_per_user = {cap})"))
            .await;
        assert_eq!(fill(&root).await, each(count), "{cap}");
    }
    // A new cap counts the leases that exist.
    let more = PUBLISH.replace("1, 20", "21, 30");
    root.ok(&format!("EXECUTE AS USER 'ann' ({more})")).await;
    assert_eq!(fill(&root).await, json!([["ann", 21], ["bob", 20]]));
    assert_sound(&cluster).await;
}

#[tokio::test]
async fn a_free_place_ends_a_long_poll_on_every_node() {
    let (cluster, root) = queue("max_in_flight_per_user = 1").await;
    let worker = root.create("worker", "service").await;
    let (urls, mut job) = (cluster.urls(), held(&worker.rows(POLL).await));
    for (cap, url) in (2..).zip(&urls) {
        for frees in [
            "ACK {job}",
            "NACK {job} WITH (reject = true)",
            "NACK {job} DELAY 600000",
            "WAIT {job} NAME 'sleep' WITH (timeout_ms = 600000)",
            &format!("{ALTER} (max_in_flight_per_user = {cap})"),
        ] {
            let frees = frees.replace("{job}", &job);
            job = held(&woken(&root, &worker, url, POLL, &frees).await.rows());
        }
    }
    let expires = format!("EXTEND {job} WITH (lease_seconds = 1)");
    held(&woken(&root, &worker, &urls[0], POLL, &expires).await.rows());
    assert_eq!(fill(&root).await, json!([["ann", 4]]));
}

#[tokio::test]
async fn a_fractional_rate_spaces_the_deliveries() {
    let (_cluster, root) = queue("max_per_second = 0.5").await;
    for _ in 0..2 {
        held(&root.rows(POLL).await);
    }
    // The history has the wall clock, which can differ a little from the time of leases.
    let spaced = "SELECT max(leased_at) > min(leased_at) + interval '1900 milliseconds'
        FROM system.deliveries";
    assert_eq!(root.cells(spaced).await, json!([[true]]));
    let shown = "SELECT options::jsonb ->> 'max_per_second' FROM system.consumer_groups LIMIT 1";
    assert_eq!(root.cells(shown).await, json!([["0.5"]]));
    root.ok(&format!("{ALTER} (max_per_second = NULL)")).await;
    assert_eq!(fill(&root).await, json!([["ann", 20]]));
}
