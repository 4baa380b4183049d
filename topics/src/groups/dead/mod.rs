//! Dead jobs. `docs/adr/0092-dead-jobs.md` has the reasons.
//!
//! A job that its group gives up leaves the index, but keeps its steps. Three records connect it
//! with its dead letter:
//!
//! - The job's head names the letter.
//! - The mark beside the letter names the job.
//! - A listing under the key of the job, or of its first ancestor, names the letter.
//!
//! The job is dead while it has a letter and its group will not deliver it. So a job that a reset
//! has queued again is dead once more if the group moves past it.

pub mod adoption;
pub mod check;
pub mod letter;
pub mod redrive;
pub mod sweep;
