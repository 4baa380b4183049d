//! `cargo xtask backlog`: measures whether claims get slower when a group has a large backlog.
//!
//! For each shape of backlog, two nodes of their own get a small and a large one. A worker then
//! claims and acknowledges single messages on both in turns. The exit code is 1 if the median claim
//! with the large backlog takes more than twice as long.

use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use cluster_tests::http::objects;
use cluster_tests::{Cluster, User};
use futures::{StreamExt, stream};
use serde_json::json;

const SMALL: u64 = 1_000;
const CLAIMS: usize = 500;
const ROWS_AT_ONCE: u64 = 10_000;
/// Number of messages in a lease whose jobs begin to wait.
const WAITS_PER_LEASE: u64 = 50;
const LEASES_IN_FLIGHT: usize = 64;
/// The options of a sleep, of a wait for a signal with a timeout, and of one without.
const WAITS: [&str; 3] = [
    "timeout_ms = 86400000",
    "signal = 'approval', timeout_ms = 86400000",
    "signal = 'approval'",
];
/// Number of messages of each user at the cap.
const MESSAGES_PER_USER: u64 = 100;
const RATIO_MAX: f64 = 2.0;

const TABLE: &str = "public.jobs (id BIGINT PRIMARY KEY, chat BIGINT, due TIMESTAMPTZ)";
const GROUP: &str = "
    CREATE TOPIC public.work;
    ALTER TOPIC public.work ADD SOURCE jobs ON INSERT KEY (chat) DELIVER AT (due);
    CREATE CONSUMER GROUP 'g' ON public.work WITH (ordered_by_key = true, fair_by = 'key')";

/// Compare claims with a small and with a large backlog
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of messages in the large backlog
    #[arg(long, default_value_t = 1_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(SMALL..))]
    messages: u64,
    /// Number of jobs in the shape `waiting`
    #[arg(long, default_value_t = 100_000)]
    waiting: u64,
    /// Number of messages in the shape `capped`
    #[arg(long, default_value_t = 100_000)]
    capped: u64,
    /// Measure only these shapes
    #[arg(long, value_delimiter = ',')]
    shapes: Vec<Shape>,
}

/// The kind of messages in a backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Shape {
    /// All have the same key
    OneKey,
    /// Each key has ten of them
    ManyKeys,
    /// They are scheduled for tomorrow, and the worker gets others
    Scheduled,
    /// Their jobs sleep or wait for a signal, and the worker gets others
    Waiting,
    /// Their users are at `max_in_flight_per_user`, and the worker gets those of another user
    Capped,
}

/// A node with a backlog, and the times of its claims.
struct Backlog {
    cluster: Cluster,
    root: User,
    times: Vec<Duration>,
}

impl Backlog {
    async fn fill(shape: Shape, messages: u64) -> Backlog {
        let cluster = Cluster::start(1).await;
        let root = cluster.root().await;
        let kind = if shape == Shape::Capped { "USER" } else { "" };
        root.ok(&format!("CREATE {kind} TABLE {TABLE}; {GROUP}"))
            .await;
        let values = match shape {
            Shape::OneKey => "0, NULL".to_owned(),
            Shape::ManyKeys => format!("n % {}, NULL", messages / 10),
            Shape::Scheduled => "n, now() + interval '1 day'".to_owned(),
            Shape::Waiting | Shape::Capped => "n, NULL".to_owned(),
        };
        if shape == Shape::Capped {
            fill_capped(&root, &values, messages).await;
        } else {
            for insert in inserts(&values, 0..messages, ROWS_AT_ONCE) {
                root.ok(&insert).await;
            }
        }
        if shape == Shape::Waiting {
            let leases = stream::iter(0..messages.div_ceil(WAITS_PER_LEASE));
            let waits = leases
                .map(|_| wait(&root))
                .buffer_unordered(LEASES_IN_FLIGHT);
            let counts: Vec<u64> = waits.collect().await;
            assert_eq!(counts.iter().sum::<u64>(), messages, "all jobs wait");
        }
        if matches!(shape, Shape::Scheduled | Shape::Waiting | Shape::Capped) {
            for insert in inserts("n, NULL", messages..messages + SMALL, ROWS_AT_ONCE) {
                root.ok(&insert).await;
            }
        }
        let times = Vec::new();
        Backlog {
            cluster,
            root,
            times,
        }
    }

