//! Files in rows. The cell of a FILE column is a [`FileReference`]. The state has a [`FileRecord`]
//! for each file, which names the chunks that hold its bytes. The bytes themselves are neither in
//! the log nor in the state (docs/adr/0015).

use std::fmt::{self, Write};

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::ids::{LogIndex, TableId};

/// The name of a chunk: the SHA-256 of its bytes.
pub type ChunkName = [u8; 32];

/// The number of an upload period. A file can only be referenced for the first time in the period
/// in which its upload began, or in the next one.
pub type UploadPeriod = u32;

/// Id of a file. Every upload gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId {
    /// The period in which the upload began.
    pub period: UploadPeriod,
    /// A number that is unique in all periods.
    pub number: [u8; 16],
}

impl FileId {
    /// The period as text, such as `f0001`. It is the field `sub` of a cell.
    pub fn sub(&self) -> String {
        format!("f{:04}", self.period)
    }

    /// The number as 32 hexadecimal digits. It is the field `id` of a cell.
    pub fn id(&self) -> String {
        hex(&self.number)
    }

    /// Parses the results of [`FileId::sub`] and [`FileId::id`]. Returns `None` for other texts.
    pub fn parse(sub: &str, id: &str) -> Option<FileId> {
        let parsed = FileId {
            period: sub.strip_prefix('f')?.parse().ok()?,
            number: u128::from_str_radix(id, 16).ok()?.to_be_bytes(),
        };
        // Refuse other spellings of the same numbers, such as `f7` for `f0007`.
        (parsed.sub() == sub && parsed.id() == id).then_some(parsed)
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.sub(), self.id())
    }
}

/// The cell of a FILE column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileReference {
    /// See [`FileId::id`].
    pub id: String,
    /// See [`FileId::sub`].
    pub sub: String,
    /// Name of the file on the client's machine.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// Media type, such as `image/png`.
    pub mime: String,
    /// SHA-256 of the content, as hexadecimal digits.
    pub sha256: String,
}

impl FileReference {
    /// Parses the text of a cell.
    pub fn parse(text: &str) -> Option<FileReference> {
        serde_json::from_str(text).ok()
    }

    /// Returns the text of the cell.
    pub fn to_json(&self) -> String {
        match serde_json::to_string(self) {
            Ok(text) => text,
            Err(e) => unreachable!("strings and numbers always serialize: {e}"),
        }
    }

    /// Returns the id of the file.
    pub fn file_id(&self) -> Option<FileId> {
        FileId::parse(&self.sub, &self.id)
    }
}

/// Returns the id of the file that the text of a cell refers to.
pub fn id_in(cell: &str) -> Option<FileId> {
    FileReference::parse(cell)?.file_id()
}

/// A file, as the state describes it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FileRecord {
    /// The table in which the file was uploaded.
    #[prost(uint32, tag = "1")]
    pub table_id: TableId,
    /// Owner of the rows that can refer to the file. None in a SHARED table.
    #[prost(string, optional, tag = "2")]
    pub owner: Option<String>,
    /// See [`FileReference::name`].
    #[prost(string, tag = "3")]
    pub name: String,
    /// See [`FileReference::mime`].
    #[prost(string, tag = "4")]
    pub mime: String,
    /// See [`FileReference::size`].
    #[prost(uint64, tag = "5")]
    pub size: u64,
    /// SHA-256 of the content.
    #[prost(bytes = "bytes", tag = "6")]
    pub sha256: Bytes,
    /// The names of the chunks in order, one after the other. All chunks but the last one have
    /// [`crate::limits::FILE_CHUNK_BYTES`] of the content.
    #[prost(bytes = "bytes", tag = "7")]
    pub chunks: Bytes,
    /// True if the last search found no row or message that refers to the file. Then no new row can
    /// refer to it, and the next search decides whether it is removed.
    #[prost(bool, tag = "8")]
    pub unused: bool,
    /// The other tables to which a row with this file was copied.
    #[prost(uint32, repeated, tag = "9")]
    pub copied_to: Vec<TableId>,
    /// True if a recovery has lost a chunk of the file. Downloads fail, and backups leave it out.
    #[prost(bool, tag = "10")]
    pub lost: bool,
    /// The log index that the record had before the file was first marked as `lost`. It shows
    /// whether the owner was dropped after the upload.
    #[prost(uint64, optional, tag = "11")]
    pub original_index: Option<LogIndex>,
}

