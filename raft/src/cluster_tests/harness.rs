//! Runs nodes in one process. Each has its own runtime, which a test can end as a crash would, and
//! they talk over loopback.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use storage::keys::catalog;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::server::TcpIncoming;
use types::command::{
    APPLY_VERSION, Change, CommandKind, Envelope, Expectation, RegisterNode, Write,
};
use types::ids::{NodeId, Version};
use types::outcome::Outcome;

use crate::join::{JoinOptions, Joined, join};
use crate::rpc;
use crate::type_config::Member;
use crate::{Disk, Invitation, Options, ProposeError, Proposed, Raft, RpcService, Secret};

pub(super) const CLUSTER: &str = "test-cluster";
pub(super) const SECRET: &str = "secret of the tests";
/// Longest wait for anything. Only a test that hangs takes this long, even on a busy machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of threads in a node's runtime. With a single one, as on a machine with few cores, a task
/// that blocks stops the node, and the test fails.
const WORKERS: usize = 1;

/// A node without a cluster, which waits for an invitation.
pub(super) struct Waiting {
    pub address: SocketAddr,
    runtime: Runtime,
    service: RpcService,
    invitations: watch::Receiver<Option<Invitation>>,
}

impl Waiting {
    /// Waits for the invitation and joins the cluster.
    pub(super) async fn accept(mut self) -> Node {
        let invited = self.invitations.wait_for(Option::is_some);
        let invitation = in_time(invited).await.unwrap().clone().unwrap();
        let options = JoinOptions {
            seeds: invitation.members,
            secret: secret(),
            nonce: rand::random(),
            requested_id: invitation.requested_id,
            member: member(self.address),
            runtime: self.runtime.handle().clone(),
        };
        let joined = join(options, TEST_TIMEOUT).await.unwrap();
        Node::join_with(joined, self.service, self.address, self.runtime).await
    }
}

/// A running node.
pub(super) struct Node {
    pub raft: Raft,
    pub address: SocketAddr,
    pub dir: TempDir,
    /// Sets the disk usage that the node sees.
    pub disk: watch::Sender<Disk>,
    runtime: OwnRuntime,
}

/// Keeps a node frozen until it is dropped.
pub(super) struct Frozen {
    _release: Vec<std::sync::mpsc::Sender<()>>,
}

/// A runtime that may be dropped from within another one.
struct OwnRuntime(Option<Runtime>);

impl OwnRuntime {
    /// Ends all tasks, and returns when they are dropped.
    fn end(mut self) {
        if let Some(runtime) = self.0.take() {
            let end = move || runtime.shutdown_timeout(TEST_TIMEOUT);
            std::thread::spawn(end).join().unwrap();
        }
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // RocksDB aborts the process if it is still open at exit. The shutdown must not block a
            // thread of another runtime, so it runs on a thread of its own.
            let end = move || runtime.shutdown_timeout(Duration::from_secs(3));
            drop(std::thread::spawn(end).join());
        }
    }
}

pub(super) fn secret() -> Secret {
    Secret::new(SECRET)
}

pub(super) fn member(address: SocketAddr) -> Member {
    Member {
        rpc: address.to_string(),
        http: format!("http://{address}/"),
        version: "test".into(),
        voter_wanted: true,
        apply_version: APPLY_VERSION,
    }
}

pub(super) fn options(id: NodeId, address: SocketAddr, dir: &Path, runtime: &Runtime) -> Options {
    let handle = runtime.handle().clone();
    Options::new(id, CLUSTER, dir, member(address), secret(), handle)
}

fn new_runtime() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .enable_all()
        .build()
        .unwrap()
}

/// Serves `service` on `port`, or on a free port if that is 0.
async fn serve(runtime: &Runtime, service: RpcService, port: u16) -> SocketAddr {
    let listen = async move {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let server = rpc::server()
            .add_service(service)
            .serve_with_incoming(incoming);
        tokio::spawn(server);
        address
    };
    runtime.spawn(listen).await.unwrap()
}

impl Node {
    async fn start_in(id: NodeId, dir: TempDir, port: u16, runtime: Runtime) -> Node {
        Node::start_as(id, dir, port, runtime, APPLY_VERSION).await
    }

