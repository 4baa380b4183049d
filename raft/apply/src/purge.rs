//! Erases a user's text from the records that only apply writes.

use storage::Batch;
use storage::keys::Kind;
use topics::ApplyContext;
use types::command::Purge;
use types::outcome::CommandResult;

use super::idempotency;

/// Erases each record that belongs to the user, and skips the others.
pub(super) fn run(
    batch: &mut Batch,
    at: ApplyContext,
    Purge { user, keys }: &Purge,
) -> storage::Result<CommandResult> {
    for key in keys {
        match Kind::of(key) {
            Some(Kind::Message) => topics::purge::message(batch, at, user, key)?,
            Some(Kind::JobCopy) => topics::purge::job_copy(batch, at, user, key)?,
            Some(Kind::Step) => topics::purge::step(batch, at, user, key)?,
            Some(Kind::Child) => topics::purge::child(batch, at, user, key)?,
            Some(Kind::DeadLetter) => topics::purge::dead_letter(batch, user, key)?,
            Some(Kind::Delivery) => topics::purge::delivery(batch, user, key)?,
            Some(Kind::Change) => topics::changes::purge(batch, user, key)?,
            Some(Kind::Idempotency) => idempotency::purge(batch, user, key)?,
            _ => {}
        }
    }
    Ok(CommandResult::Done)
}
