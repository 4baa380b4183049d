//! Consumer groups with options, which are called queues here.
//!
//! A queue delivers messages out of their order in the partition, so a window over offsets cannot
//! describe it. It has an index on disk instead, with one item for each message that is not done:
//!
//! ```text
//!  appended ──► blocked ──► ready ──► leased ──► done, or a dead letter
//!               (chain)     (lane)      │
//!                             ▲         ▼
//!                             └───── delayed
//! ```
//!
//! - A **chain** lists the items of one user and key, if the group is ordered by key. Only its
//!   first item can be ready.
//! - A **lane** lists the ready items of one user, user and key, or tenant, or of the whole
//!   partition, depending on `fair_by`. Items that have failed come before the others.
//! - The **turns** list the lanes that have items. A claim takes one item from the first lane, and
//!   moves that lane to the end.
//! - With a cap, a **share** lists the lanes of one holder, which is a user or a tenant. The turns
//!   then list the shares of the holders who are below the cap.
//! - Each **priority** has its own lanes, shares and turns.
//!
//! All of these are linked lists, so a claim reads a few records by their keys. Its time depends
//! neither on the backlog nor on the tombstones of finished items. Only the ends of leases and of
//! delays are found by scans.
//!
//! A message is indexed in the commit that appends it. A group that starts before the end of the
//! partition catches up in steps ([`tend`]).

pub mod allowance;
pub mod arrange;
pub mod arrival;
mod attempts;
mod cancel;
pub mod check;
pub mod claim;
pub mod copies;
pub mod dead_letters;
pub mod due;
mod failures;
pub mod index;
pub mod jobs;
pub mod lists;
pub mod notify;
pub mod numbers;
pub mod options;
pub mod pending;
pub mod records;
pub mod removal;
pub mod repair;
mod search;
pub mod settle;
mod shares;
pub mod tend;
#[cfg(test)]
mod tests;
pub mod turns;
pub mod unfinished;
