use super::*;

#[test]
fn an_envelope_needs_the_version_of_its_newest_command() {
    let envelope = |kinds: Vec<CommandKind>| Envelope {
        commands: kinds.into_iter().map(Command::from).collect(),
        ..Envelope::default()
    };
    let old = || CommandKind::Write(Write::default());
    let new = || {
        CommandKind::RequireVersion(RequireVersion {
            apply_version: APPLY_VERSION,
        })
    };
    assert_eq!(envelope(vec![]).apply_version(), APPLY_VERSION_MIN);
    assert_eq!(
        envelope(vec![old(), old()]).apply_version(),
        APPLY_VERSION_MIN
    );
    assert_eq!(
        envelope(vec![old(), new(), old()]).apply_version(),
        APPLY_VERSION
    );
}

#[test]
fn the_bytes_of_an_expected_value_are_frozen() {
    let expectation = Expectation::value("a", "b");
    assert_eq!(expectation.encode_to_vec(), b"\x0a\x01a\x10\x06\x3a\x01b");
}

#[test]
fn the_bytes_of_range_unchanged_are_frozen() {
    let expectation = Expectation::range_unchanged(&b"a"[..], &b"b"[..], 7, 2);
    let frozen = [0x0a, 1, b'a', 0x10, 5, 0x18, 7, 0x28, 2, 0x32, 1, b'b'];
    assert_eq!(expectation.encode_to_vec(), frozen);
}

#[test]
fn the_bytes_of_require_version_are_frozen() {
    let require = |apply_version| CommandKind::RequireVersion(RequireVersion { apply_version });
    let bytes = Command::from(require(6)).encode_to_vec();
    assert_eq!(bytes, [0x7a, 2, 8, 6]);
}

#[test]
fn the_bytes_of_use_group_and_expire_group_are_frozen() {
    let group = || GroupId {
        topic_id: 1,
        group: "g".to_owned(),
    };
    let bytes = |kind| Command::from(kind).encode_to_vec();
    assert_eq!(
        bytes(CommandKind::UseGroup(group())),
        [0x62, 5, 8, 1, 0x12, 1, b'g']
    );
    assert_eq!(
        bytes(CommandKind::ExpireGroup(group())),
        [0x6a, 5, 8, 1, 0x12, 1, b'g']
    );
}

#[test]
fn the_bytes_of_job_step_are_frozen() {
    let entry = BuiltEntry {
        row_key: Bytes::from_static(b"r"),
        version_index: 2,
        version_ordinal: 3,
        key: Bytes::from_static(b"k"),
        primary_key: Bytes::from_static(b"p"),
    };
    let step = JobStep {
        job_id: 1,
        record: Bytes::from_static(b"{}"),
        entries: vec![entry],
        read_at: None,
    };
    let bytes = |step| Command::from(CommandKind::JobStep(step)).encode_to_vec();
    let entry = [10, 1, b'r', 16, 2, 24, 3, 34, 1, b'k', 42, 1, b'p'];
    let frozen = [&[0x72, 21, 8, 1, 18, 2, b'{', b'}', 26, 13][..], &entry].concat();
    assert_eq!(bytes(step.clone()), frozen);
    let read_at = Some(4);
    let frozen = [&[0x72, 23][..], &frozen[2..], &[32, 4]].concat();
    assert_eq!(bytes(JobStep { read_at, ..step }), frozen);
}

#[test]
fn the_bytes_of_advance_sequence_are_frozen() {
    let advance = AdvanceSequence {
        key: Bytes::from_static(b"k"),
        position: 300,
    };
    let bytes = Command::from(CommandKind::AdvanceSequence(advance)).encode_to_vec();
    assert_eq!(bytes, [0x82, 1, 6, 0x0a, 1, b'k', 0x10, 0xac, 2]);
}

#[test]
fn the_bytes_of_count_messages_are_frozen() {
    let count = CommandKind::CountMessages(crate::message_limit::CountMessages {
        topic_id: 3,
        user: "u".to_owned(),
        messages: 2,
    });
    let bytes = Command::from(count).encode_to_vec();
    assert_eq!(bytes, [0xb2, 1, 7, 0x08, 3, 0x12, 1, b'u', 0x18, 2]);
}

