//! The first record of a cluster. The node that bootstraps the cluster writes it.

use storage::{Read, keys};
use types::schema::ClusterRecord;

use crate::state::fatal::{self, Fatal};

/// The first user, created with the cluster.
pub const ROOT: &str = "root";

/// Returns the cluster record, or none if the cluster has not been bootstrapped yet.
pub fn cluster(state: &dyn Read) -> Result<Option<ClusterRecord>, Fatal> {
    fatal::record(state, &keys::meta::cluster(), "cluster record")
}
