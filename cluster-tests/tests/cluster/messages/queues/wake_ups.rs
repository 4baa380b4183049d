//! The leader's requests to the `wake_url` of a group.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::{Cluster, Reply, User, wait};
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{SOON, chat, ids, nack, say, take};
use crate::postgres::clients::root as connect_root;

const KEY: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const ALTER: &str = "ALTER CONSUMER GROUP 'g' ON app.work";
/// Longer than the time for which a claim holds wake-ups back.
const QUIET: Duration = Duration::from_millis(1_400);

/// A server in the place of a serverless function.
struct Function(TcpListener);

/// A wake-up that has no response yet.
struct Wake(BufReader<TcpStream>);

impl Function {
    async fn new() -> Function {
        Function(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    fn url(&self) -> String {
        format!("http://{}/wake?token=hush", self.0.local_addr().unwrap())
    }

    /// Waits for a wake-up, and checks its content and its signature.
    async fn woken(&self) -> Wake {
        let accepted = timeout(SOON, self.0.accept()).await.expect("a wake-up");
        let mut lines = BufReader::new(accepted.unwrap().0).lines();
        let first = lines.next_line().await.unwrap().unwrap();
        assert_eq!(first, "POST /wake?token=hush HTTP/1.1");
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = lines.next_line().await.unwrap().unwrap().split_once(": ") {
            headers.insert(name.to_owned(), value.to_owned());
        }
        let mut stream = lines.into_inner();
        let mut body = vec![0; headers["content-length"].parse().unwrap()];
        stream.read_exact(&mut body).await.unwrap();
        let body = String::from_utf8(body).unwrap();

        let (id, seconds) = (&headers["webhook-id"], &headers["webhook-timestamp"]);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(KEY).unwrap());
        let tag = hmac::sign(&key, format!("{id}.{seconds}.{body}").as_bytes());
        assert_eq!(
            headers["webhook-signature"],
            format!("v1,{}", STANDARD.encode(tag))
        );
        assert!(
            chrono::Utc::now()
                .timestamp()
                .abs_diff(seconds.parse().unwrap())
                < 60
        );
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body["type"], "duet.wake");
        assert_eq!(body["data"], json!({"topic": "app.work", "group": "g"}));
        Wake(stream)
    }

    /// Waits for a wake-up, claims the message with this id, and responds.
    async fn claims(&self, user: &User, id: i64, lease_seconds: u64) -> Reply {
        let wake = self.woken().await;
        let leased = take(user, json!({"limit": 1, "lease_seconds": lease_seconds})).await;
        assert_eq!(ids(&leased), [id]);
        wake.respond("200 OK").await;
        leased
    }

    async fn stays_idle(&self, why: &str) {
        assert!(timeout(QUIET, self.0.accept()).await.is_err(), "{why}");
    }
}

impl Wake {
    async fn respond(mut self, status: &str) {
        let text = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\nhush");
        self.0.write_all(text.as_bytes()).await.unwrap();
    }
}

/// Starts a cluster whose group has these options, and wakes a function.
async fn start(nodes: usize, options: &str) -> (Cluster, User, Function) {
    let function = Function::new().await;
    let group = format!(
        "CREATE CONSUMER GROUP 'g' ON app.work
         WITH (wake_url = '{}', wake_secret = 'whsec_{KEY}', {options})",
        function.url()
    );
    let (cluster, root) = chat(nodes, &group).await;
    until_status(&root, "sent = 0").await;
    (cluster, root, function)
}

async fn until_status(root: &User, condition: &str) {
    let query = format!("SELECT * FROM system.wake_ups WHERE {condition}");
    wait::until(condition, SOON, async || root.rows(&query).await.pop()).await;
}

#[tokio::test]
async fn a_function_is_woken_whenever_its_job_can_go_on() {
    let (_cluster, root, function) = start(1, "ordered_by_key = true, backoff_ms = 300").await;
    let wait = async |leased: Reply, rest: &str| {
        let lease = leased.lease();
        root.ok(&format!(
            "WAIT app.work GROUP 'g' LEASE '{lease}' NAME {rest}"
        ))
        .await;
    };
    say(&root, "ann", "(1, 'a')").await;
    let leased = function.claims(&root, 1, 60).await;
    wait(leased, "'sleep' WITH (timeout_ms = 500)").await;
    let leased = function.claims(&root, 1, 60).await;
    wait(leased, "'approval' WITH (signal = 'go')").await;
    say(&root, "ann", "(2, 'a')").await;
    function.stays_idle("the key waits for a signal").await;
    root.ok("SIGNAL app.work KEY 'a' NAME 'go' FOR USER 'ann'")
        .await;
    let leased = function.claims(&root, 1, 60).await;
    assert_eq!(nack(&root, &leased, json!({})).await.status, 200);
    function.claims(&root, 1, 1).await;
    // That lease expires, and a backoff follows.
    function.claims(&root, 1, 60).await;
    until_status(
        &root,
        "sent = 5 AND open_requests = 0 AND last_error IS NULL",
    )
    .await;
}

#[tokio::test]
async fn no_function_is_woken_in_a_pause_or_at_a_limit() {
    let (_cluster, root, function) = start(1, "max_in_flight = 1").await;
    let alter = async |change: &str| root.ok(&format!("{ALTER} {change}")).await;
    alter("PAUSE").await;
    say(&root, "ann", "(1, 'a'), (2, 'b'), (3, 'c')").await;
    function.stays_idle("paused").await;
    alter("PAUSE UNTIL now() + interval '300 milliseconds'").await;
    function.claims(&root, 1, 60).await;
    function.stays_idle("at max_in_flight").await;
    alter("WITH (max_in_flight = NULL, max_in_flight_per_user = 1)").await;
    function.stays_idle("at max_in_flight_per_user").await;
    alter("WITH (max_in_flight_per_user = 3, max_per_second = 0.5)").await;
    // A wake-up that ignored the rate would find no message.
    function.claims(&root, 2, 60).await;
    function.claims(&root, 3, 60).await;
}

