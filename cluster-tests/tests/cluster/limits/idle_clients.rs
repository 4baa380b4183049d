//! Thousands of idle PostgreSQL clients must cost a node little memory and hardly any CPU time.

use std::net::SocketAddr;
use std::time::Duration;

use cluster_tests::lab::process::{allocated_bytes, files, processor_time};
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, wait};
use futures::{StreamExt, stream};
use tokio::net::TcpStream;

use crate::postgres::wire::{Account, Wire, others_are_served};

/// Number of users who share the clients. One user can have half of a node's connections.
const USERS: usize = 5;
/// Number of clients that log in at the same time.
const AT_ONCE: usize = 32;
/// Number of clients before the measurement, because the first ones fill caches.
const EARLIER: usize = 100;
/// Largest memory that a node may take for each client.
const CLIENT_MAX_BYTES: u64 = 32 * 1024;
/// Growth of a node's memory that is ignored, because it may have other reasons.
const NOISE_BYTES: u64 = 4 * 1024 * 1024;
/// Number of a node's sockets that is ignored, because they may belong to other connections.
const OTHER_SOCKETS: usize = 16;
/// Time limit until the node has closed all connections.
const CLOSE_MAX: Duration = Duration::from_secs(60);
/// Time for which the CPU use of a node is measured.
const WATCHED: Duration = Duration::from_secs(3);

#[tokio::test]
async fn a_thousand_idle_clients_need_few_resources() {
    take_little(1_000).await;
}

#[tokio::test]
#[ignore = "slow: logs in ten thousand times"]
async fn five_thousand_idle_clients_need_few_resources() {
    take_little(5_000).await;
}

/// Checks a node with this number of idle clients, twice.
async fn take_little(count: usize) {
    // The test process needs a file descriptor for its end of each connection. The node raises its
    // own limit itself.
    let limit = rlimit::increase_nofile_limit(u64::MAX).unwrap();
    assert!(limit > 3 * count as u64, "only {limit} files can be open");
    // Freed memory that the allocator keeps would count as used, and hide most of the growth.
    let cluster = Cluster::start_with(1, &[("MIMALLOC_PURGE_DELAY", "0")]).await;
    let (pid, server) = (cluster.nodes()[0].pid(), cluster.nodes()[0].pg);
    let root = cluster.root().await;
    let mut users = Vec::new();
    for number in 1..=USERS {
        let name = format!("idle_{number}");
        root.create(&name, "user").await;
        users.push(Account::new(&name, PASSWORD));
    }
    let earlier = log_in(server, &users, EARLIER).await;
    others_are_served(&cluster).await;
    close(pid, earlier).await;

    let before = allocated_bytes(pid);
    let mut grown = Vec::new();
    for _ in 0..2 {
        let mut clients = log_in(server, &users, count).await;
        others_are_served(&cluster).await;
        for client in &mut clients {
            let answer = client.query("SHOW search_path").await;
            assert_eq!(answer.as_deref(), Ok("public"));
        }
        let used = processor_time(pid);
        // sleep: measures the CPU time during this period
        tokio::time::sleep(WATCHED).await;
        let used = processor_time(pid) - used;
        assert!(used < WATCHED / 5, "{used:?} of {WATCHED:?}");
        grown.push(allocated_bytes(pid).saturating_sub(before));
        close(pid, clients).await;
    }
    println!("the node's memory has grown by {grown:?} bytes for {count} clients");
    assert!(grown[0] < CLIENT_MAX_BYTES * count as u64, "{grown:?}");
    // The node must use the memory of the first clients again for the second ones.
    assert!(grown[1] < grown[0] * 3 / 2 + NOISE_BYTES, "{grown:?}");
}

/// Logs in this number of clients.
async fn log_in(server: SocketAddr, users: &[Account], count: usize) -> Vec<Wire> {
    let users = users.iter().cycle().take(count);
    let logins = users.map(|user| async move {
        let stream = TcpStream::connect(server).await;
        user.log_in(stream.unwrap()).await
    });
    let clients = stream::iter(logins).buffer_unordered(AT_ONCE);
    clients.collect().await
}

/// Closes the connections of clients, and waits until the node has done the same.
async fn close(pid: u32, clients: Vec<Wire>) {
    let left = files(pid).sockets - clients.len() + OTHER_SOCKETS;
    drop(clients);
    wait::until("the node closes the connections", CLOSE_MAX, async || {
        (files(pid).sockets <= left).then_some(())
    })
    .await;
}
