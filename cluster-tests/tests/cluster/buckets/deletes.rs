//! No object outlives its file, and no other object is deleted.

use cluster_tests::bucket::{CACHE_BYTES, Operation, Outage, set_files_to};
use cluster_tests::{Cluster, sound, wait};

use super::fixture::{Fixture, RESET, UNDELETED, WAIT_MAX, upload_as};

#[tokio::test]
async fn a_purge_reaches_the_bucket_after_an_outage_and_a_crash() {
    // No sweep runs during this test.
    let mut it = Fixture::of(Cluster::describe(1, &[(CACHE_BYTES, "0")])).await;
    it.root.ok(&set_files_to("a")).await;
    it.upload(0..2).await;
    let kept = it.until_objects("a", 2).await;
    // The files of all three users have the same bytes.
    for name in ["ann", "bob"] {
        upload_as(&it.root.create(name, "user").await, 0..2).await;
    }
    it.until_objects("a", 6).await;
    it.root.ok("DROP USER ann PURGE").await;
    it.until_objects("a", 4).await;
    it.until_metric(UNDELETED, 0.0).await;

    it.bucket.endpoint.fail(Outage::Refuses);
    it.root.ok("DROP USER bob PURGE").await;
    it.until_metric(UNDELETED, 2.0).await;
    it.until_doctor_exits(1).await;
    it.cluster.kill_all();
    it.bucket.endpoint.repair().await;
    only_serves_without_background_work(&mut it).await;
    it.cluster.restart(&[0]).await;
    assert_eq!(it.until_objects("a", 2).await, kept);
    it.until_metric(UNDELETED, 0.0).await;
    it.assert_served(0..2).await;
    sound::assert_sound(&it.cluster).await;
    for request in it.bucket.endpoint.take_requests() {
        assert_ne!(request.operation, Operation::DeleteMany);
    }
}

/// Starts a stopped node that has objects to delete without background work, and stops it again.
async fn only_serves_without_background_work(it: &mut Fixture) {
    let node = &mut it.cluster.nodes_mut()[0];
    node.spawn(&["--no-background-work".into()]);
    node.ready().await;
    let url = node.url();
    it.assert_served(0..2).await;
    let set = it.root.sql(&set_files_to("b")).await;
    let reason = set.body.to_string();
    assert!(reason.contains("--no-background-work"), "{set:?}");
    it.root.ok("CREATE USER carl").await;
    // A purge is a background task. The wait is longer than the interval of the cleaner.
    let soon = [("Duet-Timeout-Ms", "1500")];
    let purge = it.root.sql_on(&url, "DROP USER carl PURGE", &soon).await;
    assert_ne!(purge.status, 200, "{purge:?}");
    let found = it.until_doctor_exits(1).await;
    assert!(found.contains("runs with --no-background-work"), "{found}");
    assert_eq!(it.objects("a").await.len(), 4);
    it.cluster.kill_all();
}

/// Waits until a request is delayed, and then pauses the leader and returns it.
async fn pause_leader(it: &mut Fixture) -> usize {
    let leader = it.cluster.leader().await;
    wait::until("the leader sends a request", WAIT_MAX, async || {
        it.bucket.endpoint.delayed().pop()
    })
    .await;
    it.cluster.nodes()[leader].pause();
    it.bucket.endpoint.reopen();
    leader
}

#[tokio::test]
async fn a_late_put_of_a_former_leader_is_deleted_and_foreign_objects_stay() {
    let mut it = Fixture::start(3, 0).await;
    let first = it.fill(0..1).await.pop_first().unwrap();
    // Another cluster can have an object of the same name in its own directory.
    let (place, name) = first.strip_prefix("a/").unwrap().split_once('/').unwrap();
    // A copy of this cluster even writes to the same directory.
    let unknown = format!("a/{place}/f0000/{}.1.0", "0".repeat(32));
    let foreign = [
        unknown.clone(),
        "a/notes.txt".to_owned(),
        format!("a/{}/{name}", "0".repeat(place.len())),
        format!("a/{place}0/{name}"),
        format!("ab/{place}/{name}"),
    ];
    for key in &foreign {
        it.bucket.server.put(key).await;
    }
    it.bucket.endpoint.fail(Outage::Delays(&[Operation::Put]));
    it.upload(1..2).await;
    let former = pause_leader(&mut it).await;
    // The new leader copies the file and deletes it, before the PUT of the former one arrives.
    it.until_objects("a", 2).await;
    let other = it.cluster.client().pinned_to((former + 1) % 3);
    other.sql("DELETE FROM d.t WHERE id = 1").await.unwrap();
    it.until_objects("a", 1).await;
    it.bucket.endpoint.fail(Outage::Refuses);
    it.bucket.endpoint.deliver().await;
    assert_eq!(it.objects("a").await.len(), 2);
    it.bucket.endpoint.repair().await;
    it.cluster.nodes()[former].resume();

    assert!(it.until_objects("a", 1).await.contains(&first));
    it.until_moved(0).await;
    it.assert_served(0..1).await;
    wait::until("the doctor names the object", WAIT_MAX, async || {
        let output = it.cluster.duet(&["cluster", "doctor"]).await;
        let notes = String::from_utf8(output.stdout).unwrap();
        notes.contains(&unknown).then_some(())
    })
    .await;
    let all = it.bucket.server.objects("").await;
    assert!(foreign.iter().all(|key| all.contains_key(key)), "{all:?}");
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
async fn a_late_delete_of_a_former_leader_spares_the_new_copy_of_its_file() {
    let mut it = Fixture::start(3, 0).await;
    it.fill(0..2).await;
    it.bucket
        .endpoint
        .fail(Outage::Delays(&[Operation::Delete]));
    it.root.ok(RESET).await;
    let former = pause_leader(&mut it).await;
    let other = it.cluster.client().pinned_to((former + 1) % 3);
    other.sql("CREATE NAMESPACE later").await.unwrap();
    it.cluster.nodes()[former].resume();
    it.until_objects("a", 0).await;
    let set = set_files_to("a");
    let succeeds = async || (it.root.sql(&set).await.status == 200).then_some(());
    wait::until(&set, WAIT_MAX, succeeds).await;
    it.until_moved(0).await;
    let objects = it.until_objects("a", 2).await;

    it.bucket.endpoint.repair().await;
    assert_eq!(it.objects("a").await, objects);
    it.assert_served(0..2).await;
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
#[ignore = "waits for several sweeps"]
async fn a_late_put_is_deleted_in_a_location_that_was_given_up() {
    let mut it = Fixture::start(1, 0).await;
    it.fill(0..1).await;
    it.bucket.endpoint.fail(Outage::Delays(&[Operation::Put]));
    it.upload(1..2).await;
    pause_leader(&mut it).await;
    it.cluster.kill_all();
    it.cluster.restart(&[0]).await;
    it.root.ok(&set_files_to("b")).await;
    it.until_objects("b", 2).await;
    it.until_objects("a", 0).await;
    it.until_metric(UNDELETED, 0.0).await;
    it.bucket.endpoint.repair().await;
    it.until_objects("a", 0).await;
    it.assert_served(0..2).await;
    it.root.ok("DROP TABLE d.t").await;
    it.until_objects("b", 0).await;
}
