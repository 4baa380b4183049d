//! The parsed statements of a request, with the memory that they take from its user.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use sql::Parsed;

use crate::capacity::memory::Charge;

/// Parsed statements. Their memory counts until the last clone of this value is dropped.
#[derive(Clone, Default)]
pub struct Trees {
    statements: Parsed,
    _charge: Option<Arc<Charged>>,
}

struct Charged {
    statements: Parsed,
    /// The user and the text, if other requests can share the statements.
    source: Option<(String, String)>,
    _charge: Charge,
}

impl From<Parsed> for Trees {
    /// Returns statements whose memory does not count.
    fn from(statements: Parsed) -> Trees {
        Trees {
            statements,
            _charge: None,
        }
    }
}

impl Deref for Trees {
    type Target = Parsed;

    fn deref(&self) -> &Parsed {
        &self.statements
    }
}

impl fmt::Debug for Trees {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.statements, f)
    }
}

impl Charged {
    fn trees(self: Arc<Charged>) -> Trees {
        Trees {
            statements: Arc::clone(&self.statements),
            _charge: Some(self),
        }
    }
}

/// The trees that requests hold now, and that others can share.
#[derive(Default)]
pub(super) struct HeldTrees(Mutex<Vec<Weak<Charged>>>);

impl HeldTrees {
    /// Returns statements that keep their charge. With their user and text, others can find them.
    pub fn hold(&self, statements: Parsed, charge: Charge, source: Option<(&str, &str)>) -> Trees {
        let charged = Arc::new(Charged {
            statements,
            source: source.map(|(user, text)| (user.to_owned(), text.to_owned())),
            _charge: charge,
        });
        if source.is_some() {
            let mut all = self.0.lock();
            all.retain(|held| held.strong_count() > 0);
            all.push(Arc::downgrade(&charged));
        }
        charged.trees()
    }

    /// Returns the trees that a user holds for a text.
    pub fn find(&self, (user, text): (&str, &str)) -> Option<Trees> {
        let is_same = |source: &(String, String)| source.0 == user && source.1 == text;
        let all = self.0.lock();
        let mut held = all.iter().filter_map(Weak::upgrade);
        let found = held.find(|held| held.source.as_ref().is_some_and(is_same));
        found.map(Charged::trees)
    }
}
