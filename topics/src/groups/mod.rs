//! Consumer groups: the messages that each group has acknowledged, has leased to consumers, or has
//! to deliver again.
//!
//! A group with options keeps an index of its messages, see `queue/mod.rs`. The others have an
//! interval map. Both kinds have the same cursors and leases.
//!
//! # The interval map
//!
//! A group has a cursor in each partition. `committed` is the first offset that is not done, and
//! `next` is the first offset that was never granted. All offsets below `committed` are done, and
//! all offsets from `next` on are fresh, so neither needs a record. The offsets in between are
//! covered by segments. A segment is a run of offsets in the same state:
//!
//! ```text
//!            committed                                  next
//! ───────────────┼───────────┬──────┬───────────┬─────────┼──────────────
//!  done          │ leased L1 │ done │ ready     │ leased  │  fresh
//!  (no record)   │ until t   │      │ from t'   │ L2 …    │  (no record)
//! ```
//!
//! - Two done segments are never adjacent, and the first segment is never done: `committed` moves
//!   past it instead.
//! - Every segment that is not done has a deadline key. It holds the time at which the segment can
//!   be granted again: when its lease expires, or when its delay ends.
//! - A lease has a record while it holds at least one offset. It holds an offset until the offset
//!   is acknowledged, negatively acknowledged, released or granted to another consumer. An expired
//!   lease keeps its offsets until one of these happens.
//! - If all offsets of a lease were acknowledged by its own consumer, its record is kept for
//!   another [`LEASE_DONE_KEEP_MS`](types::limits::LEASE_DONE_KEEP_MS). A separate key holds the
//!   time at which the record is removed.
//! - The numbers of leased and of released offsets in a partition are limited
//!   ([`GROUP_IN_FLIGHT_MAX`](crate::limits::GROUP_IN_FLIGHT_MAX)). That also limits the number of
//!   segments, and so the work of every command.
//!
//! Retention may raise a partition's floor, the first offset that still exists, above a group's
//! position. Only claims look at the floor: each first moves the position up to it.
//!
//! # Guarantees
//!
//! - No offset is in two live leases.
//! - Only [`reset()`] and [`redrive()`] move `committed` back.
//! - Every offset below `committed` was delivered, or was erased or removed by retention, or is
//!   below the position at which the group started or to which it was set, or was cancelled.
//! - A lease id is never assigned twice.
//!
//! `tests/machine.rs` checks these against a model that stores a state for every offset.

mod ack;
mod budget;
pub(crate) mod check;
pub(crate) mod children;
mod claim;
mod claimed;
pub(crate) mod dead;
mod deadline;
mod demand;
mod describe;
pub(crate) mod erased;
mod extend;
mod failure;
mod fence;
pub(crate) mod history;
mod holdings;
mod idle;
mod lease;
mod lease_id;
mod missed;
mod nack;
mod partition;
mod position;
pub(crate) mod queue;
pub(crate) mod record;
mod release;
mod releaser;
mod reset;
mod restore;
mod segment;
pub(crate) mod steps;
#[cfg(test)]
mod tests;

pub use ack::ack;
pub use children::links::forget_group as forget_children;
pub use children::spawn::spawn;
pub use claim::claim;
pub use claimed::releases_by_claim;
pub use dead::adoption::check_conversion;
pub use dead::redrive::{copy_needed, ended_letter, has_job, redrive};
pub use dead::sweep::remove_letters;
pub use deadline::next_deadline;
pub use demand::{Demand, demand, has_turn};
pub use describe::{GroupPosition, GroupReport, leases, position, positions};
pub use extend::extend;
pub use fence::fence;
pub use history::{forget_under as forget_history, timings};
pub use idle::{expire, is_use_record_due, record_use, unused};
pub use nack::nack;
pub use queue::arrange::arrange;
pub use queue::copies::unfinished_bytes;
pub use queue::jobs::{Job, jobs};
pub use queue::notify::{
    Cancelled, Reach, cancelled, leased_jobs, notify, reach, redundant_cancel, too_many_jobs,
};
pub use queue::options::options;
pub use queue::pending::pending;
pub use queue::tend::{tend, unrepaired, untended};
pub use release::release;
pub use reset::reset;
pub use restore::restore;
pub use steps::commands::{steps, store_step};
pub use steps::stored::forget_under as forget_steps;
pub use steps::waits::wait;
