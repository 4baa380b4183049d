//! Lets the subscriptions of a stream confirm each other's commits, so that a client can show a
//! commit of several tables whole (`docs/adr/0035-live-rows.md`).

use tokio::sync::watch;
use types::ids::LogIndex;

use super::events::Event;

/// The place of a subscription among those that run together. A clone is another such place.
#[derive(Clone)]
pub struct Together {
    /// The highest log index at which any of them has sent changes or its first rows.
    newest: watch::Sender<LogIndex>,
    /// The log index of this subscription's last event.
    sent: LogIndex,
    /// True until the `ready` that ends its first rows.
    is_loading: bool,
}

impl Default for Together {
    fn default() -> Together {
        Together {
            newest: watch::channel(0).0,
            sent: 0,
            is_loading: true,
        }
    }
}

impl Together {
    /// Returns true if another subscription has sent rows of a later log index.
    pub(super) fn is_behind(&self) -> bool {
        *self.newest.borrow() > self.sent
    }

    /// Waits until [`Together::is_behind`] is true.
    pub(super) async fn fallen_behind(&self) {
        let mut newest = self.newest.subscribe();
        // The channel stays open, because this value has a sender.
        while !self.is_behind() && newest.changed().await.is_ok() {}
    }

    /// Notes the next events of this subscription. A repeated `ready` wakes no other one, because
    /// they would wake each other for as long as the log grows.
    pub(super) fn note(&mut self, events: &[Event]) {
        let mut rows_at = 0;
        for event in events {
            if let Some(index) = event.commit() {
                (self.sent, rows_at) = (index, index);
            } else if let Event::Ready { position, .. } = event {
                self.sent = position.index;
                if std::mem::take(&mut self.is_loading) {
                    rows_at = position.index;
                }
            } else {
                self.is_loading = true;
            }
        }
        self.newest.send_if_modified(|newest| {
            let is_newer = rows_at > *newest;
            *newest = rows_at.max(*newest);
            is_newer
        });
    }
}
