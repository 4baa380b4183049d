use std::collections::BTreeMap;

use proptest::prelude::*;
use storage::Engine;
use storage::memory::MemoryEngine;
use types::command::{CommandKind, Envelope};
use types::ids::WallTimeUs;
use types::value::Value;

use super::*;
use crate::check::Definitions;
use crate::limits::{CHANGES_KEPT_MAX_BYTES, CHANGES_KEPT_MS, CHANGES_UNUSED_MS};

const TABLE: TableId = 7;
const MINUTE_MS: u64 = 60_000;

/// A state with one table, and a clock.
struct World {
    batch: Batch,
    index: u64,
    now: WallTimeUs,
}

impl World {
    fn new() -> World {
        World {
            batch: Batch::new(MemoryEngine::new().snapshot()),
            index: 0,
            now: 1_000_000,
        }
    }

    fn next(&mut self) -> Version {
        self.index += 1;
        Version {
            index: self.index,
            ordinal: 0,
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now += i64::try_from(ms).unwrap() * 1_000;
    }

    /// Applies the write of an envelope. Returns false if there is none.
    fn apply(&mut self, envelope: Option<Envelope>) -> bool {
        let Some(command) = envelope.and_then(|mut envelope| envelope.commands.pop()) else {
            return false;
        };
        let Some(CommandKind::Write(write)) = command.kind else {
            panic!("{command:?}");
        };
        for range in write.delete_ranges {
            let range = KeyRange::new(range.start.as_ref(), range.end.as_ref());
            self.batch.delete_range(range);
        }
        for change in write.changes {
            self.store(change.key.to_vec(), change.after.as_deref());
        }
        true
    }

    fn store(&mut self, key: Vec<u8>, value: Option<&[u8]>) -> Version {
        let at = self.next();
        let after = value.map(|value| [&at.to_bytes(), value].concat());
        let mut recorder = Recorder::default();
        let recorded = recorder.change(&mut self.batch, at, &key, after.as_deref());
        recorded.unwrap();
        match after {
            Some(after) => self.batch.put(key, after),
            None => self.batch.delete(key),
        }
        at
    }

    fn put(&mut self, owner: &str, value: &[u8]) -> Version {
        self.store(
            rows::row(TABLE, Some(owner), [&Value::Int(1)]).into(),
            Some(value),
        )
    }

    fn follow(&mut self) -> bool {
        self.apply(upkeep::follow(&self.batch, TABLE, self.now).unwrap())
    }

    fn tend(&mut self) -> bool {
        self.apply(upkeep::tend(&self.batch, TABLE, true, self.now).unwrap())
    }

    fn log(&self) -> ChangeLog {
        ChangeLog::load(&self.batch, TABLE).unwrap().unwrap()
    }

    fn after(&self, owner: &str, position: Version) -> Option<Vec<Version>> {
        let changes = after(&self.batch, &self.log(), Some(owner), position).unwrap();
        Some(changes?.map(|change| change.unwrap().0).collect())
    }

    fn keys(&self, kind: Kind) -> usize {
        let all = KeyRange::prefix(&kind.prefix());
        self.batch.scan(&all, Direction::Forward).count()
    }
}

/// Every test ends with the checker.
impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let violations = crate::check::state(&self.batch, Definitions::Stored);
            assert_eq!(violations.unwrap(), [""; 0]);
        }
    }
}

#[test]
fn only_a_followed_table_has_changes_and_the_log_ends_with_its_use() {
    let mut world = World::new();
    world.put("ann", b"a");
    assert_eq!(world.keys(Kind::Change) + world.keys(Kind::LastChange), 0);
    assert!(world.follow() && !world.follow());
    let started = world.log().started();
    let changed = world.put("ann", b"b");
    assert_eq!(world.after("ann", started), Some(vec![changed]));
    assert_eq!(world.after("bob", started), Some(vec![]));

    world.wait(CHANGES_UNUSED_MS - 1);
    assert!(world.follow(), "a subscriber renews the log");
    world.wait(CHANGES_UNUSED_MS - 1);
    world.tend();
    assert_eq!((world.log().is_on, world.log().started()), (true, started));
    world.wait(1);
    assert!(world.tend() && !world.tend());
    world.put("ann", b"c");
    assert_eq!(world.keys(Kind::Change) + world.keys(Kind::LastChange), 0);

    assert!(world.follow());
    assert!(world.log().was_stopped() && world.log().started() > changed);
    world.put("ann", b"d");
    world.apply(upkeep::tend(&world.batch, TABLE, false, world.now).unwrap());
    for kind in [Kind::ChangeLog, Kind::Change, Kind::LastChange] {
        assert_eq!(world.keys(kind), 0, "{kind:?} of a dropped table");
    }
}

