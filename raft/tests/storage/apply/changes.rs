//! The change log of a table that clients follow.

use storage::keys::rows;
use topics::changes::{self, ChangeLog, upkeep};
use types::Feature;
use types::command::Fence;
use types::value::Value;

use super::*;

const TABLE: u32 = 7;

fn key(owner: &str) -> Vec<u8> {
    rows::row(TABLE, Some(owner), [&Value::Int(1)]).into()
}

fn followed() -> State {
    let mut state = State::default();
    let follow = upkeep::follow(&*state.engine.snapshot(), TABLE, 0);
    state.apply_one(follow.unwrap().unwrap());
    state
}

/// Returns the log index of each change of an owner, and whether there is a row before and after.
fn changes_of(state: &State, owner: &str) -> Vec<(u64, bool, bool)> {
    let read = state.engine.snapshot();
    let log = ChangeLog::load(&*read, TABLE).unwrap().unwrap();
    let changes = changes::after(&*read, &log, Some(owner), log.started());
    let changes = changes.unwrap().unwrap().map(Result::unwrap);
    changes
        .map(|(at, change)| (at.index, change.before.is_some(), change.after.is_some()))
        .collect()
}

#[test]
fn only_applied_changes_are_recorded_for_their_owner() {
    let mut state = followed();
    state.apply(1, vec![put(&key("ann"), b"a"), put(&key("ann"), b"b")]);
    state.apply(1, vec![delete(&key("ann")), delete(&key("bob"))]);
    let mut refused = put(&key("ann"), b"c");
    refused
        .commands
        .push(CommandKind::Fence(Fence::default()).into());
    assert!(matches!(state.apply_one(refused), Outcome::Rejected(_)));
    let expected = [(2, false, true), (2, true, true), (3, true, false)];
    assert_eq!(changes_of(&state, "ann"), expected);
    assert_eq!(changes_of(&state, "bob"), []);
}

#[test]
fn an_entry_of_an_earlier_version_records_no_change() {
    let mut state = followed();
    let mut old = entry(1, vec![put(&key("ann"), b"a")]);
    old.apply_version = Feature::ChangeLogs.version() - 1;
    state.try_apply(&old).unwrap();
    assert_eq!(changes_of(&state, "ann"), []);
}
