//! The checks of apply and of the storage that do not depend on the state. The leader runs them
//! before it proposes, so that a fault in a plan fails one request instead of all nodes.

use storage::keys::Kind;
use storage::{KeyRange, search};
use types::command::{CommandKind, Envelope, ExpectationKind};

/// Returns the reason as an error if no node could apply the envelope.
pub fn check_form(envelope: &Envelope) -> Result<(), String> {
    for expected in &envelope.expectations {
        match ExpectationKind::try_from(expected.kind).map_err(|error| error.to_string())? {
            ExpectationKind::RangeUnchanged => check_range(&expected.key, &expected.end)?,
            _ => kind_of(&expected.key).map(drop)?,
        }
    }
    for command in &envelope.commands {
        let kind = command.kind.as_ref().ok_or("a command has no kind")?;
        for (event, after) in kind.events() {
            topics::append::check_form(event, after).map_err(|error| error.to_string())?;
        }
        if let CommandKind::Write(write) = kind {
            for range in &write.delete_ranges {
                check_range(&range.start, &range.end)?;
            }
            for change in &write.changes {
                if let (Kind::Search, Some(value)) = (kind_of(&change.key)?, &change.after) {
                    search::Entry::of(&change.key, value).map_err(|error| error.to_string())?;
                }
            }
        }
    }
    Ok(())
}

fn kind_of(key: &[u8]) -> Result<Kind, &'static str> {
    Kind::of(key).ok_or("a key is of no known kind")
}

fn check_range(start: &[u8], end: &[u8]) -> Result<(), &'static str> {
    let last = KeyRange::prefix(&kind_of(start)?.prefix()).end;
    match !end.is_empty() && last.is_none_or(|last| *end <= *last) {
        true => Ok(()),
        false => Err("a range does not end within its kind of keys"),
    }
}
