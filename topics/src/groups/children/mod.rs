//! Child jobs. `docs/adr/0079-child-jobs.md` has the reasons.
//!
//! A child is a message that a step of its parent has appended. Until it has an outcome, a link
//! leads from it to that step, and the family of its first ancestor lists it. The outcome is then
//! stored in the step, so it lasts as long as the parent's other steps.

pub mod check;
pub mod joins;
pub mod letters;
pub mod links;
pub mod losses;
pub mod outcomes;
pub mod repairs;
pub mod revival;
pub mod spawn;
