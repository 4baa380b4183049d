//! PostgreSQL clients can use other time zones than UTC. `sql/tests/time_zones.slt` tests what
//! expressions return there.

use std::time::{Duration, SystemTime};

use cluster_tests::user::ROOT_PASSWORD;
use cluster_tests::{Cluster, size};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::postgres::clients::{config, root};
use crate::postgres::copies::{copy_in, copy_out};

/// Connects to a node with a time zone in the start-up message.
async fn connect(cluster: &Cluster, node: usize, time_zone: &str) -> Client {
    let mut config = config(cluster, node, "root", ROOT_PASSWORD);
    config.options(format!("-c TimeZone={time_zone}"));
    let (client, connection) = config.connect(NoTls).await.unwrap();
    assert_eq!(connection.parameter("TimeZone"), Some(time_zone));
    tokio::spawn(connection);
    client
}

/// Returns the first value of a result.
pub async fn value(client: &Client, query: &str) -> String {
    let messages = client.simple_query(query).await.unwrap();
    let value = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    value.unwrap_or_else(|| panic!("no value: {query}"))
}

#[tokio::test]
async fn clients_choose_their_time_zone_and_learn_it() {
    let cluster = Cluster::start(3).await;
    let mut settings = config(&cluster, 1, "root", ROOT_PASSWORD);
    settings.options("-c timezone=PST");
    let refused = settings.connect(NoTls).await.map(drop).unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::INVALID_PARAMETER_VALUE));

    settings.options("-c timezone=america/new_york");
    let (client, mut connection) = settings.connect(NoTls).await.unwrap();
    for (statement, time_zone) in [
        ("SELECT 1", "America/New_York"),
        ("SET TIME ZONE 'Asia/Tokyo'", "Asia/Tokyo"),
        ("BEGIN; SET timezone = 'Europe/Berlin'", "Europe/Berlin"),
        ("SET LOCAL TIME ZONE 5", "<+05>-05"),
        ("COMMIT", "Europe/Berlin"),
        (
            "BEGIN; SET TIME ZONE 'Asia/Tokyo'; ROLLBACK",
            "Europe/Berlin",
        ),
        ("SET LOCAL TIME ZONE 'Asia/Tokyo'", "Europe/Berlin"),
        ("SET TIME ZONE DEFAULT", "America/New_York"),
        ("SELECT set_config('TimeZone', 'UTC', false)", "UTC"),
        ("RESET ALL", "America/New_York"),
    ] {
        let shown = async {
            client.batch_execute(statement).await.unwrap();
            value(&client, "SHOW timezone").await
        };
        tokio::select! {
            shown = shown => assert_eq!(shown, time_zone, "{statement}"),
            end = &mut connection => panic!("{statement}: {end:?}"),
        }
        assert_eq!(connection.parameter("TimeZone"), Some(time_zone));
    }
}

#[tokio::test]
async fn every_node_uses_the_time_zone_of_the_client() {
    let cluster = Cluster::start(3).await;
    let utc = root(&cluster, 0).await;
    utc.batch_execute(
        "CREATE NAMESPACE pg_zones;
         CREATE TABLE pg_zones.t (id INT PRIMARY KEY, at TIMESTAMPTZ, day DATE)",
    )
    .await
    .unwrap();
    for node in 0..3 {
        let berlin = connect(&cluster, node, "Europe/Berlin").await;
        let search_path = "SET search_path TO pg_zones; DELETE FROM t";
        berlin.batch_execute(search_path).await.unwrap();
        let line = "1\t2024-07-01 00:00\t2024-07-01\n";
        let copied = copy_in(&berlin, "COPY t FROM STDIN", line).await;
        assert_eq!(copied.unwrap(), 1);
        let lines = copy_out(&berlin, "COPY t TO STDOUT").await;
        assert_eq!(lines, "1\t2024-07-01 00:00:00+02\t2024-07-01\n");
        // Values in binary format are in UTC.
        let midnight = SystemTime::UNIX_EPOCH + Duration::from_secs(1_719_784_800);
        let query = "SELECT at, at::text, $1::timestamptz::date::text FROM t WHERE at = $1";
        let row = berlin.query_one(query, &[&midnight]).await.unwrap();
        assert_eq!(row.get::<_, SystemTime>(0), midnight);
        assert_eq!(row.get::<_, &str>(1), "2024-07-01 00:00:00+02");
        assert_eq!(row.get::<_, &str>(2), "2024-07-01");
        let at = value(&utc, "SELECT at FROM pg_zones.t").await;
        assert_eq!(at, "2024-06-30 22:00:00+00");
    }
    let berlin = connect(&cluster, 2, "Europe/Berlin").await;
    let change = "ALTER TABLE pg_zones.t ALTER day TYPE TIMESTAMPTZ";
    berlin.batch_execute(change).await.unwrap();
    let day = value(&utc, "SELECT day FROM pg_zones.t").await;
    assert_eq!(day, "2024-06-30 22:00:00+00");
}

#[tokio::test]
async fn prepared_statements_keep_their_meaning_in_other_time_zones() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = connect(&cluster, 0, "Europe/Berlin").await;
    let fixed = client.prepare("SELECT TIMESTAMPTZ '2024-07-01'").await;
    let (fixed, noon) = (
        fixed.unwrap(),
        "SELECT '2024-07-01 12:00+00'::timestamptz::text",
    );
    let noon = client.prepare(noon).await.unwrap();
    client.query_one(&fixed, &[]).await.unwrap();
    let tokyo = "SET TIME ZONE 'Asia/Tokyo'";
    client.batch_execute(tokyo).await.unwrap();
    let refused = client.query_one(&fixed, &[]).await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::FEATURE_NOT_SUPPORTED));
    let row = client.query_one(&noon, &[]).await.unwrap();
    assert_eq!(row.get::<_, &str>(0), "2024-07-01 21:00:00+09");
}

#[tokio::test]
async fn a_large_table_is_not_checked_in_the_wrong_zone() {
    let cluster = Cluster::start(1).await;
    let client = connect(&cluster, 0, "America/New_York").await;
    let table = "CREATE TABLE t AS SELECT TIMESTAMPTZ '2026-01-01 03:00Z' AS at \
                 FROM generate_series(1, 1100)";
    client.batch_execute(table).await.unwrap();
    for (condition, expected) in [
        ("at::date >= '2026-01-01'", Some("0A000")),
        (
            "(at AT TIME ZONE 'EST')::date >= '2026-01-01'",
            Some("23514"),
        ),
        (
            "at - at < '1 day' AND extract(epoch FROM at) > 0 AND at < now()",
            None,
        ),
    ] {
        let add = format!("ALTER TABLE t ADD CHECK ({condition})");
        let failed = client.batch_execute(&add).await.err();
        let state = failed.as_ref().map(|error| error.code().unwrap().code());
        assert_eq!(state, expected, "{condition}");
    }
}
