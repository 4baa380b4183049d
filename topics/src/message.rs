//! The stored form of a message.
//!
//! ```text
//! message := form (u8, 1 or 2) renderer (u8) op (u8) payload mode (u8)
//!            log index (u64) ordinal (u32) wall time (i64, µs) table id (u32)
//!            user (length, bytes) message key (length, bytes)
//!            before (image) after (image)
//!            in form 2: notes (length, [`Notes`])
//!            chain (u64)
//!            crc32 (u32) over the key in the state and all of the above
//! image   := 0, or length + 1 and the row as in `types::row`
//! length  := varint (LEB128); fixed numbers are big-endian
//! ```
//! The images are those that the payload mode needs: the row after the change, for DELETE the row
//! before it, and for the diff of an UPDATE both. The checksum also covers the key, so it detects a
//! message that is stored under a wrong offset. It is checked each time a message is decoded. A
//! published message has no table, and its payload in the place of the row after the change.
//!
//! An erased message has no user, key, images or notes. It keeps its times and its chain.
//!
//! The chain is a hash over the chain of the previous message and all bytes of this one before it.
//! See [`crate::chain`].

use prost::encoding::{decode_varint, encode_varint};
use storage::{Error, chain};
use types::children::Lineage;
use types::command::NO_TABLE;
use types::ids::{Offset, PartitionId, TableId, TopicId, Version, WallTimeUs};
use types::schema::{PayloadMode, RowOp};

/// The stored form of a message without notes.
const FORM: u8 = 1;
/// The stored form of a message with notes.
const FORM_WITH_NOTES: u8 = 2;
/// Length of the fields before the user, in bytes.
const FIXED_LEN: usize = 4 + Version::LEN + 8 + 4;
const CHAIN_LEN: usize = 8;
const CRC_LEN: usize = 4;

/// A decoded message. It borrows from the stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Version of the renderer that creates the payload.
    pub renderer: u8,
    /// The operation on the row.
    pub op: RowOp,
    /// The kind of payload.
    pub payload: PayloadMode,
    /// Position in the log of the change that created the message.
    pub version: Version,
    /// Wall time of the log entry, in µs since 1970.
    pub wall_time: WallTimeUs,
    /// Table of the row.
    pub table_id: TableId,
    /// Owner of the row. Empty for SHARED tables.
    pub user: &'a str,
    /// The message key.
    pub key: &'a str,
    /// The row before the change, if the payload needs it.
    pub before: Option<&'a [u8]>,
    /// The row after the change, if the payload needs it.
    pub after: Option<&'a [u8]>,
    /// The encoded [`Notes`], or nothing.
    pub notes: &'a [u8],
    /// Value of the partition's hash chain at this message.
    pub chain: u64,
}

/// Facts that not all messages have.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notes {
    /// True if the KEY of the source was NULL or empty.
    #[prost(bool, tag = "1")]
    pub has_no_key: bool,
    /// The origin, if the message is a dead letter.
    #[prost(message, optional, tag = "2")]
    pub origin: Option<Origin>,
    /// The user whose statement has changed a SHARED row, or empty.
    #[prost(string, tag = "3")]
    pub writer: String,
    /// The `traceparent` of the write, or empty.
    #[prost(string, tag = "4")]
    pub traceparent: String,
    /// The ancestors, if a job has spawned the message.
    #[prost(message, optional, boxed, tag = "5")]
    pub lineage: Option<Box<Lineage>>,
    /// The tenant, or empty.
    #[prost(string, tag = "6")]
    pub tenant: String,
    /// One of [`types::queue::PRIORITIES`].
    #[prost(uint32, tag = "7")]
    pub priority: u32,
}

impl Notes {
    /// Returns the ancestors if the message is a child for this group. A dead letter is none.
    pub fn lineage_in(&self, group: &str) -> Option<&Lineage> {
        let lineage = self.lineage.as_deref();
        lineage.filter(|of| of.group == group && self.origin.is_none())
    }
}

