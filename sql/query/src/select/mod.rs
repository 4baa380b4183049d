//! Runs statements that read.
//!
//! [`lookup`] answers a read by key without a plan, and [`live`] tests single rows for
//! subscriptions. [`running`] and [`streamed`] run the queries that [`crate::direct`] does not.

pub mod conditions;
mod describe;
pub mod exact_types;
pub mod explained;
pub mod live;
pub mod live_index;
mod live_listed;
pub mod live_sets;
pub mod locked_tables;
mod locking;
mod lookup;
pub mod new_tables;
pub mod param_type;
mod plain_select;
mod running;
pub(crate) mod shapes;
pub mod streamed;
