//! API keys, with which programs act as a user until the key is revoked.

use serde::{Deserialize, Serialize};

use crate::ids::WallTimeUs;

/// An API key, as the record of its user has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// Id of the key, a ULID.
    pub id: String,
    /// The name that its creator has given it.
    pub name: String,
    /// SHA-256 of the key. The key itself is stored nowhere.
    pub sha256: [u8; 32],
    /// Time of creation.
    pub created_at: WallTimeUs,
}
