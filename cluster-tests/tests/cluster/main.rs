//! Tests that run real `duet` processes. All of them are in one binary, because linking takes
//! longer than most tests.
//!
//! Each module tests one subject.

#![expect(clippy::unwrap_used, reason = "a panic fails the test, as intended")]

mod ack_repeats;
mod addresses;
mod advisory_locks;
mod backup;
mod bad_input;
mod chaos;
mod client_commands;
mod clocks;
mod consume_answers;
mod controls;
mod crash;
mod damaged_files;
mod deploy;
mod differential;
mod difficult_clients;
mod digests;
mod disk;
mod disk_failures;
mod drivers;
mod failover;
mod far_behind;
mod few_files;
mod files;
mod first_run;
mod group_rules;
mod groups;
mod history;
mod hostile;
mod idle_clients;
mod isolation;
mod large_state;
mod large_tables;
mod members;
mod metrics;
mod open_transactions;
mod other_clients;
mod own;
mod partitions;
mod planned;
mod postgres_clients;
mod postgres_copies;
mod postgres_logins;
mod postgres_time_zones;
mod postgres_timeouts;
mod postgres_wire;
mod power;
mod prompt;
mod reads;
mod recover;
mod restored_tables;
mod retention;
mod row_expiry;
mod runaway_queries;
mod runbook;
mod scheduled_backups;
mod seed;
mod sequences;
mod snapshots;
mod sql_files;
mod sql_statements;
mod sql_types;
mod sql_users;
mod start_up;
mod steady;
mod streamed_results;
mod temporary_tables;
mod tls;
mod topic_streams;
mod topics;
mod upgrade;
mod user_rows;
