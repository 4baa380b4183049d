//! This build opens the data of every release with the same answers, and keeps the last interface.

mod dropped_group;
mod files;
mod full_stop;
mod groups;
mod manual;
mod outdated;
mod poison;
mod programs;
mod rewritten_cells;
mod search_indexes;
mod time_zones;

use std::path::{Path, PathBuf};

use cluster_tests::release::{Form, INTERFACE, Release, SYSTEM_TABLES, system_tables};
use cluster_tests::{Cluster, size, sound};

/// All releases, the oldest first.
const RELEASES: [&str; 6] = [
    "79168803", "c976224d", "5024a059", "f516a101", "b694e21f", "27dd1a1a",
];
/// Number of the oldest releases that could neither make a backup nor archive their log.
const WITHOUT_BACKUPS: usize = 1;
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

/// Checks the data of all releases that had this form. The gate checks only those in `sample`.
async fn assert_same_answers(form: Form, sample: &[&str]) {
    let all = match form {
        Form::Stopped | Form::Crashed => &RELEASES[..],
        Form::Backup | Form::ArchivedLog => &RELEASES[WITHOUT_BACKUPS..],
    };
    assert_eq!(releases_with(form.answers()).len(), all.len());
    for commit in size::by_tier(sample, all) {
        let release = Release(directory().join(commit));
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
    // `full_stop` starts stopped nodes of the other two.
    let sample = ["79168803", "c976224d", "5024a059", "b694e21f"];
    assert_same_answers(Form::Stopped, &sample).await;
}

#[tokio::test]
async fn the_log_of_a_crashed_node_keeps_its_meaning() {
    assert_same_answers(Form::Crashed, &["79168803", "c976224d", "27dd1a1a"]).await;
}

#[tokio::test]
async fn a_backup_is_restored() {
    assert_same_answers(Form::Backup, &["c976224d", "27dd1a1a"]).await;
}

#[tokio::test]
async fn an_encrypted_backup_is_restored_with_its_archived_log() {
    assert_same_answers(Form::ArchivedLog, &["27dd1a1a"]).await;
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
