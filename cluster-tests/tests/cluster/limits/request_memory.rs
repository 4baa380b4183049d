//! A request counts towards the memory of its user from parsing to its last byte.

use std::time::Duration;

use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, User, wait};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::postgres::clients::connect;
use crate::postgres::wire::Account;

const JSON: &str = "application/json";
/// A query with a result of 60 MB, because JSON needs six bytes for this character.
const LARGE: &str = "SELECT repeat(chr(1), 10000000)";
const LARGE_BYTES: u64 = 60_000_000;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Sends a request on a new connection, and reads nothing.
async fn send(cluster: &Cluster, user: &User, format: &str, sql: &str) -> TcpStream {
    let mut connection = TcpStream::connect(cluster.nodes()[0].http).await.unwrap();
    let body = json!({"sql": sql}).to_string();
    let request = format!(
        "POST /v1/api/sql HTTP/1.1\r\nHost: node\r\nAuthorization: {}\r\nAccept: {format}\r\n\
         Duet-Timeout-Ms: 600000\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        user.bearer(),
        body.len()
    );
    connection.write_all(request.as_bytes()).await.unwrap();
    connection
}

/// Reads only the status of a response.
async fn status(connection: &mut TcpStream) -> String {
    let mut line = [0; 12];
    connection.read_exact(&mut line).await.unwrap();
    String::from_utf8_lossy(&line[9..]).into_owned()
}

/// Returns true if the rest of the response has the whole result of [`LARGE`].
async fn is_whole(mut connection: TcpStream) -> bool {
    let read = tokio::io::copy(&mut connection, &mut tokio::io::sink()).await;
    read.is_ok_and(|bytes| bytes > LARGE_BYTES)
}

async fn until_active(root: &User, count: usize) {
    let sql = "SELECT pid FROM system.activity WHERE user_id = 'ann' AND state = 'active'";
    let has_count = async || (root.rows(sql).await.len() == count).then_some(());
    wait::until("the statements of ann are listed", WAIT_MAX, has_count).await;
}

#[tokio::test]
async fn requests_wait_for_the_memory_of_their_trees() {
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    let ann = root.create("ann", "user").await;
    // The tree takes 24 MiB, so a user has room for nine.
    let wide = |n: usize| format!("SELECT {n}{} FROM public.missing", ",1".repeat(30_000));
    let mut sleeping = Vec::new();
    for n in 0..8 {
        let sql = format!("SELECT pg_sleep(500); {}", wide(n));
        sleeping.push(send(&cluster, &ann, JSON, &sql).await);
    }
    until_active(&root, 8).await;
    let (client, sql) = (connect(&cluster, 0, "ann", PASSWORD).await, wide(8));
    tokio::spawn(async move { client.batch_execute(&sql).await });
    until_active(&root, 9).await;
    // This request fails as soon as it is parsed.
    let quick = format!("COMMIT; {}", wide(9));
    let mut waiting = send(&cluster, &ann, JSON, &quick).await;
    let timeout = [("Duet-Timeout-Ms", "500")];
    for body in [
        json!({"sql": wide(10)}),
        json!({"statements": [{"sql": wide(11)}]}),
    ] {
        let reply = ann.post_with(&url, "/v1/api/sql", &body, &timeout).await;
        assert_eq!(reply.code(), "RATE_LIMIT_EXCEEDED", "{reply:?}");
    }
    assert_eq!(root.sql(&quick).await.status, 400);
    drop(sleeping);
    assert_eq!(status(&mut waiting).await, "400");
}

#[tokio::test]
async fn unread_responses_count_until_they_are_read_or_their_user_is_locked_out() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE USER TABLE public.t (id INT PRIMARY KEY)")
        .await;
    let ann = root.create("ann", "user").await;
    let mut unread = Vec::new();
    for format in [JSON, JSON, JSON, "application/x-ndjson", JSON] {
        let mut connection = send(&cluster, &ann, format, LARGE).await;
        assert_eq!(status(&mut connection).await, "200");
        unread.push(connection);
    }
    // The write succeeds only once, so the refused attempt has changed nothing.
    let write = "INSERT INTO public.t VALUES (1) RETURNING repeat(chr(1), 10000000)";
    assert_eq!(
        status(&mut send(&cluster, &ann, JSON, write).await).await,
        "429"
    );
    assert!(is_whole(unread.remove(0)).await);
    assert!(is_whole(send(&cluster, &ann, JSON, write).await).await);

    let mut sleeping = send(&cluster, &ann, JSON, "SELECT pg_sleep(500)").await;
    until_active(&root, 1).await;
    root.ok("ALTER USER ann NOLOGIN").await;
    assert_eq!(status(&mut sleeping).await, "401");
    for connection in unread {
        assert!(!is_whole(connection).await);
    }
}

#[tokio::test]
async fn a_lock_out_ends_a_postgresql_client_that_reads_nothing() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.create("ann", "user").await;
    let stream = TcpStream::connect(cluster.nodes()[0].pg).await.unwrap();
    let mut client = Account::new("ann", PASSWORD).log_in(stream).await;
    client
        .ask("SELECT repeat('x', 1000000) FROM generate_series(1, 30)")
        .await;
    client.response_begins().await;
    root.ok("ALTER USER ann NOLOGIN").await;
    // A client that began to read now could keep up with the server, and get the whole result.
    let is_closed = async || client.is_closed().await.then_some(());
    wait::until("the node closes the connection", WAIT_MAX, is_closed).await;
    let unread_bytes = client.rest_bytes().await;
    assert!(unread_bytes < 30_000_000, "{unread_bytes}");
}