/// The place and the reason of a dead letter's failure.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Origin {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// Name of the topic.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The group that failed.
    #[prost(string, tag = "3")]
    pub group: String,
    /// The partition.
    #[prost(uint32, tag = "4")]
    pub partition: PartitionId,
    /// The offset.
    #[prost(uint64, tag = "5")]
    pub offset: Offset,
    /// Number of deliveries.
    #[prost(uint32, tag = "6")]
    pub deliveries: u32,
    /// The last error. Empty if no consumer gave one.
    #[prost(string, tag = "7")]
    pub error: String,
    /// Wall time at which the message was first appended to any topic.
    #[prost(int64, tag = "8")]
    pub wall_time: WallTimeUs,
}

impl Message<'_> {
    /// Encodes the message for storing it under `storage_key`.
    pub fn encode(&self, storage_key: &[u8]) -> Vec<u8> {
        add_chain_and_checksum(storage_key, self.body(), self.chain)
    }

    /// Computes the message's chain value from the previous message's value `before`, and encodes
    /// it.
    pub fn encode_after(&mut self, storage_key: &[u8], before: u64) -> Vec<u8> {
        let body = self.body();
        self.chain = chain::link(before, &[&body]);
        add_chain_and_checksum(storage_key, body, self.chain)
    }

    fn body(&self) -> Vec<u8> {
        let image_len = |image: Option<&[u8]>| image.map_or(1, |image| image.len() + 5);
        let mut out = Vec::with_capacity(
            FIXED_LEN
                + CHAIN_LEN
                + CRC_LEN
                + self.user.len()
                + self.key.len()
                + self.notes.len()
                + 10
                + image_len(self.before)
                + image_len(self.after),
        );
        let form = match self.notes {
            [] => FORM,
            _ => FORM_WITH_NOTES,
        };
        out.extend_from_slice(&[form, self.renderer, self.op as u8, self.payload as u8]);
        out.extend_from_slice(&self.version.to_bytes());
        out.extend_from_slice(&self.wall_time.to_be_bytes());
        out.extend_from_slice(&self.table_id.to_be_bytes());
        put_slice(&mut out, self.user.as_bytes());
        put_slice(&mut out, self.key.as_bytes());
        put_image(&mut out, self.before);
        put_image(&mut out, self.after);
        if form == FORM_WITH_NOTES {
            put_slice(&mut out, self.notes);
        }
        out
    }

    /// Returns the message without its content.
    pub fn erased(&self) -> Message<'static> {
        Message {
            renderer: self.renderer,
            op: RowOp::Insert,
            payload: PayloadMode::Full,
            version: self.version,
            wall_time: self.wall_time,
            table_id: NO_TABLE,
            user: "",
            key: "",
            before: None,
            after: None,
            notes: &[],
            chain: self.chain,
        }
    }

    /// Returns true if the message was erased. Every other message has an image.
    pub fn is_erased(&self) -> bool {
        self.before.is_none() && self.after.is_none()
    }

    /// Returns the user to whom the message belongs: its owner, or else its writer, or nobody.
    ///
    /// # Errors
    /// Those of [`Message::notes`].
    pub fn author(&self) -> storage::Result<String> {
        match self.user {
            "" => Ok(self.notes()?.writer),
            owner => Ok(owner.to_owned()),
        }
    }

    /// Returns the user and the key.
    pub fn sender(&self) -> (&str, &str) {
        (self.user, self.key)
    }

    /// Decodes the notes.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if they are damaged.
    pub fn notes(&self) -> storage::Result<Notes> {
        prost::Message::decode(self.notes).map_err(|error| Error::Corrupt {
            what: format!("the notes of a message are damaged: {error}"),
        })
    }

    /// Returns the wall time at which the content was written. That of a dead letter or a child is
    /// earlier than the message's own.
    ///
    /// # Errors
    /// Those of [`Message::notes`].
    pub fn written_at(&self) -> storage::Result<WallTimeUs> {
        let notes = self.notes()?;
        let appended = notes.origin.map_or(self.wall_time, |of| of.wall_time);
        Ok(notes.lineage.map_or(appended, |of| of.written_at))
    }

    /// Wall time of the log entry, in ms since 1970.
    pub fn timestamp_ms(&self) -> i64 {
        self.wall_time.div_euclid(1_000)
    }
}

