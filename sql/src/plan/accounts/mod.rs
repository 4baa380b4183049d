//! Plans the statements about users and their rights.

pub(super) mod current_grants;
pub(super) mod default_privileges;
pub(super) mod every_user;
pub(super) mod execute_as;
pub(super) mod grants;
pub(super) mod owned;
pub(super) mod purging;
pub(super) mod remaining;
pub(super) mod unknown_names;
pub(super) mod user_bytes;
pub(super) mod user_settings;
pub(super) mod users;
