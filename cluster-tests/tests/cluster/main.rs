//! Tests that run real `duet` processes. All of them are in one binary, because linking takes
//! longer than most tests.
//!
//! Each folder has the tests of one area, with a file for each subject.

#![expect(clippy::unwrap_used, reason = "a panic fails the test, as intended")]

mod access;
mod backups;
mod buckets;
mod cli;
mod faults;
mod limits;
mod membership;
mod messages;
mod migrations;
mod operations;
mod postgres;
mod releases;
mod sdk;
mod size;
mod statements;
mod subscriptions;
mod support;
mod transactions;
