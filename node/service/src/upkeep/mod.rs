//! The work that no client has requested. Most loops stand beside the service that they maintain.

mod audit;
pub mod background;
pub(crate) mod driver;
pub mod logged;