/// Decodes a message that is stored under `storage_key`, and checks its checksum.
///
/// # Errors
/// [`Error::Corrupt`] if the bytes are damaged. [`Error::Foreign`] if a newer version wrote them.
pub fn decode<'a>(storage_key: &[u8], stored: &'a [u8]) -> storage::Result<Message<'a>> {
    let (body, crc) = stored
        .split_last_chunk::<CRC_LEN>()
        .ok_or_else(|| corrupt(storage_key))?;
    if checksum(storage_key, body) != u32::from_be_bytes(*crc) {
        return Err(corrupt(storage_key));
    }
    let Some((&form @ (FORM | FORM_WITH_NOTES), fields)) = body.split_first() else {
        return Err(Error::Foreign {
            what: format!(
                "message {storage_key:02x?} has an unknown format; a newer version wrote it"
            ),
        });
    };
    parse(form, fields).ok_or_else(|| corrupt(storage_key))
}

/// Same as [`Message::is_erased`], without decoding the message.
pub(crate) fn is_erased(stored: &[u8]) -> bool {
    // The lengths of the user, the key and both images.
    stored.get(FIXED_LEN..FIXED_LEN + 4) == Some(&[0; 4][..])
}

/// Decodes the fields after the first byte. Returns none if they are inconsistent.
fn parse(form: u8, mut rest: &[u8]) -> Option<Message<'_>> {
    let [renderer, op, payload] = take(&mut rest)?;
    let (version, mut rest) = Version::split(rest)?;
    let rest = &mut rest;
    let message = Message {
        renderer,
        op: RowOp::try_from(i32::from(op)).ok()?,
        payload: PayloadMode::try_from(i32::from(payload)).ok()?,
        version,
        wall_time: i64::from_be_bytes(take(rest)?),
        table_id: u32::from_be_bytes(take(rest)?),
        user: take_str(rest)?,
        key: take_str(rest)?,
        before: take_image(rest)?,
        after: take_image(rest)?,
        notes: match form {
            FORM_WITH_NOTES => take_slice(rest)?,
            _ => &[],
        },
        chain: u64::from_be_bytes(take(rest)?),
    };
    rest.is_empty().then_some(message)
}

fn add_chain_and_checksum(storage_key: &[u8], mut body: Vec<u8>, chain: u64) -> Vec<u8> {
    body.extend_from_slice(&chain.to_be_bytes());
    let crc = checksum(storage_key, &body);
    body.extend_from_slice(&crc.to_be_bytes());
    body
}

fn checksum(storage_key: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(storage_key);
    hasher.update(body);
    hasher.finalize()
}

fn corrupt(storage_key: &[u8]) -> Error {
    Error::Corrupt {
        what: format!("message {storage_key:02x?} is damaged"),
    }
}

fn put_slice(out: &mut Vec<u8>, bytes: &[u8]) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn put_image(out: &mut Vec<u8>, image: Option<&[u8]>) {
    match image {
        None => out.push(0),
        Some(image) => {
            encode_varint(image.len() as u64 + 1, out);
            out.extend_from_slice(image);
        }
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, after) = rest.split_first_chunk::<N>()?;
    *rest = after;
    Some(*head)
}

fn take_len<'a>(rest: &mut &'a [u8], len: u64) -> Option<&'a [u8]> {
    let (head, after) = rest.split_at_checked(usize::try_from(len).ok()?)?;
    *rest = after;
    Some(head)
}

fn take_slice<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = decode_varint(rest).ok()?;
    take_len(rest, len)
}

fn take_str<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    std::str::from_utf8(take_slice(rest)?).ok()
}

/// Returns `None` for damaged bytes, and `Some(None)` if the message has no such image.
fn take_image<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match decode_varint(rest).ok()? {
        0 => Some(None),
        len_plus_one => take_len(rest, len_plus_one - 1).map(Some),
    }
}
