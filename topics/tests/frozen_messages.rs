//! Freezes the bytes of stored messages. They are on disks, so any change needs a new format
//! number.

use proptest::prelude::*;
use prost::Message as _;
use storage::Error;
use storage::keys::topics::message as message_key;
use topics::message::{Message, Notes, Origin, decode};
use types::ids::Version;
use types::schema::{PayloadMode, RowOp};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn update() -> Message<'static> {
    Message {
        renderer: 1,
        op: RowOp::Update,
        payload: PayloadMode::Diff,
        version: Version {
            index: 0x0102,
            ordinal: 3,
        },
        wall_time: 1_776_513_600_123_456,
        table_id: 9,
        user: "user_123",
        key: "01HS",
        before: Some(&[0, 0, 0, 1, 1]),
        after: Some(&[0, 0, 0, 2, 1, 2]),
        chain: 0xc0ff_ee00_0000_0007,
        notes: &[],
    }
}

#[test]
fn the_bytes_of_a_message_are_frozen() {
    let stored = update().encode(&message_key(1, 0, 5));
    assert_eq!(
        hex(&stored),
        "01010102\
         000000000000010200000003\
         00064fbace12f240\
         00000009\
         08757365725f313233\
         0430314853\
         060000000101\
         07000000020102\
         c0ffee0000000007\
         da7b0bcc"
    );
}

#[test]
fn the_bytes_of_a_dead_letter_are_frozen() {
    let origin = Origin {
        topic_id: 1,
        topic: "t".to_owned(),
        group: "g".to_owned(),
        partition: 2,
        offset: 3,
        deliveries: 4,
        error: "e".to_owned(),
        wall_time: 5,
    };
    let notes = Notes {
        has_no_key: true,
        origin: Some(origin),
        ..Notes::default()
    };
    let message = Message {
        notes: &notes.encode_to_vec(),
        ..update()
    };
    let key = message_key(1, 0, 5);
    let stored = message.encode(&key);
    assert_eq!(
        hex(&stored[..stored.len() - 4]),
        "02010102\
         000000000000010200000003\
         00064fbace12f240\
         00000009\
         08757365725f313233\
         0430314853\
         060000000101\
         07000000020102\
         170801121308011201741a01672002280330043a01654005\
         c0ffee0000000007"
    );
    assert_eq!(decode(&key, &stored).unwrap(), message);
}

#[test]
fn a_missing_image_differs_from_an_empty_one() {
    let key = message_key(1, 0, 0);
    for (before, after) in [(None, Some(&[][..])), (Some(&[][..]), None), (None, None)] {
        let message = Message {
            before,
            after,
            ..update()
        };
        assert_eq!(decode(&key, &message.encode(&key)).unwrap(), message);
    }
}

#[test]
fn every_flipped_bit_and_every_truncation_is_detected() {
    let key = message_key(1, 0, 5);
    let stored = update().encode(&key);
    for at in 0..stored.len() * 8 {
        let mut damaged = stored.clone();
        damaged[at / 8] ^= 1 << (at % 8);
        assert!(
            matches!(decode(&key, &damaged), Err(Error::Corrupt { .. })),
            "bit {at}"
        );
    }
    for len in 0..stored.len() {
        assert!(
            matches!(decode(&key, &stored[..len]), Err(Error::Corrupt { .. })),
            "{len}"
        );
    }
}

#[test]
fn a_message_is_valid_only_at_its_own_offset() {
    let stored = update().encode(&message_key(1, 0, 5));
    assert!(decode(&message_key(1, 0, 5), &stored).is_ok());
    for elsewhere in [
        message_key(1, 0, 6),
        message_key(1, 1, 5),
        message_key(2, 0, 5),
    ] {
        assert!(matches!(
            decode(&elsewhere, &stored),
            Err(Error::Corrupt { .. })
        ));
    }
}

#[test]
fn a_message_of_a_newer_version_is_not_reported_as_damaged() {
    let key = message_key(1, 0, 5);
    let mut stored = update().encode(&key);
    stored.truncate(stored.len() - 4);
    stored[0] = 3;
    let crc = crc32fast::hash(&[key.as_slice(), &stored].concat());
    stored.extend_from_slice(&crc.to_be_bytes());
    assert!(matches!(decode(&key, &stored), Err(Error::Foreign { .. })));
}

#[test]
fn milliseconds_round_down_before_1970_too() {
    let at = |wall_time| {
        Message {
            wall_time,
            ..update()
        }
        .timestamp_ms()
    };
    assert_eq!((at(1_999), at(-1), at(-1_000)), (1, -1, -1));
}

proptest! {
    #[test]
    fn messages_survive_a_round_trip(
        ids in (any::<u64>(), any::<u32>(), any::<i64>(), any::<u32>()),
        op in 0..3_i32,
        payload in 0..3_i32,
        user in ".{0,40}",
        key in ".{0,300}",
        before in prop::option::of(prop::collection::vec(any::<u8>(), 0..300)),
        after in prop::option::of(prop::collection::vec(any::<u8>(), 0..300)),
    ) {
        let (index, ordinal, wall_time, table_id) = ids;
        let message = Message {
            renderer: 1,
            op: RowOp::try_from(op).unwrap(),
            payload: PayloadMode::try_from(payload).unwrap(),
            version: Version { index, ordinal },
            wall_time,
            table_id,
            user: &user,
            key: &key,
            before: before.as_deref(),
            after: after.as_deref(),
            chain: index.rotate_left(7),
            notes: &[],
        };
        let storage_key = message_key(3, 2, index);
        let stored = message.encode(&storage_key);
        prop_assert_eq!(decode(&storage_key, &stored).unwrap(), message);
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let key = message_key(1, 0, 0);
        let mut sealed = bytes.clone();
        let crc = crc32fast::hash(&[key.as_slice(), &bytes].concat());
        sealed.extend_from_slice(&crc.to_be_bytes());
        prop_assert!(decode(&key, &bytes).is_err());
        // If the checksum is valid, encoding the decoded message must return the same bytes.
        if let Ok(message) = decode(&key, &sealed) {
            prop_assert_eq!(message.encode(&key), sealed);
        }
    }
}

#[test]
fn the_bytes_of_a_writer_are_frozen() {
    let notes = Notes {
        writer: "ann".to_owned(),
        ..Notes::default()
    };
    assert_eq!(notes.encode_to_vec(), b"\x1a\x03ann");
}

#[test]
fn the_bytes_of_a_trace_are_frozen() {
    let notes = Notes {
        traceparent: "00-t".to_owned(),
        ..Notes::default()
    };
    assert_eq!(notes.encode_to_vec(), b"\x22\x0400-t");
}
