//! Plans the statements that define enum types, composite types and domains.

pub(super) mod composite_types;
pub(super) mod domains;
pub(super) mod enum_types;
pub(super) mod type_cascade;
pub(super) mod type_texts;
pub(super) mod type_users;
