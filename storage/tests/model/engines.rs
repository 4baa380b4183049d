//! Tests the contract of [`Engine`] on all engines: in memory, and RocksDB as log and as state.

use std::path::Path;

use crate::common::{
    Model, any_direction, any_key, any_range, any_value, delete_range, key, scan, scan_model,
};
use proptest::prelude::*;
use storage::keys::{Kind, catalog, meta, topics};
use storage::memory::MemoryEngine;
use storage::rocks::RocksEngine;
use storage::{Direction, Durability, Engine, Error, KeyRange, Op, Result};
use tempfile::TempDir;

type Open = fn(&Path) -> Result<Box<dyn Engine>>;

/// An engine under test, in a directory of its own.
struct Fixture {
    name: &'static str,
    engine: Box<dyn Engine>,
    open_checkpoint: Open,
    dir: TempDir,
}

fn fixtures() -> [Fixture; 3] {
    let log: Open = |dir| Ok(Box::new(RocksEngine::open_log(dir)?));
    let state: Open = |dir| Ok(Box::new(RocksEngine::open_state(dir)?));
    let memory: Open = |dir| Ok(Box::new(MemoryEngine::open_checkpoint(dir)?));
    let fresh: Open = |_| Ok(Box::new(MemoryEngine::new()));
    [
        ("memory", fresh, memory),
        ("log", log, log),
        ("state", state, state),
    ]
    .map(|(name, open, open_checkpoint)| {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir.path().join("db")).unwrap();
        Fixture {
            name,
            engine,
            open_checkpoint,
            dir,
        }
    })
}

fn put(key: Vec<u8>, value: &[u8]) -> Op {
    Op::put(key, value.to_vec())
}

fn delete(key: Vec<u8>) -> Op {
    Op::delete(key)
}

fn write(engine: &dyn Engine, ops: &[Op]) {
    engine.write(ops, Durability::Flushed).unwrap();
}

/// The range of all keys made by [`key`].
fn all() -> KeyRange {
    KeyRange::prefix(&key(b""))
}

fn keys_of(engine: &dyn Engine) -> Vec<Vec<u8>> {
    scan(&*engine.snapshot(), &all(), Direction::Forward)
        .into_iter()
        .map(|pair| pair.0)
        .collect()
}

#[test]
fn operations_of_a_write_are_applied_in_order() {
    for Fixture { name, engine, .. } in fixtures() {
        write(
            &*engine,
            &[
                put(key(b"a"), b"0"),
                put(key(b"b"), b"0"),
                put(key(b"c"), b"0"),
            ],
        );
        let range = KeyRange::new(key(b"a"), key(b"c"));
        let ops = [
            put(key(b"a"), b"1"),
            Op::DeleteRange { range },
            put(key(b"b"), b"2"),
            delete(key(b"c")),
            put(key(b"c"), b"3"),
            put(key(b"d"), b"4"),
            delete(key(b"d")),
        ];
        write(&*engine, &ops);
        assert_eq!(engine.get(&key(b"a")).unwrap(), None, "{name}");
        assert_eq!(engine.get(&key(b"b")).unwrap().unwrap(), b"2", "{name}");
        assert_eq!(engine.get(&key(b"c")).unwrap().unwrap(), b"3", "{name}");
        assert_eq!(engine.get(&key(b"d")).unwrap(), None, "{name}");
        assert_eq!(keys_of(&*engine), [key(b"b"), key(b"c")], "{name}");
    }
}

#[test]
fn a_write_is_visible_when_it_returns_but_not_in_older_snapshots() {
    for Fixture {
        name, engine, dir, ..
    } in fixtures()
    {
        write(
            &*engine,
            &[
                put(key(b"a"), b"old"),
                put(key(b"b"), b"old"),
                put(key(b"c"), b"old"),
            ],
        );
        let before = engine.snapshot();
        let shown = scan(&*before, &all(), Direction::Forward);

        write(&*engine, &[put(key(b"a"), b"new"), delete(key(b"b"))]);
        let range = KeyRange::new(key(b"c"), key(b"d"));
        write(
            &*engine,
            &[Op::DeleteRange { range }, put(key(b"d"), b"new")],
        );
        let after = engine.snapshot();
        engine.flush().unwrap();
        engine.checkpoint(&dir.path().join("copy")).unwrap();

        assert_eq!(scan(&*before, &all(), Direction::Forward), shown, "{name}");
        assert_eq!(before.get(&key(b"b")).unwrap().unwrap(), b"old", "{name}");
        assert_eq!(before.get(&key(b"d")).unwrap(), None, "{name}");
        assert_eq!(after.get(&key(b"a")).unwrap().unwrap(), b"new", "{name}");
        assert_eq!(after.get(&key(b"b")).unwrap(), None, "{name}");
        assert_eq!(after.get(&key(b"c")).unwrap(), None, "{name}");
        assert_eq!(keys_of(&*engine), [key(b"a"), key(b"d")], "{name}");
    }
}

