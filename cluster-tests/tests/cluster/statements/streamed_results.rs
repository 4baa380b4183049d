//! A node can send the result of a query while the query runs. Such results can be larger than any
//! JSON response. If the query fails halfway, clients must notice that the result is incomplete.

use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::http::client_trusting;
use cluster_tests::lab::process::memory_bytes;
use cluster_tests::node::Node;
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

use crate::support::own::Own;

const NDJSON: &str = "application/x-ndjson";
const ARROW: &str = "application/vnd.apache.arrow.stream";
/// The bytes at the end of a complete Arrow stream.
const ARROW_END: [u8; 8] = [255, 255, 255, 255, 0, 0, 0, 0];
/// Length of the text in each row.
const TEXT_BYTES: usize = 1_000;
/// Number of rows that together exceed 64 MiB, the largest size of a JSON response.
const LARGE_ROWS: usize = 70_000;
/// Number of rows that are many times larger than the memory that a node may use for a result.
const HUGE_ROWS: usize = 2_000_000;
/// Largest growth of a node's memory while a client does not read its result.
const GROWTH_MAX_BYTES: u64 = 150_000_000;
/// Time limit for a query to wait for its client, and for it to end.
const WAITS_MAX: Duration = Duration::from_secs(60);
/// Number of consecutive checks at which the thread of a waiting query must be asleep.
const LOOKS: usize = 50;

fn large(rows: usize) -> String {
    format!(
        "SELECT i::text AS i, repeat('x', {TEXT_BYTES}) AS t FROM generate_series(1, {rows}) g(i)"
    )
}

async fn open(user: &User, url: &str, sql: &str, format: &str) -> reqwest::Response {
    let request = client_trusting(None)
        .post(format!("{url}/v1/api/sql"))
        .header("Accept", format)
        .header("Content-Type", "application/json")
        .bearer_auth(&user.token)
        .body(json!({"sql": sql}).to_string());
    request.send().await.unwrap()
}

/// Reads a body. Returns it with true if it is complete, and with false if the connection was
/// closed before its end.
async fn read(mut response: reqwest::Response) -> (Vec<u8>, bool) {
    let mut body = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => return (body, true),
            Err(_) => return (body, false),
        }
    }
}

fn lines(body: &[u8]) -> Vec<Value> {
    let lines = body.split_inclusive(|byte| *byte == b'\n');
    lines
        .map(|line| serde_json::from_slice(line).unwrap())
        .collect()
}

/// Returns the states of a node's threads for long statements, see proc(5).
fn statements(node: &Node) -> Vec<char> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
    let states = threads.filter_map(|thread| {
        // A thread may end meanwhile.
        let stat = std::fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
        let (name, rest) = stat.rsplit_once(") ")?;
        name.ends_with("(statement").then(|| rest.chars().next())?
    });
    states.collect()
}

#[tokio::test]
async fn a_result_beyond_the_json_limit_arrives_whole_from_each_node() {
    let own = Own::new().await;
    let sql = large(LARGE_ROWS);
    own.alice.refused(&sql, 400, "SQL_EXECUTION_ERROR").await;
    // Two nodes are enough, because at least one of them is a follower.
    for url in &own.cluster.urls()[..2] {
        let response = open(&own.alice, url, &sql, NDJSON).await;
        assert_eq!(response.status(), 200, "{response:?}");
        assert_eq!(response.headers()["content-type"], NDJSON);
        assert!(response.headers().contains_key("duet-index"));
        let (body, is_whole) = read(response).await;
        assert!(is_whole);
        let mut found = 0;
        for line in body.split_inclusive(|byte| *byte == b'\n') {
            found += 1;
            let start = format!("{{\"i\":\"{found}\",\"t\":\"xxx");
            assert!(line.starts_with(start.as_bytes()), "row {found}");
            assert!(line.len() > TEXT_BYTES);
        }
        assert_eq!(found, LARGE_ROWS);
    }
}

