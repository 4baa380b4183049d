//! `--trusted-proxies`. These tests play the proxy, at 127.0.0.1; `nginx.rs` runs a real one.

use cluster_tests::cluster::REAL_HASHES;
use cluster_tests::http::connect_from_elsewhere;
use cluster_tests::lab::process::{self, FileLimit};
use cluster_tests::{Cluster, ROOT_PASSWORD, User};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::limits::few_files::{ask, is_answered};

pub const TRUSTED: (&str, &str) = ("DUET_TRUSTED_PROXIES", "127.0.0.1,10.0.0.0/8");
pub const FORWARDED_FOR: &str = "X-Forwarded-For";
/// Returns the address of the client that sends it.
const OWN_ADDRESS: &str =
    "SELECT client_addr FROM system.activity WHERE query LIKE '%client_addr%'";

/// Returns the address in the latest line of the audit log.
pub async fn audited_address(root: &User) -> String {
    let sql = "SELECT ip_address FROM system.audit_log ORDER BY timestamp DESC LIMIT 1";
    root.cells(sql).await[0][0].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn every_node_records_the_client_that_a_trusted_proxy_names() {
    let cluster = Cluster::start_with(3, &[TRUSTED]).await;
    let root = cluster.root().await;
    // Two of the nodes forward a write to the leader.
    for (at, url) in cluster.urls().iter().enumerate() {
        let client = format!("192.0.2.{at}");
        let line = format!("127.0.0.1, {client}:4711");
        let headers = [(FORWARDED_FOR, line.as_str()), (FORWARDED_FOR, "10.1.1.1")];
        let create = format!("CREATE TABLE public.t{at} (id INT)");
        root.sql_on(url, &create, &headers).await.results();
        assert_eq!(audited_address(&root).await, client);
        let seen = root.sql_on(url, OWN_ADDRESS, &headers).await.rows();
        assert_eq!(seen, [json!({"client_addr": client})]);
    }

    let body = json!({"sql": "CREATE TABLE public.forged (id INT)"}).to_string();
    let request = format!(
        "POST /v1/api/sql HTTP/1.1\r\nHost: node\r\nConnection: close\r\nAuthorization: {}\r\n\
         {FORWARDED_FOR}: 127.0.0.1\r\nContent-Length: {}\r\n\r\n{body}",
        root.bearer(),
        body.len()
    );
    let mut stranger = connect_from_elsewhere(cluster.nodes()[0].http).await;
    stranger.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stranger.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert_eq!(audited_address(&root).await, "127.0.0.2");
}

#[tokio::test]
async fn wrong_passwords_of_one_client_keep_no_other_out() {
    let cluster = Cluster::start_with(1, &[TRUSTED, REAL_HASHES]).await;
    let api = cluster.api();
    let log_in = async |client: &str, password: &str| {
        let body = json!({"user": "root", "password": password});
        let headers = [(FORWARDED_FOR, client)];
        api.post("/v1/api/auth/login", &body, &headers).await.status
    };
    let guesses = (0..200).map(|_| log_in("192.0.2.1", "wrong"));
    let mut guesses: FuturesUnordered<_> = guesses.collect();
    while guesses.next().await.expect("a guess exceeds the limit") != 429 {}
    let logins = (0..16).map(|_| log_in("192.0.2.2", ROOT_PASSWORD));
    assert_eq!(join_all(logins).await, [200; 16]);
}

#[tokio::test]
async fn a_proxy_can_use_more_than_half_of_the_connections() {
    let cluster = Cluster::start_with(1, &[TRUSTED]).await;
    let (pid, http) = (cluster.nodes()[0].pid(), cluster.nodes()[0].http);
    // The node keeps a quarter of these files for itself.
    let _limit = FileLimit::set(pid, (process::open_files(pid) as u64 + 300) * 4 / 3).unwrap();
    let mut open = Vec::new();
    for number in 0..200 {
        let mut connection = ask(TcpStream::connect(http).await.unwrap()).await;
        assert!(is_answered(&mut connection).await, "connection {number}");
        open.push(connection);
    }
}
