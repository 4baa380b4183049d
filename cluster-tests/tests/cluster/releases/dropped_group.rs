//! In 5024a059, `ALTER CONSUMER GROUP … PAUSE` beside `DROP CONSUMER GROUP` could leave the options
//! of a group without its other records. The next INSERT then stopped every node for good.
//!
//! The data has a backup from before that INSERT, and the data directory whose log contains it.

use cluster_tests::Cluster;
use cluster_tests::release::{Form, Release};
use serde_json::json;

async fn unpack(form: Form) -> Cluster {
    let data = Release(super::directory().join("5024a059/dropped-group"));
    data.unpack(form).await
}

/// Starts the node, whose table must have these rows, and uses the topic and the group's name.
async fn assert_usable(mut cluster: Cluster, ids: &[u32]) {
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    root.ok("INSERT INTO app.jobs VALUES (3)").await;
    let ids = [ids, &[3]].concat();
    let rows: Vec<[u32; 1]> = ids.iter().map(|id| [*id]).collect();
    let stored = root.cells("SELECT id FROM app.jobs ORDER BY id").await;
    assert_eq!(stored, json!(rows));

    let consume = async |group: &str, ids: &[u32]| {
        let request = json!({"topic_id": "app.work", "group_id": group, "start": "Earliest"});
        let reply = root.consume(request).await;
        let keys: Vec<_> = reply.messages().iter().map(|it| &it["key"]).collect();
        let expected: Vec<String> = ids.iter().map(u32::to_string).collect();
        assert_eq!(json!(keys), json!(expected), "{group}");
        let lease = reply.lease();
        root.ok(&format!("ACK app.work GROUP '{group}' LEASE '{lease}'"))
            .await;
    };
    consume("intact", &ids).await;
    root.ok("DROP CONSUMER GROUP IF EXISTS 'raced' ON app.work;
        CREATE CONSUMER GROUP 'raced' ON app.work WITH (max_deliveries = 2);
        INSERT INTO app.jobs VALUES (4)")
        .await;
    consume("raced", &[&ids[..], &[4]].concat()).await;
    consume("intact", &[4]).await;
    cluster_tests::sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn the_log_with_the_fatal_insert_is_applied() {
    assert_usable(unpack(Form::Crashed).await, &[1, 2]).await;
}

#[tokio::test]
async fn the_log_with_the_fatal_insert_is_recovered() {
    let cluster = unpack(Form::Crashed).await;
    let data_dir = cluster.nodes()[0].data_dir();
    let data_dir = data_dir.to_str().unwrap();
    let recover = ["cluster", "recover", "--data-dir", data_dir, "--yes"];
    cluster.duet_ok(&recover).await;
    assert_usable(cluster, &[1, 2]).await;
}

#[tokio::test]
async fn the_backup_from_before_the_insert_is_restored() {
    assert_usable(unpack(Form::Backup).await, &[1]).await;
}
