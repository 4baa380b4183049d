//! Sends signals to the jobs of a key, and cancels them.

use storage::check::{Fields, under};
use storage::keys::children::{edges, family};
use storage::{Batch, Read, chain, keys};
use types::command::{APPLY_VERSION, Counted, Notify, Signal};
use types::ids::{LeaseTimeMs, LogIndex, Offset, PartitionId, TopicId};
use types::limits::SIGNAL_VALUE_MAX_BYTES;
use types::outcome::CommandResult;
use types::partition::partition_of;
use types::steps::{Step, StepState};
use types::{Error, ErrorCode, Feature};

use super::index::Index;
use super::search::{Excess, JobId, Rules, Search, item_at, search};
use super::{cancel, options, unfinished};
use crate::groups::children::links;
use crate::groups::dead::adoption;
use crate::groups::demand;
use crate::groups::failure::{CommandFailure, into_result};
use crate::groups::steps::commands::{check_name, check_size};
use crate::groups::steps::stored::Stored;
use crate::limits::{NOTIFY_PASSED_MAX, NOTIFY_PASSES_MAX, NOTIFY_READ_MAX};
use crate::{ApplyContext, Tail};

/// A message that is cancelled and still leased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancelled {
    /// Id of its lease.
    pub lease_id: String,
    /// The partition.
    pub partition: PartitionId,
    /// The offset.
    pub offset: Offset,
    /// Index of the log entry that has cancelled it.
    pub position: LogIndex,
    /// Lease time at which the lease expires. It may have passed a moment ago.
    pub expires: LeaseTimeMs,
}

