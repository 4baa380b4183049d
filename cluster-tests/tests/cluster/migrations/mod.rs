//! Migrations beside live traffic.

mod busy_tables;
mod cases;
mod guard;
mod rewrites;
mod traffic;

use std::process::Output;
use std::time::Duration;

use cluster_tests::Cluster;

/// Time after which a migration counts as one that never ends.
const MIGRATION_MAX: Duration = Duration::from_secs(100);

/// Returns the statement that lets all users write to a table of this kind.
fn grant(kind: &str, table: &str) -> String {
    match kind {
        "SHARED" => format!("GRANT ALL ON {table} TO ROLE user"),
        _ => "SELECT 'they always can'".to_owned(),
    }
}

/// Adds a file to the cluster's migrations, and runs `duet migrate`. A file that fails is removed.
async fn migrate(cluster: &Cluster, text: &str) -> Result<String, String> {
    let (mut command, file) = migration(cluster, text);
    let output = tokio::time::timeout(MIGRATION_MAX, command.output()).await;
    let said = said(&output.expect(text).unwrap());
    if said.is_err() {
        std::fs::remove_file(file).unwrap();
        let forget = "DELETE FROM duet.migrations WHERE state <> 'applied'";
        cluster.root().await.ok(forget).await;
    }
    said
}

/// Adds a file to the cluster's migrations. Returns the command that applies it, and its path.
fn migration(cluster: &Cluster, text: &str) -> (tokio::process::Command, std::path::PathBuf) {
    let directory = cluster.directory().join("migrations");
    std::fs::create_dir_all(&directory).unwrap();
    let name = format!("{}.sql", chrono::Utc::now().timestamp_micros());
    let file = directory.join(name);
    std::fs::write(&file, text).unwrap();
    let command = cluster.duet_command(&["migrate", "--dir", directory.to_str().unwrap()]);
    (command, file)
}

/// Returns what a run has printed, or its error.
fn said(output: &Output) -> Result<String, String> {
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into()),
        false => Err(String::from_utf8_lossy(&output.stderr).into()),
    }
}
