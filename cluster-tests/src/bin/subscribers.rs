//! `cargo xtask subscribers`: measures the cost of idle subscribers, and the latency of streamed
//! answers.
//!
//! The exit code is 1 if an idle subscriber takes more than 50 KiB, or if the subscribers leave
//! less than 90 % of the rate of writes, or if the subscribers of other rooms make a row take more
//! than twice as long.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use cluster_tests::http::connect_from_elsewhere;
use cluster_tests::lab::process::memory_bytes;
use cluster_tests::live::path;
use cluster_tests::{Cluster, User};
use futures::future::join_all;
use futures::{StreamExt, stream};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SUBSCRIBER_MAX_KIB: f64 = 50.0;
const RATE_MIN: f64 = 0.9;
const ROOMS_COST_MAX: f64 = 2.0;
/// Number of idle subscribers of each user.
const PER_USER: u32 = 10;
const WRITERS: u32 = 16;
/// The two nodes get writes in turns, this many times and for this long each.
const TURNS: (u32, Duration) = (40, Duration::from_millis(500));
const TOKEN_INTERVAL: Duration = Duration::from_millis(20);
const TOKENS: u32 = 1_000;

const SETUP: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.messages (id TEXT PRIMARY KEY DEFAULT ULID(), chat INT, body TEXT);
    CREATE STREAM TABLE app.tokens (attempt TEXT, n INT, text TEXT, PRIMARY KEY (attempt, n))
        WITH (TTL_SECONDS = 600);
    CREATE TOPIC app.questions;
    CREATE CONSUMER GROUP 'agent' ON app.questions WITH (lease_seconds = 600)";

const ROOMS: &str = "
    CREATE TABLE app.members (who TEXT, chat INT, PRIMARY KEY (who, chat))
        WITH (ACCESS_LEVEL = 'PUBLIC');
    CREATE TABLE app.posts (id TEXT PRIMARY KEY DEFAULT ULID(), chat INT, body TEXT)
        WITH (ACCESS_LEVEL = 'PUBLIC');
    CREATE INDEX ON app.posts (chat);
    ALTER TABLE app.posts ENABLE ROW LEVEL SECURITY;
    CREATE POLICY reads ON app.posts FOR SELECT
        USING (chat IN (SELECT chat FROM app.members WHERE who = current_user))";
const MESSAGE: &str = "INSERT INTO app.messages (chat, body) VALUES (1, 'a question')";
const POST: &str = "INSERT INTO app.posts (chat, body) VALUES (-1, 'a question')";

/// Measure idle subscribers and streamed answers
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of idle subscribers
    #[arg(long, default_value_t = 10_000)]
    idle: u32,
    /// Number of subscribers of other rooms in a shared table
    #[arg(long, default_value_t = 10_000)]
    rooms: u32,
    /// Number of answers that are streamed at the same time
    #[arg(long, default_value_t = 200)]
    answers: u32,
}

async fn start(nodes: usize) -> (Cluster, User) {
    let cluster = Cluster::start(nodes).await;
    let root = cluster.root().await;
    root.ok(SETUP).await;
    (cluster, root)
}

async fn users(root: &User, count: u32) -> Vec<User> {
    let create = async |n| root.create_with_key(&format!("user_{n}"), "user").await;
    let users = stream::iter(0..count).map(create).buffered(8);
    users.collect().await
}

/// Opens a subscription with a condition, and reads it up to `ready`.
async fn idle_subscriber(cluster: &Cluster, user: &User, table: &str, chat: u32) -> TcpStream {
    let path = path(table, &[("where", &format!("chat = {chat}"))]);
    let (address, bearer) = (cluster.nodes()[0].http, user.bearer());
    let request = format!("GET {path} HTTP/1.1\r\nHost: duet\r\nAuthorization: {bearer}\r\n\r\n");
    // One address can have only half of a node's file descriptors.
    let mut socket = match chat % 2 {
        0 => connect_from_elsewhere(address).await,
        _ => TcpStream::connect(address).await.expect("the node listens"),
    };
    let mut text = Vec::new();
    let sent = socket.write_all(request.as_bytes()).await;
    sent.expect("the request is sent");
    while !String::from_utf8_lossy(&text).contains("event: ready") {
        let read = socket.read_buf(&mut text).await.expect("the node responds");
        let is_open = read > 0 && text.starts_with(b"HTTP/1.1 200");
        assert!(is_open, "{}", String::from_utf8_lossy(&text));
    }
    socket
}