    async fn start_as(
        id: NodeId,
        dir: TempDir,
        port: u16,
        runtime: Runtime,
        apply_version: u32,
    ) -> Node {
        let service = RpcService::new(secret());
        let address = serve(&runtime, service.clone(), port).await;
        let (disk, measured) = watch::channel(Disk::UNKNOWN);
        let mut options = options(id, address, dir.path(), &runtime);
        options.disk = measured;
        options.member.apply_version = apply_version;
        let raft = Raft::start(options).await.unwrap();
        service.attach(&raft);
        Node {
            raft,
            address,
            dir,
            disk,
            runtime: OwnRuntime(Some(runtime)),
        }
    }

    /// Starts the first node of a new cluster, and waits until it leads.
    pub(super) async fn first() -> Node {
        Node::first_as(APPLY_VERSION).await
    }

    /// Starts the first node of a new cluster, and waits until it is ready to plan.
    pub(super) async fn founded(apply_version: u32) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start_as(1, dir, 0, new_runtime(), apply_version).await;
        node.raft.initialize().await.unwrap();
        node.wait_ready().await;
        node
    }

    /// Like `first`, with a build that has this version of apply.
    pub(super) async fn first_as(apply_version: u32) -> Node {
        let node = Node::founded(apply_version).await;
        // Other nodes can join only after the first one has registered its own id.
        let register = RegisterNode {
            nonce: vec![0xf0; 16].into(),
            requested_id: 1,
        };
        let envelope = Envelope {
            term: node.raft.leadership().term,
            commands: vec![CommandKind::RegisterNode(register).into()],
            ..Envelope::default()
        };
        node.raft.propose(envelope).await.unwrap();
        node
    }

    /// Starts a node that joins the cluster of `seed`, and waits until it is a voter.
    pub(super) async fn joined(seed: &Node) -> Node {
        let runtime = new_runtime();
        let service = RpcService::new(secret());
        let address = serve(&runtime, service.clone(), 0).await;
        let nonce: [u8; 16] = rand::random();
        let joined = ask_to_join(seed, address, nonce, &runtime).await.unwrap();
        let node = Node::join_with(joined, service, address, runtime).await;
        node.wait_voter().await;
        node
    }

    /// Starts a node that waits for an invitation.
    pub(super) async fn waiting() -> Waiting {
        let runtime = new_runtime();
        let service = RpcService::new(secret());
        let address = serve(&runtime, service.clone(), 0).await;
        let invitations = service.wait_to_join(&address.to_string());
        Waiting {
            address,
            runtime,
            service,
            invitations,
        }
    }

    async fn join_with(
        joined: Joined,
        service: RpcService,
        address: SocketAddr,
        runtime: Runtime,
    ) -> Node {
        assert_eq!(joined.cluster_id, CLUSTER);
        let dir = tempfile::tempdir().unwrap();
        let (disk, measured) = watch::channel(Disk::UNKNOWN);
        let mut options = options(joined.node_id, address, dir.path(), &runtime);
        options.disk = measured;
        let raft = Raft::start(options).await.unwrap();
        service.attach(&raft);
        Node {
            raft,
            address,
            dir,
            disk,
            runtime: OwnRuntime(Some(runtime)),
        }
    }

    /// Restarts a node on the same disk at another address.
    pub(super) async fn restarted_elsewhere(id: NodeId, dir: TempDir) -> Node {
        Node::start_in(id, dir, 0, new_runtime()).await
    }

    /// Announces the node, and checks repeatedly that it is still a member.
    pub(super) fn stays_member(&self, seeds: Vec<String>) -> JoinHandle<()> {
        let raft = self.raft.clone();
        tokio::spawn(async move {
            let ended = raft.stay_member(&seeds).await;
            tracing::debug!(?ended, "not a member any more");
        })
    }

    /// Restarts a node on the same disk and address.
    pub(super) async fn restarted(id: NodeId, address: SocketAddr, dir: TempDir) -> Node {
        Node::start_in(id, dir, address.port(), new_runtime()).await
    }

    /// Like `restarted`, with a build that has this version of apply.
    pub(super) async fn restarted_as(
        (id, address, dir): (NodeId, SocketAddr, TempDir),
        apply_version: u32,
    ) -> Node {
        Node::start_as(id, dir, address.port(), new_runtime(), apply_version).await
    }

    /// Ends the node as a crash would, without notice to the other nodes. Its log and state are
    /// closed when this returns.
    pub(super) fn kill(self) -> (NodeId, SocketAddr, TempDir) {
        let Node {
            raft,
            address,
            dir,
            runtime,
            ..
        } = self;
        let id = raft.node_id();
        drop(raft);
        runtime.end();
        (id, address, dir)
    }

    /// Shuts the node down in order.
    pub(super) async fn stop(self) -> (NodeId, SocketAddr, TempDir) {
        self.raft.shutdown().await;
        self.kill()
    }

    /// Freezes the node, like a long pause of its machine, until the returned value is dropped.
    pub(super) fn freeze(&self) -> Frozen {
        let (stopped, all_stopped) = std::sync::mpsc::channel();
        let runtime = self.runtime.0.as_ref().unwrap();
        let release = (0..WORKERS).map(|_| {
            let (release, wait) = std::sync::mpsc::channel::<()>();
            let stopped = stopped.clone();
            runtime.spawn(async move {
                stopped.send(()).unwrap();
                wait.recv().unwrap_err();
            });
            release
        });
        let release = release.collect();
        for _ in 0..WORKERS {
            all_stopped.recv_timeout(TEST_TIMEOUT).unwrap();
        }
        Frozen { _release: release }
    }

    pub(super) async fn wait_ready(&self) {
        let mut leadership = self.raft.leadership_watch();
        let ready = leadership.wait_for(|leadership| leadership.ready_to_plan);
        in_time(ready).await.unwrap();
    }

    pub(super) async fn wait_voter(&self) {
        let id = self.raft.node_id();
        let voter = crate::consensus::wait_for(&self.raft.replica().core, |metrics| {
            let membership = &metrics.committed_membership_config;
            let joint = membership.membership().get_joint_config().len() > 1;
            (!joint && membership.voter_ids().any(|voter| voter == id)).then_some(())
        });
        in_time(voter).await.unwrap();
    }

    pub(super) async fn wait_leader(&self, leader: impl Fn(NodeId) -> bool) -> NodeId {
        let mut leadership = self.raft.leadership_watch();
        let led = leadership.wait_for(|leadership| leadership.leader.is_some_and(&leader));
        let leader = in_time(led).await.unwrap().leader;
        leader.unwrap()
    }

    /// Returns the version and value of a counter key from this node's state.
    pub(super) fn read(&self, name: &str) -> Option<(Version, Vec<u8>)> {
        let stored = self
            .raft
            .snapshot()
            .state
            .get(&catalog::counter(name))
            .unwrap()?;
        let (version, value) = Version::split(&stored).unwrap();
        Some((version, value.to_vec()))
    }

    /// Proposes to set a counter key in this node's current term.
    pub(super) async fn set(&self, name: &str, value: &str) -> Result<Proposed, ProposeError> {
        let envelope = put(self.raft.leadership().term, name, value, Vec::new());
        in_time(self.raft.propose(envelope)).await
    }
}

