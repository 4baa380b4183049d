//! Advances the positions of sequences.

use storage::{Batch, Error, Read};
use topics::ApplyContext;
use types::command::AdvanceSequence;
use types::ids::Version;
use types::outcome::CommandResult;

use super::write::versioned;

/// Stores the position, unless the stored one is at least as high. A sequence without a stored
/// position is at 0.
pub(super) fn advance(
    batch: &mut Batch,
    at: ApplyContext,
    advance: &AdvanceSequence,
) -> storage::Result<CommandResult> {
    let stored = match batch.get(&advance.key)? {
        Some(value) => position(&value)?,
        None => 0,
    };
    if advance.position > stored {
        let position = advance.position.to_be_bytes();
        batch.put(advance.key.to_vec(), versioned(at.version, &position));
    }
    Ok(CommandResult::Done)
}

fn position(stored: &[u8]) -> storage::Result<u64> {
    let position = Version::split(stored).and_then(|(_, position)| position.try_into().ok());
    let position = position.ok_or_else(|| Error::Corrupt {
        what: "the position of a sequence is not a number".to_owned(),
    })?;
    Ok(u64::from_be_bytes(position))
}
