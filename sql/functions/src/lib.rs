//! Values and the functions on them, with PostgreSQL's results.
//!
//! [`values`] converts between types, and from and to Arrow. The other folders have the functions
//! of one kind of data. [`postgres`] finds a scalar function by its name, and [`of_session`] has
//! those that depend on the caller or the time. [`bounded`] limits the size of results, and
//! [`lenient`] lets some of DataFusion's functions accept more types. [`interruptible`] replaces
//! those that would outlive a deadline.
//!
//! This crate does not plan queries or read rows.

pub mod aggregates;
mod any_types;
mod booleans;
pub mod bounded;
mod by_row;
mod errors;
pub mod expr_types;
pub mod interruptible;
mod json;
pub mod lenient;
mod limits;
pub mod lists;
pub mod methods;
pub mod numbers;
pub mod of_session;
pub mod postgres;
mod regexes;
pub mod search;
mod send;
pub mod settings;
mod texts;
pub mod time_zone;
pub mod times;
pub mod values;

// `features` has no code, but selects the features of dependencies.
use features as _;
