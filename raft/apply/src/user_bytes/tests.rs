use std::collections::BTreeSet;

use prost::Message;
use storage::Engine;
use storage::keys::rows;
use storage::memory::MemoryEngine;
use types::command::{APPLY_VERSION, Change, DeleteRange, Entry, Envelope, Write};
use types::ids::TableId;
use types::outcome::Outcome;
use types::value::Value;

use super::*;
use crate::apply_entry;

fn apply(batch: &mut Batch, commands: Vec<CommandKind>) -> Outcome {
    let envelope = Envelope {
        commands: commands.into_iter().map(Command::from).collect(),
        ..Envelope::default()
    };
    let entry = Entry {
        apply_version: APPLY_VERSION,
        envelopes: vec![envelope],
        ..Entry::default()
    };
    let outcomes = apply_entry(batch, 1, &entry, &BTreeSet::new());
    outcomes.unwrap().remove(0)
}

fn change(key: Vec<u8>, len: Option<usize>) -> CommandKind {
    CommandKind::Write(Write {
        delete_ranges: Vec::new(),
        changes: vec![Change {
            key: key.into(),
            after: len.map(|len| vec![0; len].into()),
            event: None,
        }],
    })
}

fn remove(range: KeyRange) -> CommandKind {
    CommandKind::Write(Write {
        delete_ranges: vec![DeleteRange {
            start: range.start.into(),
            end: range.end.unwrap().into(),
        }],
        changes: Vec::new(),
    })
}

fn used(growth: i64, temporary: Option<TableId>) -> CommandKind {
    CommandKind::UseBytes(UseBytes {
        user: "ann".to_owned(),
        growth,
        max_bytes: Some(100),
        temporary,
    })
}

fn row(table: TableId, owner: Option<&str>, id: i32) -> Vec<u8> {
    rows::row(table, owner, [&Value::Int(id)]).into()
}

fn assert_counted(batch: &Batch) {
    let mut expected = Deltas::default();
    let counted = KeyRange::new(Kind::Row.prefix(), cursor(batch).unwrap().unwrap());
    for pair in storage::check::under(batch, &Kind::Row.prefix()) {
        let (key, stored) = pair.unwrap();
        if counted.contains(&key) {
            expected.add(&key, &stored, 1);
        }
    }
    let stored = storage::check::under(batch, &Kind::UserBytes.prefix()).map(Result::unwrap);
    let stored = stored.filter(|(key, _)| *key != keys::cursor());
    let stored = stored.map(|(key, bytes)| (key, i128::from(number(&bytes).unwrap())));
    assert_eq!(stored.collect::<BTreeMap<_, _>>(), expected.0);
}

#[test]
fn counts_of_bytes_follow_writes_at_every_position_of_the_cursor() {
    let (ann, bob) = (Some("ann"), Some("bob"));
    for steps in 0..12 {
        let mut batch = Batch::new(MemoryEngine::new().snapshot());
        for (table, owner) in [(1, ann), (1, bob), (2, None), (3, ann), (3, bob)] {
            let rows = (0..4).map(|id| change(row(table, owner, id), Some(10)));
            apply(&mut batch, rows.collect());
        }
        let (records, bytes) = (2, 1000);
        let step = CommandKind::CountBytes(CountBytes { records, bytes });
        apply(&mut batch, vec![change(keys::limit().into(), Some(0))]);
        apply(&mut batch, vec![step.clone(); steps]);
        for command in [
            change(row(1, ann, 1), Some(50)),
            change(row(1, bob, 9), Some(7)),
            change(row(2, None, 9), Some(7)),
            change(row(3, ann, 0), None),
            remove(KeyRange::new(row(1, bob, 1), row(1, bob, 3))),
            remove(KeyRange::prefix(&rows::owner_prefix(3, bob))),
            step.clone(),
            remove(KeyRange::prefix(&rows::table_prefix(1))),
        ] {
            apply(&mut batch, vec![command]);
            assert_counted(&batch);
        }
        apply(&mut batch, vec![step; 12]);
        assert_eq!(cursor(&batch).unwrap().unwrap(), ALL_COUNTED);
        assert_counted(&batch);
    }
}

#[test]
fn only_an_envelope_that_grows_beyond_the_limit_of_bytes_is_refused() {
    let mut batch = Batch::new(MemoryEngine::new().snapshot());
    let step = CommandKind::CountBytes(CountBytes::STEP);
    apply(
        &mut batch,
        vec![change(keys::limit().into(), Some(0)), step],
    );
    let mut fits = |commands| matches!(apply(&mut batch, commands), Outcome::Applied(_));
    assert!(!fits(vec![used(60, Some(9)), used(41, None)]));
    assert!(fits(vec![used(100, Some(9))]));
    assert!(!fits(vec![used(1, None)]));
    assert!(fits(vec![change(row(1, Some("ann"), 1), Some(10))]));
    assert!(fits(vec![used(5, None), used(-5, None)]));
    assert!(fits(vec![remove(KeyRange::prefix(&rows::table_prefix(9)))]));
    assert!(fits(vec![used(-50, Some(9)), used(60, None)]));
    assert_counted(&batch);
}

#[test]
fn the_bytes_of_the_commands_for_user_max_bytes_are_frozen() {
    let hex = |kind| types::file::hex(&Command::from(kind).encode_to_vec());
    assert_eq!(hex(used(-2, Some(9))), "ba010b0a03616e6e100318642009");
    let (records, bytes) = (2, 3);
    let step = CommandKind::CountBytes(CountBytes { records, bytes });
    assert_eq!(hex(step), "c2010408021003");
}

#[test]
fn the_bytes_of_catch_up_and_of_the_count_of_an_index_are_frozen() {
    let step = Command::from(CommandKind::CatchUp(types::command::CatchUp { bytes: 3 }));
    assert_eq!(types::file::hex(&step.encode_to_vec()), "8202020803");
    let count = keys::of_index(7, 3, "ann");
    assert_eq!(
        types::file::hex(&count),
        "00011c04000000070000000301616e6e0001"
    );
}
