//! The steps, waits and unused signals of messages, in groups with and without options.
//!
//! Each has a key of its own below the message's [`stored::Head`], which counts them. An item of a
//! queue says whether its message has a head, and a cursor without an index counts its heads. So a
//! message without steps costs no further read.
//!
//! A message that waits is delayed until its deadline, and its delivery does not count.
//! `queue/notify.rs` sends signals and cancels. `docs/adr/0059-steps.md` has the reasons.

pub mod check;
pub mod commands;
mod held;
pub mod kept;
pub mod stored;
pub mod waits;
