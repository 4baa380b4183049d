//! No request costs a node more than its user's memory, or more work on the threads that serve all
//! users than its size justifies. Allocations stand for the work.

mod requests;
mod routes;

use std::fs;

use cluster_tests::http::client_trusting;
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, Metrics, User};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::net::TcpStream;

use self::requests::{Case, Request};
use crate::postgres::wire::Account;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

// The sizes and counts at their limits. Requests also have ten times as much.
const BODY_BYTES: usize = 8 * MIB - KIB;
const SQL_BYTES: usize = MIB - KIB;
const PARAM_BYTES: usize = MIB - 64 * KIB;
const URL_BYTES: usize = 60 * KIB;
const PARAMS: usize = 65_535;
const LONG_TOKENS: usize = 200_000 - 10;
const STATEMENTS: usize = 1_000;
const ELEMENTS: usize = 5_000;

/// The memory of one user's statements.
const BUDGET_BYTES: usize = 512 * MIB;
/// The threads that serve all users may allocate this much for each byte of a request,
const WORK_PER_BYTE: usize = 40;
/// and this much for any request, because they run brief statements themselves.
const WORK_BYTES: usize = 64 * MIB;

const SCHEMA: &str = "
    CREATE NAMESPACE app; CREATE TOPIC app.events;
    CREATE USER TABLE app.rows (room TEXT, id BIGINT, body TEXT, photo FILE,
      PRIMARY KEY (room, id));
    CREATE INDEX ON app.rows (id, body);
    CREATE USER TABLE app.lists (numbers NUMERIC[] CHECK (numbers IS NULL));
    CREATE STREAM TABLE app.tokens (id NUMERIC PRIMARY KEY) WITH (TTL_SECONDS = 1, durable = false);
    ALTER SYSTEM SET user_statements = 'listed'";

struct Guard {
    cluster: Cluster,
    /// A user whom the list allows nothing, and one whom it does not bind.
    users: [User; 2],
    idle_bytes: usize,
}

impl Guard {
    async fn start() -> Guard {
        // Otherwise the allocator keeps freed memory for a while, which would count for the next
        // request.
        let cluster = Cluster::start_with(1, &[("MIMALLOC_PURGE_DELAY", "0")]).await;
        let root = cluster.root().await;
        root.ok(SCHEMA).await;
        let mut users = [
            root.create("unlisted", "user").await,
            root.create("permitted", "service").await,
        ];
        // A logout would end a token, but not a key.
        for user in &mut users {
            let key = root.create_key(&user.name).await;
            user.token = key.body["key"].as_str().unwrap().to_owned();
        }
        let first = "INSERT INTO app.rows (room, id) VALUES ('a', 1); SELECT sum(id) FROM app.rows";
        users[1].ok(first).await;
        Guard {
            idle_bytes: peak_bytes(&cluster),
            cluster,
            users,
        }
    }

    async fn work(&self) -> usize {
        let metrics = Metrics::of(&self.cluster.api(), &self.cluster.urls()[0]).await;
        metrics.unwrap().get("duet_serving_allocated_bytes_total") as usize
    }

    /// Sends a request, and waits for its response to begin.
    async fn send(&self, user: &User, request: &Request) {
        let node = &self.cluster.nodes()[0];
        match request {
            Request::Http {
                method,
                path,
                header,
                body,
            } => {
                let url = format!("{}{path}", node.url());
                let request = client_trusting(None).request(method.parse().unwrap(), url);
                let request = request.header("Authorization", user.bearer());
                let sent = request.header(header.0, &header.1).body(body.clone());
                // The node may close the connection of a request that is far too large.
                if let Ok(response) = sent.send().await {
                    assert_ne!(response.status(), 500, "{path:.80}");
                }
            }
            Request::Postgres(messages) => {
                let stream = TcpStream::connect(node.pg).await.unwrap();
                let wire = Account::new(&user.name, PASSWORD).log_in(stream).await;
                wire.send_last(messages).await;
            }
        }
    }

    /// Returns a line for each request that has cost too much.
    async fn check(&self, case: &Case, times: usize, users: &[User]) -> Vec<String> {
        let (request, mut failures) = ((case.make)(times), Vec::new());
        for user in users {
            let before = self.work().await;
            let pid = self.cluster.nodes()[0].pid();
            // This resets the peak.
            fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
            self.send(user, &request).await;
            let work = self.work().await - before;
            let peak = peak_bytes(&self.cluster).saturating_sub(self.idle_bytes);
            let line = format!(
                "{}, times {times}, by {}: {} KiB sent, {} MiB allocated, {} MiB held",
                case.name,
                user.name,
                request.bytes() / KIB,
                work / MIB,
                peak / MIB
            );
            println!("{line}");
            if peak > BUDGET_BYTES || work > WORK_BYTES + WORK_PER_BYTE * request.bytes() {
                failures.push(line);
            }
        }
        failures
    }
}

fn peak_bytes(cluster: &Cluster) -> usize {
    let pid = cluster.nodes()[0].pid();
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.unwrap().split_whitespace().next().unwrap();
    kib.parse::<usize>().unwrap() * KIB
}

#[tokio::test]
async fn a_sample_of_large_requests_costs_little() {
    let (guard, mut failures) = (Guard::start().await, Vec::new());
    for case in requests::all() {
        if let Some((times, user)) = case.in_gate {
            failures.extend(guard.check(&case, times, &guard.users[user..=user]).await);
        }
    }
    let seed = std::env::var("COST_SEED").map_or(0, |seed| seed.parse().unwrap());
    let routes = routes::all(&guard.cluster).await;
    for case in routes.sample(&mut StdRng::seed_from_u64(seed), 4) {
        failures.extend(guard.check(case, 1, &guard.users).await);
    }
    assert_eq!(failures, Vec::<String>::new());
}

#[tokio::test]
#[ignore = "takes minutes"]
async fn all_large_requests_cost_little() {
    let (guard, mut failures) = (Guard::start().await, Vec::new());
    let routes = routes::all(&guard.cluster).await;
    for case in requests::all().into_iter().chain(routes) {
        for times in [1, 10] {
            failures.extend(guard.check(&case, times, &guard.users).await);
        }
    }
    assert_eq!(failures, Vec::<String>::new());
}
