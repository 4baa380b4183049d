//! `cargo xtask subscribers`: measures the cost of idle subscribers.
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

const SETUP: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.messages (id TEXT PRIMARY KEY DEFAULT ULID(), chat INT, body TEXT)";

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

/// Measure idle subscribers
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of idle subscribers
    #[arg(long, default_value_t = 10_000)]
    idle: u32,
    /// Number of subscribers of other rooms in a shared table
    #[arg(long, default_value_t = 10_000)]
    rooms: u32,
}

async fn start() -> (Cluster, User) {
    let cluster = Cluster::start(1).await;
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
    let ((_plain, plain_root), (cluster, root)) = (start().await, start().await);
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
    let (cluster, root) = start().await;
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

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    rlimit::increase_nofile_limit(u64::MAX).expect("the limit of files can be read");
    let mut is_good = arguments.idle == 0 || idle(arguments.idle).await;
    is_good &= arguments.rooms == 0 || rooms(arguments.rooms).await;
    match is_good {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
