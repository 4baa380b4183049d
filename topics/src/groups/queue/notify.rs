//! Sends signals to the messages of a key, and cancels them. Both follow the key's chains.

use std::collections::BTreeSet;

use storage::check::{Fields, under};
use storage::keys::queues::{Part, numbered, part_prefix};
use storage::{Batch, Read, keys, purges};
use types::command::{Notify, Signal};
use types::ids::{LeaseTimeMs, LogIndex, Offset, PartitionId, TopicId, Version};
use types::limits::SIGNAL_VALUE_MAX_BYTES;
use types::outcome::CommandResult;
use types::partition::partition_of;
use types::queue::GroupOptions;
use types::steps::{Step, StepState};
use types::{Error, ErrorCode, Feature};

use super::index::Index;
use super::numbers::chain_of;
use super::records::{Item, List, Place, Status};
use super::{cancel, options};
use crate::groups::children::links::{self, Link};
use crate::groups::failure::{CommandFailure, into_result};
use crate::groups::record::{self, Cursor};
use crate::groups::steps::commands::{check_name, check_size};
use crate::groups::steps::stored::{Head, Stored, head_key};
use crate::limits::{
    NOTIFY_PASSED_MAX, NOTIFY_PASSED_MAX_BYTES, NOTIFY_READ_MAX, NOTIFY_READ_MAX_BYTES,
};
use crate::{ApplyContext, Tail, fetch};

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

/// Returns the number of messages that [`notify`] would reach in this state.
///
/// # Refusals
/// `VALUE_TOO_LARGE` if a limit has ended the search before it found any. `OVERLOADED` if it may
/// have missed a job for another reason.
pub fn reached(read: &dyn Read, command: &Notify) -> storage::Result<types::Result<u64>> {
    let groups = search(read, command, false)?;
    Ok(check_complete(&groups, command).and_then(|()| count(&groups)))
}

/// Returns the lease id and the offset of each job with a lease that the command may reach.
/// Returns `None` if it may also reach descendants, which have other leases.
pub fn leased_jobs(
    read: &dyn Read,
    command: &Notify,
) -> storage::Result<Option<Vec<(String, Offset)>>> {
    let mut cancel = command.clone();
    let (is_signal, mut leased) = (cancel.signal.take().is_some(), Vec::new());
    for search in search(read, &cancel, false)? {
        if !is_signal && !search.families.is_empty() {
            return Ok(None);
        }
        for found in &search.found {
            let place = (command.topic_id, search.group.as_str(), found.partition);
            let lease = item_at(read, place, found.offset)?.lease();
            leased.extend(lease.map(|lease| (lease.text(), found.offset)));
        }
    }
    Ok(Some(leased))
}

