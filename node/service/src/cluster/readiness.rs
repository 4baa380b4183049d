//! Decides whether this node can serve requests. It is ready once it knows a leader and has applied
//! the log up to the commit index at its start. It is not ready while it stops, knows no leader or
//! lags behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use raft::Raft;
use types::{Error, ErrorCode};

/// The facts that decide about readiness. Clones are cheap.
#[derive(Clone)]
pub struct Readiness {
    raft: Raft,
    flags: Arc<Flags>,
}

#[derive(Default)]
struct Flags {
    recovered: tokio::sync::watch::Sender<bool>,
    caught_up: AtomicBool,
    left_behind: tokio::sync::watch::Sender<bool>,
    stopping: tokio::sync::watch::Sender<bool>,
}

impl Readiness {
    /// Returns the readiness of a node that has just started.
    pub fn new(raft: Raft) -> Readiness {
        Readiness {
            raft,
            flags: Arc::default(),
        }
    }

    /// Records that the node has applied everything it had applied before its restart.
    pub fn set_recovered(&self) {
        self.flags.recovered.send_replace(true);
    }

    /// Returns true if recovery has ended.
    pub fn is_recovered(&self) -> bool {
        *self.flags.recovered.borrow()
    }

    /// Waits until recovery has ended. Until then the node serves no reads, not even local ones.
    /// Returns CLUSTER_UNAVAILABLE at the deadline.
    pub async fn recovered(&self, deadline: Instant) -> Result<(), Error> {
        if self.is_recovered() {
            return Ok(());
        }
        let mut recovered = self.flags.recovered.subscribe();
        match tokio::time::timeout_at(deadline.into(), recovered.wait_for(|r| *r)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Error::new(
                ErrorCode::ClusterUnavailable,
                "this node is still recovering its state after a restart",
            )),
        }
    }

    /// Records that the node has applied the log up to the commit index at its start.
    pub fn set_caught_up(&self) {
        self.flags.caught_up.store(true, Ordering::Release);
    }

    /// Records whether the node still follows the leader. A node that was removed from the cluster
    /// does not.
    pub fn set_keeps_up(&self, keeps_up: bool) {
        let set = |is_behind: &mut bool| std::mem::replace(is_behind, !keeps_up) == keeps_up;
        self.flags.left_behind.send_if_modified(set);
    }

    /// Waits until the node does not follow a leader. Returns the error for the clients that wait
    /// for changes here, and should use another node.
    pub async fn left_behind(&self) -> Error {
        let mut left_behind = self.flags.left_behind.subscribe();
        // `self` owns the sender, so the wait cannot fail.
        drop(left_behind.wait_for(|is_behind| *is_behind).await);
        let message = "this node does not follow a leader; connect to another one";
        Error::new(ErrorCode::ClusterUnavailable, message)
    }

    /// Waits until the node is in a later term than now, or does not follow a leader. The memory of
    /// the current leader is then lost or out of reach.
    pub fn leader_lost(&self) -> impl Future<Output = ()> + use<> {
        let (readiness, mut leadership) = (self.clone(), self.raft.leadership_watch());
        let term = leadership.borrow().term;
        async move {
            let replaced = async { drop(leadership.wait_for(|now| now.term > term).await) };
            tokio::select! {
                () = replaced => {}
                _ = readiness.left_behind() => {}
            }
        }
    }

    /// Records that the node is stopping and accepts no new work.
    pub fn set_stopping(&self) {
        self.flags.stopping.send_replace(true);
    }

    /// Waits until the node is stopping, which ends streams and long polls.
    pub async fn stopping(&self) {
        let mut stopping = self.flags.stopping.subscribe();
        // `self` owns the sender, so the wait cannot fail.
        drop(stopping.wait_for(|stopping| *stopping).await);
    }

    /// Returns true if the node is stopping.
    pub fn is_stopping(&self) -> bool {
        *self.flags.stopping.borrow()
    }

    /// Returns the reason why the node is not ready, or none if it is ready.
    pub fn missing(&self) -> Option<String> {
        if self.is_stopping() {
            return Some("the node is stopping".into());
        }
        if self.raft.is_draining() {
            return Some("the node is draining".into());
        }
        if !self.flags.caught_up.load(Ordering::Acquire) {
            return Some("the node is catching up with the cluster".into());
        }
        if *self.flags.left_behind.borrow() {
            let reason = "the node does not follow the leader: it cannot reach the leader, lags \
                          behind, or was removed from the cluster";
            return Some(reason.into());
        }
        if self.raft.leadership().leader.is_none() {
            return Some("the node knows no leader".into());
        }
        None
    }
}
