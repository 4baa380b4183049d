//! The setting `files_to`, which moves files to a bucket (docs/adr/0084).

use prost::Message;

/// The position of a place in [`FilesTo::places`], from 1, or [`HOME`].
pub type PlaceNumber = u32;

/// Stands for the disks of the nodes.
pub const HOME: PlaceNumber = 0;

/// The directory of one cluster's objects in a bucket.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Place {
    /// The value of `files_to`.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The random name of the directory under that URL.
    #[prost(string, tag = "2")]
    pub id: String,
}

/// The record of the setting.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FilesTo {
    /// One place for each URL that was ever set. They never change.
    #[prost(message, repeated, tag = "1")]
    pub places: Vec<Place>,
    /// The place to which all files move.
    #[prost(uint32, tag = "2")]
    pub current: PlaceNumber,
}

impl FilesTo {
    /// Decodes a record. Returns `None` if it is damaged.
    pub fn from_bytes(bytes: &[u8]) -> Option<FilesTo> {
        let record = FilesTo::decode(bytes).ok()?;
        (record.places.len() >= record.current.max(1) as usize).then_some(record)
    }

    /// Returns a place, or `None` for [`HOME`].
    pub fn place(&self, number: PlaceNumber) -> Option<&Place> {
        self.places.get(number.checked_sub(1)? as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_setting_are_frozen() {
        let (url, id) = ("u".to_owned(), "i".to_owned());
        let setting = FilesTo {
            places: vec![Place { url, id }],
            current: 1,
        };
        let frozen = [10, 6, 10, 1, b'u', 18, 1, b'i', 16, 1];
        assert_eq!(setting.encode_to_vec(), frozen);
        assert_eq!(FilesTo::from_bytes(&frozen), Some(setting));
    }
}