/// Returns true if all messages that a cancel would reach are cancelled already.
pub fn is_redundant_cancel(read: &dyn Read, command: &Notify) -> storage::Result<bool> {
    for search in search(read, command, false)? {
        if !search.families.is_empty() {
            return Ok(false);
        }
        for found in &search.found {
            let place = (command.topic_id, search.group.as_str(), found.partition);
            if !item_at(read, place, found.offset)?.is_cancelled() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Sends a signal to one message of a key, or cancels all of them, in each group that the command
/// reaches. The signal goes to the first message that waits for it, or else to the first that is
/// not cancelled. A group must have indexed the messages.
///
/// # Refusals
/// `INVALID_INPUT` for an invalid name of a signal, and `VALUE_TOO_LARGE` beyond its other limits.
pub fn notify(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Notify,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Notify,
) -> Result<CommandResult, CommandFailure> {
    let mut groups = search(batch, command, Feature::KeptSteps.is_in(at.apply_version))?;
    if Feature::CompleteSearches.is_in(at.apply_version) {
        check_complete(&groups, command)?;
        for search in groups.iter_mut().filter(|of| of.misses_families) {
            search.add_families_of_found(batch, command.topic_id)?;
        }
    }
    let count = count(&groups)?;
    match &command.signal {
        Some(signal) => send(batch, at, (command, signal), &groups)?,
        None => cancel_found(batch, at, command.topic_id, &groups)?,
    }
    Ok(CommandResult::Reached(count))
}

/// The search for the messages of a command in one group.
pub(super) struct Search {
    pub group: String,
    pub options: GroupOptions,
    pub found: Vec<Found>,
    /// For a cancel, one unfinished descendant of each job of the key, which may have ended.
    families: Vec<Link>,
    /// Number of the messages that were read.
    messages: usize,
    /// Their size, in bytes.
    bytes: usize,
    /// True if a limit has ended the search.
    pub is_cut_off: bool,
    /// True if the index has not reached some jobs that a reset has kept.
    is_behind: bool,
    /// True if the index has not reached some messages of a partition with the key.
    pub is_indexing: bool,
    /// True if the families of others may hide some that a cancel should reach.
    misses_families: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Found {
    pub partition: PartitionId,
    pub offset: Offset,
    version: Version,
    /// True if the message waits for the signal, and the search prefers such a message.
    waits: bool,
}

/// Returns the error for a search in a group that is indexing its messages.
pub(super) fn still_indexing(group: &str) -> Error {
    let message = format!(
        "group \"{group}\" has not indexed all its messages yet; try again. If this transaction \
         resets or creates the group, commit that first"
    );
    Error::new(ErrorCode::Overloaded, message)
}

/// Returns `OVERLOADED` if the command may have missed a job. A signal needs only one in a group.
/// The families of others must not keep a cancel from the jobs that it has found.
fn check_complete(groups: &[Search], command: &Notify) -> types::Result<()> {
    let has_found = groups.iter().any(|search| search.count() > 0);
    for search in groups {
        if search.is_indexing && (command.signal.is_none() || search.found.is_empty()) {
            return Err(still_indexing(&search.group));
        }
        if search.misses_families && !has_found {
            let message = "too many jobs of others have children under this key to find those that \
                           the caller reaches; try again when they have finished";
            return Err(Error::new(ErrorCode::Overloaded, message));
        }
    }
    Ok(())
}

fn count(groups: &[Search]) -> types::Result<u64> {
    let count: u64 = groups.iter().map(Search::count).sum();
    if count == 0 && groups.iter().any(|group| group.is_cut_off) {
        let message = "too many messages of others wait under this key to search for one that the \
                       caller reaches; try again when the group has caught up";
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    if groups
        .iter()
        .any(|group| group.is_behind && group.found.is_empty())
    {
        let message = "a group was just reset, and has not found all its jobs yet; try again";
        return Err(Error::new(ErrorCode::Overloaded, message));
    }
    Ok(count)
}

pub(super) fn search(
    read: &dyn Read,
    command: &Notify,
    prefers_waits: bool,
) -> storage::Result<Vec<Search>> {
    let mut groups = Vec::new();
    let is_signal = command.signal.is_some();
    let preferred = command.signal.as_ref().filter(|_| prefers_waits);
    // The purge may have passed the signals already.
    if is_signal && purges::is_unfinished(read, &command.sender)? {
        return Ok(groups);
    }
    for (_, group, options) in options::all(read, Some(command.topic_id))? {
        if command.needs_user_signals && !options.user_signals {
            continue;
        }
        let mut search = Search {
            group,
            options,
            found: Vec::new(),
            families: Vec::new(),
            messages: 0,
            bytes: 0,
            is_cut_off: false,
            is_behind: false,
            is_indexing: false,
            misses_families: false,
        };
        // The messages that a user has only written are in the chain without an owner.
        let owner = command.user.as_deref().filter(|user| !user.is_empty());
        let ownerless = (command.reaches_ownerless != Some(false)).then_some("");
        for owner in owner.into_iter().chain(ownerless) {
            search.walk(read, command, owner, preferred)?;
        }
        if is_signal {
            search
                .found
                .sort_by_key(|found| (!found.waits, found.version));
            search.found.truncate(1);
        }
        groups.push(search);
    }
    Ok(groups)
}

impl Search {
    /// Returns the number of jobs that were found, or whose descendants were.
    fn count(&self) -> u64 {
        let found = self.found.iter().map(|of| (of.partition, of.offset));
        let roots = self
            .families
            .iter()
            .map(|of| (of.root.partition, of.root.offset));
        found.chain(roots).collect::<BTreeSet<_>>().len() as u64
    }

    /// Adds the families of a chain that a cancel reaches, the newest first. Each descendant counts
    /// towards the limits like a message.
    fn add_families(
        &mut self,
        read: &dyn Read,
        (command, wanted): (&Notify, Option<&String>),
        (partition, chain): (PartitionId, u64),
    ) -> storage::Result<()> {
        let place = (command.topic_id, self.group.as_str(), partition);
        let (mut end, mut members, mut passed) = (Offset::MAX, 0, 0);
        while let Some(link) = links::last_family(read, place, chain, end)? {
            let is_far = passed >= NOTIFY_PASSED_MAX as u64 && command.needs_user_signals;
            if is_far || members + passed >= NOTIFY_READ_MAX as u64 {
                // If its own families have used up the limit, the next cancel gets further.
                self.misses_families |= is_far || members == 0;
                break;
            }
            end = link.root.offset;
            if wanted.is_none_or(|of| *of == link.author) {
                members += link.family_size(read)?;
                self.families.push(link);
            } else {
                passed += 1;
            }
        }
        Ok(())
    }

    /// Adds the families of the jobs that were found, if those of others have hidden them.
    fn add_families_of_found(&mut self, read: &dyn Read, topic: TopicId) -> storage::Result<()> {
        let root = |link: &Link| (link.root.partition, link.root.offset);
        let known: BTreeSet<_> = self.families.iter().map(root).collect();
        for found in &self.found {
            let job = (found.partition, found.offset);
            let place = (topic, self.group.as_str(), job.0);
            if let Some(chain) = item_at(read, place, job.1)?.chain
                && !known.contains(&job)
            {
                let last = links::last_family(read, place, chain, job.1 + 1)?;
                self.families.extend(last.filter(|link| root(link) == job));
            }
        }
        Ok(())
    }

    /// Adds the messages that the command reaches in the chain of an owner, if there is one.
    /// For a signal, these are the first one, and the first that waits for `preferred`.
    fn walk(
        &mut self,
        read: &dyn Read,
        command: &Notify,
        owner: &str,
        preferred: Option<&Signal>,
    ) -> storage::Result<()> {
        let (topic, sender) = (command.topic_id, (owner, command.key.as_str()));
        let Some(number) = chain_of(&self.options, sender) else {
            return Ok(());
        };
        let partition = partition_of(owner, &command.key, command.partitions);
        let reaches_all = owner.is_empty() && command.reaches_ownerless == Some(true);
        let wanted = command.user.as_ref().filter(|_| !reaches_all);
        if command.signal.is_none() {
            self.add_families(read, (command, wanted), (partition, number))?;
        }
        let key = keys::topics::cursor(topic, &self.group, partition);
        let cursor: Cursor = record::load(read, &key)?.unwrap_or_default();
        self.is_behind |= cursor.next < cursor.kept_end;
        self.is_indexing |= cursor.next < Tail::load(read, topic, partition)?.next;
        let chains = part_prefix(topic, &self.group, partition, Part::Chain);
        let chain: Option<List> = record::load(read, &numbered(&chains, number))?;
        let (mut next, is_signal) = (chain.and_then(|of| of.first), command.signal.is_some());
        let (mut passed, mut passed_bytes) = (0, 0);
        // Set once a signal has found a message. No message from this offset on can wait.
        let mut waits_end = None;
        while let Some(offset) = next.filter(|next| waits_end.is_none_or(|end| *next < end)) {
            let is_far = passed >= NOTIFY_PASSED_MAX || passed_bytes >= NOTIFY_PASSED_MAX_BYTES;
            if (is_far && command.needs_user_signals)
                || self.messages == NOTIFY_READ_MAX
                || self.bytes >= NOTIFY_READ_MAX_BYTES
            {
                self.is_cut_off = true;
                break;
            }
            self.messages += 1;
            let item = item_at(read, (topic, &self.group, partition), offset)?;
            next = item.in_chain.next;
            let mut waits = false;
            if let Some(signal) = preferred.filter(|_| item.has_steps) {
                let head = head_key((topic, &self.group, partition), offset);
                waits = record::required::<Head>(read, &head)?
                    .awaited
                    .contains(&signal.name);
            }
            if waits_end.is_some() && !waits {
                passed += 1;
                continue;
            }
            let fetched = fetch::fetch_one(read, (topic, &self.group), partition, offset)?;
            let bytes = fetched.as_ref().map_or(0, |fetched| fetched.raw().len());
            self.bytes += bytes;
            let (is_reached, version) = if let Some(fetched) = &fetched {
                let message = fetched.message()?;
                let author = message.author()?;
                // Other users and keys can have the same hash.
                let is_reached =
                    message.sender() == sender && wanted.is_none_or(|user| *user == author);
                (is_reached, message.version)
            } else {
                // After retention, a job may still run. Its chain tells its owner, but no writer.
                let is_known = !owner.is_empty() || wanted.is_none();
                (
                    is_known && item.status() == Status::Leased,
                    Version::default(),
                )
            };
            if !is_reached || (is_signal && item.is_cancelled()) {
                (passed, passed_bytes) = (passed + 1, passed_bytes + bytes);
                continue;
            }
            self.found.push(Found {
                partition,
                offset,
                version,
                waits,
            });
            if preferred.is_some() && !waits {
                waits_end = Some(cursor.queue.unwrap_or_default().granted_end);
            } else if is_signal {
                break;
            }
        }
        Ok(())
    }
}

pub(super) fn item_at(read: &dyn Read, place: Place<'_>, offset: Offset) -> storage::Result<Item> {
    let items = part_prefix(place.0, place.1, place.2, Part::Item);
    record::required(read, &numbered(&items, offset))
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
        index.keep_in_new_index(offset);
        index.item(offset)?.has_steps = true;
        if is_awaited {
            index.end_wait(offset)?;
        }
        index.finish()?;
    }
    Ok(())
}

fn cancel_found(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    groups: &[Search],
) -> storage::Result<()> {
    let mut descendants = Vec::new();
    for search in groups {
        for link in &search.families {
            descendants.extend(links::family_of(batch, link)?);
        }
        for found in search.found.chunk_by(|a, b| a.partition == b.partition) {
            let place = (topic, search.group.as_str(), found[0].partition);
            let offsets = found.iter().map(|found| found.offset);
            cancel::messages(batch, at, (place, &search.options), offsets)?;
        }
    }
    cancel::children(batch, at, &descendants)
}
