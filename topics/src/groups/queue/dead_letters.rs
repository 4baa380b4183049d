//! Returns dead letters to their groups, in entries before version 15 of apply. The mark of such a
//! letter has the steps of its message. Later entries use `groups/dead/`.

use prost::Message as _;
use storage::check::{Fields, under};
use storage::keys::Kind;
use storage::{Batch, Read, keys, purges};
use types::Feature;
use types::children::{DeadLetterPlace, JobPlace};
use types::command::{DeadLetterId, Redrive};
use types::ids::{Offset, PartitionId, TopicId};
use types::queue::{DeadLetterMark, GroupOptions};
use types::steps::Step;

use super::index::Index;
use super::records::{Item, Place};
use super::repair::indexed_options;
use super::unfinished::is_unfinished;
use crate::append::index_files;
use crate::groups::children::links::Link;
use crate::groups::children::{letters, revival};
use crate::groups::failure::{CommandFailure, invalid};
use crate::groups::record::{self, Cursor};
use crate::groups::steps::stored::{Head, Stored, head_key, without_sender};
use crate::limits::NACK_STEPS_MAX_BYTES;
use crate::message::{self, Message, Origin};
use crate::{ApplyContext, Tail};

/// Returns dead letters to their groups, where they start with no deliveries. Skips those that were
/// returned before, those whose group does not exist, and those whose user is being purged.
pub fn redrive(batch: &mut Batch, at: ApplyContext, command: &Redrive) -> storage::Result<()> {
    let mut children = Vec::new();
    for letter in &command.letters {
        children.extend(redrive_one(batch, at, command.topic_id, *letter)?);
    }
    revival::revive(batch, children)
}

/// Returns true if the group of a dead letter has its message again, or will get it.
pub fn is_pending(read: &dyn Read, origin: &Origin) -> storage::Result<bool> {
    let place = (origin.topic_id, origin.group.as_str(), origin.partition);
    let head: Head = record::load(read, &head_key(place, origin.offset))?.unwrap_or_default();
    let cursor = keys::topics::cursor(place.0, place.1, place.2);
    let cursor: Cursor = record::load(read, &cursor)?.unwrap_or_default();
    let is_ahead = origin.offset >= cursor.next.max(cursor.copies_end);
    Ok(!head.is_cancelled && (is_ahead || is_unfinished(read, place, origin.offset)?))
}

/// Returns the link of the letter if it is a child.
fn redrive_one(
    batch: &mut Batch,
    at: ApplyContext,
    dead_topic: TopicId,
    DeadLetterId { partition, offset }: DeadLetterId,
) -> storage::Result<Option<Link>> {
    let mark = keys::queues::dead_letter(dead_topic, partition, offset);
    let Some(DeadLetterMark {
        steps, delivery, ..
    }) = record::load(batch, &mark)?
    else {
        return Ok(None);
    };
    let key = keys::topics::message(dead_topic, partition, offset);
    let damaged = || record::corrupt(&mark, "the dead letter is missing");
    let stored = batch.get(&key)?.ok_or_else(damaged)?;
    let letter = message::decode(&key, &stored)?;
    if purges::is_unfinished(batch, &letter.author()?)? {
        return Ok(None);
    }
    let mut notes = letter.notes()?;
    let origin = notes.origin.take().ok_or_else(damaged)?;
    let Some(options) = indexed_options(batch, origin.topic_id, &origin.group)? else {
        return Ok(None);
    };
    let parent = letters::parent(batch, &mark)?;
    let steps = revival::updated(steps, letters::remove(batch, mark)?);
    let link = link_of(at, &letter)?.map(|link| Link {
        letter: parent,
        ..link
    });
    let notes = notes.encode_to_vec();
    let copy = Message {
        wall_time: origin.wall_time,
        notes: &notes,
        ..letter
    };
    let place = (origin.topic_id, origin.group.as_str(), origin.partition);
    let tail = Tail::load(batch, place.0, place.2)?;
    let mut index = Index::open(batch, at, place, &options)?;
    index.skip_removed(tail)?;
    let returned = DeadLetterPlace {
        topic_id: dead_topic,
        partition,
        offset,
    };
    index.change_delivery(delivery, |last| {
        // A group of the same name may have given this number to another delivery.
        if last.dead_letter == Some(returned) {
            last.redriven_at = Some(at.wall_time);
        }
    })?;
    // After a reset, the group may have the message already, or get it when it catches up.
    if origin.offset < index.cursor.next && index.get(origin.offset)?.is_none() {
        let key = keys::queues::job_copy(place.0, place.1, place.2, origin.offset);
        let stored = copy.encode(&key);
        index_files(index.batch, at, &key, &copy)?;
        index.batch.put(key, stored);
        let item = Item {
            has_copy: true,
            is_child: link.is_some(),
            has_steps: !steps.is_empty(),
            queued_at: index.keeps_times().then_some(at.wall_time),
            ..Item::default()
        };
        if item.has_steps {
            return_steps(index.batch, place, origin.offset, steps)?;
        }
        index.add(origin.offset, Some(&copy), item)?;
        index.keep_in_new_index(origin.offset);
    } else if Feature::KeptSteps.is_in(at.apply_version)
        && !steps.is_empty()
        && index
            .get(origin.offset)?
            .is_some_and(|item| !item.has_steps)
    {
        // An earlier letter of the same message had no steps.
        return_steps(index.batch, place, origin.offset, steps)?;
        index.item(origin.offset)?.has_steps = true;
        index.keep_in_new_index(origin.offset);
    }
    index.finish()?;
    Ok(link)
}

