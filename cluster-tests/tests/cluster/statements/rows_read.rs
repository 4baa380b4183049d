//! Checks the numbers of rows with which the tests of `sql` compare the keys that Duet reads.

use cluster_tests::differential::postgres::Postgres;
use serde_json::Value;
use tokio_postgres::NoTls;

const SCRIPT: &str = include_str!("../../../../sql/src/plan/tests/keys_read.sql");

/// Returns the number of rows that the scans of a plan have read.
fn rows_read(plan: &Value) -> f64 {
    let number = |name: &str| plan[name].as_f64().unwrap_or(0.0);
    let is_scan = plan["Relation Name"].is_string() && plan["Node Type"] != "ModifyTable";
    let own = (number("Actual Rows") + number("Rows Removed by Filter")) * number("Actual Loops");
    let inputs = plan["Plans"].as_array().into_iter().flatten();
    inputs.map(rows_read).sum::<f64>() + if is_scan { own } else { 0.0 }
}

#[tokio::test]
async fn postgresql_reads_at_least_the_recorded_rows() {
    let server = Postgres::start().await;
    let (client, connection) = server.config().connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    let keys = Vec::from_iter((1..=1_001).map(|key| key.to_string())).join(",");
    let script = SCRIPT.replace("{keys}", &format!("{{{keys}}}"));
    for (column, size) in ["2000", "20000"].into_iter().enumerate() {
        let script = script.replace("{n}", size).replace("{kind}", "");
        let is_setup = |line: &&str| line.starts_with("CREATE") || line.starts_with("INSERT");
        let setup = Vec::from_iter(script.lines().filter(is_setup)).join(";");
        let setup = format!("CREATE SCHEMA s{size}; SET search_path = s{size}; {setup}; ANALYZE");
        client.batch_execute(&setup).await.unwrap();
        for line in script
            .lines()
            .filter(|line| line.starts_with(char::is_numeric))
        {
            let parts: Vec<&str> = line.splitn(3, ' ').collect();
            let query = parts[2].trim_start_matches("* ");
            client.batch_execute("BEGIN").await.unwrap();
            let explain = format!("EXPLAIN (ANALYZE, FORMAT JSON) {query}");
            let plan: Value = client.query_one(&explain, &[]).await.unwrap().get(0);
            client.batch_execute("ROLLBACK").await.unwrap();
            let rows = rows_read(&plan[0]["Plan"]);
            assert!(
                rows >= parts[column].parse::<f64>().unwrap(),
                "{rows} rows: {line}"
            );
        }
    }
}
