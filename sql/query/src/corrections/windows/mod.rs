//! Evaluates the window functions that DataFusion refuses or evaluates incorrectly. They get all
//! rows of a partition at once.
//!
//! - [`marker`] carries the parts of a frame for which DataFusion's plans have no place.
//! - [`replace`] finds the calls, and [`function`] evaluates them.
//! - [`frames`] finds the rows in the frame of each row, with the help of [`ranges`] for offsets in
//!   RANGE. [`aggregates`] aggregates these rows.

mod aggregates;
mod frames;
mod function;
pub mod marker;
mod ranges;
pub mod replace;
