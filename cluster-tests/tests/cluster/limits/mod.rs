//! Clients send too much, too slowly, or nonsense, and the others must not notice.

mod bad_input;
mod cost;
mod difficult_clients;
pub mod few_files;
mod hostile;
mod idle_clients;
mod log_bytes;
mod long_lists;
mod message_limits;
mod neighbours;
mod public;
mod request_memory;
mod reserves;
mod runaway_queries;
mod transfers;
mod user_bytes;
