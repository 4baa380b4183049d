//! Tests of the steps of index builds.

use bytes::Bytes;
use storage::keys::{Kind, catalog};
use types::ErrorCode;
use types::command::{APPLY_VERSION, BuiltEntry, CommandKind, Entry, Envelope, JobStep};
use types::ids::{LogIndex, Version};
use types::outcome::{Outcome, Rejection};

use super::{State, at, is_applied};
use crate::support::{delete, entry, envelope, put, row_key};

/// A state with some rows. The key of each row is its number, and its version is the log entry with
/// this index.
fn rows(count: u64) -> State {
    let mut state = State::default();
    for id in 1..=count {
        state.apply_one(put(&row_key(id), b"row"));
    }
    state
}

fn index_key(kind: Kind, id: u8) -> Vec<u8> {
    [kind.prefix(), vec![id].into()].concat()
}

/// The entry of the first version of a row.
fn built(kind: Kind, id: u8) -> BuiltEntry {
    BuiltEntry {
        row_key: row_key(id.into()).into(),
        version_index: id.into(),
        version_ordinal: 0,
        key: index_key(kind, id).into(),
        primary_key: vec![id].into(),
    }
}

/// A step whose rows were read in the state after the log entry `read_at`.
fn step(read_at: Option<LogIndex>, entries: Vec<BuiltEntry>) -> Envelope {
    let step = JobStep {
        job_id: 7,
        record: Bytes::from_static(b"{}"),
        entries,
        read_at,
    };
    envelope(vec![CommandKind::JobStep(step).into()])
}

#[test]
fn a_step_adds_the_entries_of_rows_that_are_unchanged() {
    for kind in [Kind::Index, Kind::UniqueIndex] {
        let mut state = rows(3);
        // The second row is changed, and the third one is deleted.
        state.apply_one(put(&row_key(2), b"changed"));
        state.apply_one(delete(&row_key(3)));
        let all = (1..=3).map(|id| built(kind, id)).collect();
        let outcome = state.apply_one(step(Some(3), all));
        assert!(is_applied(&outcome), "{outcome:?}");
        assert_eq!(
            state.get(&index_key(kind, 1)).unwrap(),
            [&at(6, 0).to_bytes()[..], &[1]].concat()
        );
        assert_eq!(state.get(&index_key(kind, 2)), None);
        assert_eq!(state.get(&index_key(kind, 3)), None);
        assert_eq!(state.version(&catalog::job(7)), Some(at(6, 3)));
    }
}

#[test]
fn a_step_is_refused_if_another_row_has_the_key_of_an_entry() {
    let kind = Kind::UniqueIndex;
    let mut state = rows(2);
    let first = || vec![built(kind, 1)];
    assert!(is_applied(&state.apply_one(step(Some(2), first()))));
    // Repeating an entry has no effect.
    assert!(is_applied(&state.apply_one(step(Some(3), first()))));
    assert_eq!(state.version(&index_key(kind, 1)), Some(at(3, 0)));
    let before = state.dump();
    let other = BuiltEntry {
        key: index_key(kind, 1).into(),
        ..built(kind, 2)
    };
    match state.apply_one(step(Some(4), vec![built(kind, 2), other])) {
        Outcome::Rejected(Rejection::Refused { error, .. }) => {
            assert_eq!(error.code, ErrorCode::UniqueViolation);
        }
        outcome => panic!("{outcome:?}"),
    }
    assert_eq!(state.dump(), before);
}

#[test]
fn rows_are_compared_unless_the_step_is_the_next_change() {
    let kind = Kind::Index;
    let stale = || BuiltEntry {
        version_index: 9,
        ..built(kind, 1)
    };
    for (read_at, is_second, is_added) in [
        (Some(1), false, true),
        (Some(1), true, false),
        (Some(0), false, false),
        (Some(u64::MAX), false, false),
        (None, false, false),
    ] {
        let mut state = rows(1);
        let mut envelopes = vec![step(read_at, vec![stale()])];
        if is_second {
            envelopes.insert(0, envelope(Vec::new()));
        }
        state.apply(1, envelopes);
        let added = state.get(&index_key(kind, 1));
        assert_eq!(added.is_some(), is_added, "{read_at:?}, {is_second}");
    }
}

#[test]
fn since_version_9_a_step_replaces_entries() {
    for apply_version in [8, APPLY_VERSION] {
        let mut state = rows(1);
        let mut apply = || {
            let envelopes = vec![step(None, vec![built(Kind::Index, 1)])];
            let entry = Entry {
                apply_version,
                ..entry(1, envelopes)
            };
            assert!(is_applied(&state.try_apply(&entry).unwrap()[0]));
            state.version(&index_key(Kind::Index, 1)).unwrap()
        };
        let (first, second): (Version, Version) = (apply(), apply());
        assert_eq!(first, at(2, 0));
        assert_eq!(second == first, apply_version < 9, "{apply_version}");
    }
}
