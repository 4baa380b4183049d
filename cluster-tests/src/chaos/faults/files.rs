//! F19: a node has only a few free file descriptors, and more connections than that are opened.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::{Kind, Seen, hold};
use crate::chaos::Step;
use crate::lab::process::{self, FileLimit};
use crate::{Cluster, wait};

/// The faults in this file.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "F19-fd-limit",
        changes_leader: false,
        repair_time: Duration::from_secs(3),
        play: |cluster, step| Box::pin(few_files(cluster, step)),
    },
    Kind {
        name: "F19-fd-none",
        changes_leader: false,
        repair_time: Duration::from_secs(6),
        play: |cluster, step| Box::pin(no_files(cluster, step)),
    },
];

/// Number of files that a node may open in addition to those already open.
const MARGIN: u64 = 16;
/// Number of connections, which need several times as many descriptors as are free.
const CONNECTIONS: usize = 64;
/// Time limit for using up the node's file descriptors, and for the node to stop if it cannot
/// continue without another one.
const EFFECT_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a response after the limit was raised again.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Pause before a client connects again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The operating system's error text for a process without a free file descriptor.
const TOO_MANY: &str = "Too many open files";

/// Opens client connections. The node reserves descriptors for itself, so the clients must wait and
/// the node must continue. It may still stop if storage alone exceeds the limit.
async fn few_files(cluster: &mut Cluster, step: &Step) -> Seen {
    let which = step.pick(cluster.nodes().len());
    cluster.nodes_mut()[which].expect_failure(TOO_MANY);
    let (process, http) = place(cluster, which);
    let limit = lower(process);
    let mut crowd = Tasks::of(CONNECTIONS);
    crowd.ask(http);
    hold(step).await;
    let at_once = crowd.answered();
    let wait = CONNECTIONS as u64 - at_once;
    assert!(
        wait >= CONNECTIONS as u64 - MARGIN,
        "{wait} connections wait"
    );
    drop(limit);
    let mut seen = Seen {
        counted: vec![("connections that waited for a file descriptor", wait)],
        violations: Vec::new(),
    };
    if ended(cluster, which).await {
        seen.counted
            .push(("nodes stopped by a lack of file descriptors", 1));
        return seen;
    }
    let answered = crowd.finish().await;
    if answered < CONNECTIONS as u64 {
        let unanswered = CONNECTIONS as u64 - answered;
        seen.violations.push(format!(
            "few files: {unanswered} of {CONNECTIONS} connections got no response afterwards"
        ));
    }
    seen
}

/// Opens connections to the RPC port until no file descriptor is left. The node must continue, or
/// stop with an error that names the reason.
async fn no_files(cluster: &mut Cluster, step: &Step) -> Seen {
    let which = step.pick(cluster.nodes().len());
    cluster.nodes_mut()[which].expect_failure(TOO_MANY);
    let rpc = cluster.nodes()[which].rpc;
    let (process, _) = place(cluster, which);
    let limit = lower(process);
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        open.extend(TcpStream::connect(rpc).await);
    }
    let node = &mut cluster.nodes_mut()[which];
    let allowed = limit.files();
    wait::until(
        "a node has no file descriptor left",
        EFFECT_MAX,
        async || {
            let is_out = process::open_files(process) as u64 >= allowed;
            (is_out || !node.is_running()).then_some(())
        },
    )
    .await;
    hold(step).await;
    drop(limit);
    drop(open);
    let did_end = ended(cluster, which).await;
    Seen {
        counted: vec![
            ("nodes without a free file descriptor", 1),
            (
                "nodes stopped by a lack of file descriptors",
                did_end.into(),
            ),
        ],
        violations: Vec::new(),
    }
}

/// Returns the process id of a node and its address for clients.
fn place(cluster: &Cluster, which: usize) -> (u32, SocketAddr) {
    let node = &cluster.nodes()[which];
    (node.pid(), node.http)
}

fn lower(process: u32) -> FileLimit {
    let open = process::open_files(process) as u64;
    FileLimit::set(process, open + MARGIN).expect("root can limit a process")
}

/// Returns true if the node has stopped. In that case, checks that its last message named the lack
/// of file descriptors, and restarts it.
async fn ended(cluster: &mut Cluster, which: usize) -> bool {
    let node = &mut cluster.nodes_mut()[which];
    if node.is_running() {
        return false;
    }
    let status = node.ends(EFFECT_MAX).await;
    let last = node.last_log_line();
    let is_clear = last.contains("had to stop") && last.contains(TOO_MANY);
    assert!(status.code() == Some(1) && is_clear, "{status}: {last}");
    cluster.restart(&[which]).await;
    true
}

/// Clients that connect until they get a response to one request, and then stay connected.
struct Tasks {
    size: usize,
    tasks: JoinSet<()>,
    answered: Arc<AtomicU64>,
}

impl Tasks {
    fn of(size: usize) -> Tasks {
        Tasks {
            size,
            tasks: JoinSet::new(),
            answered: Arc::default(),
        }
    }

    fn ask(&mut self, http: SocketAddr) {
        for _ in 0..self.size {
            let answered = Arc::clone(&self.answered);
            self.tasks.spawn(async move {
                // A node with few descriptors closes new connections of an address that has many
                // already, so that other addresses get the rest. All clients here have one address.
                let _open = loop {
                    match ask(http).await {
                        Ok(connection) => break connection,
                        // sleep: a refused client must not connect again in a busy loop
                        Err(_) => tokio::time::sleep(RECONNECT_PAUSE).await,
                    }
                };
                answered.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
            });
        }
    }

    fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Waits for the remaining responses, but for at most [`ANSWER_MAX`]. Returns the total number
    /// of responses.
    async fn finish(self) -> u64 {
        let expected = self.size as u64;
        let all = async {
            while self.answered.load(Ordering::Relaxed) < expected {
                // sleep: interval between two checks of the count
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        // A timeout is no error here, because the caller checks the number of responses.
        drop(tokio::time::timeout(ANSWER_MAX, all).await);
        self.answered()
    }
}

/// Connects and sends a request. Returns the connection once the response has begun.
async fn ask(http: SocketAddr) -> std::io::Result<TcpStream> {
    let mut connection = TcpStream::connect(http).await?;
    let request = format!("GET /ready HTTP/1.1\r\nHost: {http}\r\n\r\n");
    connection.write_all(request.as_bytes()).await?;
    connection.read_u8().await?;
    Ok(connection)
}
