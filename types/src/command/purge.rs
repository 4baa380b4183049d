//! The command that erases a user's text from the records that only apply writes.

use bytes::Bytes;
use prost::Message;

/// Erases what belongs to a user from messages, change logs and stored responses.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Purge {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The keys of records that mention the name. Apply skips those that no longer exist, and those
    /// that belong to somebody else.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub keys: Vec<Bytes>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, CommandKind};

    #[test]
    fn the_bytes_of_purge_are_frozen() {
        let purge = CommandKind::Purge(Purge {
            user: "u".to_owned(),
            keys: vec![Bytes::from_static(&[7])],
        });
        let frozen = [202, 1, 6, 10, 1, b'u', 18, 1, 7];
        assert_eq!(Command::from(purge).encode_to_vec(), frozen);
    }
}
