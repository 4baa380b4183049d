//! What only 27dd1a1a could create keeps its meaning.

use std::fs;

use cluster_tests::release::{Form, Release};
use cluster_tests::sound;
use serde_json::json;

#[tokio::test]
async fn tables_policies_and_a_partial_copy_keep_their_meaning() {
    let release = Release(super::directory().join("27dd1a1a/outdated"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    let run_as = |user: &str, sql: &str| format!("EXECUTE AS USER '{user}' ({sql})");
    let copied = run_as("alice", "SELECT n FROM app.saved");
    assert_eq!(root.cells(&copied).await, json!([[1]]));
    let policy = "SELECT policyname FROM pg_policies WHERE tablename = 'posts'";
    assert_eq!(root.cells(policy).await, json!([["nothing"]]));

    // The last migration has copied no title of alice, so the next one must not drop them.
    let migrations = cluster.directory().join("migrations");
    fs::create_dir(&migrations).unwrap();
    for file in fs::read_dir(release.0.join("migrations")).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), migrations.join(file.file_name())).unwrap();
    }
    let drop = "ALTER TABLE app.todos DROP COLUMN title;";
    fs::write(migrations.join("003_drop.sql"), drop).unwrap();
    let mut migrate = cluster.duet_command(&["migrate"]);
    let output = migrate
        .current_dir(cluster.directory())
        .output()
        .await
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("EXECUTE AS EVERY USER"),
        "{output:?}"
    );
    let titles = run_as("alice", "SELECT title, task FROM app.todos");
    assert_eq!(root.cells(&titles).await, json!([["hers", null]]));
    sound::assert_sound(&cluster).await;
}
