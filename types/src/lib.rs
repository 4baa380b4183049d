//! Data types that the server and the Rust client share: ids, values, schemas, commands,
//! outcomes, error codes, limits, and the encodings of rows and cells.
//!
//! This crate does no IO, is not async, and uses no clocks or random numbers.

pub mod api_key;
pub mod cell;
pub mod children;
pub mod command;
pub mod copies;
pub mod cron;
pub mod enum_type;
pub mod erased;
pub mod error;
mod error_code;
mod feature;
pub mod file;
pub mod files_to;
pub mod grant;
pub mod histogram;
pub mod history;
pub mod ids;
pub mod infinity;
pub mod interval;
pub mod job;
pub mod limits;
pub mod message_limit;
pub mod numeric;
pub mod opaque;
pub mod outcome;
pub mod partition;
pub mod pending;
pub mod planted;
pub mod queue;
mod reason;
pub mod row;
pub mod schema;
pub mod sequence;
mod sql_state;
pub mod state_time;
pub mod steps;
pub mod temporary;
pub mod trace;
pub mod unicode;
pub mod units;
pub mod user_settings;
pub mod user_type;
pub mod value;

pub use error::{Error, Result};
pub use error_code::ErrorCode;
pub use feature::Feature;
pub use reason::ErrorReason;
pub use sql_state::SqlState;
