//! PostgreSQL's protocol, and its drivers.

mod advisory_locks;
pub mod clients;
pub mod copies;
mod disabled_triggers;
mod drivers;
mod logins;
mod prepared;
mod settings;
mod temporary_tables;
mod texts;
pub mod time_zones;
mod timeouts;
pub mod wire;
