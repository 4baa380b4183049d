//! Uses the messages that have already arrived behind the current one.

use std::sync::atomic::Ordering;

use pgwire::messages::PgWireFrontendMessage;
use pgwire::messages::extendedquery::{MESSAGE_TYPE_BYTE_EXECUTE, MESSAGE_TYPE_BYTE_SYNC};

use super::Session;

impl Session {
    /// Notes what follows a message. `ahead` are the bytes after it.
    pub fn look_ahead(&self, message: &PgWireFrontendMessage, ahead: &[u8]) {
        match message {
            PgWireFrontendMessage::Execute(_) => {
                let is_followed = ahead.first() == Some(&MESSAGE_TYPE_BYTE_SYNC);
                self.is_followed_by_sync
                    .store(is_followed, Ordering::Relaxed);
            }
            PgWireFrontendMessage::Bind(_) => {
                let is_followed = ahead.first() == Some(&MESSAGE_TYPE_BYTE_EXECUTE);
                self.owes_bind.store(is_followed, Ordering::Relaxed);
            }
            _ => self.owes_bind.store(false, Ordering::Relaxed),
        }
    }

    /// Returns true if the next Execute answers the current Bind. Only running a statement shows
    /// that its columns have changed, but drivers expect that error in place of BindComplete.
    pub fn defers_bind(&self) -> bool {
        self.owes_bind.load(Ordering::Relaxed)
    }

    /// Returns true once if the last Bind has not been answered.
    pub fn take_bind(&self) -> bool {
        self.owes_bind.swap(false, Ordering::Relaxed)
    }
}
