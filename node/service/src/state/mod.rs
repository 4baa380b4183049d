//! The replicated state as a whole: snapshots and proposals, backups, checks and digests.

pub mod backup;
pub mod check;
pub mod consensus;
pub mod digest;
pub mod fatal;
