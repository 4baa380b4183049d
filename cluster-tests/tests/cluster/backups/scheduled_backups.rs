//! The leader makes backups by itself, and a new leader continues the schedule.

use std::path::Path;
use std::time::Duration;

use cluster_tests::{Cluster, wait};
use serde_json::{Value, json};

/// Time limit for a backup, which is long enough for an election and a busy machine.
const BACKUP_MAX: Duration = Duration::from_secs(120);

/// Returns the id and the last log index of each complete backup, the oldest one first.
fn backups(directory: &Path) -> Vec<(String, u64)> {
    let Ok(entries) = std::fs::read_dir(directory.join("backups")) else {
        return Vec::new();
    };
    let backup = |path: &Path| {
        // Ignore a backup that is being deleted or written at this moment.
        let text = std::fs::read_to_string(path).ok()?;
        let manifest: Value = serde_json::from_str(text.lines().next()?).ok()?;
        // A manifest has `#` in its name until it is complete.
        let id = path.file_name()?.to_str().filter(|id| !id.contains('#'))?;
        Some((id.to_owned(), manifest["state"]["log_index"].as_u64()?))
    };
    let found = entries.flatten().filter_map(|entry| backup(&entry.path()));
    let mut found: Vec<(String, u64)> = found.collect();
    found.sort();
    found
}

#[tokio::test]
async fn a_new_leader_continues_the_schedule() {
    let directory = tempfile::tempdir().unwrap();
    let target = format!("file://{}", directory.path().display());
    let env = [
        ("DUET_BACKUP_TO", target.as_str()),
        ("DUET_BACKUP_SECONDS", "1"),
        ("DUET_BACKUP_KEEP", "2"),
        ("DUET_BACKUP_LOG", "true"),
    ];
    let mut cluster = Cluster::start_with(3, &env).await;
    let client = cluster.client();
    client.sql("CREATE NAMESPACE d").await.unwrap();
    let create = "CREATE TABLE d.t (id INT PRIMARY KEY)";
    client.sql(create).await.unwrap();
    let first = wait::until("there is a backup", BACKUP_MAX, async || {
        backups(directory.path()).into_iter().next()
    })
    .await;
    wait::until("old backups are deleted", BACKUP_MAX, async || {
        let left = backups(directory.path());
        (!left.is_empty() && !left.contains(&first)).then_some(())
    })
    .await;
    wait::until("the log is archived", BACKUP_MAX, async || {
        let mut segments = std::fs::read_dir(directory.path().join("log")).ok()?;
        segments.next().map(|_| ())
    })
    .await;

    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    // If it was deleting old backups, its mark would delay the next one for ten minutes.
    for mark in std::fs::read_dir(directory.path().join("running")).unwrap() {
        let mark = mark.unwrap();
        if mark.file_name().to_string_lossy().starts_with("prune") {
            // The next leader may have removed its own mark already.
            drop(std::fs::remove_file(mark.path()));
        }
    }
    let other = (leader + 1) % 3;
    let metrics = cluster.metrics(other).await;
    assert_eq!(metrics.get("duet_backup_interval_seconds"), 1.0);
    assert!(metrics.get("duet_backup_size_bytes") > 0.0);
    // An earlier attempt whose response was lost may have inserted the row already.
    let insert = "INSERT INTO d.t VALUES (1) ON CONFLICT DO NOTHING";
    let insert = async || client.sql(insert).await.ok()?.index;
    let written = wait::until("a new leader accepts writes", BACKUP_MAX, insert).await;
    wait::until("the new leader makes a backup", BACKUP_MAX, async || {
        let (_, newest) = backups(directory.path()).pop()?;
        (newest >= written).then_some(())
    })
    .await;
    cluster.kill_all();

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    restored.duet_ok(&restore).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let rows = restored.root().await.rows("SELECT id FROM d.t").await;
    assert_eq!(rows, [json!({"id": 1})]);
}