/// Inserts rows for one turn, and returns their number.
async fn write(root: &User, insert: &str) -> u32 {
    let until = Instant::now() + TURNS.1;
    let writer = async |_| {
        let mut count = 0;
        while Instant::now() < until {
            root.ok(insert).await;
            count += 1;
        }
        count
    };
    join_all((0..WRITERS).map(writer)).await.iter().sum()
}

/// Compares a node with idle subscribers to one without. Returns true if the aims are met.
async fn idle(count: u32) -> bool {
    let ((_plain, plain_root), (cluster, root)) = (start(1).await, start(1).await);
    let users = users(&root, count.div_ceil(PER_USER)).await;
    let memory =
        || f64::from(u32::try_from(memory_bytes(cluster.nodes()[0].pid()) >> 10).unwrap_or(0));
    let _first = idle_subscriber(&cluster, &users[0], "app.messages", 0).await;
    let before = memory();
    let open =
        |n: u32| idle_subscriber(&cluster, &users[(n / PER_USER) as usize], "app.messages", n);
    let sockets = stream::iter(0..count).map(open).buffer_unordered(32);
    let sockets: Vec<TcpStream> = sockets.collect().await;
    let kib = (memory() - before) / f64::from(count);
    let (mut without, mut with) = (0, 0);
    for _ in 0..TURNS.0 {
        without += write(&plain_root, MESSAGE).await;
        with += write(&root, MESSAGE).await;
    }
    let open = cluster.metrics(0).await.get("duet_live_subscriptions");
    assert!(
        open > f64::from(count),
        "only {open} subscriptions are left"
    );
    drop(sockets);
    let (ratio, seconds) = (
        f64::from(with) / f64::from(without),
        (TURNS.1 * TURNS.0).as_secs_f64(),
    );
    println!(
        "{count} idle subscribers take {kib:.1} KiB each; their table gets {:.0} writes a second, \
         {ratio:.2} times as many as one that nobody follows",
        f64::from(with) / seconds
    );
    kib <= SUBSCRIBER_MAX_KIB && ratio >= RATE_MIN
}

/// Starts a node on which each of `count` rooms has a subscriber.
async fn followed_rooms(count: u32) -> (Cluster, User, Vec<TcpStream>) {
    let (cluster, root) = start(1).await;
    root.ok(ROOMS).await;
    let users = users(&root, count.div_ceil(PER_USER)).await;
    root.ok(&format!(
        "INSERT INTO app.members
         SELECT 'user_' || (n / {PER_USER})::text, n FROM generate_series(0, {count} - 1) n"
    ))
    .await;
    let open = |n: u32| idle_subscriber(&cluster, &users[(n / PER_USER) as usize], "app.posts", n);
    let sockets = stream::iter(0..count).map(open).buffer_unordered(32);
    let sockets: Vec<TcpStream> = sockets.collect().await;
    (cluster, root, sockets)
}

/// Compares the cost of a row with many subscribers of other rooms to that with one. Returns true
/// if the aim is met.
async fn rooms(count: u32) -> bool {
    let (_quiet, quiet_root, _socket) = followed_rooms(1).await;
    let (cluster, root, _sockets) = followed_rooms(count).await;
    let (mut with_one, mut with_all) = (0, 0);
    for _ in 0..TURNS.0 {
        with_one += write(&quiet_root, POST).await;
        with_all += write(&root, POST).await;
    }
    let open = cluster.metrics(0).await.get("duet_live_subscriptions");
    assert!(
        open >= f64::from(count),
        "only {open} subscriptions are left"
    );
    let cost = f64::from(with_one) / f64::from(with_all);
    println!(
        "with {count} subscribers of other rooms, a row takes {cost:.2} times as long as with one"
    );
    cost <= ROOMS_COST_MAX
}

