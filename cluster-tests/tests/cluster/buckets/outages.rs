//! An outage of the bucket stops only cold downloads, and operators see it.

use std::time::Duration;

use cluster_tests::bucket::{Outage, set_files_to};
use cluster_tests::{sound, wait};
use futures::future::join_all;

use super::fixture::{FAILING, FILE_BYTES, Fixture, RESET, WAIT_MAX, WAITING};

/// Longest time until a cold download fails.
const FAILED_MAX: Duration = Duration::from_secs(30);

/// Asserts that a download fails soon, with an error that a client can retry.
async fn assert_unavailable(it: &Fixture, path: &str) {
    let reply = it.root.get(path).await;
    let is_retryable = reply.body.to_string().contains(r#""retryable":true"#);
    assert!(reply.status == 503 && is_retryable, "{reply:?}");
    assert!(reply.took < FAILED_MAX, "{reply:?}");
}

async fn stops_only_cold_downloads(outage: Outage) {
    const CACHE: usize = FILE_BYTES * 5 / 2;
    let it = Fixture::start(3, CACHE).await;
    it.upload(0..6).await;
    it.root.ok(&set_files_to("a")).await;
    it.until_objects("a", 6).await;
    it.until_metric(WAITING, 0.0).await;
    it.until_moved(CACHE).await;
    // The cache keeps the two files that were read last, and not those that it got last.
    for id in [3, 4, 5, 0, 2, 0, 1] {
        it.assert_served(id..id + 1).await;
    }
    it.until_moved(CACHE).await;

    it.bucket.endpoint.fail(outage);
    let path = it.path(2).await;
    let cold = join_all((0..30).map(|_| assert_unavailable(&it, &path)));
    let others = async {
        // These files exceed the cache, but must stay on the disks.
        it.upload(6..10).await;
        it.assert_served(0..2).await;
    };
    tokio::join!(cold, others);
    it.until_metric(FAILING, 1.0).await;
    it.until_metric(WAITING, 4.0).await;
    let found = it.until_doctor_exits(1).await;
    assert!(found.contains("cannot use the bucket of files"), "{found}");
    assert!(found.contains("4 files wait to move"), "{found}");
    it.assert_served(6..10).await;

    it.bucket.endpoint.repair().await;
    it.until_metric(WAITING, 0.0).await;
    it.until_moved(CACHE).await;
    it.assert_served(0..10).await;
    it.until_metric(FAILING, 0.0).await;
    it.until_doctor_exits(0).await;
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
async fn a_bucket_that_refuses_stops_only_cold_downloads() {
    stops_only_cold_downloads(Outage::Refuses).await;
}

#[tokio::test]
#[ignore = "waits for timeouts"]
async fn a_bucket_that_hangs_stops_only_cold_downloads() {
    stops_only_cold_downloads(Outage::Hangs).await;
}

#[tokio::test]
async fn wrong_bytes_are_neither_served_nor_trusted() {
    let it = Fixture::start(1, 0).await;
    let objects = it.fill(0..1).await;
    it.bucket.endpoint.fail(Outage::Corrupts);
    it.upload(1..2).await;
    it.until_metric(FAILING, 1.0).await;
    assert_unavailable(&it, &it.path(0).await).await;
    it.until_metric(WAITING, 1.0).await;
    it.assert_served(1..2).await;

    // The object stays while its file cannot come home. A second read shows that the first failed.
    it.bucket.endpoint.take_requests();
    it.root.ok(RESET).await;
    for _ in 0..2 {
        wait::until("the node reads the object", WAIT_MAX, async || {
            let requests = it.bucket.endpoint.take_requests().into_iter();
            requests
                .flat_map(|request| request.keys)
                .find(|key| objects.contains(key))
        })
        .await;
    }
    assert!(it.objects("a").await.is_superset(&objects));
    it.bucket.endpoint.repair().await;
    it.until_objects("a", 0).await;
    it.assert_served(0..2).await;
}
