//! The settings of one user name. The name needs no account, so the users of identity providers can
//! have settings too.

use serde::{Deserialize, Serialize};

use crate::schema::Role;

/// The settings of a name. A name with the default settings has no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserSettings {
    /// True after ALTER USER … NOLOGIN: no credential of this name is accepted.
    pub is_locked_out: bool,
    /// The user's own `user_max_bytes`, which replaces that of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// The role of a dropped account of this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_role: Option<Role>,
    /// True from a DROP USER that found a topic until PURGE. The name cannot get an account, which
    /// would get the answers to the messages of the dropped one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reserved: bool,
}
