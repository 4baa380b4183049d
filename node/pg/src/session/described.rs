//! Remembers the statement that the client has had described last.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

/// The hash of that statement's text.
#[derive(Default)]
pub struct LastDescribed(AtomicU64);

impl LastDescribed {
    pub fn set(&self, text: &str) {
        self.0.store(hash(text), Ordering::Relaxed);
    }

    /// Returns true if it has this text, apart from a semicolon and the spaces around it.
    pub fn is(&self, text: &str) -> bool {
        self.0.load(Ordering::Relaxed) == hash(text)
    }
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.trim().trim_end_matches(';').trim().hash(&mut hasher);
    hasher.finish()
}
