//! The files of a release stay when their uses are indexed and their chunks move, and in a bucket.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use cluster_tests::bucket::CACHE_BYTES;
use cluster_tests::release::{Form, Release};
use cluster_tests::{Cluster, binary, chunks, sound, wait};

#[tokio::test]
async fn the_files_of_a_release_survive_their_migration_and_the_sweeps_after_it() {
    let release = Release(super::directory().join("f516a101"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.nodes_mut()[0].set("DUET_FILE_SWEEP_SECONDS", "1");
    cluster.restart(&[0]).await;
    let (data, log) = (cluster.nodes()[0].data_dir(), cluster.nodes()[0].log());
    let what = "all chunks have moved, and three sweeps have used the index";
    wait::until(what, Duration::from_secs(120), async || {
        let (log, files) = (std::fs::read_to_string(&log).unwrap(), data.join("files"));
        let mut stored = chunks::stored(&data).into_iter();
        let have_moved = stored.all(|chunk| chunk.parent() != Some(&files));
        (have_moved && log.matches(r#""indexed":true"#).count() >= 3).then_some(())
    })
    .await;
    sound::assert_sound(&cluster).await;
    assert_same_downloads(&release, &cluster).await;
}

async fn assert_same_downloads(release: &Release, cluster: &Cluster) {
    let downloads = |answers: &str| -> Vec<String> {
        let steps = answers.split("\n\n").map(str::to_owned);
        steps.filter(|step| step.contains(" download ")).collect()
    };
    let then = downloads(&release.text(Form::Stopped.answers()));
    assert_eq!(then.len(), 4);
    assert_eq!(downloads(&release.run(cluster, "read.txt").await), then);
}

#[tokio::test]
#[ignore = "the gate migrates the same files, and moves new ones"]
async fn the_files_of_a_release_without_buckets_move_to_one() {
    let release = Release(super::directory().join("f516a101"));
    let mut cluster = release.unpack(Form::Crashed).await;
    cluster.nodes_mut()[0].set(CACHE_BYTES, "0");
    // The file of a purged user does not move. The sweep removes it.
    cluster.nodes_mut()[0].set("DUET_FILE_SWEEP_SECONDS", "1");
    cluster.restart(&[0]).await;
    let (data, bucket) = (
        cluster.nodes()[0].data_dir(),
        cluster.directory().join("bucket"),
    );
    assert!(!chunks::stored(&data).is_empty());
    std::fs::create_dir(&bucket).unwrap();
    let set = format!("ALTER SYSTEM SET files_to = 'file://{}'", bucket.display());
    cluster.root().await.ok(&set).await;
    let have_moved = async || chunks::stored(&data).is_empty().then_some(());
    wait::until(
        "all chunks have moved",
        Duration::from_secs(120),
        have_moved,
    )
    .await;
    assert_same_downloads(&release, &cluster).await;
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn the_files_that_a_release_has_moved_to_a_bucket_are_served_and_come_home() {
    let release = Release(super::directory().join("b694e21f/bucket"));
    let mut cluster = release.unpack(Form::Stopped).await;
    // The stored location is the directory `bucket` in the node's working directory.
    let (server, duet) = (cluster.directory().join("server"), binary::duet());
    let (directory, duet) = (cluster.directory().display(), duet.display());
    let script = format!("#!/bin/sh\ncd '{directory}' && exec '{duet}' \"$@\"\n");
    std::fs::write(&server, script).unwrap();
    std::fs::set_permissions(&server, PermissionsExt::from_mode(0o755)).unwrap();
    cluster.set_server(server);
    cluster.restart(&[0]).await;
    let data = cluster.nodes()[0].data_dir();
    assert!(chunks::stored(&data).is_empty());
    let answers = release.text(Form::Stopped.answers());
    assert_eq!(release.run(&cluster, "read.txt").await, answers);

    cluster.root().await.ok("ALTER SYSTEM RESET files_to").await;
    let are_home = async || (chunks::stored(&data).len() == 3).then_some(());
    wait::until("all chunks are home", Duration::from_secs(60), are_home).await;
    assert_eq!(release.run(&cluster, "read.txt").await, answers);
    sound::assert_sound(&cluster).await;
}
