//! This build opens the data of every release with the same answers, and keeps the last interface.

mod dropped_group;
mod files;
mod manual;
mod outdated;
mod programs;
mod search_indexes;

use std::path::{Path, PathBuf};

use cluster_tests::release::{Form, INTERFACE, Release, SYSTEM_TABLES, system_tables, three_nodes};
use cluster_tests::{Cluster, digests, sound};
use serde_json::json;

/// The names that the changelog lists as removed.
const REMOVED: [&str; 2] = ["field ResultSet copies", "field SqlRequest copies"];

/// Returns the directory with those of all releases.
pub fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// Returns the releases that have this file.
pub fn releases_with(file: &str) -> Vec<Release> {
    let all = std::fs::read_dir(directory()).unwrap();
    let all = all.map(|entry| Release(entry.unwrap().path()));
    let found: Vec<Release> = all
        .filter(|release| release.0.join(file).exists())
        .collect();
    assert!(!found.is_empty(), "no release has {file}");
    found
}

async fn assert_same_answers(form: Form) {
    let mut releases = releases_with(form.answers());
    // Each release adds steps to those of the one before it.
    releases.sort_by_cached_key(|release| release.text("write.txt").len());
    let latest = releases.len() - 1;
    let only_in_full_tier = match form {
        Form::Stopped => 0..0,
        Form::Crashed | Form::Backup => 1..latest,
        Form::ArchivedLog => 0..latest,
    };
    releases.drain(cluster_tests::size::by_tier(only_in_full_tier, 0..0));
    for release in releases {
        let (then, (now, cluster)) = (release.text(form.answers()), release.answers(form).await);
        sound::assert_sound(&cluster).await;
        compare(&release, &then, &now);
    }
}

fn compare(release: &Release, then: &str, now: &str) {
    for (then, now) in then.split("\n\n").zip(now.split("\n\n")) {
        assert!(
            then == now,
            "{release:?} answered\n{then}\nbut this build answers\n{now}"
        );
    }
    assert_eq!(then.len(), now.len(), "{release:?} has other steps");
}

#[tokio::test]
async fn the_data_directory_of_a_stopped_node_opens() {
    assert_same_answers(Form::Stopped).await;
}

#[tokio::test]
async fn the_log_of_a_crashed_node_keeps_its_meaning() {
    assert_same_answers(Form::Crashed).await;
}

#[tokio::test]
async fn a_node_that_lags_reaches_the_state_that_the_release_has_computed() {
    for release in releases_with(three_nodes::ANSWERS) {
        let (_lock, cluster) = three_nodes::start(&release).await;
        digests::assert_same_state(&cluster).await;
        let now = release.run(&cluster, "read.txt").await;
        compare(&release, &release.text(three_nodes::ANSWERS), &now);

        // A message that has waited since the release gets a writer with its row's next change.
        let root = cluster.root().await;
        root.ok("EXECUTE AS USER 'alice' (UPDATE app.meetings SET due = NULL WHERE id = 2)")
            .await;
        let request = json!({"topic_id": "app.begun", "start": {"Offset": 1}});
        assert_eq!(root.consume(request).await.messages()[0]["writer"], "alice");
        sound::assert_sound(&cluster).await;
    }
}

#[tokio::test]
async fn a_backup_is_restored() {
    assert_same_answers(Form::Backup).await;
}

#[tokio::test]
async fn an_encrypted_backup_is_restored_with_its_archived_log() {
    assert_same_answers(Form::ArchivedLog).await;
}

#[tokio::test]
async fn statements_flags_routes_and_metrics_remain() {
    for release in releases_with(INTERFACE) {
        let (then, now) = (release.text(INTERFACE), release.interface().await);
        let is_lost = |name: &&str| !now.contains(*name) && !REMOVED.contains(name);
        let lost: Vec<&str> = then.lines().filter(is_lost).collect();
        assert!(lost.is_empty(), "only {release:?} has {lost:#?}");
    }
}

#[tokio::test]
async fn system_tables_keep_their_columns() {
    let now = system_tables::describe(&Cluster::start(1).await).await;
    for release in releases_with(SYSTEM_TABLES) {
        for then in release.text(SYSTEM_TABLES).lines() {
            let table = then.split_inclusive(':').next().unwrap();
            let now = now.iter().find(|line| line.starts_with(table));
            let now = now.map_or("no such table", String::as_str);
            assert!(
                then == now,
                "{release:?} has\n{then}\nbut this build has\n{now}\n\
                 which breaks `SELECT *`; put new facts into a new table"
            );
        }
    }
}
