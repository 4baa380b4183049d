//! Runs nginx in front of a cluster, with deploy/nginx.conf and with its defaults.

mod server;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, FileReference, RequestOptions, Upload};
use cluster_tests::{Api, Cluster, ROOT_PASSWORD, User, ports, wait};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use self::server::Nginx;
use crate::operations::proxies::{FORWARDED_FOR, TRUSTED, audited_address};
use crate::sdk::{node, run_with};
use crate::statements::files::content;

const SCHEMA: &str = "CREATE NAMESPACE app; CREATE TOPIC app.events;
                      CREATE TABLE app.t (id INT PRIMARY KEY, file FILE)";
const PUBLISH: &str = "PUBLISH INTO app.events (payload) VALUES ('hello')";
const TOPIC_STREAM: &str = "/v1/api/topics/app.events/stream?partition=0&from=0";
const TABLE_STREAM: &str = "/v1/api/tables/app.t/stream";

/// Logs in at a URL of nginx, and creates the tables.
async fn set_up(nginx: &Nginx, url: &str) -> User {
    let api = Api::trusting(vec![url.to_owned()], Some(nginx.authority.as_slice()));
    let root = User::login(Arc::new(api), "root", ROOT_PASSWORD).await;
    root.ok(SCHEMA).await;
    root
}

/// Checks that single events arrive, which would not fill a buffer.
async fn events_arrive(root: &User) {
    let url = root.api().next_url();
    let bearer = root.bearer();
    let headers = [("Authorization", bearer.as_str())];
    let mut messages = root.api().events(url, TOPIC_STREAM, &headers).await;
    root.ok(PUBLISH).await;
    assert_eq!(messages.take(1).await[0].id, "0:0");
    let mut rows = root.api().events(url, TABLE_STREAM, &headers).await;
    assert!(rows.next().await.is_some());
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn streams_are_not_buffered_with_the_defaults() {
    let cluster = Cluster::start(1).await;
    let nginx = Nginx::before(&cluster).await;
    let root = set_up(&nginx, &nginx.url_with_defaults).await;
    events_arrive(&root).await;

    // The other streams end by themselves, so ask the node for the header that nginx obeys.
    let (http, url) = (nginx.http().build().unwrap(), cluster.nodes()[0].url());
    let sql = |format: &str| {
        let request = http.post(format!("{url}/v1/api/sql"));
        request
            .header("Accept", format)
            .json(&json!({"sql": "SELECT 1"}))
    };
    let several = http.post(format!("{url}/v1/api/tables/stream"));
    for request in [
        sql("application/x-ndjson"),
        sql("application/vnd.apache.arrow.stream"),
        several.json(&json!({"subscriptions": [{"table": "app.t"}]})),
        http.get(format!("{url}/v1/api/cluster/backup")),
    ] {
        let response = request.bearer_auth(&root.token).send().await.unwrap();
        let buffering = response.headers().get("X-Accel-Buffering");
        assert!(buffering.is_some_and(|value| value == "no"), "{response:?}");
    }
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn the_configuration_serves_clients_under_a_prefix() {
    // As in a private network, clients cannot reach the URLs that the members announce.
    let private = format!("http://{}", ports::free());
    let env = [
        TRUSTED,
        ("DUET_ADVERTISE_HTTP", private.as_str()),
        ("DUET_CORS_ORIGINS", "https://app.example.com"),
    ];
    let mut cluster = Cluster::start_with(3, &env).await;
    let nginx = Nginx::before(&cluster).await;
    let root = set_up(&nginx, &nginx.url).await;
    events_arrive(&root).await;
    a_client_cannot_forge_its_address(&nginx, &root).await;
    a_page_opens_a_socket(&nginx, &root).await;
    the_log_has_no_tickets(&nginx, &root).await;
    a_long_poll_gets_a_new_message(&root).await;
    let client = Client::builder().url(format!("{}/", nginx.url));
    let client = client.authorities(nginx.authority.clone());
    let client = client.credentials("root", ROOT_PASSWORD).build().unwrap();
    a_large_file_is_stored(&client, &root).await;
    commands_work(&nginx, &cluster).await;
    assert_eq!(root.get("/metrics").await.status, 403);
    let unknown = root.get("/a%2Fb//c").await.body.to_string();
    assert!(unknown.contains("unknown path /a%2Fb//c"), "{unknown}");

    // `root` repeats no request, so nginx must find the other nodes.
    let leader = client.cluster_status().await.unwrap().leader_id.unwrap();
    let follower = usize::from(leader == 1);
    cluster.nodes_mut()[follower].kill9();
    for id in 10..20 {
        root.ok(&format!("INSERT INTO app.t (id) VALUES ({id})"))
            .await;
    }
}

async fn a_client_cannot_forge_its_address(nginx: &Nginx, root: &User) {
    let stranger = nginx.http().local_address(IpAddr::from([127, 0, 0, 2]));
    let request = stranger
        .build()
        .unwrap()
        .post(format!("{}/v1/api/sql", nginx.url));
    let request = request
        .bearer_auth(&root.token)
        .header(FORWARDED_FOR, "192.0.2.1");
    let request = request.json(&json!({"sql": "CREATE TABLE app.audited (id INT)"}));
    assert_eq!(request.send().await.unwrap().status(), 200);
    assert_eq!(audited_address(root).await, "127.0.0.2");
}

async fn the_log_has_no_tickets(nginx: &Nginx, root: &User) {
    root.get("/logged?ticket=secret").await;
    let log = wait::until("nginx logs the path", Duration::from_secs(60), async || {
        let log = std::fs::read_to_string(&nginx.log_file).unwrap();
        log.contains("GET /duet/logged").then_some(log)
    })
    .await;
    assert!(!log.contains("secret"), "{log}");
}

async fn a_page_opens_a_socket(nginx: &Nginx, root: &User) {
    let http = nginx.http().build().unwrap();
    let request = http
        .get(format!("{}/v1/ws", nginx.url))
        .bearer_auth(&root.token)
        .header("Origin", nginx.url.trim_end_matches("/duet"))
        .header("Connection", "upgrade")
        .header("Upgrade", "websocket")
        .header("Sec-WebSocket-Version", "13")
        .header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==");
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), 101, "{response:?}");
    let connection = response.upgrade().await.unwrap();
    let mut socket = WebSocketStream::from_raw_socket(connection, Role::Client, None).await;
    let greeting = socket.next().await.unwrap().unwrap();
    let greeting: Value = serde_json::from_str(greeting.to_text().unwrap()).unwrap();
    assert_eq!(greeting["user"], "root");
}

