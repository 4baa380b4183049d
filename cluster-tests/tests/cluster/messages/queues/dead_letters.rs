//! Failed messages become dead letters, and REDRIVE returns them.

use cluster_tests::Cluster;
use serde_json::{Value, json};

use super::{all_of, chat, ids, nack, say, take};
use crate::statements::files::{download, form, path, upload};

const GROUP: &str = "CREATE CONSUMER GROUP 'g' ON app.work WITH (max_deliveries = 2, \
    dead_letter = 'app.dead', backoff_ms = 50, ordered_by_key = true)";

#[tokio::test]
async fn a_failed_message_moves_with_its_origin_and_returns_only_to_its_group() {
    let (cluster, root) = chat(3, GROUP).await;
    let (ann, url) = (root.create("ann", "user").await, &cluster.urls()[0]);
    let insert = "INSERT INTO app.messages (id, chat, attachment) VALUES (1, 'a', FILE('f'))";
    assert_eq!(
        upload(&ann, url, form(insert, &[("f", b"photo")]), &[])
            .await
            .status,
        200
    );
    say(&root, "ann", "(2, 'a')").await;
    let other = json!({"group_id": "other", "start": "Earliest"});
    assert_eq!(ids(&take(&root, other.clone()).await), [1, 2]);

    let waits = json!({"timeout_seconds": 5});
    for (deliveries, verdict) in [
        (1, json!({"count_attempt": false})),
        (1, json!({"error": "429"})),
    ] {
        let leased = take(&root, waits.clone()).await;
        assert_eq!(
            (ids(&leased), &leased.messages()[0]["deliveries"]),
            (vec![1], &json!(deliveries))
        );
        assert_eq!(nack(&root, &leased, verdict).await.status, 200);
    }
    // The last lease expires while no consumer asks.
    let last = take(&root, json!({"timeout_seconds": 5, "lease_seconds": 1})).await;
    let letter = all_of(&root, "app.dead", 1).await.remove(0);
    for field in ["key", "user", "payload"] {
        assert_eq!(letter[field], last.messages()[0][field]);
    }
    let origin = json!({
        "topic_id": "app.work", "group_id": "g", "partition_id": 0, "offset": 0, "deliveries": 2,
        "timestamp_ms": last.messages()[0]["timestamp_ms"],
        "error": "the lease expired; an earlier delivery failed with: 429",
    });
    assert_eq!(letter["dead_letter"], origin);
    nack(&root, &last, json!({}))
        .await
        .refused(409, "LEASE_LOST");
    let cell: Value = match &letter["payload"]["attachment"] {
        Value::String(text) => serde_json::from_str(text).unwrap(),
        object => object.clone(),
    };
    let file = format!("{}?user_id=ann", path("app/messages", &cell));
    assert_eq!(download(&root, url, &file, &[]).await.status, 200);

    let second = take(&root, json!({})).await;
    assert_eq!(ids(&second), [2]);
    let reject = "NACK app.work GROUP 'g' LEASE $1 WITH (reject = true, error = $2)";
    let rejected = root
        .sql_params(reject, json!([second.lease(), "é".repeat(5_000)]))
        .await;
    assert_eq!(rejected.status, 200, "{rejected:?}");
    let letters = root
        .rows("CONSUME FROM app.dead FROM 1 WITH (timeout_seconds = 5)")
        .await;
    let origin: Value = serde_json::from_str(letters[0]["dead_letter"].as_str().unwrap()).unwrap();
    assert_eq!(origin["error"], "é".repeat(2_048));
    let counters =
        "SELECT lag, redelivered, dead_lettered FROM system.consumer_groups WHERE group_id = 'g'";
    assert_eq!(root.cells(counters).await, json!([["0", "1", "2"]]));
    let metrics = cluster.metrics(0).await;
    assert!(metrics.sum("duet_topic_group_dead_lettered_total") >= 1.0);
    let listed = cluster.duet_ok(&["topic", "groups", "app.work"]).await;
    assert!(listed.contains("dead_lettered"), "{listed}");

    // The messages outlive both topics.
    root.ok("CLEAR TOPIC app.work").await;
    ann.refused("REDRIVE app.dead", 403, "PERMISSION_DENIED")
        .await;
    assert_eq!(
        root.ok("REDRIVE app.dead OFFSETS (1)").await["row_count"],
        1
    );
    root.refused("REDRIVE app.dead OFFSETS (1)", 400, "INVALID_INPUT")
        .await;
    for count in [1, 0] {
        assert_eq!(root.ok("REDRIVE app.dead").await["row_count"], count);
    }
    root.ok("CLEAR TOPIC app.dead").await;
    let returned = take(&root, json!({})).await;
    assert_eq!(
        (ids(&returned), &returned.messages()[0]["deliveries"]),
        (vec![2], &json!(1))
    );
    assert_eq!(
        ids(&take(&root, json!({"ack": {"lease_id": returned.lease()}})).await),
        [1]
    );
    assert!(take(&root, other).await.messages().is_empty());
}

