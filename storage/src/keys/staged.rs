//! The keys of the parts of a [`types::command::Staged`] Envelope.

use super::Kind;
use crate::Key;

/// The prefix of all parts of an Envelope.
pub fn envelope(id: u64) -> Key {
    let mut key = Kind::Staged.prefix();
    key.extend_from_slice(&id.to_be_bytes());
    key
}

/// The prefix of the pieces of a part.
pub fn part(id: u64, part: u32) -> Key {
    let mut key = envelope(id);
    key.extend_from_slice(&part.to_be_bytes());
    key
}

/// The key of a piece of a part.
pub fn piece(id: u64, number: u32, piece: u32) -> Key {
    let mut key = part(id, number);
    key.extend_from_slice(&piece.to_be_bytes());
    key
}