/// Returns a new link for a dead letter that was a child in its group, and can be one again.
fn link_of(at: ApplyContext, letter: &Message<'_>) -> storage::Result<Option<Link>> {
    let mut notes = letter.notes()?;
    let can_revive = Feature::RevivedChildren.is_in(at.apply_version) && letter.key.is_empty();
    let Some(origin) = notes.origin.take().filter(|_| can_revive) else {
        return Ok(None);
    };
    let child = JobPlace {
        topic_id: origin.topic_id,
        topic: origin.topic,
        group: origin.group.clone(),
        partition: origin.partition,
        offset: origin.offset,
    };
    let (lineage, author) = (notes.lineage_in(&origin.group), letter.author()?);
    Ok(lineage.map(|lineage| Link::new(child, lineage, author)))
}

/// Gives the steps of a group's dead letters to the messages that a reset delivers again:
/// those from each partition's offset in `targets` on. The caller must keep these steps. Such
/// letters count as returned, because a later REDRIVE would repeat their jobs. One without steps
/// does so once its message has ended again. Returns the links of those that are children, which
/// the caller must revive.
///
/// # Refusals
/// `INVALID_INPUT` if the steps exceed [`NACK_STEPS_MAX_BYTES`].
pub fn take_steps(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, group): (TopicId, &str),
    options: &GroupOptions,
    targets: &[(PartitionId, Offset)],
) -> Result<Vec<Link>, CommandFailure> {
    let takes_all = Feature::ResetLetters.is_in(at.apply_version);
    let marks = match options.dead_letter {
        // The group may have had another dead-letter topic.
        _ if takes_all => Kind::DeadLetter.prefix(),
        Some(dead) if Feature::KeptSteps.is_in(at.apply_version) => {
            keys::topics::topic_prefix(Kind::DeadLetter, dead.topic_id)
        }
        _ => return Ok(Vec::new()),
    };
    let (mut found, mut bytes) = (Vec::new(), 0);
    for pair in under(batch, &marks) {
        let (key, stored) = pair?;
        if !keys::queues::split_mark(&key).1.is_empty() {
            continue;
        }
        let mark: DeadLetterMark = record::decode(&key, &stored)?;
        let is_own = (mark.topic_id, mark.group.as_str()) == (topic, group);
        if !is_own || (mark.steps.is_empty() && !takes_all) {
            continue;
        }
        let damaged = || record::corrupt(&key, "the dead letter is missing");
        let mut fields = Fields::of(&key);
        let own = DeadLetterPlace {
            topic_id: fields.u32()?,
            partition: fields.u32()?,
            offset: fields.u64()?,
        };
        let letter_key = keys::topics::message(own.topic_id, own.partition, own.offset);
        let letter = batch.get(&letter_key)?.ok_or_else(damaged)?;
        let letter = message::decode(&letter_key, &letter)?;
        let Origin {
            partition, offset, ..
        } = letter.notes()?.origin.ok_or_else(damaged)?;
        if targets
            .iter()
            .any(|(of, from)| *of == partition && *from <= offset)
            && !purges::is_unfinished(batch, &letter.author()?)?
        {
            bytes += if mark.steps.is_empty() {
                0
            } else {
                stored.len()
            };
            let link = link_of(at, &letter)?;
            found.push((own, (partition, offset), mark.steps, link));
        }
        if bytes > NACK_STEPS_MAX_BYTES {
            return Err(invalid(format!(
                "the steps of the group's dead letters exceed the limit of {NACK_STEPS_MAX_BYTES} \
                 bytes; REDRIVE them or clear their topic first"
            )));
        }
    }
    // The last letter of a message has its newest steps.
    found.reverse();
    found.sort_by_key(|(_, _, steps, _)| steps.is_empty());
    let mut children = Vec::new();
    for (own, (partition, offset), steps, link) in found {
        let (mark, place) = (letters::mark_key(own), (topic, group, partition));
        let letter = letters::parent(batch, &mark)?;
        children.extend(link.map(|link| Link { letter, ..link }));
        if steps.is_empty() {
            let mut stored = Stored::open(batch, place, offset)?;
            if *stored.head.letter.get_or_insert(own) == own {
                stored.finish(batch);
                continue;
            }
        }
        let ended = letters::remove(batch, mark)?;
        if batch.get(&head_key(place, offset))?.is_none() {
            return_steps(batch, place, offset, revival::updated(steps, ended))?;
        }
    }
    Ok(children)
}

/// Gives a message the steps from the mark of its letter.
pub fn return_steps(
    batch: &mut Batch,
    place: Place<'_>,
    offset: Offset,
    steps: Vec<Step>,
) -> storage::Result<()> {
    let mut stored = Stored::open(batch, place, offset)?;
    for step in steps {
        // A purge passes the steps of messages before those of dead letters.
        let is_purged = !step.sender.is_empty() && purges::is_unfinished(batch, &step.sender)?;
        let kept = match is_purged {
            true => without_sender(step),
            false => Some(step),
        };
        if let Some(step) = kept {
            stored.add(&step);
        }
    }
    stored.finish(batch);
    Ok(())
}
