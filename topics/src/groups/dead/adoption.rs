//! Turns the dead letters of entries before version 15 of apply into dead jobs.
//!
//! The marks of such letters have the steps of their jobs, and no listing. The leader converts them
//! in the order of their keys. A command that needs dead jobs converts the last ones itself.

use std::collections::BTreeMap;

use storage::keys::children::{ADOPT, prefix};
use storage::keys::queues::split_mark;
use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read, Result, purges};
use types::children::{Child, DeadLetterPlace};
use types::queue::{DeadJob, DeadLetterMark};
use types::steps::Step;
use types::{Error, ErrorCode};

use super::letter::{self, Letter, Original, place_of};
use crate::ApplyContext;
use crate::groups::children::letters::{self, mark_key};
use crate::groups::queue::dead_letters::return_steps;
use crate::groups::queue::index::Index;
use crate::groups::queue::options::options;
use crate::groups::queue::records::Item;
use crate::groups::queue::repair::has_index;
use crate::groups::queue::unfinished;
use crate::groups::record::{self, Group};
use crate::groups::steps::stored::{Head, head_key};
use crate::limits::{TEND_MAX, TEND_MAX_BYTES};

/// Returns the marks that may have to be converted. The record of the progress is empty at the end.
fn rest(read: &dyn Read) -> Result<Option<KeyRange>> {
    let all = KeyRange::prefix(&Kind::DeadLetter.prefix());
    Ok(match read.get(&prefix(ADOPT))? {
        Some(start) => (!start.is_empty()).then_some(KeyRange {
            start: start.into(),
            ..all
        }),
        None => {
            let first = read.scan(&all, Direction::Forward).next().transpose()?;
            first.map(|_| all)
        }
    })
}

/// Returns true if no mark is left to convert.
pub fn is_complete(read: &dyn Read) -> Result<bool> {
    Ok(rest(read)?.is_none())
}

/// Records that the first dead letter of a state, which the caller sends, needs no conversion.
pub fn skip_first(batch: &mut Batch) -> Result<()> {
    if batch.get(&prefix(ADOPT))?.is_none() && is_complete(batch)? {
        batch.put(prefix(ADOPT), Vec::new());
    }
    Ok(())
}

/// Converts the next marks. Returns true if none is left.
pub fn step(batch: &mut Batch, at: ApplyContext) -> Result<bool> {
    let Some(marks) = rest(batch)? else {
        return Ok(true);
    };
    let (mut found, mut bytes, mut next) = (Vec::new(), 0, Vec::new());
    for pair in batch.scan(&marks, Direction::Forward) {
        let (key, stored) = pair?;
        if !split_mark(&key).1.is_empty() {
            continue;
        }
        if found.len() == TEND_MAX || bytes >= TEND_MAX_BYTES as u64 {
            next = key;
            break;
        }
        let mark: DeadLetterMark = record::decode(&key, &stored)?;
        bytes += mark.bytes;
        found.push(place_of(&key)?);
    }
    for place in found {
        if let Some(letter) = Letter::load(batch, place)?.filter(|of| of.mark.job.is_none()) {
            adopt(batch, at, letter)?;
        }
    }
    let is_complete = next.is_empty();
    batch.put(prefix(ADOPT), next);
    Ok(is_complete)
}

/// Returns `OVERLOADED` while more marks are left than one command may convert.
pub fn check_near_end(read: &dyn Read) -> Result<types::Result<()>> {
    let marks = rest(read)?;
    let mut marks = (marks.iter()).flat_map(|marks| read.scan(marks, Direction::Forward));
    Ok(match marks.nth(TEND_MAX).transpose()? {
        Some(_) => Err(in_progress()),
        None => Ok(()),
    })
}

/// Same as [`check_near_end`], for a planner. The conversion begins with version 15 of apply.
pub fn check_conversion(read: &dyn Read) -> Result<types::Result<()>> {
    match read.get(&prefix(ADOPT))? {
        Some(_) => check_near_end(read),
        None => Ok(Ok(())),
    }
}

/// Returns the error for a command that has to wait for the conversion.
pub fn in_progress() -> Error {
    let message = "the dead letters from before the upgrade are being indexed; try again";
    Error::new(ErrorCode::Overloaded, message)
}

/// Converts all marks that are left. [`check_near_end`] limits their number.
pub fn finish(batch: &mut Batch, at: ApplyContext) -> Result<()> {
    while !step(batch, at)? {}
    Ok(())
}

/// Returns true if the group that has sent a letter still exists, and is no later one of its name.
pub fn has_group(read: &dyn Read, letter: DeadLetterPlace) -> Result<bool> {
    let Some(Original { origin, sent, .. }) = Original::load(read, letter)? else {
        return Ok(false);
    };
    let group = keys::topics::group(origin.topic_id, &origin.group);
    Ok(record::load::<Group>(read, &group)?.is_some_and(|group| group.created_at <= sent.1))
}

fn adopt(batch: &mut Batch, at: ApplyContext, mut letter: Letter) -> Result<()> {
    let outcomes = letters::remove(batch, mark_key(letter.place))?;
    let steps = with_outcomes(std::mem::take(&mut letter.mark.steps), outcomes);
    let Some(original) = Original::load(batch, letter.place)? else {
        return Ok(());
    };
    let (origin, message) = (&original.origin, original.message()?);
    let place = (origin.topic_id, origin.group.as_str(), origin.partition);
    // A group that is being created has its options, but no index yet.
    let options = options(batch, place.0, place.1)?;
    let has_job = has_index(batch, place.0, place.1)?
        && has_group(batch, letter.place)?
        && !purges::is_unfinished(batch, &message.author()?)?;
    let Some(options) = options.filter(|_| has_job) else {
        letter.mark.job = Some(DeadJob {
            partition: origin.partition,
            offset: origin.offset,
            listed: Vec::new(),
        });
        record::store(batch, mark_key(letter.place), &letter.mark);
        return Ok(());
    };
    let (offset, key) = (origin.offset, head_key(place, origin.offset));
    let head: Head = record::load(batch, &key)?.unwrap_or_default();
    let item = unfinished::item(batch, place, offset)?;
    // A reset can have caused several letters of one job. The last one has the newest steps.
    let other = head.dead.map(|other| Original::load(batch, other));
    let is_outdated = (other.transpose()?.flatten()).is_some_and(|of| of.sent.0 > original.sent.0);
    if is_outdated || head.is_cancelled || item.as_ref().is_some_and(Item::is_cancelled) {
        return Ok(());
    }
    if !steps.is_empty() {
        letter::end(batch, place, offset)?;
        if record::load::<Head>(batch, &key)?.is_none_or(|head| head.is_empty()) {
            return_steps(batch, place, offset, steps)?;
        }
    }
    letter::attach(batch, (place, offset), &message, letter)?;
    let mut index = Index::open(batch, at, place, &options)?;
    index.note_head(offset)?;
    index.finish().map(drop)
}

/// Returns the steps with the outcomes that were stored beside their mark.
fn with_outcomes(mut steps: Vec<Step>, outcomes: Vec<Child>) -> Vec<Step> {
    let by_job = |child: Child| (child.job.clone(), child);
    let mut outcomes: BTreeMap<_, _> = outcomes.into_iter().map(by_job).collect();
    for child in steps.iter_mut().filter_map(|of| of.child.as_deref_mut()) {
        if let Some(latest) = outcomes.remove(&child.job) {
            *child = latest;
        }
    }
    steps
}
