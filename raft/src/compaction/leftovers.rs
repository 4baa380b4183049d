//! Removes the files of an interrupted transfer when the node no longer needs a snapshot.

use std::sync::Arc;
use std::time::Duration;

use crate::log_store::LogHandle;
use crate::state_machine::StateStore;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// Removes the files once the log grows without a transfer, which shows that the leader has the
/// entries that this node needs. Runs until it is aborted.
pub(crate) async fn discard_leftovers(log: LogHandle, store: Arc<StateStore>) {
    loop {
        let (leftovers, last) = (store.snapshots().leftovers(), log.last());
        tokio::time::sleep(INTERVAL).await;
        if leftovers.is_some() && store.snapshots().leftovers() == leftovers && log.last() > last {
            let store = Arc::clone(&store);
            let discard = move || store.snapshots().discard_leftovers();
            if let Err(error) = tokio::task::spawn_blocking(discard).await {
                tracing::warn!(%error, "received files not removed");
            }
        }
    }
}
