//! Lets work that ends with the leadership, such as an open transaction, finish before a planned
//! transfer.

use std::time::Duration;

use tokio::sync::watch;

/// Counts the work that a transfer waits for. Clones share the count.
#[derive(Clone, Default)]
pub struct TransferDelays(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// Number of [`TransferDelay`]s.
    running: usize,
    /// True during a transfer.
    is_closed: bool,
}

/// A planned transfer of the leadership waits until this is dropped, for a limited time.
pub struct TransferDelay(TransferDelays);

/// No new work begins until this is dropped.
pub(super) struct Closed<'a>(&'a TransferDelays);

impl TransferDelays {
    /// Waits until no transfer is running, and makes the next one wait.
    pub async fn take(&self) -> TransferDelay {
        loop {
            let mut is_taken = false;
            self.0.send_if_modified(|state| {
                is_taken = !state.is_closed;
                state.running += usize::from(is_taken);
                false
            });
            if is_taken {
                return TransferDelay(self.clone());
            }
            // `self` owns the sender, so the wait cannot fail.
            drop(self.0.subscribe().wait_for(|state| !state.is_closed).await);
        }
    }

    /// Makes new work wait, and waits at most `timeout` for the running work. Only one transfer may
    /// call this at a time.
    pub(super) async fn close(&self, timeout: Duration) -> Closed<'_> {
        self.0.send_modify(|state| state.is_closed = true);
        let closed = Closed(self);
        let mut state = self.0.subscribe();
        let finished = state.wait_for(|state| state.running == 0);
        // Work that takes longer ends with the leadership.
        drop(tokio::time::timeout(timeout, finished).await);
        closed
    }
}

impl Drop for TransferDelay {
    fn drop(&mut self) {
        self.0.0.send_if_modified(|state| {
            state.running -= 1;
            state.is_closed
        });
    }
}

impl Drop for Closed<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.is_closed = false);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_transfer_waits_for_running_work_and_new_work_for_the_transfer() {
        let delays = TransferDelays::default();
        let running = delays.take().await;
        let mut transfer = pin!(delays.close(Duration::from_secs(3_600)));
        let mut new = pin!(delays.take());
        assert!(poll!(&mut transfer).is_pending() && poll!(&mut new).is_pending());
        drop(running);
        let closed = transfer.await;
        assert!(poll!(&mut new).is_pending());
        drop(closed);
        let _endless = new.await;
        delays.close(Duration::ZERO).await;
    }
}