#[tokio::test]
async fn a_poll_needs_no_wake_up_and_a_busy_function_gets_help() {
    let (_cluster, root, function) = start(1, "fair_by = 'user'").await;
    let poll = take(&root, json!({"timeout_seconds": 30}));
    let (polled, ()) = tokio::join!(poll, async {
        function.stays_idle("there are no messages").await;
        say(&root, "ann", "(1, 'a')").await;
    });
    assert_eq!(ids(&polled), [1]);
    function.stays_idle("the poll has got the message").await;

    say(&root, "ann", "(2, 'a'), (3, 'a')").await;
    let (mut busy, began) = (function.woken().await, Instant::now());
    assert_eq!(ids(&take(&root, json!({"limit": 1})).await), [2]);
    function.claims(&root, 3, 60).await;
    assert!(began.elapsed() >= Duration::from_secs(1));
    until_status(&root, "sent = 2 AND open_requests = 1").await;

    // The leader hangs up on a response without an end.
    busy.0.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    let endless = async { while busy.0.write_all(&[b' '; 4_096]).await.is_ok() {} };
    timeout(SOON, endless).await.unwrap();
    until_status(&root, "open_requests = 0 AND last_error IS NULL").await;
}

#[tokio::test]
async fn failed_wake_ups_back_off_and_the_next_leader_continues() {
    let (mut cluster, root, function) = start(3, "fair_by = 'user'").await;
    let other = Function::new().await;
    say(&root, "ann", "(1, 'a')").await;
    let (first, began) = (function.woken().await, Instant::now());
    drop(first);
    until_status(&root, "last_error LIKE '%connection%'").await;
    let redirect = format!("307 Temporary Redirect\r\nlocation: {}", other.url());
    function.woken().await.respond(&redirect).await;
    other.stays_idle("redirects are not followed").await;
    function.woken().await.respond("202 Accepted").await;
    assert!(began.elapsed() >= Duration::from_secs(3));
    for url in cluster.urls() {
        let query = "SELECT * FROM system.wake_ups
            WHERE last_error LIKE '%307%' AND unclaimed >= 3 AND last_error_at < last_sent_at";
        assert_eq!(root.sql_on(&url, query, &[]).await.rows().len(), 1);
    }

    let change = format!("{ALTER} WITH (wake_url = $1)");
    assert_eq!(
        root.sql_params(&change, json!([other.url()])).await.status,
        200
    );
    let _open = other.woken().await;
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    other.woken().await.respond("202 Accepted").await;
    other.stays_idle("a function gets time to start").await;
    for node in cluster.nodes() {
        let log = std::fs::read_to_string(node.log()).unwrap();
        assert!(!log.contains(KEY) && !log.contains("hush"), "{log}");
    }
}

#[tokio::test]
async fn only_a_dba_sets_wake_ups_and_nobody_sees_the_secret() {
    let (cluster, root, function) = start(1, "fair_by = 'user'").await;
    let url = function.url();
    for (options, part) in [
        ("wake_secret = NULL".to_owned(), "requires a wake_secret"),
        ("wake_secret = 'whsec_AAAA'".to_owned(), "24 to 64"),
        (format!("wake_secret = '{KEY}'"), "must be whsec_"),
        (format!("wake_secret = 'whsec_{KEY}!'"), "base64"),
        (format!("wake_secret 'whsec_{KEY}'"), "syntax error"),
        (format!("wake_url = 'whsec_{KEY}'"), "invalid wake_url"),
        (
            format!("wake_url = '{}'", url.replace("http", "ftp")),
            "https://",
        ),
        (
            format!("wake_url = '{}'", url.replace("//", "//a:b@")),
            "password",
        ),
        (
            format!("wake_url = '{url}{}'", "a".repeat(2_048)),
            "at most",
        ),
    ] {
        let reply = root.sql(&format!("{ALTER} WITH ({options})")).await;
        let text = reply.body.to_string();
        assert!(
            reply.status == 400 && text.contains(part) && !text.contains(KEY),
            "{text}"
        );
    }
    let set = format!("{ALTER} WITH (wake_secret = 'whsec_{KEY}')");
    let remove = format!("{ALTER} WITH (wake_url = NULL)");
    let agent = root.create("agent", "service").await;
    for sql in [&set, &remove, "SELECT * FROM system.wake_ups"] {
        agent.refused(sql, 403, "PERMISSION_DENIED").await;
    }
    agent.ok(&format!("{ALTER} WITH (max_in_flight = 5)")).await;
    let groups = agent.cells("SELECT * FROM system.consumer_groups").await;
    assert!(!groups.to_string().contains("hush"));

    for table in ["activity", "audit_log", "consumer_groups", "wake_ups"] {
        let reply = root
            .sql(&format!("{set}; SELECT * FROM system.{table}"))
            .await;
        let rows = &reply.results()[1]["rows"];
        assert!(
            rows[0].is_array() && !rows.to_string().contains(KEY),
            "{rows}"
        );
    }

    root.ok(&remove).await;
    say(&root, "ann", "(1, 'a')").await;
    function.stays_idle("the URL was removed").await;
    assert_eq!(root.cells("SELECT * FROM system.wake_ups").await, json!([]));
    let client = connect_root(&cluster, 0).await;
    let both = format!("{ALTER} WITH (wake_url = $1, wake_secret = $2)");
    let secret = format!("whsec_{KEY}");
    client.execute(&both, &[&url, &secret]).await.unwrap();
    function.claims(&root, 1, 60).await;
}
