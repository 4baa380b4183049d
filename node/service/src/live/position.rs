//! The ids of events, with which a client resumes a subscription on any node.
//!
//! An id has a position in the log, and a hash of the cluster, the user and the query. A client
//! that sends it with another query has other rows, so it must begin again.

use std::fmt;

use sha2::{Digest, Sha256};
use types::ids::Version;
use types::{Error, ErrorCode, Result};

/// Makes the ids of one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventIds(u64);

/// The id of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventId {
    pub(super) position: Version,
    pub(super) ids: EventIds,
}

impl EventIds {
    /// Returns the ids of the subscription that these texts describe.
    pub(super) fn of<'a>(texts: impl IntoIterator<Item = &'a str>) -> EventIds {
        let mut hash = Sha256::new();
        for text in texts {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
        let hash = hash.finalize();
        EventIds(u64::from_be_bytes(std::array::from_fn(|at| hash[at])))
    }

    /// Returns ids that nodes of all releases answer with a reset.
    pub(super) fn not_resumable(self) -> EventIds {
        EventIds(!self.0)
    }

    /// Returns the id of the event at this position.
    pub fn at(self, position: Version) -> EventId {
        EventId {
            position,
            ids: self,
        }
    }
}

impl EventId {
    /// Reads an id. Returns INVALID_INPUT for any text that no subscription sends.
    pub fn parse(text: &str) -> Result<EventId> {
        let read = || {
            let mut parts = text.split('-').map(|n| u64::from_str_radix(n, 16).ok());
            let position = Version {
                index: parts.next()??,
                ordinal: parts.next()??.try_into().ok()?,
            };
            Some(EventIds(parts.next()??).at(position))
        };
        read().filter(|id| id.to_string() == text).ok_or_else(|| {
            let message = "Last-Event-ID is not the id of an event of a table's stream";
            Error::new(ErrorCode::InvalidInput, message)
        })
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Version { index, ordinal } = self.position;
        write!(f, "{index:x}-{ordinal:x}-{:016x}", self.ids.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_an_id_is_read() {
        let id = EventIds::of(["a", "b"]).at(Version::end_of(26));
        assert_eq!(EventId::parse(&id.to_string()), Ok(id));
        assert_ne!(id.ids, EventIds::of(["ab", ""]));
        let text = id.to_string();
        let (longer, padded) = (format!("{text}-1"), format!("0{text}"));
        for bad in ["", "7", "0:7", "1-2-3", "1-100000000-0", &longer, &padded] {
            assert!(EventId::parse(bad).is_err(), "{bad}");
        }
    }
}