#[test]
fn an_idle_log_needs_no_writes_and_an_idle_owner_misses_nothing() {
    let mut world = World::new();
    world.follow();
    let (first, second) = (world.put("ann", b"a"), world.put("ann", b"b"));
    let mut writes = 0;
    for _ in 0..600 {
        world.wait(MINUTE_MS);
        writes += usize::from(world.tend());
    }
    assert_eq!(writes, 2, "one ends the period, and one removes it");
    assert_eq!(world.keys(Kind::Change), 0);
    assert_eq!(world.after("ann", first), None);
    let third = world.put("ann", b"c");
    assert_eq!(world.after("ann", first), None);
    assert_eq!(world.after("ann", second), Some(vec![third]));
}

#[test]
fn a_large_log_keeps_its_newest_changes() {
    let mut world = World::new();
    world.follow();
    let started = world.log().started();
    let row = vec![0; usize::try_from(CHANGES_KEPT_MAX_BYTES / 10).unwrap()];
    let mut previous = started;
    for _ in 0..8 {
        let changed = world.put("ann", &row);
        world.tend();
        assert_eq!(world.after("ann", previous), Some(vec![changed]));
        previous = changed;
    }
    assert_eq!(world.after("ann", started), None);
}

#[test]
fn the_bytes_of_a_change_and_of_a_log_are_frozen() {
    let mut world = World::new();
    world.follow();
    world.put("a", b"x");
    let at = world.put("a", b"y");
    let period = world.log().version;
    world.wait(CHANGES_KEPT_MS);
    world.tend();
    let hex = |key: Vec<u8>| -> String {
        let value = world.batch.get(&key).unwrap().unwrap();
        value.iter().map(|byte| format!("{byte:02x}")).collect()
    };
    assert_eq!(
        hex(keys::change(TABLE, period, Some("a"), at).into()),
        "0a0c000000000000000200000000\
         121000011400000007016100010580000001\
         1a0d00000000000000020000000078\
         220d00000000000000030000000079"
    );
    assert_eq!(
        hex(keys::log(TABLE).into()),
        "00000000000000040000000001\
         0a02080118c0843d20c0cc8bb50d2a0a0a02080110c0cc8bb50d"
    );
}

proptest! {
    #[test]
    fn a_reader_gets_all_changes_or_learns_that_some_are_gone(
        steps in prop::collection::vec((0..4_usize, 0..20_u64), 1..60),
    ) {
        let mut world = World::new();
        world.follow();
        let started = world.log().started();
        let mut history: BTreeMap<&str, Vec<(Version, WallTimeUs)>> = BTreeMap::new();
        for (step, minutes) in steps {
            world.wait(minutes * MINUTE_MS);
            match ["ann", "anna"].get(step) {
                Some(owner) => {
                    let change = (world.put(owner, b"v"), world.now);
                    history.entry(owner).or_default().push(change);
                }
                None if step == 2 => drop(world.follow()),
                None => drop(world.tend()),
            }
        }
        let oldest = world.now - i64::try_from(CHANGES_KEPT_MS).unwrap() * 1_000;
        for (owner, changes) in history {
            for index in started.index..=world.index {
                let position = Version { index, ordinal: 0 };
                let later = changes.iter().filter(|(at, _)| *at > position);
                let (versions, times): (Vec<_>, Vec<_>) = later.copied().unzip();
                match world.after(owner, position) {
                    Some(found) => prop_assert_eq!(found, versions),
                    None => prop_assert!(times[0] <= oldest, "removed too early"),
                }
            }
        }
    }
}
