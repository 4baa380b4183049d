//! Runs statements that read.
//!
//! [`lookup`] answers a simple SELECT of few rows without DataFusion, and [`live`] tests single
//! rows for subscriptions. [`running`] and [`streamed`] run all other queries.

pub mod conditions;
mod describe;
pub mod explained;
pub mod live;
pub mod live_index;
mod live_listed;
pub mod live_sets;
pub mod locked_tables;
mod locking;
mod lookup;
mod matches;
pub mod new_tables;
mod plain_joins;
mod plain_select;
mod running;
pub mod streamed;
