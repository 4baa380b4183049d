//! The options of groups, their limits, and the statements that change them.

use std::time::Instant;

use serde_json::json;

use super::{chat, ids, nack, say, take};

#[tokio::test]
async fn bad_options_and_loops_are_refused() {
    let groups = "CREATE TOPIC app.last;
        CREATE CONSUMER GROUP 'g' ON app.work WITH (dead_letter = 'app.dead');
        CREATE CONSUMER GROUP 'g' ON app.dead WITH (dead_letter = 'last')";
    let (_cluster, root) = chat(1, groups).await;
    for (options, part) in [
        ("retries = 3", "unrecognized option retries"),
        (
            "max_deliveries = 0",
            "max_deliveries must be a whole number from 1",
        ),
        ("lease_seconds = 3601", "from 1 to 3600"),
        ("max_in_flight = -1", "syntax error"),
        ("max_in_flight_per_user = 0", "a whole number from 1"),
        ("max_in_flight_per_user = 1.5", "out of range"),
        ("max_per_second = 0.0000009", "a number from 0.000001"),
        ("max_per_second = 1e10", "a number from 0.000001"),
        ("max_per_second = 'NaN'", "a number from 0.000001"),
        ("fair_by = 'company'", "'user', 'key', 'tenant' or NULL"),
        (
            "max_in_flight_per_user = 1, max_in_flight_per_tenant = 1",
            "but not both",
        ),
        ("ordered_by_key = 'maybe'", "true or false"),
        (
            "backoff_ms = 9, backoff_max_ms = 8",
            "at most backoff_max_ms",
        ),
        ("dead_letter = 'a b'", "the name of a topic"),
        ("dead_letter = 'app.none'", "does not exist"),
        ("dead_letter = 'app.last'", "loop (app.last → app.last)"),
        (
            "dead_letter = 'app.work'",
            "app.last → app.work → app.dead → app.last",
        ),
    ] {
        let reply = root
            .sql(&format!(
                "CREATE CONSUMER GROUP 'x' ON app.last WITH ({options})"
            ))
            .await;
        let message = reply.body["error"]["message"].as_str().unwrap_or_default();
        assert!(
            reply.status == 400 && message.contains(part),
            "{options}: {reply:?}"
        );
    }
    for (sql, code) in [
        (
            "CREATE CONSUMER GROUP 'g' ON app.work",
            "SQL_EXECUTION_ERROR",
        ),
        (
            "ALTER CONSUMER GROUP 'x' ON app.work PAUSE",
            "TABLE_NOT_FOUND",
        ),
        ("DROP TOPIC app.dead", "SQL_EXECUTION_ERROR"),
        (
            "PUBLISH INTO app.work (key, payload) VALUES ('k', NULL)",
            "NOT_NULL_VIOLATION",
        ),
        (
            "PUBLISH INTO app.work (key, payload) VALUES ('k')",
            "INVALID_SQL",
        ),
        (
            "PUBLISH INTO app.work VALUES (repeat('k', 5000), '1')",
            "VALUE_TOO_LARGE",
        ),
    ] {
        root.refused(sql, 400, code).await;
    }
    let ann = root.create("ann", "user").await;
    for sql in [
        "ALTER CONSUMER GROUP 'g' ON app.work PAUSE",
        "PUBLISH INTO app.work VALUES ('k', '1')",
        "EXECUTE AS USER 'ann' (PUBLISH INTO app.work VALUES ('k', '1'))",
    ] {
        ann.refused(sql, 403, "PERMISSION_DENIED").await;
    }
    root.ok("BEGIN; CREATE CONSUMER GROUP 'x' ON app.last; \
             ALTER CONSUMER GROUP 'x' ON app.last WITH (fair_by = 'key'); \
             DROP CONSUMER GROUP 'x' ON app.last; COMMIT; \
             DROP CONSUMER GROUP 'g' ON app.work; DROP TOPIC app.dead; DROP NAMESPACE app CASCADE")
        .await;
    assert_eq!(
        root.cells("SELECT * FROM system.consumer_groups").await,
        json!([])
    );
}

#[tokio::test]
async fn limits_and_pauses_hold_messages_back() {
    let (_cluster, root) = chat(1, "SELECT 1").await;
    say(
        &root,
        "ann",
        "(1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e'), (6, 'f')",
    )
    .await;
    let alter = async |how: &str| {
        root.ok(&format!("ALTER CONSUMER GROUP 'g' ON app.work {how}"))
            .await
    };
    let before = take(&root, json!({"start": "Earliest", "limit": 1})).await;
    alter("WITH (max_in_flight = 2, lease_seconds = 1800)").await;
    let second = take(&root, json!({})).await;
    assert_eq!(ids(&second), [2]);
    let ends = |reply: &cluster_tests::Reply| reply.body["lease_expires_ms"].as_u64().unwrap();
    assert!(ends(&second) > ends(&before) + 1_700_000);
    assert_eq!(
        nack(&root, &before, json!({"delay_ms": 3_600_000}))
            .await
            .status,
        200
    );

    alter("PAUSE").await;
    assert!(take(&root, json!({})).await.messages().is_empty());
    assert_eq!(
        root.cells("SELECT paused FROM system.consumer_groups")
            .await,
        json!([[true]])
    );
    let waits = json!({"timeout_seconds": 5});
    let (resumed, _) = tokio::join!(take(&root, waits.clone()), alter("RESUME"));
    assert_eq!(ids(&resumed), [3]);

    let began = Instant::now();
    alter("PAUSE UNTIL now() + interval '1 second'").await;
    alter("WITH (max_in_flight = NULL, max_per_second = 2)").await;
    assert_eq!(ids(&take(&root, waits.clone()).await), [4, 5]);
    assert!(
        began.elapsed().as_millis() >= 990,
        "the pause has ended early"
    );
    assert_eq!(ids(&take(&root, waits).await), [6]);
    assert!(
        began.elapsed().as_millis() >= 1_990,
        "the rate was exceeded"
    );
}

#[tokio::test]
async fn a_rate_can_have_a_fraction_and_a_cap_can_change() {
    let (_cluster, root) = chat(1, "CREATE CONSUMER GROUP 'g' ON app.work").await;
    for (name, value, shown) in [
        ("max_per_second", ".5", Some("0.5")),
        ("max_per_second", "2.3333333", Some("2.333333")),
        ("max_per_second", "3.0", Some("3")),
        ("max_per_second", "1e-2", Some("0.01")),
        ("max_per_second", "NULL", None),
        ("max_in_flight_per_user", "2", Some("2")),
        ("max_in_flight_per_user", "1", Some("1")),
        ("max_in_flight_per_user", "NULL", None),
    ] {
        let alter = format!("ALTER CONSUMER GROUP 'g' ON app.work WITH ({name} = {value})");
        root.ok(&alter).await;
        let query = format!("SELECT options::jsonb ->> '{name}' FROM system.consumer_groups");
        assert_eq!(root.cells(&query).await, json!([[shown]]), "{alter}");
    }
}