#[test]
fn a_snapshot_outlives_its_engine() {
    for Fixture {
        name, engine, dir, ..
    } in fixtures()
    {
        write(&*engine, &[put(key(b"a"), b"1"), put(key(b"b"), b"2")]);
        let snapshot = engine.snapshot();
        drop(engine);
        assert_eq!(snapshot.get(&key(b"a")).unwrap().unwrap(), b"1", "{name}");
        assert_eq!(
            scan(&*snapshot, &all(), Direction::Reverse).len(),
            2,
            "{name}"
        );
        drop((snapshot, dir));
    }
}

#[test]
fn after_a_failed_write_all_writes_fail_and_reads_work() {
    for Fixture {
        name, engine, dir, ..
    } in fixtures()
    {
        write(&*engine, &[put(key(b"a"), b"1")]);
        let endless = Op::DeleteRange {
            range: KeyRange {
                start: key(b"x").into(),
                end: None,
            },
        };
        let failed = engine.write(&[put(key(b"a"), b"2"), endless], Durability::Flushed);
        assert!(matches!(failed, Err(Error::Io { .. })), "{name}");
        assert_eq!(engine.get(&key(b"a")).unwrap().unwrap(), b"1", "{name}");

        let next = engine.write(&[put(key(b"b"), b"1")], Durability::Flushed);
        assert!(matches!(next, Err(Error::Io { .. })), "{name}");
        assert!(engine.flush().is_err(), "{name}");
        assert!(
            engine.checkpoint(&dir.path().join("copy")).is_err(),
            "{name}"
        );
        assert_eq!(keys_of(&*engine), [key(b"a")], "{name}: reads must work");
    }
}

#[test]
fn a_checkpoint_is_independent_of_its_engine() {
    for Fixture {
        name,
        engine,
        open_checkpoint,
        dir,
    } in fixtures()
    {
        let ops: Vec<Op> = (0..2_000_u16)
            .map(|i| put(key(&i.to_be_bytes()), b"v"))
            .collect();
        write(&*engine, &ops);
        let shown = scan(&*engine.snapshot(), &all(), Direction::Forward);
        let copy = dir.path().join("copy");
        engine.checkpoint(&copy).unwrap();
        write(&*engine, &[put(key(b"later"), b"1")]);

        let opened = open_checkpoint(&copy).unwrap();
        assert_eq!(
            scan(&*opened.snapshot(), &all(), Direction::Forward),
            shown,
            "{name}"
        );
        write(&*opened, &[put(key(b"other"), b"1")]);
        assert_eq!(engine.get(&key(b"other")).unwrap(), None, "{name}");
        assert_eq!(engine.get(&key(b"later")).unwrap().unwrap(), b"1", "{name}");
        assert!(
            engine.checkpoint(&copy).is_err(),
            "{name}: the checkpoint overwrote a directory"
        );
    }
}

#[test]
fn an_empty_engine_can_be_checkpointed() {
    for Fixture {
        name,
        engine,
        open_checkpoint,
        dir,
    } in fixtures()
    {
        let copy = dir.path().join("copy");
        engine.checkpoint(&copy).unwrap();
        assert!(
            keys_of(&*open_checkpoint(&copy).unwrap()).is_empty(),
            "{name}"
        );
    }
}

