//! Tells parents about the children that their groups will never deliver.

use storage::check::{Fields, under};
use storage::keys::children::{self as keys, LINK, REVIEW};
use storage::{Batch, Direction, KeyRange, Read, Result};
use types::children::{ChildState, JobPlace};
use types::command::TendGroup;
use types::ids::Offset;

use super::links::{Link, Outcome, Review};
use super::outcomes;
use crate::ApplyContext;
use crate::groups::queue::records::Place;
use crate::groups::queue::unfinished;
use crate::groups::record::{self, Cursor};
use crate::limits::REVIEW_MAX;

/// Returns a command for each unfinished review. Its group may no longer exist.
pub fn unreviewed(read: &dyn Read) -> Result<Vec<TendGroup>> {
    let command = |key: &[u8]| -> Result<TendGroup> {
        let mut fields = Fields::of(key);
        fields.byte()?;
        Ok(TendGroup {
            topic_id: fields.u32()?,
            group: fields.name()?,
            partition: fields.u32()?,
        })
    };
    let reviews = under(read, &keys::prefix(REVIEW));
    reviews.map(|pair| command(&pair?.0)).collect()
}

/// Examines the next children of a partition, if it has a review.
pub fn review_next(batch: &mut Batch, at: ApplyContext, place: Place<'_>) -> Result<()> {
    let key = keys::review(place);
    let Some(review) = record::load::<Review>(batch, &key)? else {
        return Ok(());
    };
    let rest = KeyRange::new(
        keys::link(place, review.next),
        keys::link(place, Offset::MAX),
    );
    let (mut lost, mut next, mut letter) = (Vec::new(), None, None);
    for (seen, pair) in batch.scan(&rest, Direction::Forward).enumerate() {
        let (key, stored) = pair?;
        let link: Link = record::decode(&key, &stored)?;
        // An outcome may read or rewrite all steps of a dead letter, so a command has only one.
        if seen == REVIEW_MAX || letter.zip(link.letter).is_some_and(|(a, b)| a != b) {
            next = Some(link.child.offset);
            break;
        }
        if !is_pending(batch, &link.child)? {
            letter = letter.or(link.letter);
            lost.push((link, Outcome::new(ChildState::Lost, &review.reason)));
        }
    }
    match next {
        Some(next) => record::store(batch, key, &Review { next, ..review }),
        None => batch.delete(key),
    }
    outcomes::store(batch, at, lost)
}

/// Returns true if a child is in the index of its group, or the index has yet to reach it.
pub fn is_pending(read: &dyn Read, child: &JobPlace) -> Result<bool> {
    let key = storage::keys::topics::cursor(child.topic_id, &child.group, child.partition);
    let cursor: Cursor = record::load(read, &key)?.unwrap_or_default();
    let item = unfinished::item(read, child.place(), child.offset)?;
    Ok(item.is_some_and(|item| item.is_child)
        || unfinished::is_ahead(read, child.place(), &cursor, child.offset)?)
}

/// Ends the child whose link has this key, if it belongs to `user`.
pub fn purge(batch: &mut Batch, at: ApplyContext, user: &str, key: &[u8]) -> Result<()> {
    if key.starts_with(&keys::prefix(LINK))
        && let Some(link) = record::load::<Link>(batch, key)?.filter(|of| of.author == user)
    {
        let outcome = Outcome::new(ChildState::Lost, "its user was purged");
        outcomes::store(batch, at, vec![(link, outcome)])?;
    }
    Ok(())
}
