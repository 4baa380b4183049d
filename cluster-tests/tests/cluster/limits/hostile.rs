//! A client that starts many requests and completes none must not block others.

use std::time::Duration;

use cluster_tests::http::connect_from_elsewhere;
use cluster_tests::{Cluster, Metrics, User, wait};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Number of requests that each HTTP/2 connection of the attack starts. Servers commonly allow 200.
const REQUESTS: u32 = 195;
/// Number of requests without a token that a node serves at the same time, see `types::limits`.
const PLACES_WITHOUT_TOKEN: u32 = 2_048;
/// Number of requests with a token that a node serves at the same time.
const PLACES: u32 = 16_384;
/// Size of a large request body, see `types::limits`.
const BODY_BYTES: usize = 8 * 1024 * 1024;
/// Number of such bodies that one user can send at the same time.
const BODIES_HELD: u32 = 16;
/// Number of such bodies that the attack sends.
const BODIES: u32 = 3 * BODIES_HELD;
/// Longest time until any other request is answered, on a busy machine with a debug build.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Time limit for the node to receive all requests of the attack.
const ARRIVAL_MAX: Duration = Duration::from_secs(60);

#[tokio::test]
async fn unfinished_logins_do_not_block_others() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let _attack = attack(
        &cluster,
        "/v1/api/auth/login",
        None,
        4 * PLACES_WITHOUT_TOKEN,
    )
    .await;
    others_are_served(&root).await;
}

#[tokio::test]
async fn unfinished_statements_of_one_user_do_not_block_others() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let mallory = root.create("mallory", "user").await;
    let _attack = attack(&cluster, "/v1/api/sql", Some(&mallory), PLACES).await;
    others_are_served(&root).await;
}

#[tokio::test]
async fn unfinished_bodies_of_one_user_do_not_fill_the_memory() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let mallory = root.create("mallory", "user").await;
    let (node, bearer) = (cluster.nodes()[0].http, mallory.bearer());
    let head = format!(
        "POST /v1/api/sql HTTP/1.1\r\nHost: node\r\nAuthorization: {bearer}\r\n\
         Content-Length: {BODY_BYTES}\r\n\r\n"
    );
    let mut attack = JoinSet::new();
    for _ in 0..BODIES {
        let head = head.clone();
        attack.spawn(async move {
            let mut connection = connect_from_elsewhere(node).await;
            connection.write_all(head.as_bytes()).await.unwrap();
            // Send everything but the last byte, so that the request never ends. Writing fails if
            // the node rejects the body and closes the connection.
            drop(connection.write_all(&vec![b' '; BODY_BYTES - 1]).await);
            connection
        });
    }
    let rejected = "duet_http_request_duration_seconds_count{operation=\"sql\",status=\"429\"}";
    wait::until(
        "the node has rejected the bodies that are too many",
        ARRIVAL_MAX,
        async || {
            let rejected = cluster.metrics(0).await.find(rejected).unwrap_or(0.0);
            (rejected >= f64::from(BODIES - BODIES_HELD)).then_some(())
        },
    )
    .await;
    others_are_served(&root).await;
}

async fn others_are_served(root: &User) {
    let statements = [
        "CREATE NAMESPACE calm",
        "CREATE TABLE calm.rows (id BIGINT PRIMARY KEY)",
        "INSERT INTO calm.rows VALUES (1)",
        "SELECT * FROM calm.rows",
    ];
    for sql in statements {
        let reply = root.sql(sql).await;
        assert!(reply.status == 200 && reply.took < ANSWER_MAX, "{reply:?}");
    }
    let login = json!({"user": "root", "password": cluster_tests::ROOT_PASSWORD});
    let reply = root.api().post("/v1/api/auth/login", &login, &[]).await;
    assert!(reply.status == 200 && reply.took < ANSWER_MAX, "{reply:?}");
}

/// Starts at least this many requests from another address and does not complete them. Returns when
/// the node has received all of them.
async fn attack(
    cluster: &Cluster,
    path: &str,
    user: Option<&User>,
    requests: u32,
) -> Vec<TcpStream> {
    let before = seen(&cluster.metrics(0).await);
    let mut connections = Vec::new();
    for _ in 0..requests.div_ceil(REQUESTS) {
        let mut connection = connect_from_elsewhere(cluster.nodes()[0].http).await;
        let requests = unfinished(path, user.map(User::bearer).as_deref());
        connection.write_all(&requests).await.unwrap();
        connections.push(connection);
    }
    let all = f64::from(REQUESTS) * connections.len() as f64;
    wait::until(
        "the node has received all requests",
        ARRIVAL_MAX,
        async || {
            let now = seen(&cluster.metrics(0).await);
            (now - before >= all).then_some(())
        },
    )
    .await;
    connections
}

/// Returns the number of requests that the node has received, whether or not it has answered them.
fn seen(metrics: &Metrics) -> f64 {
    metrics.sum("duet_http_in_flight_requests")
        + metrics.sum("duet_http_request_duration_seconds_count")
}

/// Returns the start of an HTTP/2 connection with POST requests whose bodies never arrive (RFC
/// 9113, RFC 7541).
fn unfinished(path: &str, authorization: Option<&str>) -> Vec<u8> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const END_HEADERS: u8 = 4;
    let mut headers = vec![0x83, 0x86];
    literal(&mut headers, 4, path);
    literal(&mut headers, 1, "node");
    if let Some(authorization) = authorization {
        // The name of this header has the number 23 in the static table, which needs a second byte.
        headers.extend([0x0f, 23 - 15]);
        text(&mut headers, authorization);
    }
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend([0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]);
    for request in 0..REQUESTS {
        let length = u32::try_from(headers.len()).unwrap();
        bytes.extend(&length.to_be_bytes()[1..]);
        bytes.extend([HEADERS, END_HEADERS]);
        bytes.extend((2 * request + 1).to_be_bytes());
        bytes.extend(&headers);
    }
    bytes
}

/// Encodes a header with a name from the static table, without indexing.
fn literal(headers: &mut Vec<u8>, name: u8, value: &str) {
    headers.push(name);
    text(headers, value);
}

/// Encodes a text with its length in front. Lengths below 127 fit into the first byte.
fn text(headers: &mut Vec<u8>, text: &str) {
    match text.len() {
        length @ 0..127 => headers.push(u8::try_from(length).unwrap()),
        length => {
            headers.push(127);
            let mut rest = length - 127;
            while rest >= 128 {
                headers.push(u8::try_from(rest % 128).unwrap() | 128);
                rest /= 128;
            }
            headers.push(u8::try_from(rest).unwrap());
        }
    }
    headers.extend(text.as_bytes());
}
