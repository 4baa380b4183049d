//! Wakes the subscribers of rows when an entry has changed a key that they depend on.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::keys::{Kind, steps};
use storage::{Key, Op};
use tokio::sync::Notify;

/// The watched keys. Clones are cheap and share them.
#[derive(Clone, Default)]
pub struct KeyWatches(Arc<Mutex<Watches>>);

#[derive(Default)]
struct Watches {
    by_key: HashMap<Key, BTreeMap<u64, Arc<Notify>>>,
    last_id: u64,
}

/// A watch of some keys. It ends when it is dropped.
pub struct KeyWatch {
    watches: KeyWatches,
    id: u64,
    keys: Vec<Key>,
    changed: Arc<Notify>,
}

impl KeyWatches {
    /// Watches keys of the kinds `Counter`, `LastChange`, `Table`, `User` and `UserSettings`. The
    /// prefix of the kind `Grant`, `LastDrop` or `UserSettings` stands for all keys of that kind,
    /// and [`steps::last_cancel`] for the cancelled messages of a group. The prefix of `File`
    /// stands for the removal of any file.
    pub fn watch(&self, keys: Vec<Key>) -> KeyWatch {
        let changed = Arc::new(Notify::new());
        let mut watches = self.lock();
        watches.last_id += 1;
        let id = watches.last_id;
        for key in &keys {
            let of_key = watches.by_key.entry(key.clone()).or_default();
            of_key.insert(id, Arc::clone(&changed));
        }
        KeyWatch {
            watches: self.clone(),
            id,
            keys,
            changed,
        }
    }

    /// Returns true if there are watches.
    pub(super) fn has_receivers(&self) -> bool {
        !self.lock().by_key.is_empty()
    }

    /// Wakes the watches of the keys that `ops` change.
    pub(super) fn notify(&self, ops: &[Op]) {
        let watches = self.lock();
        if watches.by_key.is_empty() {
            return;
        }
        let wake = |key: &[u8]| {
            let of_key = watches.by_key.get(key).into_iter().flatten();
            of_key.for_each(|(_, changed)| changed.notify_one());
        };
        let mut has_grants = false;
        for op in ops {
            let key = match op {
                Op::Put { key, .. } | Op::Delete { key } => key,
                Op::DeleteRange { range } => &range.start,
            };
            match Kind::of(key) {
                Some(Kind::Counter | Kind::LastChange | Kind::Table | Kind::User) => wake(key),
                Some(Kind::UserSettings) => {
                    wake(key);
                    wake(&Kind::UserSettings.prefix());
                }
                Some(Kind::LastDrop) => wake(&Kind::LastDrop.prefix()),
                Some(Kind::File) if !matches!(op, Op::Put { .. }) => wake(&Kind::File.prefix()),
                Some(Kind::Cancel) => wake(steps::last_cancel_of(key)),
                Some(Kind::Grant) => has_grants = true,
                _ => {}
            }
        }
        if has_grants {
            wake(&Kind::Grant.prefix());
        }
    }

    /// Wakes all watches, because the whole state was replaced.
    pub(super) fn notify_all(&self) {
        for changed in self.lock().by_key.values().flat_map(BTreeMap::values) {
            changed.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Watches> {
        // Poisoning can be ignored, because each change is made in one step.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyWatch {
    /// Waits until a key has changed since the last wait ended, or since the watch began.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        let mut watches = self.watches.lock();
        for key in &self.keys {
            if let Some(of_key) = watches.by_key.get_mut(key) {
                of_key.remove(&self.id);
                if of_key.is_empty() {
                    watches.by_key.remove(key);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use storage::keys::{catalog, changes};
    use types::grant::{GrantObject, Grantee};

    use super::*;

    #[test]
    fn a_cancel_wakes_the_watches_of_its_group() {
        let watches = KeyWatches::default();
        let both = ["g", "h"].map(|group| watches.watch(vec![steps::last_cancel(1, group)]));
        let (key, value) = (steps::cancel(1, "g", 2, 3), Vec::new());
        watches.notify(&[Op::put(key, value)]);
        let woken = both.map(|watch| watch.changed().now_or_never().is_some());
        assert_eq!(woken, [true, false]);
    }

    #[test]
    fn a_change_wakes_only_the_watches_of_its_key() {
        let watches = KeyWatches::default();
        let of = |owner| changes::last_change(1, Some(owner));
        let ann = watches.watch(vec![of("ann")]);
        let bob = watches.watch(vec![of("bob"), Kind::Grant.prefix()]);
        let woken = |key| {
            watches.notify(&[Op::delete(key)]);
            [&ann, &bob].map(|watch| watch.changed().now_or_never().is_some())
        };
        assert_eq!(woken(of("ann")), [true, false]);
        assert_eq!(woken(of("anna")), [false, false]);
        let grant = catalog::grant(GrantObject::Table(1), &Grantee::User("x".into()));
        assert_eq!(woken(grant), [false, true]);
        drop((ann, bob));
        assert!(!watches.has_receivers());
    }
}
