//! Tests of the record of the last write to each table.

use storage::KeyRange;
use storage::keys::{meta, rows};
use types::command::{CommandKind, DeleteRange, Entry, Envelope, Write};

use super::{State, at};
use crate::support::{delete, entry, envelope, put};

fn remove(prefix: &[u8]) -> Envelope {
    let KeyRange { start, end } = KeyRange::prefix(prefix);
    let range = DeleteRange {
        start: start.into(),
        end: end.unwrap().into(),
    };
    let write = Write {
        delete_ranges: vec![range],
        changes: Vec::new(),
    };
    envelope(vec![CommandKind::Write(write).into()])
}

#[test]
fn since_version_11_the_last_write_to_a_table_is_stored() {
    let mut state = State::default();
    let (row, last) = (rows::owner_prefix(7, Some("ann")), meta::last_write(7));
    let old = Entry {
        apply_version: 10,
        ..entry(1, vec![put(&row, b"a")])
    };
    state.try_apply(&old).unwrap();
    assert_eq!(state.version(&last), None);

    for write in [put(&row, b"b"), delete(&row), remove(&row)] {
        state.apply_one(write);
        assert_eq!(state.version(&last), Some(at(state.index, 0)));
    }
    state.apply_one(put(&rows::owner_prefix(8, None), b"c"));
    assert_eq!(state.version(&last), Some(at(4, 0)));
    state.apply_one(remove(&rows::table_prefix(7)));
    assert_eq!(state.version(&last), None);
}
