//! The SQL texts in definitions, with the current or with new names of the objects in them.

pub mod names;
pub mod policies;
pub mod texts;
pub mod topics;
pub mod triggers;
pub mod views;