#[test]
fn the_bytes_of_compare_digest_are_frozen() {
    let compare = CompareDigest {
        index: 256,
        digest: 7,
    };
    let bytes = Command::from(CommandKind::CompareDigest(compare)).encode_to_vec();
    let frozen = [0xf2, 1, 12, 8, 0x80, 2, 0x11, 7, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(bytes, frozen);
}

#[test]
fn the_bytes_of_the_commands_of_queues_are_frozen() {
    let bytes = |kind| Command::from(kind).encode_to_vec();
    let arrange = ArrangeGroup {
        topic_id: 1,
        group: "g".to_owned(),
        partitions: 2,
        starts_at_end: true,
    };
    assert_eq!(
        bytes(CommandKind::ArrangeGroup(arrange)),
        [0x92, 1, 9, 8, 1, 0x12, 1, b'g', 0x18, 2, 0x20, 1]
    );
    let tend = TendGroup {
        topic_id: 1,
        group: "g".to_owned(),
        partition: 2,
    };
    assert_eq!(
        bytes(CommandKind::TendGroup(tend)),
        [0x9a, 1, 7, 8, 1, 0x12, 1, b'g', 0x18, 2]
    );
    let redrive = Redrive {
        topic_id: 1,
        letters: vec![DeadLetterId {
            partition: 2,
            offset: 3,
        }],
    };
    assert_eq!(
        bytes(CommandKind::Redrive(redrive)),
        [0xa2, 1, 8, 8, 1, 0x12, 4, 8, 2, 0x10, 3]
    );
    let messages = vec![Published {
        event: RowEvent::default(),
        body: Bytes::from_static(b"b"),
    }];
    assert_eq!(
        bytes(CommandKind::Publish(Publish { messages })),
        [0x8a, 1, 7, 0x0a, 5, 0x0a, 0, 0x12, 1, b'b']
    );
}

#[test]
fn the_bytes_of_the_verdict_of_a_nack_are_frozen() {
    let nack = Nack {
        error: "e".to_owned(),
        is_free: true,
        rejects: true,
        ..Nack::default()
    };
    assert_eq!(nack.encode_to_vec(), [0x3a, 1, b'e', 0x40, 1, 0x48, 1]);
}

#[test]
fn the_bytes_of_fence_are_frozen() {
    let fence = CommandKind::Fence(Fence {
        topic_id: 1,
        group: "g".to_owned(),
        lease_id: "l".to_owned(),
    });
    assert_eq!(
        Command::from(fence).encode_to_vec(),
        [0xaa, 1, 8, 8, 1, 0x12, 1, b'g', 0x1a, 1, b'l']
    );
}

#[test]
fn the_bytes_of_a_staged_envelope_are_frozen() {
    let envelope = Envelope {
        staged: Some(Staged { id: 5, parts: 2 }),
        ..Envelope::default()
    };
    assert_eq!(envelope.encode_to_vec(), [0x3a, 4, 8, 5, 0x10, 2]);
}

#[test]
fn the_bytes_of_audit_are_frozen() {
    let bytes = AuditSection::ALL.map(|section| {
        let audit = CommandKind::Audit(Audit {
            record: Bytes::from_static(b"r"),
            section: section.into(),
        });
        Command::from(audit).encode_to_vec()
    });
    assert_eq!(bytes[0], [0x52, 3, 0x0a, 1, b'r']);
    assert_eq!(bytes[1], [0x52, 5, 0x0a, 1, b'r', 0x10, 1]);
    assert_eq!(bytes[2], [0x52, 5, 0x0a, 1, b'r', 0x10, 2]);
}

#[test]
fn the_bytes_of_the_trace_of_an_event_are_frozen() {
    let event = RowEvent {
        traceparent: "t".to_owned(),
        ..RowEvent::default()
    };
    assert_eq!(event.encode_to_vec(), [0x42, 1, b't']);
}

#[test]
fn the_bytes_of_a_seen_size_are_frozen() {
    let retain = Retain {
        seen: Some(PartitionSize { end: 1, bytes: 2 }),
        ..Retain::default()
    };
    assert_eq!(retain.encode_to_vec(), b"\x32\x04\x08\x01\x10\x02");
    let with_copies = Retain {
        copies_max_bytes: Some(0),
        ..Retain::default()
    };
    assert_eq!(with_copies.encode_to_vec(), b"\x38\x00");
}