/// Returns the messages of a group that are cancelled and still leased.
pub fn cancelled(read: &dyn Read, topic: TopicId, group: &str) -> storage::Result<Vec<Cancelled>> {
    let mut all = Vec::new();
    for pair in under(read, &keys::steps::last_cancel(topic, group)) {
        let (key, _) = pair?;
        let mut fields = Fields::of(&key);
        let (_, _, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
        let offset = fields.u64()?;
        let item = item_at(read, (topic, group, partition), offset)?;
        all.push(Cancelled {
            lease_id: item.lease().unwrap_or_default().text(),
            partition,
            offset,
            position: item.cancelled_at,
            expires: item.until,
        });
    }
    Ok(all)
}

/// The jobs that [`notify`] would reach.
pub struct Reach {
    /// The value for [`Notify::passes`].
    pub passes: u64,
    /// False if one cancel cannot end all of them. The other facts then describe only some.
    pub is_whole: bool,
    /// True if the key has more jobs of others than apply passes without [`Notify::passes`].
    pub is_crowded: bool,
    /// Each has the name of its group.
    jobs: Vec<(String, JobId)>,
}

impl Reach {
    fn of(groups: &[Search]) -> Reach {
        let mut jobs = Vec::new();
        for search in groups {
            jobs.extend(
                search
                    .roots()
                    .into_keys()
                    .map(|job| (search.group.clone(), job)),
            );
        }
        Reach {
            passes: groups.iter().map(|of| of.passes).max().unwrap_or(0),
            is_whole: groups.iter().all(|search| search.excess.is_none()),
            is_crowded: groups.iter().any(|search| search.is_crowded),
            jobs,
        }
    }

    /// Returns the number of the jobs.
    pub fn count(&self) -> u64 {
        self.jobs.len() as u64
    }

    /// Returns the value for [`Notify::counted`]. `committed` lacks the transaction's commands.
    pub fn counted(&self, committed: &dyn Read, command: &Notify) -> storage::Result<Counted> {
        let end = |partition| Ok(Tail::load(committed, command.topic_id, partition)?.next);
        let ends = partitions_of(command).into_iter().map(end);
        Ok(self.counted_below(command, ends.collect::<storage::Result<_>>()?))
    }

    fn counted_below(&self, command: &Notify, ends: Vec<Offset>) -> Counted {
        let (partitions, mut hash) = (partitions_of(command), 0);
        for (group, (partition, offset)) in &self.jobs {
            let is_below = |(own, end): (&PartitionId, &Offset)| own == partition && offset < end;
            if partitions.iter().zip(&ends).any(is_below) {
                let job = [
                    group.as_bytes(),
                    &partition.to_be_bytes(),
                    &offset.to_be_bytes(),
                ];
                hash = chain::link(hash, &job);
            }
        }
        let jobs = self.count();
        Counted { jobs, ends, hash }
    }

    fn is_as_counted(&self, command: &Notify) -> bool {
        let counted = command.counted.as_ref();
        counted.is_none_or(|counted| *counted == self.counted_below(command, counted.ends.clone()))
    }
}

/// Returns the partitions of a command's key: that of its user, and that of no owner.
fn partitions_of(command: &Notify) -> [PartitionId; 2] {
    let owners = [command.user.as_deref().unwrap_or_default(), ""];
    owners.map(|owner| partition_of(owner, &command.key, command.partitions))
}

/// Finds the jobs that [`notify`] would reach, for the leader. The batch must not be written.
///
/// # Refusals
/// `OVERLOADED` while a group indexes its messages. `VALUE_TOO_LARGE` if the jobs of others may
/// hide one.
pub fn reach(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Notify,
) -> storage::Result<types::Result<Reach>> {
    into_result(
        find(batch, at, command, NOTIFY_PASSES_MAX).and_then(|groups| {
            let may_miss = |search: &Search| {
                search.is_cut_off && (command.signal.is_none() || search.found.is_empty())
            };
            match Feature::WholeCancels.is_in(at.apply_version) && groups.iter().any(may_miss) {
                true => Err(too_many_others().into()),
                false => Ok(Reach::of(&groups)),
            }
        }),
    )
}

/// Returns the lease id and the offset of each job with a lease that the command may reach, or
/// whose end could change what it reaches. Returns `None` if that holds for the jobs of other
/// topics too, because the topic gets their dead letters.
pub fn leased_jobs(
    read: &dyn Read,
    command: &Notify,
) -> storage::Result<Option<Vec<(String, Offset)>>> {
    let queues = options::all(read, None)?;
    if queues.iter().any(|(.., of)| of.sends_to(command.topic_id)) {
        return Ok(None);
    }
    let mut cancel = command.clone();
    cancel.signal = None;
    let mut leased = Vec::new();
    let mut add = |place: (TopicId, &str, PartitionId), offset| -> storage::Result<()> {
        let lease = unfinished::item(read, place, offset)?.and_then(|item| item.lease());
        leased.extend(lease.map(|lease| (lease.text(), offset)));
        Ok(())
    };
    for search in search(read, &cancel, Rules::of(APPLY_VERSION, NOTIFY_PASSES_MAX))? {
        for found in &search.found {
            add(
                (command.topic_id, &search.group, found.partition),
                found.offset,
            )?;
        }
        for family in &search.families {
            for link in links::family_of(read, family, NOTIFY_READ_MAX)? {
                add(link.child.place(), link.child.offset)?;
            }
        }
    }
    Ok(Some(leased))
}

/// Returns the result of a cancel if all jobs that it would reach are cancelled already.
pub fn redundant_cancel(read: &dyn Read, command: &Notify) -> storage::Result<Option<u64>> {
    let groups = search(read, command, Rules::of(APPLY_VERSION, passes_max(command)))?;
    for search in &groups {
        if !search.families.is_empty() || !search.dead.is_empty() || search.is_indexing {
            return Ok(None);
        }
        for found in &search.found {
            let place = (command.topic_id, search.group.as_str(), found.partition);
            if !item_at(read, place, found.offset)?.is_cancelled() {
                return Ok(None);
            }
        }
    }
    let reach = Reach::of(&groups);
    let is_certain = reach.is_as_counted(command) && adoption::is_complete(read)?;
    Ok(is_certain.then_some(command.earlier + reach.count()))
}

/// Sends a signal to one job of a key, or cancels all of them, in each group that the command
/// reaches. The signal goes to the first job that waits for it, or else to the first that is not
/// cancelled. A cancel also ends dead jobs, and descendants.
///
/// # Refusals
/// `OVERLOADED` while a group indexes its messages. `WRITE_CONFLICT` if the jobs are not those that
/// were counted. `INVALID_INPUT` for an invalid name of a signal, and `VALUE_TOO_LARGE` beyond the
/// other limits. The caller has to undo the changes then.
pub fn notify(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Notify,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command).map(CommandResult::Reached))
}

