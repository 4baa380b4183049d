//! Messages that no worker answers are counted.

use cluster_tests::wait;
use serde_json::json;

use super::{SOON, all_of, chat, say, take};

#[tokio::test]
async fn a_message_that_fits_into_no_result_becomes_a_dead_letter_and_holds_up_no_other() {
    let group = "CREATE CONSUMER GROUP 'g' ON app.work
        WITH (dead_letter = 'app.dead', max_deliveries = 1);
        INSERT INTO app.messages (id, msg) VALUES (1, repeat(chr(1), 4000000)), (2, 'small')";
    let (_cluster, root) = chat(1, group).await;
    let rows = root.rows("CONSUME FROM app.work GROUP 'g'").await;
    assert_eq!((rows.len(), &rows[0]["offset"]), (1, &json!("1")));
    let letters = all_of(&root, "app.dead", 1).await;
    let error = letters[0]["dead_letter"]["error"].as_str().unwrap();
    assert!(error.contains("offset 0 of partition 0"), "{error}");
}

#[tokio::test]
async fn groups_count_the_messages_that_retention_removes() {
    let (_cluster, root) = chat(1, "CREATE CONSUMER GROUP 'queue' ON app.work").await;
    say(&root, "ann", "(1, 'a'), (2, 'b'), (3, 'c')").await;
    let answered = take(&root, json!({"start": "Earliest", "limit": 1})).await;
    let ack = format!("ACK app.work GROUP 'g' LEASE '{}'", answered.lease());
    root.ok(&ack).await;
    root.ok("ALTER TOPIC app.work SET RETENTION WITH (retention_max_bytes = 1)")
        .await;
    let counts = "SELECT group_id, lag::int, dropped::int FROM system.consumer_groups ORDER BY 1";
    wait::until("both groups have counted", SOON, async || {
        (root.cells(counts).await == json!([["g", 0, 2], ["queue", 0, 3]])).then_some(())
    })
    .await;
}
