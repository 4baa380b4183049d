//! Some PostgreSQL clients are slow, ask for too much or send invalid messages. Other clients must
//! not be affected.

use cluster_tests::Cluster;
use cluster_tests::user::PASSWORD;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::postgres::wire::{ANSWER_MAX, Account, Wire, others_are_served};

/// Number of clients that do not read their results.
const SLOW: usize = 4;
/// A query whose result does not fit into the buffers of a connection.
const LARGE: &str = "SELECT repeat('x', 1000000) FROM generate_series(1, 16)";
const LARGE_ROW_BYTES: usize = 1_000_000;
/// A query whose result is larger than the limit of 64 MiB for a response.
const HUGE: &str = "SELECT repeat('x', 1000) FROM generate_series(1, 70000)";
/// SQLSTATE of results that are too large.
const TOO_LARGE: &str = "54000";

/// Invalid messages at the start of a connection.
const BROKEN_STARTS: [&[u8]; 3] = [
    b"GET / HTTP/1.1\r\n\r\n",
    // The length is 0.
    b"\0\0\0\0\0\0\0\0",
    // Version 2.0 of the protocol.
    b"\0\0\0\x09\0\x02\0\0\0",
];
/// Invalid messages after a login.
const BROKEN: [&[u8]; 5] = [
    // An unknown type.
    b"z\0\0\0\x04",
    // The length does not include itself.
    b"Q\0\0\0\x03",
    // The length is negative.
    b"Q\xff\xff\xff\xff",
    // Parse ends before the number of parameters.
    b"P\0\0\0\x06\0\0",
    // Bind announces 65,535 formats and contains none.
    b"B\0\0\0\x08\0\0\xff\xff",
];
/// The start of a query that never ends.
const UNFINISHED: &[u8] = b"Q\0\x70\0\0SELECT";
/// SQLSTATE of invalid messages.
const PROTOCOL_VIOLATION: &str = "08P01";

async fn connect(cluster: &Cluster) -> TcpStream {
    let stream = TcpStream::connect(cluster.nodes()[0].pg).await;
    stream.unwrap()
}

/// Starts a node with a user `mallory`.
async fn start() -> (Cluster, Account) {
    let cluster = Cluster::start(1).await;
    cluster.root().await.create("mallory", "user").await;
    (cluster, Account::new("mallory", PASSWORD))
}

#[tokio::test]
async fn slow_clients_and_huge_results_affect_nobody_else() {
    let (cluster, mallory) = start().await;
    let mut slow = Vec::new();
    for _ in 0..SLOW {
        let mut client = mallory.log_in(connect(&cluster).await).await;
        client.ask(LARGE).await;
        client.response_begins().await;
        slow.push(client);
    }
    others_are_served(&cluster).await;

    let mut greedy = mallory.log_in(connect(&cluster).await).await;
    let refused = greedy.query(HUGE).await.unwrap_err();
    assert_eq!(refused, TOO_LARGE);
    assert_eq!(greedy.query("SELECT 1").await.as_deref(), Ok("1"));
    others_are_served(&cluster).await;

    // The slow clients still get their whole results.
    for mut client in slow {
        let last = client.response().await.unwrap();
        assert_eq!(last.len(), LARGE_ROW_BYTES);
    }
}

#[tokio::test]
async fn a_broken_message_ends_only_its_own_connection() {
    let (cluster, mallory) = start().await;
    let mut unfinished = mallory.log_in(connect(&cluster).await).await;
    unfinished.send_bytes(UNFINISHED).await;
    let mut idle = mallory.log_in(connect(&cluster).await).await;
    for start in BROKEN_STARTS {
        let mut client = Wire::new(connect(&cluster).await);
        client.send_bytes(start).await;
        let closed = timeout(ANSWER_MAX, client.closed()).await;
        assert!(closed.is_ok(), "{start:?}");
    }
    for message in BROKEN {
        let mut client = mallory.log_in(connect(&cluster).await).await;
        client.send_bytes(message).await;
        let error = client.response().await.unwrap_err();
        assert_eq!(error, PROTOCOL_VIOLATION, "{message:?}");
        let closed = timeout(ANSWER_MAX, client.closed()).await;
        assert!(closed.is_ok(), "{message:?}");
    }
    assert_eq!(idle.query("SELECT 1").await.as_deref(), Ok("1"));
    others_are_served(&cluster).await;
}