fn run(batch: &mut Batch, at: ApplyContext, command: &Notify) -> Result<u64, CommandFailure> {
    let groups = find(batch, at, command, passes_max(command))?;
    let (reach, mut earlier) = (Reach::of(&groups), 0);
    if Feature::WholeCancels.is_in(at.apply_version) {
        earlier = command.earlier;
        if !reach.is_as_counted(command) {
            let message = "could not serialize access, because the jobs of the key have changed \
                           since SIGNAL or CANCEL has counted them";
            return Err(Error::new(ErrorCode::WriteConflict, message).into());
        }
        if command.is_part {
            return Ok(earlier + cancel_part(batch, at, command.topic_id, &groups)?);
        }
        if !reach.is_whole {
            return Err(too_many_jobs().into());
        }
    }
    match &command.signal {
        Some(signal) => send(batch, at, (command, signal), &groups)?,
        None => cancel_all(batch, at, command.topic_id, &groups)?,
    }
    Ok(earlier + reach.count())
}

fn passes_max(command: &Notify) -> u64 {
    command.passes.min(NOTIFY_PASSES_MAX) + NOTIFY_PASSED_MAX as u64
}

/// Searches the groups, and refuses the command if an index that is behind may hide a job. A signal
/// needs only one job in a group.
fn find(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Notify,
    passes_max: u64,
) -> Result<Vec<Search>, CommandFailure> {
    let is_cancel = command.signal.is_none();
    if is_cancel && Feature::DeadJobs.is_in(at.apply_version) && !adoption::step(batch, at)? {
        return Err(adoption::in_progress().into());
    }
    let mut groups = search(batch, command, Rules::of(at.apply_version, passes_max))?;
    let has_found = groups.iter().any(|search| !search.roots().is_empty());
    let checks = Feature::CompleteSearches.is_in(at.apply_version);
    for search in groups.iter_mut().filter(|_| checks) {
        if search.is_indexing && (is_cancel || search.found.is_empty()) {
            return Err(still_indexing(&search.group).into());
        }
        if is_cancel && search.options.ordered_by_key {
            check_descendants_indexed(batch, (command.topic_id, &search.group))?;
        }
        if search.misses_families && !has_found {
            let message = "too many jobs of others have children under this key to find those that \
                           the caller reaches; try again when they have finished";
            return Err(Error::new(ErrorCode::Overloaded, message).into());
        }
        if search.misses_families {
            search.add_families_of_found(batch, command.topic_id)?;
        }
    }
    // Since version 15, the leader has made sure that the jobs of others hide none.
    let is_cut_off = groups.iter().any(|search| search.is_cut_off);
    if is_cut_off && !has_found && !Feature::WholeCancels.is_in(at.apply_version) {
        return Err(too_many_others().into());
    }
    if (groups.iter()).any(|search| search.is_behind && search.found.is_empty()) {
        let message = "a group was just reset, and has not found all its jobs yet; try again";
        return Err(Error::new(ErrorCode::Overloaded, message).into());
    }
    Ok(groups)
}

/// Returns `OVERLOADED` while a group with descendants of this one is indexing. A child that a
/// reset delivers again joins its family only then. Entries before version 15 have stored no edges.
fn check_descendants_indexed(
    read: &dyn Read,
    group: (TopicId, &str),
) -> Result<(), CommandFailure> {
    for pair in under(read, &edges(group)) {
        let (key, _) = pair?;
        let mut fields = Fields::of(&key);
        let _root = (fields.byte()?, fields.u32()?, fields.name()?);
        let (topic, group) = (fields.u32()?, fields.name()?);
        let positions = demand::positions(read, topic, 0, &group, None)?.unwrap_or_default();
        if (positions.iter())
            .any(|(_, of)| of.cursor.queue.is_some() && of.cursor.next < of.tail.next)
        {
            return Err(still_indexing(&group).into());
        }
    }
    Ok(())
}

/// Returns the error for a search in a group that is indexing its messages.
pub(super) fn still_indexing(group: &str) -> Error {
    let message = format!(
        "group \"{group}\" has not indexed all its messages yet; try again. If this transaction \
         resets or creates the group, commit that first"
    );
    Error::new(ErrorCode::Overloaded, message)
}

