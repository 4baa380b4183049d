//! Tests of the log, apply, the state and snapshots, without consensus.

#![expect(clippy::unwrap_used, reason = "a panic makes the test fail")]

mod apply;
mod crash_points;
mod history;
mod install;
mod log_model;
mod log_store;
mod state_machine;
mod suite;
mod support;
mod surgery;
mod transfers;
