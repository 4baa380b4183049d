//! Tests of the commands `duet export`, `duet import` and `duet bench`.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use cluster_tests::wait;
use serde_json::Value;

use crate::support::own::Own;

/// Longest time until a load test has created or dropped its namespace.
const NAMESPACE_MAX: Duration = Duration::from_secs(60);

fn error(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn an_exported_table_can_be_imported() {
    let own = Own::new().await;
    own.given(&["CREATE TYPE {ns}.mood AS ENUM ('sad', 'ok')"])
        .await;
    for table in ["a", "csv", "ndjson", "parquet"] {
        own.given(&[&format!(
            "CREATE TABLE {{ns}}.{table} (k TEXT, n BIGINT, d DOUBLE, p DECIMAL(20, 4), b BYTES, \
             j JSON, t TIMESTAMP, x BOOLEAN, s SMALLINT, i INT, r REAL, z TIMESTAMPTZ, y DATE, \
             c TIME, u UUID, m {{ns}}.mood, l INT[], w TEXT[], e BYTES[], PRIMARY KEY (n, k))"
        )])
        .await;
    }
    // There are more rows than one page of an export or one batch of an import contains.
    let rows: Vec<String> = (0..1_200)
        .map(|n| {
            let k = ["", "\\.", "a,\"b\"", "two\r\nlines"][n % 4];
            format!(
                "('{k}', {}, {}, 12345678901234.5678, '\\x00ff', '{{\"a\": [{n}]}}', \
                 '2026-04-18T12:00:00.123456Z', true, -7, 70000, 0.1, '2026-04-18T12:00:00Z', \
                 '1066-10-14', '12:30:00.25', '01890a5d-ac96-774b-bcce-b302099a8057', 'ok', \
                 '{{1,NULL,2}}', '{{\"a b\",NULL}}', '{{\"\\\\x00ff\"}}')",
                n / 4,
                1.0 / (n as f64 + 1.0)
            )
        })
        .collect();
    let insert = format!("INSERT INTO {{ns}}.a VALUES {}", rows.join(", "));
    own.given(&[&insert, "INSERT INTO {ns}.a (k, n) VALUES ('null', -1)"])
        .await;
    let all = |table: &str| own.sql(&format!("SELECT * FROM {{ns}}.{table} ORDER BY n, k"));
    let expected = own.root.cells(&all("a")).await;
    assert_eq!(expected.as_array().unwrap().len(), 1_201);

    let directory = tempfile::tempdir().unwrap();
    for format in ["csv", "ndjson", "parquet"] {
        let file = directory.path().join(format).display().to_string();
        let (from, to) = (own.name("a"), own.name(format));
        let cluster = &own.cluster;
        let export = ["export", &from, "--to", &file, "--format", format];
        cluster.duet_ok(&export).await;
        let import = ["import", &to, "--from", &file, "--format", format];
        let said = cluster.duet_ok(&import).await;
        assert_eq!(said, "inserted 1201 rows\n");
        assert!(own.root.cells(&all(format)).await == expected, "{format}");
    }
    let query = own.sql("SELECT k, n FROM {ns}.a WHERE n < 0");
    let text = own.cluster.duet_ok(&["export", "-c", &query]).await;
    assert_eq!(text, "k,n\r\nnull,-1\r\n");
}

#[tokio::test]
async fn an_import_names_the_line_of_a_bad_row() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v TEXT DEFAULT 'x')"])
        .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display().to_string();
    let ids = (0..900).map(|n| if n == 700 { "7".into() } else { n.to_string() });
    let lines: Vec<String> = ["id".to_owned()].into_iter().chain(ids).collect();
    std::fs::write(file.path(), lines.join("\n")).unwrap();
    let refused = own
        .cluster
        .duet(&["import", &own.name("t"), "--from", &path])
        .await;
    let said = error(&refused);
    assert!(said.contains("line 702: UNIQUE_VIOLATION"), "{said}");
    assert!(
        said.contains("700 rows before this line were inserted"),
        "{said}"
    );
    let count = own.sql("SELECT count(*), max(id), max(v) FROM {ns}.t");
    let found = own.root.cells(&count).await;
    assert_eq!(found, serde_json::json!([["700", 699, "x"]]));
    let missing = own.cluster.duet(&["export", &own.name("missing")]).await;
    assert!(error(&missing).contains("does not exist"), "{missing:?}");
}

#[tokio::test]
async fn an_import_names_the_bad_row_of_a_parquet_file() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY)"])
        .await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("rows").display().to_string();
    let file = ["--to", &path, "--format", "parquet"];
    let export = |query| [&["export", "-c", query][..], &file].concat();
    let twice = "SELECT i % 700 AS id FROM generate_series(0, 899) AS g(i)";
    own.cluster.duet_ok(&export(twice)).await;
    let table = own.name("t");
    let import = ["import", &table, "--from", &path, "--format", "parquet"];
    let said = error(&own.cluster.duet(&import).await);
    assert!(said.contains("row 701: UNIQUE_VIOLATION"), "{said}");
    assert!(
        said.contains("700 rows before this row were inserted"),
        "{said}"
    );

    // The query fails after its first rows.
    let failing = "SELECT 1000000 / (90000 - i) AS id FROM generate_series(1, 100000) AS g(i)";
    let said = error(&own.cluster.duet(&export(failing)).await);
    assert!(said.contains("the export is incomplete"), "{said}");
    let said = error(&own.cluster.duet(&import).await);
    assert!(said.contains(&path), "{said}");
}

/// Returns the namespaces of load tests.
async fn bench_namespaces(own: &Own) -> usize {
    let sql = "SELECT name FROM system.namespaces WHERE name LIKE 'bench%'";
    own.root.rows(sql).await.len()
}

// These checks are one test, because two load tests at the same time would see each other's
// namespace.
#[tokio::test]
async fn a_load_test_prints_its_figures_and_leaves_nothing() {
    let own = Own::new().await;
    let short = ["bench", "--seconds", "1", "--clients", "2"];
    let text = own.cluster.duet_ok(&short).await;
    for part in ["insert: ", "select: ", "consume: ", "p99.9", "##"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let json = [&short[..], &["insert", "--nodes", "leader", "--json"]].concat();
    let figures: Value = serde_json::from_str(&own.cluster.duet_ok(&json).await).unwrap();
    assert!(figures["operations"].as_u64().unwrap() > 0, "{figures}");
    assert_eq!(figures["errors"], serde_json::json!({}));
    assert_eq!(bench_namespaces(&own).await, 0);

    let running = own
        .cluster
        .duet_command(&["bench", "--seconds", "60"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    wait::until("the load test has begun", NAMESPACE_MAX, async || {
        (bench_namespaces(&own).await == 1).then_some(())
    })
    .await;
    let pid = running.id().expect("the load test is running").to_string();
    let sent = Command::new("kill").args(["-INT", &pid]).status().unwrap();
    assert!(sent.success());
    let said = error(&running.wait_with_output().await.unwrap());
    assert!(said.contains("interrupted"), "{said}");
    assert_eq!(bench_namespaces(&own).await, 0);
}
