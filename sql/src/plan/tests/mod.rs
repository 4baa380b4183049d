//! Plans statements and applies the plans to the in-memory engine.

mod describe;
mod executors;
mod expected;
mod expiry;
mod files;
mod fixture;
mod foreign_keys;
mod grants;
mod jobs;
mod join_lookups;
mod keys_read;
mod messages;
mod purge;
mod refusals;
mod relayed;
mod restrictions;
mod rewrites;
mod rows;
mod schema;
mod seed_flow;
mod transaction;
mod users;
mod writes;
