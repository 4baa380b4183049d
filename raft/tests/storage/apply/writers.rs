//! Tests of the writer and the trace in messages.

use storage::keys::topics::message;
use types::command::{Change, CommandKind, Entry, RowEvent, Write};
use types::schema::RowOp;

use super::{State, event};
use crate::support::{entry, envelope, row_key};

/// Returns the message that an entry of this version stores for a row of this writer and trace.
fn stored(apply_version: u32, writer: &str, traceparent: &str) -> Vec<u8> {
    let change = Change {
        key: row_key(1).into(),
        after: Some(types::row::encode(1, []).into()),
        event: Some(RowEvent {
            user: String::new(),
            writer: writer.to_owned(),
            traceparent: traceparent.to_owned(),
            ..event(RowOp::Insert)
        }),
    };
    let write = CommandKind::Write(Write {
        delete_ranges: Vec::new(),
        changes: vec![change],
    });
    let entry = Entry {
        apply_version,
        ..entry(1, vec![envelope(vec![write.into()])])
    };
    let mut state = State::default();
    state.try_apply(&entry).unwrap();
    state.get(&message(5, 0, 0)).unwrap()
}

#[test]
fn since_version_12_a_message_keeps_its_writer() {
    assert_eq!(stored(11, "bob", ""), stored(11, "", ""));
    let new = stored(12, "bob", "");
    let decoded = topics::message::decode(&message(5, 0, 0), &new).unwrap();
    assert_eq!(decoded.notes().unwrap().writer, "bob");
    assert_eq!(decoded.user, "");
}

#[test]
fn since_version_12_a_message_keeps_its_trace() {
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    assert_eq!(stored(11, "", parent), stored(11, "", ""));
    let new = stored(12, "", parent);
    let decoded = topics::message::decode(&message(5, 0, 0), &new).unwrap();
    assert_eq!(decoded.notes().unwrap().traceparent, parent);
}
