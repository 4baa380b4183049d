//! Raises the state to the lowest version of apply before the leader plans anything.
//!
//! The state of a new cluster, of an old backup, or of an older release after a full stop has a
//! lower version. Planners read the state's version, and only an entry can raise it.

use std::time::Duration;

use tokio::sync::watch;
use types::command::Envelope;

use crate::batcher::Batcher;
use crate::leadership::Leadership;

/// Pause after a proposal that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Proposes an empty entry whenever only the state's version keeps this leader from planning.
/// Returns when the core ends.
pub(crate) async fn raise(batcher: Batcher, mut leadership: watch::Receiver<Leadership>) {
    loop {
        let due = leadership.wait_for(|now| now.ready_to_propose && !now.ready_to_plan);
        let Ok(term) = due.await.map(|now| now.term) else {
            return;
        };
        let empty = Envelope {
            term,
            ..Envelope::default()
        };
        if let Err(error) = batcher.propose(empty).await {
            tracing::debug!(%error, "version of apply not raised yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        } else if leadership.changed().await.is_err() {
            return;
        }
    }
}
