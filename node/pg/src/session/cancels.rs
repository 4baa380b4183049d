//! Cancels a write that commits on its own. Only the node that runs it knows whether it has been
//! proposed or has started a job, so the session asks that node and waits for the outcome.

use std::pin::Pin;
use std::time::Duration;

use super::Session;
use crate::limits::PG_CANCEL_INTERVAL_MS;

impl Session {
    /// Asks for the running `write` to be cancelled, and returns its outcome.
    pub(super) async fn cancel_write<F: Future>(&self, mut write: Pin<&mut F>) -> F::Output {
        let interval = Duration::from_millis(PG_CANCEL_INTERVAL_MS);
        while let Some(edge) = self.client.admission.node() {
            let user = &self.client.caller.user;
            let mut asked = edge.dispatcher.cancel(self.backend_pid, user);
            let is_found = tokio::select! {
                biased;
                outcome = &mut write => {
                    // A request that is still on its way could cancel the next statement.
                    asked.await;
                    return outcome;
                }
                is_found = &mut asked => is_found,
            };
            if is_found {
                break;
            }
            if let Ok(outcome) = tokio::time::timeout(interval, &mut write).await {
                return outcome;
            }
        }
        write.await
    }
}
