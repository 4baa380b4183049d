//! Frees the space of deleted data while this node's disk is full.
//!
//! Normally later writes cause the compactions and snapshots that do this. A full disk stops those
//! writes, so a dropped table would keep its space for good.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use types::limits::RECLAIM_MIN_BYTES;

use crate::compaction::trigger_snapshot;
use crate::consensus::Core;
use crate::disk::Disk;
use crate::error::Fatal;
use crate::log_store::LogHandle;
use crate::state_machine::StateStore;

/// Time between two attempts to free space.
const INTERVAL: Duration = Duration::from_secs(2);

/// Starts a task that frees space whenever the disk is full. It is aborted when the node stops.
///
/// If an engine fails, its error goes to the returned channel, which stops the node. The next write
/// would stop it too, but a node that waits for a snapshot makes no writes.
pub(crate) fn start(
    core: &Core,
    log: &LogHandle,
    store: &Arc<StateStore>,
    disk: &watch::Receiver<Disk>,
) -> (watch::Sender<Option<Fatal>>, JoinHandle<()>) {
    let (core, log, store) = (core.clone(), log.clone(), Arc::clone(store));
    let failure = watch::Sender::new(None);
    let task = tokio::spawn(run(core, log, store, disk.clone(), failure.clone()));
    (failure, task)
}

async fn run(
    core: Core,
    log: LogHandle,
    store: Arc<StateStore>,
    mut disk: watch::Receiver<Disk>,
    failure: watch::Sender<Option<Fatal>>,
) {
    while disk.wait_for(|disk| disk.full).await.is_ok() {
        let (log, store) = (log.clone(), Arc::clone(&store));
        let freed = tokio::task::spawn_blocking(move || reclaim(&log, &store)).await;
        match freed {
            Ok(Ok(kept_bytes)) => {
                if kept_bytes >= RECLAIM_MIN_BYTES && trigger_snapshot(&core).await.is_err() {
                    return;
                }
            }
            Ok(Err(error)) => {
                let why = format!("cannot free the space of deleted data: {error}");
                failure.send_replace(Some(Fatal::Storage(why)));
                return;
            }
            Err(error) => tracing::error!(%error, "freeing the space of deleted data panicked"),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Compacts the deleted ranges. Returns the bytes that a new snapshot would free. Blocks on the
/// disk.
fn reclaim(log: &LogHandle, store: &StateStore) -> storage::Result<u64> {
    store.engine().reclaim()?;
    log.reclaim()?;
    let snapshot = store.snapshots().current();
    Ok(snapshot.map_or(0, |snapshot| snapshot.unshared_table_bytes()))
}
