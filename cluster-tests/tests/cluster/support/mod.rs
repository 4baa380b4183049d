//! Helpers for the tests of several folders.

pub mod history;
pub mod own;
