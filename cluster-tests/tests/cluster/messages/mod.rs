//! Topics, consumer groups, and the jobs of workers.

mod ack_repeats;
mod children;
mod consume_answers;
mod counts;
mod cron;
mod deliveries;
mod group_rules;
pub mod groups;
mod job_rules;
mod queues;
mod retention;
mod seed;
mod shares;
mod signals;
pub mod steps;
mod teams;
mod topic_streams;
mod topics;
mod traces;