#[tokio::test]
async fn a_query_waits_for_a_slow_client() {
    let cluster = Cluster::start(1).await;
    let (root, node) = (cluster.root().await, &cluster.nodes()[0]);
    // Run a query first, because the first one fills caches.
    root.ok(&large(10_000)).await;
    let before = memory_bytes(node.pid());
    let mut response = open(&root, &node.url(), &large(HUGE_ROWS), NDJSON).await;
    assert!(response.chunk().await.unwrap().is_some());
    let mut asleep = 0;
    wait::until("the query waits for its client", WAITS_MAX, async || {
        asleep = match statements(node)[..] {
            ['S'] => asleep + 1,
            _ => 0,
        };
        (asleep == LOOKS).then_some(())
    })
    .await;
    let grown = memory_bytes(node.pid()).saturating_sub(before);
    println!("the node's memory has grown by {grown} bytes");
    assert!(grown < GROWTH_MAX_BYTES, "{grown} bytes");
    // The query is still running, and ends when its client disconnects.
    assert!(response.chunk().await.unwrap().is_some());
    drop(response);
    wait::until("the query has ended", WAITS_MAX, async || {
        statements(node).is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_error_after_the_first_rows_is_visible() {
    let own = Own::new().await;
    let url = own.cluster.api().next_url().to_owned();
    let sql = "SELECT 1000000 / (90000 - i) AS q FROM generate_series(1, 100000) AS g(i)";
    let response = open(&own.alice, &url, sql, NDJSON).await;
    assert_eq!(response.status(), 200, "{response:?}");
    let (body, is_whole) = read(response).await;
    assert!(
        !is_whole,
        "clients must notice that the result is incomplete"
    );
    let mut lines = lines(&body);
    let last = lines.pop().unwrap();
    assert_eq!(last["status"], "error", "{last}");
    assert_eq!(last["error"]["code"], "SQL_EXECUTION_ERROR", "{last}");
    assert_eq!(last["error"]["message"], "division by zero", "{last}");
    assert!(!lines.is_empty() && lines.len() < 90_000);
    assert!(lines.iter().all(|row| row.get("q").is_some()));

    let (body, is_whole) = read(open(&own.alice, &url, sql, ARROW).await).await;
    assert!(!is_whole && !body.ends_with(&ARROW_END));

    let client = own.cluster.client();
    let (request, options) = (SqlRequest::new(sql), RequestOptions::read());
    let mut rows = client.row_lines(&request, &options).await.unwrap();
    let error = loop {
        match rows.next().await {
            Ok(row) => assert!(row.is_some(), "the result ended without an error"),
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains("division by zero"), "{error}");
}

#[tokio::test]
async fn an_error_before_the_first_row_has_its_status() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY)"])
        .await;
    let url = own.cluster.api().next_url().to_owned();
    let table = own.name("t");
    for (sql, code) in [
        (
            "SELECT 1 / (i - 1) FROM generate_series(1, 5) AS g(i)",
            "SQL_EXECUTION_ERROR",
        ),
        ("SELECT * FROM missing.t", "TABLE_NOT_FOUND"),
        ("SELECT 1 AS a, 2 AS a", "INVALID_SQL"),
        ("SELECT 1; SELECT 2", "INVALID_INPUT"),
        (
            &format!("INSERT INTO {table} VALUES (1) RETURNING id"),
            "INVALID_INPUT",
        ),
    ] {
        let response = open(&own.root, &url, sql, NDJSON).await;
        assert_ne!(response.status(), 200, "{sql}");
        let (body, is_whole) = read(response).await;
        let body: Value = serde_json::from_slice(&body).unwrap();
        assert!(is_whole && body["error"]["code"] == code, "{sql}: {body}");
    }
    let rows = own.root.rows(&format!("SELECT * FROM {table}")).await;
    assert!(rows.is_empty(), "{rows:?}");
}

#[tokio::test]
async fn streamed_rows_equal_those_of_the_json_response() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.t (id INT PRIMARY KEY, n BIGINT, d DOUBLE, p DECIMAL(20, 4), b BYTES, \
         j JSON, t TIMESTAMP, u UUID, x BOOLEAN, v TEXT)",
        "INSERT INTO {ns}.t (id) VALUES (1)",
    ])
    .await;
    let all = own.sql("SELECT * FROM {ns}.t ORDER BY id");
    for (id, url) in (2..).zip(own.cluster.urls()) {
        // The next request goes to another node, and must see this row.
        own.given(&[&format!(
            "INSERT INTO {{ns}}.t VALUES ({id}, 9007199254740993, 0.5, 1.5, '\\x00ff', \
             '{{\"a\": 1}}', '2026-04-18T12:00:00.5Z', '01890a5d-ac96-774b-bcce-b302099a8057', \
             true, 'two\nlines')"
        )])
        .await;
        for sql in [
            all.as_str(),
            "SHOW NAMESPACES",
            "VALUES (1, 'a')",
            "SELECT 1 WHERE false",
        ] {
            let (body, is_whole) = read(open(&own.root, &url, sql, NDJSON).await).await;
            assert!(is_whole);
            let expected = own.root.sql_on(&url, sql, &[]).await.rows();
            // Other tests create namespaces meanwhile, so the two results can differ.
            if sql != "SHOW NAMESPACES" {
                assert_eq!(lines(&body), expected, "{sql}");
            }
        }
        let rows = own.root.rows(&all).await;
        assert_eq!(rows.len(), id);
        let (body, is_whole) = read(open(&own.root, &url, &all, ARROW).await).await;
        assert!(is_whole && body.ends_with(&ARROW_END));
    }
    let url = own.cluster.api().next_url().to_owned();
    let document = own.cluster.api().get_from(&url, "/openapi.json", &[]).await;
    let responses = &document.body["paths"]["/v1/api/sql"]["post"]["responses"];
    for format in ["application/json", NDJSON, ARROW] {
        let described = &responses["200"]["content"][format];
        assert!(described["schema"].is_object(), "{format}: {responses}");
    }
}
