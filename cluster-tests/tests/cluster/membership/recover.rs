//! Most nodes are lost for good, so there is no quorum. One node continues with its data as a new
//! cluster.

use std::time::Duration;

use client::api::cluster::MemberRole;
use cluster_tests::cluster::Ask;
use cluster_tests::live::{self, Mirror};
use cluster_tests::load::{Table, first_write};
use cluster_tests::sse::Events;
use cluster_tests::{Cluster, User};
use serde_json::json;

const SETTLE_MAX: Duration = Duration::from_secs(60);

#[tokio::test]
async fn one_node_of_three_becomes_a_new_cluster() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let index = first_write(&cluster.client(), &table, "before", SETTLE_MAX).await;
    let ask = Ask::Rows("SELECT id FROM shop.events ORDER BY id".into());
    cluster.same_everywhere(&root, index, &ask).await;
    let old = cluster.client().cluster_status().await.unwrap();

    let data_dir = cluster.nodes()[0].data_dir().display().to_string();
    let recover = ["cluster", "recover", "--data-dir", &data_dir];
    let running = cluster
        .duet(&[recover.as_slice(), &["--yes"]].concat())
        .await;
    assert_eq!(
        running.status.code(),
        Some(1),
        "the command must fail while the node is running: {running:?}"
    );
    cluster.kill_all();
    let unasked = cluster.duet(&recover).await;
    assert_eq!(unasked.status.code(), Some(2), "{unasked:?}");
    // The command can be repeated.
    for time in ["first", "again"] {
        let done = cluster
            .duet(&[recover.as_slice(), &["--yes"]].concat())
            .await;
        let said = String::from_utf8_lossy(&done.stderr).into_owned();
        assert!(done.status.success(), "{time}: {said}");
        assert!(said.contains("are lost"), "{time}: {said}");
    }
    cluster.restart(&[0]).await;
    let new = cluster.client_from(0).cluster_status().await.unwrap();
    assert_ne!(new.cluster_id, old.cluster_id);
    assert_eq!(
        (new.members.len(), new.members[0].role),
        (1, MemberRole::Leader)
    );

    // A member of the old cluster starts with its data. The new cluster must refuse it.
    let stale = cluster.forget(1);
    stale.spawn(&[]);
    cluster.expect_errors("cluster");
    // Another node joins without data and receives everything.
    cluster.nodes_mut()[1].lose_data();
    let join = ["--join".to_owned(), cluster.nodes()[0].rpc.to_string()];
    cluster.nodes_mut()[1].spawn(&join);
    cluster.nodes_mut()[1].ready().await;
    cluster.wait_for_voters(2).await;
    let index = first_write(&cluster.client(), &table, "after", SETTLE_MAX).await;
    let root = cluster.root().await;
    let rows = cluster.same_everywhere(&root, index, &ask).await;
    assert_eq!(rows, json!([["after"], ["before"]]));
    let status = cluster.client().cluster_status().await.unwrap();
    let numbers: Vec<u64> = status.members.iter().map(|it| it.node_id).collect();
    assert_eq!(numbers.len(), 2, "{numbers:?}");
    assert!(numbers[1] > 3, "node ids are never used again: {numbers:?}");
}

const JOBS: &str = "CREATE NAMESPACE app; CREATE TABLE app.jobs (id INT PRIMARY KEY);
    CREATE TOPIC app.work; ALTER TOPIC app.work ADD SOURCE app.jobs ON INSERT;
    CREATE CONSUMER GROUP 'queue' ON app.work WITH (lease_seconds = 3600)";

/// Stops the node, and keeps its data as that of a member which gets no more entries.
async fn fall_behind(cluster: &mut Cluster) -> User {
    cluster.kill_all();
    let mut copy = std::process::Command::new("cp");
    copy.arg("-R").arg(cluster.nodes()[0].data_dir());
    let copied = copy.arg(cluster.directory().join("behind")).status();
    assert!(copied.unwrap().success());
    cluster.restart(&[0]).await;
    cluster.root().await
}

/// Loses all writes since [`fall_behind`], and recovers a cluster from the remaining data.
async fn recover_from_behind(cluster: &mut Cluster) -> User {
    cluster.kill_all();
    let data_dir = cluster.nodes()[0].data_dir();
    std::fs::remove_dir_all(&data_dir).unwrap();
    std::fs::rename(cluster.directory().join("behind"), &data_dir).unwrap();
    let data_dir = data_dir.to_str().unwrap();
    let recover = ["cluster", "recover", "--data-dir", data_dir, "--yes"];
    cluster.duet_ok(&recover).await;
    cluster.restart(&[0]).await;
    cluster.root().await
}

async fn insert(root: &User, ids: std::ops::Range<u32>) {
    for id in ids {
        root.ok(&format!("INSERT INTO app.jobs VALUES ({id})"))
            .await;
    }
}

/// Leases each of the next messages alone, and returns the ids of the leases.
async fn leases(root: &User, group: &str, count: usize) -> Vec<String> {
    let request = json!({
        "topic_id": "app.work", "group_id": group, "start": "Earliest", "limit": 1,
        "lease_seconds": 3600,
    });
    let mut leases = Vec::new();
    for _ in 0..count {
        leases.push(root.consume(request.clone()).await.lease());
    }
    leases
}

