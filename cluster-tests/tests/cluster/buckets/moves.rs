//! Files move to a bucket, to another location and home again. Nodes keep a bounded cache.

use cluster_tests::bucket::{Endpoint, Outage, Server, set_files_to};
use cluster_tests::{chunks, sound};
use futures::future::join_all;

use super::fixture::{FILE_BYTES, Fixture, LARGE, RESET, WAITING, file};
use crate::statements::files::download;

#[tokio::test]
async fn a_cluster_serves_ten_times_its_cache_and_a_new_node_copies_nothing() {
    const CACHE: usize = FILE_BYTES * 7 / 2;
    const FILES: u32 = 36;
    let mut it = Fixture::start(3, CACHE).await;
    it.upload(0..FILES / 2).await;
    assert_eq!(it.bucket.endpoint.take_requests(), []);
    it.root.ok(&set_files_to("a")).await;
    it.upload(FILES / 2..FILES).await;
    let objects = it.until_objects("a", FILES as usize).await;
    it.until_metric(WAITING, 0.0).await;
    it.until_moved(CACHE).await;
    // Repeating the statement moves nothing.
    it.root.ok(&set_files_to("a")).await;
    it.assert_served(0..FILES).await;
    it.until_moved(CACHE).await;

    // The bound also holds after a restart, and during a burst of cold downloads.
    it.cluster.nodes_mut()[2].kill9();
    it.cluster.restart(&[2]).await;
    let url = it.cluster.nodes()[2].url();
    let cold = async |id| {
        it.assert_download(&url, &it.path(id).await, id).await;
        it.disk_bytes(2)
    };
    let sizes = join_all((0..FILES).map(cold)).await;
    assert!(sizes.iter().all(|bytes| *bytes <= CACHE), "{sizes:?}");

    it.bucket.endpoint.fail(Outage::Refuses);
    it.bucket.endpoint.take_requests();
    let new = it.cluster.grow(0).await;
    it.cluster.wait_for_voters(4).await;
    assert_eq!(it.disk_bytes(new), 0);
    for request in it.bucket.endpoint.take_requests() {
        let is_chunk = request.keys.iter().any(|key| objects.contains(key));
        assert!(!is_chunk, "{request:?}");
    }
    it.bucket.endpoint.repair().await;
    it.assert_served(0..4).await;
    assert_eq!(it.objects("a").await, objects);
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
async fn files_move_to_another_location_and_come_home() {
    let mut it = Fixture::start(3, 0).await;
    it.fill(0..4).await;
    it.upload(LARGE..LARGE + 1).await;
    it.until_moved(0).await;
    let range = [("Range", "bytes=4194300-4194310")];
    let part = download(
        &it.root,
        &it.cluster.urls()[1],
        &it.path(LARGE).await,
        &range,
    )
    .await;
    assert_eq!(part.content, file(LARGE)[4_194_300..=4_194_310]);

    it.root.ok(&set_files_to("b")).await;
    it.assert_served(0..4).await;
    it.until_objects("a", 0).await;
    it.until_objects("b", 6).await;
    it.until_moved(0).await;
    it.assert_served(0..4).await;

    it.root.ok(RESET).await;
    assert!(!it.has_location().await);
    it.assert_served(0..1).await;
    it.until_objects("b", 0).await;
    // A majority must have each chunk by now, so the leader may lose its copies.
    it.bucket.endpoint.fail(Outage::Refuses);
    let leader = it.cluster.leader().await;
    it.cluster.nodes_mut()[leader].kill9();
    for chunk in chunks::stored(&it.cluster.nodes()[leader].data_dir()) {
        std::fs::remove_file(chunk).unwrap();
    }
    it.cluster.restart(&[leader]).await;
    it.assert_served(0..4).await;
    it.assert_served(LARGE..LARGE + 1).await;
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
async fn a_location_is_refused_unless_every_member_reaches_it() {
    let mut it = Fixture::start(3, 0).await;
    let member = format!("node {}", it.cluster.ids().await[2]);
    let assert_refused = async |it: &Fixture| {
        let url = it.cluster.nodes()[0].url();
        let reply = it.root.sql_on(&url, &set_files_to("a"), &[]).await;
        let names_it = reply.body.to_string().contains(&member);
        assert!(reply.status != 200 && names_it, "{reply:?}");
    };
    let service = it.root.create("worker", "service").await;
    service
        .refused(&set_files_to("a"), 403, "PERMISSION_DENIED")
        .await;
    for url in ["nowhere", "s3://key:hidden@bucket/a"] {
        let set = format!("ALTER SYSTEM SET files_to = '{url}'");
        it.root.refused(&set, 400, "INVALID_INPUT").await;
    }
    it.cluster.nodes_mut()[2].kill9();
    assert_refused(&it).await;

    // The member reaches another store with a bucket of the same name, and then none.
    let other = Server::start().await;
    let endpoint = Endpoint::before(&other).await;
    for (name, value) in endpoint.env() {
        it.cluster.nodes_mut()[2].set(name, value);
    }
    it.cluster.restart(&[2]).await;
    assert_refused(&it).await;
    endpoint.fail(Outage::Refuses);
    assert_refused(&it).await;
    assert!(!it.has_location().await);

    // All members reach a shared directory.
    let directory = it.cluster.directory().join("shared");
    std::fs::create_dir(&directory).unwrap();
    let set = format!(
        "ALTER SYSTEM SET files_to = 'file://{}'",
        directory.display()
    );
    it.root.ok(&set).await;
    assert!(it.has_location().await);
    it.upload(0..1).await;
    it.until_moved(0).await;
    it.assert_served(0..1).await;
    let audit = it
        .root
        .cells("SELECT * FROM system.audit_log")
        .await
        .to_string();
    assert!(
        audit.contains("files_to") && !audit.contains("hidden"),
        "{audit}"
    );
}