async fn a_long_poll_gets_a_new_message(root: &User) {
    let poll = json!({"topic_id": "app.events", "start": {"Offset": 1}, "timeout_seconds": 5});
    let (polled, _) = tokio::join!(root.consume(poll), root.ok(PUBLISH));
    assert_eq!(polled.offsets(), [1]);
}

async fn a_large_file_is_stored(client: &Client, root: &User) {
    // By default, nginx refuses more than 1 MiB.
    let bytes = content(9 << 20);
    let upload = Upload {
        name: "f".into(),
        file_name: "large.bin".into(),
        mime: "application/octet-stream".into(),
        content: bytes.clone().into(),
    };
    let (insert, options) = (
        "INSERT INTO app.t VALUES (1, FILE('f'))",
        RequestOptions::default(),
    );
    client
        .sql_with_file(insert, upload, &options)
        .await
        .unwrap();
    let cells = root.cells("SELECT file FROM app.t").await;
    let file = FileReference::parse(cells[0][0].as_str().unwrap()).unwrap();
    assert!(client.download("app", "t", &file, None).await.unwrap() == bytes);
}

async fn commands_work(nginx: &Nginx, cluster: &Cluster) {
    let authority = nginx.authority_file.to_str().unwrap();
    let env = [("DUET_URL", nginx.url.as_str()), ("DUET_CACERT", authority)];
    let backups = format!("file://{}/backups", cluster.directory().display());
    let commands: [(&[&str], &str); 6] = [
        (&["sql", "-c", "SELECT 6 * 7"], "42"),
        (&["cluster", "status"], "leader"),
        (&["topic", "tail", "app.events"], "hello"),
        (
            &["export", "-c", "SELECT id FROM app.t", "--format", "csv"],
            "id\r\n1",
        ),
        (
            &["bench", "select", "--seconds", "1", "--clients", "1"],
            "select: ",
        ),
        (&["backup", "--to", backups.as_str()], "backup"),
    ];
    for (args, expected) in commands {
        let output = cluster.duet_with(args, &env).await;
        let is_shown = String::from_utf8_lossy(&output.stdout).contains(expected);
        assert!(output.status.success() && is_shown, "{args:?}: {output:?}");
    }
}

#[tokio::test]
#[ignore = "needs nginx and Chromium"]
async fn the_console_works_under_a_prefix() {
    let cluster = Cluster::start(1).await;
    let nginx = Nginx::before(&cluster).await;
    let mut tests = node("node/console/test/proxy");
    tests.env("DUET_TEST_PROXY", &nginx.url);
    run_with(cluster, tests).await;
}
