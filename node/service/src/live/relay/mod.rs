//! The rows of tables with `durable = false`. They bypass the log, and every node keeps them in
//! memory (`docs/adr/0057-tables-in-memory.md`).
//!
//! [`store`] has the rows of this node, and [`overlay`] shows them to statements as if they were in
//! the state. [`feeds`] passes their changes to subscriptions. [`links`] gets the rows of the other
//! nodes, which [`server`] sends, and [`upkeep`] removes rows.

mod feeds;
mod held;
mod links;
mod memory;
mod overlay;
mod server;
mod store;
mod upkeep;
mod wire;

#[cfg(test)]
mod tests;

pub(crate) use self::feeds::Unread;
pub use self::memory::Relay;
pub(crate) use self::memory::Watching;
pub use self::server::service;
pub use self::store::Usage;
