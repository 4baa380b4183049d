//! The work that no client has requested. Most loops stand beside the service that they maintain.

pub mod audit;
pub mod background;
pub mod logged;