    async fn claim(&mut self) {
        let request = json!({"topic_id": "public.work", "group_id": "g", "limit": 1});
        let began = Instant::now();
        let leased = self.root.consume(request).await;
        self.times.push(began.elapsed());
        let ack = json!({"topic_id": "public.work", "group_id": "g", "lease_id": leased.lease()});
        assert_eq!(self.root.ack(ack).await.status, 200);
    }

    /// Returns the median time of a claim in ms, and the node's memory in MiB.
    async fn result(mut self) -> (f64, f64) {
        self.times.sort_unstable();
        let bytes = self
            .cluster
            .metrics(0)
            .await
            .get("process_resident_memory_bytes");
        (
            self.times[CLAIMS / 2].as_secs_f64() * 1e3,
            bytes / f64::from(1 << 20),
        )
    }
}

/// Returns the statements that insert the jobs with these ids, `rows` at a time.
fn inserts(values: &str, ids: Range<u64>, rows: u64) -> impl Iterator<Item = String> {
    let end = ids.end;
    ids.step_by(rows as usize).map(move |first| {
        let last = end.min(first + rows) - 1;
        let select = format!("SELECT n, {values} FROM generate_series({first}, {last}) n");
        format!("INSERT INTO public.jobs {select}")
    })
}

/// Divides the messages among new users, and leases messages until each user is at the cap of 1.
async fn fill_capped(root: &User, values: &str, messages: u64) {
    root.ok("ALTER CONSUMER GROUP 'g' ON public.work WITH (max_in_flight_per_user = 1)")
        .await;
    for (user, insert) in inserts(values, 0..messages, MESSAGES_PER_USER).enumerate() {
        root.ok(&format!("CREATE USER user_{user}")).await;
        root.ok(&format!("EXECUTE AS USER 'user_{user}' ({insert})"))
            .await;
    }
    let request = json!({
        "topic_id": "public.work", "group_id": "g", "lease_seconds": 3600, "timeout_seconds": 1,
    });
    let mut leased = 0;
    while let count @ 1.. = root.consume(request.clone()).await.messages().len() {
        leased += count as u64;
    }
    let users = messages.div_ceil(MESSAGES_PER_USER);
    assert_eq!(leased, users, "each user has one leased message");
}

/// Leases some messages, and lets their jobs wait. Returns the number of those that do.
async fn wait(root: &User) -> u64 {
    let request = json!({
        "topic_id": "public.work", "group_id": "g", "limit": WAITS_PER_LEASE, "lease_seconds": 3600,
    });
    let leased = root.consume(request).await;
    let lease = leased.lease();
    let statement = |(offset, options): (u64, &&str)| {
        let message = format!("public.work GROUP 'g' LEASE '{lease}' OFFSET {offset}");
        format!("WAIT {message} NAME 'wait' WITH ({options})")
    };
    let offsets = leased.offsets().into_iter();
    let statements: Vec<String> = offsets.zip(WAITS.iter().cycle()).map(statement).collect();
    let reply = root.sql(&statements.join("; ")).await;
    let rows = reply.results().iter().flat_map(objects);
    rows.filter(|row| row["state"] == "waiting").count() as u64
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments {
        messages,
        waiting,
        capped,
        shapes,
    } = Arguments::parse();
    let is_wanted = |shape: &&Shape| shapes.is_empty() || shapes.contains(shape);
    let mut code = ExitCode::SUCCESS;
    for shape in Shape::value_variants().iter().filter(is_wanted) {
        let (few, many) = match shape {
            Shape::Waiting => (0, waiting),
            Shape::Capped => (0, capped),
            _ => (SMALL, messages),
        };
        let mut large = Backlog::fill(*shape, many).await;
        let mut small = Backlog::fill(*shape, few).await;
        for _ in 0..CLAIMS {
            small.claim().await;
            large.claim().await;
        }
        let ((small_ms, small_mib), (large_ms, large_mib)) =
            (small.result().await, large.result().await);
        let ratio = large_ms / small_ms;
        println!(
            "{shape:?}: a claim takes {small_ms:.2} ms with {few} messages and {large_ms:.2} ms \
             with {many} ({ratio:.2} times); the node has {small_mib:.0} and {large_mib:.0} MiB"
        );
        if ratio > RATIO_MAX {
            code = ExitCode::FAILURE;
        }
    }
    code
}