#[test]
fn one_write_can_change_keys_of_all_kinds() {
    for Fixture { name, engine, .. } in fixtures() {
        let keys: Vec<Vec<u8>> = Kind::ALL
            .map(|kind| [kind.prefix(), b"key".to_vec().into()].concat())
            .into();
        write(
            &*engine,
            &keys
                .iter()
                .map(|k| put(k.clone(), b"v"))
                .collect::<Vec<_>>(),
        );
        for (kind, key) in Kind::ALL.into_iter().zip(&keys) {
            assert!(engine.get(key).unwrap().is_some(), "{name} {kind:?}");
            let range = KeyRange::prefix(&kind.prefix());
            for direction in [Direction::Forward, Direction::Reverse] {
                let found = scan(&*engine.snapshot(), &range, direction);
                assert_eq!(found, [(key.clone(), b"v".to_vec())], "{name} {kind:?}");
            }
        }
        let everything = Kind::ALL.map(|kind| Op::DeleteRange {
            range: KeyRange::prefix(&kind.prefix()),
        });
        write(&*engine, &everything);
        for key in &keys {
            assert_eq!(engine.get(key).unwrap(), None, "{name}");
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<Op>),
    Flush,
    Scan(KeyRange, Direction),
}

fn any_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (any_key(), any_value()).prop_map(|(key, value)| Op::put(key, value)),
        2 => any_key().prop_map(Op::delete),
        1 => any_range().prop_map(|range| Op::DeleteRange { range }),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => proptest::collection::vec(any_op(), 0..5).prop_map(Step::Write),
        1 => Just(Step::Flush),
        4 => (any_range(), any_direction()).prop_map(|(r, d)| Step::Scan(r, d)),
    ]
}

/// Changes the keys of a step to another kind.
fn of_kind(mut step: Step, kind: Kind) -> Step {
    let change = |key: &mut storage::Key| key[2] = key[2] - Kind::Row as u8 + kind as u8;
    let change_range = |range: &mut KeyRange| {
        change(&mut range.start);
        range.end.iter_mut().for_each(change);
    };
    match &mut step {
        Step::Write(ops) => ops.iter_mut().for_each(|op| match op {
            Op::Put { key, .. } | Op::Delete { key } => change(key),
            Op::DeleteRange { range } => change_range(range),
        }),
        Step::Flush => {}
        Step::Scan(range, _) => change_range(range),
    }
    step
}

fn apply(model: &mut Model, op: &Op) {
    match op {
        Op::Put { key, value } => {
            model.insert(key.to_vec(), value.to_vec());
        }
        Op::Delete { key } => {
            model.remove(&**key);
        }
        Op::DeleteRange { range } => delete_range(model, range),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn an_engine_behaves_like_an_ordered_map(
        steps in proptest::collection::vec(any_step(), 0..60),
        // The engine on disk reads segments and tables from copies in memory.
        kind in prop_oneof![Just(Kind::Row), Just(Kind::Segment), Just(Kind::Table)],
    ) {
        let steps: Vec<Step> = steps.into_iter().map(|step| of_kind(step, kind)).collect();
        let all = KeyRange::prefix(&kind.prefix());
        for Fixture { name, engine, .. } in fixtures() {
            let mut model = Model::new();
            let mut held = Vec::new();
            for step in &steps {
                match step {
                    Step::Write(ops) => {
                        write(&*engine, ops);
                        ops.iter().for_each(|op| apply(&mut model, op));
                        held.push((engine.snapshot(), model.clone()));
                    }
                    Step::Flush => engine.flush().unwrap(),
                    Step::Scan(range, direction) => prop_assert_eq!(
                        scan(&*engine.snapshot(), range, *direction),
                        scan_model(&model, range, *direction),
                        "{}", name
                    ),
                }
            }
            for (snapshot, model) in held {
                let shown = scan(&*snapshot, &all, Direction::Forward);
                prop_assert_eq!(shown, model.into_iter().collect::<Vec<_>>(), "{}", name);
            }
        }
    }
}

#[test]
fn concurrent_readers_see_complete_writes_in_order() {
    for Fixture { name, engine, .. } in fixtures() {
        let keys = [meta::applied(), catalog::table(1), topics::message(1, 0, 0)];
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for i in 1..=500_u32 {
                    let ops = keys
                        .each_ref()
                        .map(|key| put(key.to_vec(), &i.to_be_bytes()));
                    write(&*engine, &ops);
                }
            });
            let mut last = None;
            while !writer.is_finished() {
                let snapshot = engine.snapshot();
                let seen = keys.each_ref().map(|key| snapshot.get(key).unwrap());
                assert!(
                    seen.iter().all(|value| *value == seen[0]),
                    "{name}: a snapshot has a partial write"
                );
                assert!(
                    seen[0] >= last,
                    "{name}: a snapshot is older than the one before"
                );
                [last, ..] = seen;
            }
        });
        assert_eq!(
            engine.get(&keys[0]).unwrap().unwrap(),
            500_u32.to_be_bytes(),
            "{name}"
        );
    }
}