pub(super) async fn ask_to_join(
    seed: &Node,
    address: SocketAddr,
    nonce: [u8; 16],
    runtime: &Runtime,
) -> Result<Joined, crate::join::JoinError> {
    ask_to_join_as(seed, member(address), nonce, runtime).await
}

pub(super) async fn ask_to_join_as(
    seed: &Node,
    member: Member,
    nonce: [u8; 16],
    runtime: &Runtime,
) -> Result<Joined, crate::join::JoinError> {
    let options = JoinOptions {
        seeds: vec![seed.address.to_string()],
        secret: secret(),
        nonce,
        requested_id: None,
        member,
        runtime: runtime.handle().clone(),
    };
    join(options, TEST_TIMEOUT).await
}

/// Starts a cluster of three voters. The first one leads.
pub(super) async fn three() -> [Node; 3] {
    let first = Node::first().await;
    let second = Node::joined(&first).await;
    let third = Node::joined(&second).await;
    [first, second, third]
}

/// An envelope that sets one counter key.
pub(super) fn put(term: u64, name: &str, value: &str, expect: Vec<Expectation>) -> Envelope {
    let change = Change {
        key: catalog::counter(name).into(),
        after: Some(Bytes::copy_from_slice(value.as_bytes())),
        event: None,
    };
    let write = Write {
        changes: vec![change],
        ..Write::default()
    };
    Envelope {
        term,
        expectations: expect,
        commands: vec![CommandKind::Write(write).into()],
        ..Envelope::default()
    }
}

pub(super) fn is_applied(proposed: &Proposed) -> bool {
    matches!(&proposed.outcome, Outcome::Applied(applied) if applied.index == proposed.index)
}

/// Awaits `future`, for at most `TEST_TIMEOUT`.
pub(super) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future)
        .await
        .expect("timed out")
}