fn too_many_others() -> Error {
    let message = "too many messages of others wait under this key to search for those that the \
                   caller reaches; try again when the group has caught up";
    Error::new(ErrorCode::ValueTooLarge, message)
}

/// Returns the error for a cancel in a transaction that [is not whole](Reach::is_whole).
pub fn too_many_jobs() -> Error {
    let message = "the key has more jobs than CANCEL can end in one commit; send it alone, outside \
                   of a transaction";
    Error::new(ErrorCode::ValueTooLarge, message)
}

/// Stores the signal with each message, and wakes those that wait for it.
fn send(
    batch: &mut Batch,
    at: ApplyContext,
    (command, signal): (&Notify, &Signal),
    groups: &[Search],
) -> Result<(), CommandFailure> {
    check_name("signal", &signal.name)?;
    check_size("value of a signal", &signal.value, SIGNAL_VALUE_MAX_BYTES)?;
    let mut checked = Vec::new();
    for search in groups {
        let Some(found) = search.found.first() else {
            continue;
        };
        let place = (command.topic_id, search.group.as_str(), found.partition);
        let mut stored = Stored::open(batch, place, found.offset)?;
        let step = Step {
            name: signal.name.clone(),
            state: StepState::Signalled.into(),
            result: signal.value.clone(),
            sender: command.sender.clone(),
            at: at.wall_time,
            number: stored.head.next_number,
            lease_time: at.lease_time,
            is_unused: true,
            ..Step::default()
        };
        stored.add(&step);
        stored.check_limits()?;
        checked.push((place, &search.options, found.offset, stored));
    }
    for (place, options, offset, stored) in checked {
        let is_awaited = stored.head.awaited.contains(&signal.name);
        stored.finish(batch);
        let mut index = Index::open(batch, at, place, options)?;
        index.note_head(offset)?;
        if is_awaited {
            index.end_wait(offset)?;
        }
        index.finish()?;
    }
    Ok(())
}

fn cancel_all(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    groups: &[Search],
) -> storage::Result<()> {
    let mut descendants = Vec::new();
    for search in groups {
        cancel_dead(batch, at, search)?;
        for link in &search.families {
            descendants.extend(links::family_of(batch, link, usize::MAX)?);
        }
        cancel_found(batch, at, (topic, search), true)?;
    }
    cancel::children(batch, at, &descendants)
}

/// Ends the jobs of the one list in each group that is too long. Returns the number of the key's
/// jobs of which nothing is left. A later part counts the others.
fn cancel_part(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    groups: &[Search],
) -> storage::Result<u64> {
    let mut count = 0;
    for search in groups {
        match search.excess {
            None => continue,
            Some(Excess::Dead) => cancel_dead(batch, at, search)?,
            Some(Excess::Found) => cancel_found(batch, at, (topic, search), false)?,
            Some(Excess::Families) => {
                for link in &search.families {
                    let descendants = links::family_of(batch, link, NOTIFY_READ_MAX)?;
                    cancel::children(batch, at, &descendants)?;
                }
            }
        }
        for ((partition, offset), root) in search.roots() {
            let place = (topic, search.group.as_str(), partition);
            let dead = root.dead.and_then(|prefix| under(batch, prefix).next());
            let is_left = dead.transpose()?.is_some()
                || batch.get(&family(place, root.chain, offset))?.is_some()
                || unfinished::item(batch, place, offset)?.is_some();
            count += u64::from(!is_left);
        }
    }
    Ok(count)
}

fn cancel_dead(batch: &mut Batch, at: ApplyContext, search: &Search) -> storage::Result<()> {
    (search.dead.iter()).try_for_each(|listed| cancel::dead_job(batch, at, listed.letter))
}

fn cancel_found(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, search): (TopicId, &Search),
    is_last: bool,
) -> storage::Result<()> {
    for found in search.found.chunk_by(|a, b| a.partition == b.partition) {
        let place = (topic, search.group.as_str(), found[0].partition);
        let due = found.iter().filter(|found| is_last || !found.ends_last);
        let offsets = due.map(|found| found.offset);
        cancel::messages(batch, at, (place, &search.options), offsets)?;
    }
    Ok(())
}
