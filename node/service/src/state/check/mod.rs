//! The checker of a whole state: every record has what it refers to, and indexes, chains, counters
//! and constraints agree with the rows. Each layer has the rules for its own kinds of records.

mod on_node;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::{Arc, LazyLock};

use sql::{Catalog, Inject, Planner, QueryEngine};
use storage::Snapshot;

pub use self::on_node::Check;
use crate::auth::passwords::{Hasher, PasswordWork};
use crate::sql::inject::{ClusterFacts, Ids};

/// Compiles the expressions for [`state`], because creating a planner takes longer than checking a
/// small state. It never plans a statement.
static PLANNER: LazyLock<Planner> = LazyLock::new(|| {
    let (facts, inject) = (Arc::new(ClusterFacts::new(Catalog::new())), inject());
    Planner::new(QueryEngine::new(facts, Arc::clone(&inject.entropy)), inject)
});

fn inject() -> Inject {
    Inject {
        entropy: Arc::new(Ids::new(0)),
        passwords: Arc::new(Hasher {
            work: PasswordWork::default(),
            has_scram: false,
        }),
    }
}

/// Reads a whole state, and returns one text for each violation. A sound state has none. Each text
/// begins with the kind and the key of a record; there are at most
/// [`CHECK_VIOLATIONS_MAX`](types::limits::CHECK_VIOLATIONS_MAX) for each kind.
///
/// # Errors
/// If the state cannot be read.
pub fn state(snapshot: Arc<dyn Snapshot>) -> storage::Result<Vec<String>> {
    on_node::all_layers(&PLANNER, &snapshot)
}