impl FileRecord {
    /// Decodes a record. Returns `None` if it is damaged.
    pub fn from_bytes(bytes: &[u8]) -> Option<FileRecord> {
        FileRecord::decode(bytes).ok()
    }

    /// Returns the tables whose rows can refer to this file.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        std::iter::once(self.table_id).chain(self.copied_to.iter().copied())
    }

    /// Returns the cell of a row that refers to this file.
    pub fn reference(&self, id: FileId) -> FileReference {
        FileReference {
            id: id.id(),
            sub: id.sub(),
            name: self.name.clone(),
            size: self.size,
            mime: self.mime.clone(),
            sha256: hex(&self.sha256),
        }
    }

    /// Returns the names of the chunks, in order.
    pub fn chunk_names(&self) -> impl Iterator<Item = ChunkName> {
        self.chunks.as_chunks().0.iter().copied()
    }
}

/// Returns bytes as hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        if write!(text, "{byte:02x}").is_err() {
            unreachable!("writing to a String cannot fail");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: FileId = FileId {
        period: 7,
        number: [0xab; 16],
    };

    fn record() -> FileRecord {
        FileRecord {
            table_id: 3,
            owner: Some("ann".to_owned()),
            name: "a \"b\".png".to_owned(),
            mime: "image/png".to_owned(),
            size: 5,
            sha256: Bytes::from_static(&[1; 2]),
            chunks: Bytes::from_static(&[2; 64]),
            unused: false,
            ..FileRecord::default()
        }
    }

    #[test]
    fn an_id_has_one_spelling() {
        let id = "ab".repeat(16);
        assert_eq!((ID.sub(), ID.id()), ("f0007".to_owned(), id.clone()));
        assert_eq!(FileId::parse("f0007", &id), Some(ID));
        let late = FileId {
            period: 123_456,
            ..ID
        };
        assert_eq!(FileId::parse("f123456", &id), Some(late));
        for (sub, id) in [
            ("f7", id.as_str()),
            ("0007", &id),
            ("f+007", &id),
            ("f0007", &id[1..]),
            ("f0007", &id.to_uppercase()),
            ("f0007", &format!("+{}", &id[1..])),
            ("f0007", "../../../../../../../etc/passwd!"),
        ] {
            assert_eq!(FileId::parse(sub, id), None, "{sub}/{id}");
        }
    }

    #[test]
    fn the_text_of_a_cell_is_frozen() {
        let text = record().reference(ID).to_json();
        let id = "ab".repeat(16);
        let frozen = format!(
            "{{\"id\":\"{id}\",\"sub\":\"f0007\",\"name\":\"a \\\"b\\\".png\",\"size\":5,\
             \"mime\":\"image/png\",\"sha256\":\"0101\"}}"
        );
        assert_eq!(text, frozen);
        assert_eq!(FileReference::parse(&text), Some(record().reference(ID)));
        assert_eq!(id_in(&text), Some(ID));
        assert_eq!(id_in("{}"), None);
    }

    #[test]
    fn the_bytes_of_a_record_are_frozen() {
        let short = FileRecord {
            name: "n".to_owned(),
            mime: "m".to_owned(),
            chunks: Bytes::from_static(&[9]),
            unused: true,
            ..record()
        };
        let frozen = [
            8, 3, 18, 3, b'a', b'n', b'n', 26, 1, b'n', 34, 1, b'm', 40, 5, 50, 2, 1, 1, 58, 1, 9,
            64, 1,
        ];
        assert_eq!(short.encode_to_vec(), frozen);
        let lost = FileRecord {
            lost: true,
            original_index: Some(7),
            ..FileRecord::default()
        };
        assert_eq!(lost.encode_to_vec(), [80, 1, 88, 7]);
        assert_eq!(record().chunk_names().count(), 2);
    }
}
