//! Starting, deploying and observing a cluster.

mod activity;
mod bench;
mod cancels;
mod console;
mod deploy;
mod doctor;
mod long_work;
mod metrics;
mod nginx;
pub mod proxies;
mod runbook;
mod start_up;
mod tls;