/// Writes the tokens of one answer as they become due. Those that are due during a write go into
/// the next one together. Returns the number of writes.
async fn answer(worker: &User, user: &str, lease: &str, began: Instant) -> u32 {
    let insert = "EXECUTE AS USER $1 (INSERT INTO app.tokens VALUES ($2, $3, $4))";
    let (mut sent, mut writes) = (0, 0);
    while sent < TOKENS {
        // sleep: the rate of tokens is part of the workload
        tokio::time::sleep_until((began + TOKEN_INTERVAL * sent).into()).await;
        let due = (sent..TOKENS).take_while(|n| TOKEN_INTERVAL * *n <= began.elapsed());
        let text: String = due.map(|_| "word ").collect();
        let statements = json!({"statements": [
            {"sql": "FENCE app.questions GROUP 'agent' LEASE $1", "params": [lease]},
            {"sql": insert, "params": [user, lease, sent, text]},
        ]});
        let reply = worker.post("/v1/api/sql", &statements).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        sent += u32::try_from(text.len() / 5).unwrap_or(TOKENS);
        writes += 1;
    }
    writes
}

/// Streams answers through three nodes, and prints the time from a token to its subscriber.
async fn answers(count: u32) {
    let (_cluster, root) = start(3).await;
    let mut answers = Vec::new();
    for user in users(&root, count).await {
        root.ok("PUBLISH INTO app.questions (key, payload) VALUES (NULL, '{}')")
            .await;
        let consume = json!({"topic_id": "app.questions", "group_id": "agent", "limit": 1});
        let lease = root.consume(consume).await.lease();
        let path = path("app.tokens", &[]);
        let mut events = user.follow(root.api().next_url(), &path, "").await;
        assert_eq!(events.take(1).await[0].name, "ready");
        answers.push((user, lease, events));
    }
    let (root, first) = (&root, Instant::now());
    let stream = async |(n, (user, lease, mut events)): (
        u32,
        (User, String, cluster_tests::sse::Events),
    )| {
        let began = first + TOKEN_INTERVAL * n / count;
        let receive = async {
            let (mut times, mut next) = (Vec::new(), 0);
            while next < TOKENS {
                let row = events.take(1).await.remove(0).data["row"].take();
                assert_eq!(row["n"], next);
                for _ in row["text"]
                    .as_str()
                    .unwrap_or_default()
                    .split_terminator(' ')
                {
                    times.push(began.elapsed().saturating_sub(TOKEN_INTERVAL * next));
                    next += 1;
                }
            }
            times
        };
        tokio::join!(answer(root, &user.name, &lease, began), receive)
    };
    let done = join_all((0..).zip(answers).map(stream)).await;
    let seconds = first.elapsed().as_secs_f64();
    let writes: u32 = done.iter().map(|(writes, _)| writes).sum();
    let mut times: Vec<Duration> = done.into_iter().flat_map(|(_, times)| times).collect();
    times.sort_unstable();
    let ms = |percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e3;
    println!(
        "{count} answers: {:.0} tokens a second in {:.0} writes; a token arrives after {:.0} ms \
         (median) and {:.0} ms (99th percentile)",
        f64::from(count * TOKENS) / seconds,
        f64::from(writes) / seconds,
        ms(50),
        ms(99),
    );
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    rlimit::increase_nofile_limit(u64::MAX).expect("the limit of files can be read");
    let mut is_good = arguments.idle == 0 || idle(arguments.idle).await;
    is_good &= arguments.rooms == 0 || rooms(arguments.rooms).await;
    if arguments.answers > 0 {
        answers(arguments.answers).await;
    }
    match is_good {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
