//! Actions for responses that never reach their client.

use std::fmt;

/// An action that runs if a response is dropped before its body was sent, because the client has
/// disconnected. For example, it releases the leases on messages that were not delivered.
pub struct OnUndelivered(Option<Action>);

type Action = Box<dyn FnOnce() + Send + Sync>;

impl OnUndelivered {
    /// Creates an action that runs unless the response is sent.
    pub fn new(action: impl FnOnce() + Send + Sync + 'static) -> OnUndelivered {
        OnUndelivered(Some(Box::new(action)))
    }

    /// Combines several actions into one. Returns none for an empty list.
    pub fn all(parts: Vec<OnUndelivered>) -> Option<OnUndelivered> {
        let actions: Vec<Action> = parts
            .into_iter()
            .filter_map(|mut part| part.0.take())
            .collect();
        (!actions.is_empty())
            .then(|| OnUndelivered::new(move || actions.into_iter().for_each(|action| action())))
    }

    /// Cancels the action. Call this after the response was sent, or when another owner has become
    /// responsible for the leases.
    pub fn disarm(mut self) {
        self.0 = None;
    }

    /// Same as [`OnUndelivered::disarm`], but does not consume the value.
    pub fn delivered(&mut self) {
        self.0 = None;
    }
}

impl Drop for OnUndelivered {
    fn drop(&mut self) {
        if let Some(action) = self.0.take() {
            action();
        }
    }
}

impl fmt::Debug for OnUndelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnUndelivered")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn combined_actions_run_or_are_cancelled_together() {
        let count = Arc::new(AtomicUsize::new(0));
        let part = || {
            let count = Arc::clone(&count);
            OnUndelivered::new(move || {
                count.fetch_add(1, Ordering::SeqCst);
            })
        };
        drop(OnUndelivered::all(vec![part(), part()]));
        assert_eq!(count.load(Ordering::SeqCst), 2);
        let all = OnUndelivered::all(vec![part(), part()]);
        all.expect("there are some").disarm();
        assert_eq!(count.load(Ordering::SeqCst), 2);
        assert!(OnUndelivered::all(vec![]).is_none());
    }
}