#[tokio::test]
async fn an_old_worker_cannot_acknowledge_a_new_message() {
    // Each lease takes one entry. With this many, both clusters lease at the same distance from
    // the last entry that they share.
    const LOST: u32 = 12;
    for group in ["queue", "plain"] {
        let mut cluster = Cluster::start(1).await;
        let root = cluster.root().await;
        root.ok(JOBS).await;
        let more = format!("INSERT INTO app.jobs SELECT generate_series(1, {LOST})");
        insert(&root, 0..1).await;
        let kept = leases(&root, group, 1).await;
        let root = fall_behind(&mut cluster).await;
        root.ok(&more).await;
        let lost = leases(&root, group, LOST as usize).await;

        let (logged_out, root) = (root, recover_from_behind(&mut cluster).await);
        root.ok(&more).await;
        let mut new = leases(&root, group, LOST as usize).await;
        let ack = |lease: &str| format!("ACK app.work GROUP '{group}' LEASE '{lease}'");
        for lease in lost.iter().chain(&kept) {
            root.refused(&ack(lease), 409, "LEASE_LOST").await;
        }
        assert_eq!(logged_out.sql("SELECT 1").await.status, 401);
        // The message of the lease that both clusters know is delivered again too.
        new.extend(leases(&root, group, 1).await);
        let lag = format!("SELECT lag FROM system.consumer_groups WHERE group_id = '{group}'");
        assert_eq!(root.cells(&lag).await, json!([[(LOST + 1).to_string()]]));
        for lease in new {
            root.ok(&ack(&lease)).await;
        }
        assert_eq!(root.cells(&lag).await, json!([["0"]]));
    }
}

/// Brings a copy of `app.jobs` up to date, and checks that it then has the rows of the table.
async fn catch_up(root: &User, mirror: &mut Mirror) {
    let (url, path) = (root.api().next_url(), live::path("app.jobs", &[]));
    let mut events = root.follow(url, &path, &mirror.resume()).await;
    loop {
        let event = events.next().await.unwrap();
        mirror.apply(&event).unwrap();
        if event.name == "ready" {
            break;
        }
    }
    let rows = root.rows("SELECT * FROM app.jobs").await;
    assert!(mirror.equals(&rows), "{mirror:?} differs from {rows:?}");
}

#[tokio::test]
async fn a_subscriber_of_rows_forgets_those_that_were_lost() {
    let mut cluster = Cluster::start(1).await;
    let (root, mut mirror) = (cluster.root().await, Mirror::default());
    root.ok(JOBS).await;
    insert(&root, 0..1).await;
    catch_up(&root, &mut mirror).await;
    let root = fall_behind(&mut cluster).await;
    insert(&root, 1..9).await;
    catch_up(&root, &mut mirror).await;

    let root = recover_from_behind(&mut cluster).await;
    // One subscriber returns before the new cluster has as many entries as the old, and one after.
    catch_up(&root, &mut mirror.clone()).await;
    insert(&root, 100..120).await;
    catch_up(&root, &mut mirror).await;
    insert(&root, 120..121).await;
    catch_up(&root, &mut mirror).await;
    assert_eq!(mirror.resets, 1);
}

async fn stream(root: &User, last_id: &str) -> Events {
    let path = "/v1/api/topics/app.work/stream?from=earliest";
    let bearer = root.bearer();
    let mut headers = vec![("Authorization", bearer.as_str())];
    headers.extend((!last_id.is_empty()).then_some(("Last-Event-ID", last_id)));
    let url = root.api().next_url();
    root.api().events(url, path, &headers).await
}

/// Checks the keys of the next messages, and returns the ids of their events.
async fn expect(mut stream: Events, keys: &[&str]) -> Vec<String> {
    let mut ids = Vec::new();
    for key in keys {
        let event = stream.next().await.unwrap();
        assert_eq!(event.data["key"], *key, "{event:?}");
        ids.push(event.id);
    }
    ids
}

#[tokio::test]
async fn the_stream_of_a_topic_resumes_where_the_clusters_differ() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(JOBS).await;
    insert(&root, 0..2).await;
    let root = fall_behind(&mut cluster).await;
    insert(&root, 2..4).await;
    let first = expect(stream(&root, "").await, &["0", "1", "2", "3"]).await;

    let root = recover_from_behind(&mut cluster).await;
    // The offset of this event is beyond the end at first, and later that of another message.
    let early = stream(&root, &first[3]).await;
    insert(&root, 10..13).await;
    expect(early, &["10", "11", "12"]).await;
    expect(stream(&root, &first[3]).await, &["10"]).await;
    expect(stream(&root, &first[0]).await, &["1", "10"]).await;

    let root = fall_behind(&mut cluster).await;
    insert(&root, 13..14).await;
    let second = expect(stream(&root, &first[1]).await, &["10", "11", "12", "13"]).await;
    expect(stream(&root, &second[1]).await, &["12"]).await;
    let root = recover_from_behind(&mut cluster).await;
    insert(&root, 20..22).await;
    expect(stream(&root, &second[3]).await, &["20", "21"]).await;
    expect(stream(&root, &first[3]).await, &["10"]).await;
}
