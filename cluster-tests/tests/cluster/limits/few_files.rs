//! A client opens too many connections. The node must keep enough file descriptors for itself and
//! for other clients.

use std::time::Duration;

use cluster_tests::http::connect_from_elsewhere;
use cluster_tests::lab::process::{self, FileLimit};
use cluster_tests::{Cluster, wait};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Number of files that a node may open in addition to those already open.
const MARGIN: u64 = 128;
/// Number of connections, more than the node may open.
const CONNECTIONS: usize = 300;
/// Makes the node take snapshots often, because storage opens new files for each.
const SNAPSHOTS: (&str, &str) = ("DUET_SNAPSHOT_LOG_BYTES", "65536");
/// Number of rows. They cause several snapshots.
const ROWS: usize = 128;
const ROW_BYTES: usize = 8 * 1024;
/// Time limit for each step.
const STEP_MAX: Duration = Duration::from_secs(60);
/// Time for which the CPU use of a node is measured.
const WATCHED: Duration = Duration::from_secs(3);

#[tokio::test]
async fn client_connections_leave_file_descriptors_free() {
    let mut cluster = Cluster::start_with(1, &[SNAPSHOTS]).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    root.ok("CREATE TABLE shop.rows (id BIGINT PRIMARY KEY, body TEXT)")
        .await;
    let (pid, http) = (cluster.nodes()[0].pid(), cluster.nodes()[0].http);
    let limit = lower(pid);
    let mut greedy = Vec::new();
    for _ in 0..CONNECTIONS {
        greedy.push(ask(connect_from_elsewhere(http).await).await);
    }
    let mut other = ask(TcpStream::connect(http).await.unwrap()).await;
    assert!(
        is_answered(&mut other).await,
        "other clients must be able to connect"
    );
    // Clients with existing connections are still served. These writes cause snapshots, for which
    // the node must open files.
    let body = "x".repeat(ROW_BYTES);
    for id in 0..ROWS {
        root.ok(&format!("INSERT INTO shop.rows VALUES ({id}, '{body}')"))
            .await;
    }
    assert!(cluster.nodes_mut()[0].is_running(), "the node has stopped");
    let mut answered = 0;
    for connection in &mut greedy {
        answered += usize::from(is_answered(connection).await);
    }
    assert!((1..CONNECTIONS).contains(&answered), "{answered}");
    drop(limit);
}

#[tokio::test]
async fn a_node_without_file_descriptors_does_not_spin() {
    let cluster = Cluster::start(1).await;
    let (pid, rpc) = (cluster.nodes()[0].pid(), cluster.nodes()[0].rpc);
    let limit = lower(pid);
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        open.push(TcpStream::connect(rpc).await.unwrap());
    }
    wait::until("no file descriptor is left", STEP_MAX, async || {
        (process::open_files(pid) as u64 >= limit.files()).then_some(())
    })
    .await;
    let before = process::processor_time(pid);
    // sleep: measures the CPU time during this period
    tokio::time::sleep(WATCHED).await;
    let used = process::processor_time(pid) - before;
    assert!(used < WATCHED / 5, "{used:?} of {WATCHED:?}");
    let few = limit.files();
    drop(limit);
    wait::until("the waiting client is accepted", STEP_MAX, async || {
        (process::open_files(pid) as u64 > few).then_some(())
    })
    .await;
}

fn lower(pid: u32) -> FileLimit {
    FileLimit::set(pid, process::open_files(pid) as u64 + MARGIN).unwrap()
}

/// Sends a request on the connection.
pub async fn ask(mut connection: TcpStream) -> TcpStream {
    let request = b"GET /ready HTTP/1.1\r\nHost: node\r\n\r\n";
    // The node may have closed the connection.
    drop(connection.write_all(request).await);
    connection
}

/// Returns true if there is a response, and false if the connection was closed.
pub async fn is_answered(connection: &mut TcpStream) -> bool {
    let mut answer = [0; 8];
    let read = tokio::time::timeout(STEP_MAX, connection.read_exact(&mut answer)).await;
    let read = read.expect("the request is answered, or its connection closed");
    read.is_ok() && &answer == b"HTTP/1.1"
}
