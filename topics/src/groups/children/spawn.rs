//! Appends a child, as a step of its parent.

use prost::Message as _;
use storage::{Batch, Read, purges};
use types::children::{Child, ChildState, JobPlace, Lineage};
use types::command::{NO_TABLE, Spawn};
use types::ids::Offset;
use types::limits::STEP_RESULT_MAX_BYTES;
use types::outcome::CommandResult;
use types::partition::partition_of;
use types::schema::{PayloadMode, RowOp};
use types::{Error, ErrorCode, ErrorReason, Feature};

use super::links::Link;
use crate::groups::failure::{CommandFailure, into_result, invalid, lease_lost};
use crate::groups::queue::numbers::hash;
use crate::groups::queue::options::options;
use crate::groups::queue::records::Place;
use crate::groups::steps::commands::{begin_step, check_size, finish};
use crate::limits::{CHILD_DEPTH_MAX, DESCENDANTS_MAX};
use crate::message::{Message, Notes};
use crate::render::RENDERER_VERSION;
use crate::{ApplyContext, Tail, append, fetch};

/// Stores the step and appends the child. The child of a cancelled job is cancelled at once, and
/// gets no message.
///
/// # Refusals
/// Those of [`crate::groups::store_step`]. `INVALID_INPUT` unless both groups have options.
/// `LEASE_LOST` if the parent's message is gone or about to be erased.
pub fn spawn(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Spawn,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command).map(|()| CommandResult::Done))
}

fn run(batch: &mut Batch, at: ApplyContext, command: &Spawn) -> Result<(), CommandFailure> {
    check_size(
        "payload of a child",
        &command.payload,
        STEP_RESULT_MAX_BYTES,
    )?;
    let (held, mut stored, mut step) = begin_step(batch, at, &command.message, &command.name)?;
    let (topic, group, partition) = held.place;
    let fetched = fetch::fetch_one(batch, (topic, group), partition, held.offset)?;
    let fetched = fetched.ok_or_else(|| lease_lost("retention has removed the message"))?;
    let parent = fetched.message()?;
    let lineage = lineage(&parent, job_at(batch, held.place, held.offset)?, command)?;
    let link = link(batch, at, command, &lineage, parent.author()?)?;
    let mut child = Child::default();
    if held.is_cancelled {
        child.set_state(ChildState::Cancelled);
        (step.result, child.ended_at) = ("null".to_owned(), at.lease_time);
    } else {
        (step.result, child.job) = (link.child.json(), Some(link.child.clone()));
    }
    step.child = Some(Box::new(child));
    stored.add(&step);
    finish(batch, at, &held, stored, &[step], "")?;
    if held.is_cancelled {
        return Ok(());
    }
    link.add(batch)?;
    let notes = Notes {
        has_no_key: true,
        origin: None,
        lineage: Some(Box::new(lineage)),
        ..parent.notes()?
    };
    let mut message = Message {
        renderer: RENDERER_VERSION,
        op: RowOp::Insert,
        payload: PayloadMode::Full,
        version: at.version,
        wall_time: at.wall_time,
        table_id: NO_TABLE,
        user: parent.user,
        key: "",
        before: None,
        after: Some(command.payload.as_bytes()),
        notes: &notes.encode_to_vec(),
        chain: 0,
    };
    append::append_one(
        batch,
        at,
        command.topic_id,
        link.child.partition,
        &mut message,
    )?;
    Ok(())
}

/// Returns the ancestors of a new child of `parent`, which has this message.
fn lineage(
    message: &Message<'_>,
    parent: JobPlace,
    command: &Spawn,
) -> Result<Lineage, CommandFailure> {
    let notes = message.notes()?;
    // The depth also counts in other groups of the topic, so that no loop of spawns is endless.
    let depth = notes.lineage.as_ref().map_or(0, |of| of.depth) + 1;
    if depth > CHILD_DEPTH_MAX {
        return Err(too_many(&format!("{CHILD_DEPTH_MAX} levels of children")).into());
    }
    let earlier = notes.lineage_in(&parent.group);
    let is_here = |job: &JobPlace| (job.topic_id, &job.group) == (parent.topic_id, &parent.group);
    if earlier.is_none()
        && let Some(of) = notes
            .lineage
            .as_ref()
            .filter(|of| is_here(&of.parent) || is_here(&of.root))
    {
        // Each such message would begin a family of its own, beyond the limit and any cancel.
        return Err(invalid(format!(
            "this message descends from a job of the same group, but is meant for group \"{}\"; \
             acknowledge it, or give these children a topic of their own",
            of.group
        )));
    }
    Ok(Lineage {
        root: earlier.map_or(&parent, |of| &of.root).clone(),
        parent,
        name: command.name.clone(),
        group: command.group.clone(),
        depth,
        written_at: message.written_at()?,
        chain: earlier.map_or_else(|| hash(message.user, message.key), |of| of.chain),
    })
}

/// Chooses the place of a new child, and returns its link.
fn link(
    read: &dyn Read,
    at: ApplyContext,
    command: &Spawn,
    lineage: &Lineage,
    author: String,
) -> Result<Link, CommandFailure> {
    // The purge may have passed the child's topic already.
    if purges::is_unfinished(read, &author)? {
        return Err(lease_lost("the user of the message is being purged"));
    }
    // Children have no order, so they use all partitions.
    let parent = format!("{}.{}", lineage.parent.partition, lineage.parent.offset);
    let partition = partition_of(&parent, &command.name, command.partitions.max(1));
    let offset = Tail::load(read, command.topic_id, partition)?.next;
    let child = job_at(read, (command.topic_id, &command.group, partition), offset)?;
    let link = Link::new(child, lineage, author);
    if link.family_size(read)? >= DESCENDANTS_MAX {
        let error = too_many(&format!("{DESCENDANTS_MAX} unfinished descendants"));
        return Err(match Feature::FullFamilies.is_in(at.apply_version) {
            true => error.because(ErrorReason::UnfinishedDescendants).into(),
            false => error.into(),
        });
    }
    Ok(link)
}

fn job_at(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<JobPlace, CommandFailure> {
    let (topic_id, group, partition) = place;
    let options = options(read, topic_id, group)?.ok_or_else(|| {
        invalid(format!(
            "parents and children need consumer groups with options, but \"{group}\" does not \
             exist or has none; run CREATE CONSUMER GROUP IF NOT EXISTS for it"
        ))
    })?;
    Ok(JobPlace {
        topic_id,
        topic: options.topic,
        group: group.to_owned(),
        partition,
        offset,
    })
}

fn too_many(limit: &str) -> Error {
    let message = format!("the child would exceed a job's limit of {limit}");
    Error::new(ErrorCode::ValueTooLarge, message)
}