#[tokio::test]
async fn a_user_sees_only_own_dead_letters_and_not_those_of_a_namesake() {
    let (_cluster, root) = chat(
        1,
        &format!("{GROUP}; GRANT CONSUME ON TOPIC app.dead TO ROLE user"),
    )
    .await;
    let bob = root.create("bob", "user").await;
    say(&root, "ann", "(1, 'a')").await;
    say(&root, "bob", "(2, 'a')").await;
    let leased = take(&root, json!({})).await;
    let namesake = root.create("ann", "user").await;
    assert_eq!(
        nack(&root, &leased, json!({"reject": true})).await.status,
        200
    );
    let read = "CONSUME FROM app.dead FROM EARLIEST";
    assert_eq!(
        (bob.rows(read).await.len(), namesake.rows(read).await.len()),
        (1, 0)
    );
    let skip = "RESET CONSUMER GROUP 'alerts' ON app.dead TO LATEST";
    bob.refused(skip, 403, "PERMISSION_DENIED").await;
}

#[tokio::test]
async fn a_restored_backup_has_options_order_dead_letters_and_schedules() {
    let reminders = "CREATE TABLE app.reminders (id INT PRIMARY KEY, due TIMESTAMPTZ);
        CREATE TOPIC app.later;
        ALTER TOPIC app.later ADD SOURCE app.reminders ON INSERT DELIVER AT (due);
        INSERT INTO app.reminders VALUES (1, now() + interval '1 day')";
    let (cluster, root) = chat(1, &format!("{GROUP}; {reminders}")).await;
    say(&root, "ann", "(1, 'a'), (2, 'a'), (3, 'a')").await;
    let rejected = take(&root, json!({})).await;
    assert_eq!(
        nack(&root, &rejected, json!({"reject": true})).await.status,
        200
    );
    assert_eq!(
        ids(&take(&root, json!({"lease_seconds": 3_600})).await),
        [2]
    );
    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    restored
        .duet_ok(&["restore", "--from", &target, "--data-dir", &data_dir])
        .await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let root = restored.root().await;
    assert_eq!(root.ok("REDRIVE app.dead").await["row_count"], 1);
    let mut leased = take(&root, json!({})).await;
    assert_eq!(leased.messages()[0]["deliveries"], 2);
    for id in [2, 3, 1] {
        assert_eq!(ids(&leased), [id]);
        leased = take(&root, json!({"ack": {"lease_id": leased.lease()}})).await;
    }
    // An UPDATE moves only a message that is still scheduled.
    root.ok("UPDATE app.reminders SET due = now()").await;
    assert_eq!(all_of(&root, "app.later", 1).await[0]["key"], "1");
}

#[tokio::test]
#[ignore = "slow: fails 70 MB of messages"]
async fn repeated_redrives_of_a_transaction_share_one_limit() {
    let (_cluster, root) = chat(1, GROUP).await;
    for key in 0..70 {
        let publish = format!("PUBLISH INTO app.work VALUES ('{key}', repeat('x', 1000000))");
        root.ok(&publish).await;
        let leased = take(&root, json!({})).await;
        let rejected = nack(&root, &leased, json!({"reject": true})).await;
        assert_eq!(rejected.status, 200);
    }
    root.ok("BEGIN; REDRIVE app.dead; REDRIVE app.dead; COMMIT")
        .await;
    // The 68th letter is the one that exceeds 64 MiB.
    assert_eq!(root.ok("REDRIVE app.dead").await["row_count"], 2);
}

#[tokio::test]
#[ignore = "slow: writes 10 MB in each transaction"]
async fn a_large_transaction_fails_if_it_has_ended_a_letter_of_its_redrive() {
    let (_cluster, root) = chat(1, GROUP).await;
    root.ok("CREATE TOPIC app.bulk; PUBLISH INTO app.work VALUES ('a', '1')")
        .await;
    let leased = take(&root, json!({})).await;
    let rejected = nack(&root, &leased, json!({"reject": true})).await;
    assert_eq!(rejected.status, 200);
    root.ok("RESET CONSUMER GROUP 'g' ON app.work TO 0").await;
    let lease = take(&root, json!({"lease_seconds": 300})).await.lease();
    let ack = format!("ACK app.work GROUP 'g' LEASE '{lease}'");
    let bulk = "PUBLISH INTO app.bulk VALUES ('k', repeat('x', 1000000)); ".repeat(10);
    for large in [
        format!("BEGIN; {ack}; {bulk} REDRIVE app.dead; COMMIT"),
        format!("BEGIN; {bulk} {ack}; REDRIVE app.dead; COMMIT"),
    ] {
        root.sql(&large).await.refused(400, "INVALID_INPUT");
    }
    // The lease and the letter are unchanged.
    root.ok(&format!(
        "BEGIN; {bulk} REDRIVE app.dead OFFSETS (0); {ack}; COMMIT"
    ))
    .await;
    assert_eq!(root.ok("REDRIVE app.dead").await["row_count"], 0);
}
