//! The process ids of connections.

use pgwire::api::{ClientInfo, PidSecretKeyGenerator, RandomPidSecretKeyGenerator};
use pgwire::messages::startup::SecretKey;

/// Gives connections random ids. A counter would give the same ids on all nodes, and
/// `pg_cancel_backend` would then cancel a statement on each.
#[derive(Default)]
pub struct ProcessIds(RandomPidSecretKeyGenerator);

impl PidSecretKeyGenerator for ProcessIds {
    fn generate(&self, client: &dyn ClientInfo) -> (i32, SecretKey) {
        let (_, secret) = self.0.generate(client);
        (rand::random_range(1..=i32::MAX), secret)
    }
}
