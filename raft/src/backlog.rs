//! Limits the bytes of the entries that a follower has committed but not applied yet.
//!
//! The core reads up to two batches of about 1,000 such entries into memory, whatever their size.
//! A follower that catches up receives entries faster than it applies them, so it would need
//! gigabytes.

use tokio::sync::watch;
use types::ids::LogIndex;

use crate::consensus::{Core, read_metrics};
use crate::log_store::LogHandle;

/// Waits until the committed entries after `applied` have at most `max_bytes`, or until `applied`
/// is closed. Entries that are not committed do not count, because apply could never reach them.
pub(crate) async fn wait_within(
    core: &Core,
    log: &LogHandle,
    mut applied: watch::Receiver<LogIndex>,
    max_bytes: u64,
) {
    loop {
        let index = *applied.borrow_and_update();
        let committed = read_metrics(core, |metrics| metrics.local_committed);
        let uncommitted = log.bytes_after(committed.map(|log_id| log_id.index));
        let backlog = log.bytes_after(Some(index)).saturating_sub(uncommitted);
        if backlog <= max_bytes || applied.changed().await.is_err() {
            return;
        }
    }
}
