//! `duet cluster status` and `doctor` report what is wrong, also when the cluster is broken.

use std::fs;
use std::time::Duration;

use cluster_tests::{Cluster, wait};

use crate::statements::files::{form, upload};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Returns the output of `duet cluster doctor`, if it has found problems.
async fn problems(cluster: &Cluster) -> Option<String> {
    let output = cluster.duet(&["cluster", "doctor"]).await;
    (output.status.code() == Some(1)).then(|| String::from_utf8(output.stdout).unwrap())
}

#[tokio::test]
async fn the_status_needs_no_quorum() {
    const NO_QUORUM: &str = "only 1 of 3 voters respond";
    let mut cluster = Cluster::start(3).await;
    let fine = cluster.duet_ok(&["cluster", "doctor"]).await;
    assert!(fine.contains("note: no backup was made"), "{fine}");
    assert!(!fine.contains("backups"), "{fine}");
    for node in [1, 2] {
        cluster.nodes_mut()[node].kill9();
    }
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.nodes_mut()[0].terminate().await;
            cluster.nodes_mut()[0].spawn(&[]);
            let (api, url) = (cluster.api(), cluster.nodes()[0].url());
            wait::until("the node listens", WAIT_MAX, async || {
                api.try_text_from(&url, "/health").await
            })
            .await;
        }
        let status = cluster.duet_ok(&["cluster", "status"]).await;
        assert!(status.contains(NO_QUORUM), "{status}");
        let found = problems(&cluster).await.unwrap();
        assert!(found.contains(NO_QUORUM), "{found}");
        for said in [status, found] {
            assert!(said.contains("leader   none"), "{said}");
            assert!(said.contains("Connection refused"), "{said}");
            assert!(!said.contains("replace"), "{said}");
            assert!(!said.contains("caught up"), "{said}");
        }
        let health = cluster.client().pinned_to(0).cluster_health().await;
        let health = health.unwrap().body;
        assert_eq!(health.status, "unhealthy");
        assert!(!health.is_leader);
    }
    let wrong = ["cluster", "status", "--password", "not the password"];
    let refused = cluster.duet(&wrong).await;
    assert!(
        !refused.status.success() && refused.stdout.is_empty(),
        "{refused:?}"
    );
}

/// Waits until the doctor reports a problem with this text.
async fn until_reported(cluster: &Cluster, text: &str) {
    wait::until(text, WAIT_MAX, async || {
        problems(cluster).await.filter(|found| found.contains(text))
    })
    .await;
}

#[tokio::test]
async fn a_lost_file_and_a_stuck_archive_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let target = format!("file://{}", directory.path().display());
    let env = [
        ("DUET_BACKUP_TO", target.as_str()),
        ("DUET_BACKUP_LOG", "true"),
    ];
    let cluster = Cluster::start_with(1, &env).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    let created = root.sql("CREATE TABLE d.t (attachment FILE)").await;
    let insert = form("INSERT INTO d.t VALUES (FILE('a'))", &[("a", b"hello")]);
    let inserted = upload(&root, &cluster.urls()[0], insert, &[]).await;
    assert!(inserted.index() > created.index(), "{inserted:?}");
    wait::until_archived(directory.path(), inserted.index()).await;
    assert_eq!(problems(&cluster).await, None);

    // A file in the place of the directory makes every write to it fail.
    let (log, moved) = (directory.path().join("log"), directory.path().join("moved"));
    fs::rename(&log, &moved).unwrap();
    fs::write(&log, "").unwrap();
    root.ok("INSERT INTO d.t VALUES (NULL)").await;
    for part in fs::read_dir(cluster.nodes()[0].data_dir().join("files")).unwrap() {
        fs::remove_file(part.unwrap().path()).unwrap();
    }
    until_reported(&cluster, "node 1 cannot archive the log").await;
    until_reported(&cluster, "node 1 lacks 1 parts of files").await;

    fs::remove_file(&log).unwrap();
    fs::rename(&moved, &log).unwrap();
    wait::until("the archive continues", WAIT_MAX, async || {
        problems(&cluster)
            .await
            .filter(|found| !found.contains("archive"))
    })
    .await;
}
