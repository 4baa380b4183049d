//! Orderly shutdown: the node transfers leadership, completes requests in flight and then stops.

use std::io;
use std::time::Duration;

use raft::{Raft, Role};
use service::cluster::readiness::Readiness;
use tokio::signal::unix::{SignalKind, signal};

use crate::http::Serving;

/// Time for which idle client connections stay open, so that clients can use them once more and
/// learn that they will close. It is long because closing an idle HTTP/1.1 connection could collide
/// with a new request. Duet's client closes its idle connections sooner. A node without connections
/// does not wait.
const LINGER: Duration = Duration::from_secs(5);
/// Longest wait for requests in flight after [`LINGER`].
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits for SIGTERM or SIGINT.
pub async fn signalled() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => tracing::info!("received SIGTERM; stopping"),
        _ = interrupt.recv() => tracing::info!("received SIGINT; stopping"),
    }
    Ok(())
}

/// Transfers leadership, accepts no new connections and waits for requests in flight. Until the end
/// this node forwards incoming requests to the new leader.
pub async fn drain(raft: &Raft, readiness: &Readiness, http: Serving) {
    readiness.set_stopping();
    transfer_leadership(raft).await;
    http.end(LINGER, DRAIN_TIMEOUT).await;
}

/// Transfers leadership to the voter with the longest log, if this node is the leader.
async fn transfer_leadership(raft: &Raft) {
    if !raft.leadership().is_leader {
        return;
    }
    let status = raft.status().await;
    let others = status
        .members
        .iter()
        .filter(|m| m.voter && m.node_id != status.node_id && m.role != Role::Unreachable);
    let Some(best) = others.max_by_key(|m| (!m.draining, m.last_log_index)) else {
        return;
    };
    match raft.transfer_leader(best.node_id).await {
        Ok(()) => tracing::info!(to = best.node_id, "transferred leadership"),
        Err(error) => tracing::warn!(%error, "cannot transfer leadership"),
    }
}
