//! Gives an open transaction the current grants.
//!
//! All statements of a transaction see its snapshot. However, a privilege that is revoked
//! after that must not stay valid until COMMIT. [`CurrentGrants`] is therefore a snapshot in which
//! only the grants come from a later state. The transaction's own changes are applied on top of it.
//! At COMMIT, apply checks that the grants on which the statements relied are unchanged.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Scan, Snapshot};
use types::command::Expectation;
use types::ids::Version;

/// A snapshot with the grants of a later state.
pub struct CurrentGrants {
    base: Arc<dyn Snapshot>,
    grants: Mutex<Grants>,
}

struct Grants {
    /// The state that contains the grants.
    state: Arc<dyn Snapshot>,
    /// The versions of the grants that statements have looked up.
    used: BTreeMap<Vec<u8>, Version>,
}

impl CurrentGrants {
    /// Creates a snapshot with the data and the grants of `base`.
    pub fn new(base: Arc<dyn Snapshot>) -> CurrentGrants {
        let grants = Grants {
            state: Arc::clone(&base),
            used: BTreeMap::new(),
        };
        CurrentGrants {
            base,
            grants: Mutex::new(grants),
        }
    }

    /// Returns a snapshot with the data and the grants of `base`, which remembers the grants that
    /// statements have looked up so far.
    pub fn moved_to(&self, base: Arc<dyn Snapshot>) -> CurrentGrants {
        let moved = CurrentGrants::new(base);
        moved.grants().used.clone_from(&self.grants().used);
        moved
    }

    /// Replaces the grants with those of a later state.
    pub fn update(&self, state: Arc<dyn Snapshot>) {
        self.grants().state = state;
    }

    /// Returns the expectations that all grants which statements have looked up are unchanged.
    pub fn expectations(&self) -> Vec<Expectation> {
        let grants = self.grants();
        let used = grants.used.iter();
        used.map(|(key, version)| Expectation::version(key.clone(), *version))
            .collect()
    }

    /// Ignores a poisoned lock. The grants are consistent after every step, even if another thread
    /// has panicked.
    fn grants(&self) -> MutexGuard<'_, Grants> {
        self.grants.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read for CurrentGrants {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        if Kind::of(key) != Some(Kind::Grant) {
            return self.base.lookup(key);
        }
        let mut grants = self.grants();
        let value = grants.state.get(key)?;
        if let Some((version, _)) = value.as_deref().and_then(Version::split) {
            // Keep the version that the first statement relied on.
            grants.used.entry(key.to_vec()).or_insert(version);
        }
        Ok(value.map(Cow::Owned))
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if Kind::of(&range.start) != Some(Kind::Grant) {
            return self.base.scan(range, direction);
        }
        // Copy all pairs. There are at most `GRANTS_MAX`.
        let pairs: Vec<_> = self.grants().state.scan(range, direction).collect();
        Box::new(pairs.into_iter())
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.base.file_bytes(range)
    }
}
