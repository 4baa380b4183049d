//! Finds the jobs of a key for a signal, a cancel or SHOW JOBS: those in its chains, their
//! descendants, and the dead ones.

use std::collections::{BTreeMap, BTreeSet};

use storage::check::under;
use storage::keys::children::dead_jobs;
use storage::keys::queues::{Part, numbered, part_prefix};
use storage::{Key, Read, Result, keys, purges};
use types::Feature;
use types::children::DeadLetterPlace;
use types::command::Notify;
use types::ids::{Offset, PartitionId, TopicId, Version};
use types::partition::partition_of;
use types::queue::GroupOptions;

use super::numbers::chain_of;
use super::options;
use super::records::{Item, List, Place, Status};
use crate::groups::children::links::{self, Link};
use crate::groups::dead::letter::{Letter, of_author};
use crate::groups::record::{self, Cursor};
use crate::groups::steps::stored::{Head, head_key};
use crate::limits::{
    NOTIFY_PASS_BYTES, NOTIFY_PASSED_MAX, NOTIFY_PASSED_MAX_BYTES, NOTIFY_READ_MAX,
    NOTIFY_READ_MAX_BYTES,
};
use crate::{Tail, fetch};

/// The partition and the offset of a job of the key.
pub type JobId = (PartitionId, Offset);

/// The rules of a search, which depend on the version of apply.
#[derive(Clone, Copy)]
pub struct Rules {
    /// True if a signal prefers the message that waits for it.
    prefers_waits: bool,
    /// The number of the jobs of others that it may pass in each list. None before version 15 of
    /// apply, where a search has one limit for all jobs, and finds no dead ones.
    passes_max: Option<u64>,
    /// True for SHOW JOBS, to which the size of a dead job makes no difference.
    pub only_lists: bool,
}

impl Rules {
    pub fn of(apply_version: u32, passes_max: u64) -> Rules {
        Rules {
            prefers_waits: Feature::KeptSteps.is_in(apply_version),
            passes_max: (Feature::WholeCancels.is_in(apply_version)).then_some(passes_max),
            only_lists: false,
        }
    }
}

/// The search for the jobs of a command in one group.
pub struct Search {
    pub group: String,
    pub options: GroupOptions,
    /// The jobs in the chains.
    pub found: Vec<Found>,
    /// For a cancel, one unfinished descendant of each job of the key, which may have ended.
    pub families: Vec<Link>,
    /// For a cancel, the dead jobs of the key and their dead descendants.
    pub dead: Vec<Listed>,
    /// The first list that has more jobs of the key than one command may end.
    pub excess: Option<Excess>,
    /// True if `found` is such a list.
    pub has_more_found: bool,
    /// The most jobs of others that the search has passed before one of the key.
    pub passes: u64,
    /// True if it has passed a good part of [`NOTIFY_PASSED_MAX`] jobs of others in a chain.
    pub is_crowded: bool,
    /// True if the jobs of others have ended the search. Before version 15, any jobs can do that.
    pub is_cut_off: bool,
    /// True if the index has not reached some jobs that a reset has kept.
    pub is_behind: bool,
    /// True if the index has not reached some messages of a partition with the key.
    pub is_indexing: bool,
    /// True if the families of others may hide some that a cancel should reach, before version 15.
    pub misses_families: bool,
    rules: Rules,
    /// All messages that were read in the chains.
    read: Work,
    /// The jobs of each [`Excess`] that count towards its limit.
    taken: [Work; 3],
}

/// The lists of a [`Search`], in the order in which the parts of a cancel end their jobs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excess {
    Dead,
    Families,
    Found,
}

#[derive(Clone, Copy)]
pub struct Found {
    pub partition: PartitionId,
    pub offset: Offset,
    /// True if it is leased or the first of its chain. Only the last part of a cancel ends it, so
    /// that no other job of the key becomes ready in between.
    pub ends_last: bool,
    chain: u64,
    version: Version,
    /// True if the message waits for the signal, and the search prefers such a message.
    waits: bool,
}

/// The listing of a dead letter.
pub struct Listed {
    pub letter: DeadLetterPlace,
    /// The job of the key that has this letter or descendant. None if the letter cannot return.
    pub root: Option<JobId>,
    /// True if the letter is that of `root` itself.
    pub is_root: bool,
    chain: u64,
    /// The prefix of all listings of `root`.
    prefix: Key,
}

/// Where the rest of a job of the key would be listed.
pub struct Root<'a> {
    pub chain: u64,
    /// The prefix of its listings, if the search has found one.
    pub dead: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Default)]
struct Work {
    count: usize,
    bytes: usize,
}

impl Work {
    fn add(&mut self, count: usize, bytes: usize) {
        (self.count, self.bytes) = (self.count + count, self.bytes + bytes);
    }

    fn is_full(self) -> bool {
        self.count >= NOTIFY_READ_MAX || self.bytes >= NOTIFY_READ_MAX_BYTES
    }

    fn passes(self) -> u64 {
        (self.count + self.bytes / NOTIFY_PASS_BYTES) as u64
    }
}

/// The jobs of one owner and key in a group.
#[derive(Clone, Copy)]
struct Chain<'a> {
    place: Place<'a>,
    number: u64,
    owner: &'a str,
    /// The user whose jobs the command reaches, or none for all.
    author: Option<&'a String>,
}

/// Searches each group that a command reaches.
pub fn search(read: &dyn Read, command: &Notify, rules: Rules) -> Result<Vec<Search>> {
    let mut groups = Vec::new();
    let is_signal = command.signal.is_some();
    // The purge may have passed the signals already.
    if is_signal && purges::is_unfinished(read, &command.sender)? {
        return Ok(groups);
    }
    for (_, group, options) in options::all(read, Some(command.topic_id))? {
        if command.needs_user_signals && !options.user_signals {
            continue;
        }
        let mut search = Search::new(group.clone(), options, rules);
        // The messages that a user has only written are in the chain without an owner.
        let owner = command.user.as_deref().filter(|user| !user.is_empty());
        let ownerless = (command.reaches_ownerless != Some(false)).then_some("");
        for owner in owner.into_iter().chain(ownerless) {
            let Some(number) = chain_of(&search.options, (owner, &command.key)) else {
                continue;
            };
            let partition = partition_of(owner, &command.key, command.partitions);
            let reaches_all = owner.is_empty() && command.reaches_ownerless == Some(true);
            let chain = Chain {
                place: (command.topic_id, &group, partition),
                number,
                owner,
                author: command.user.as_ref().filter(|_| !reaches_all),
            };
            if !is_signal {
                search.add_dead(read, chain)?;
                search.add_families(read, command, chain)?;
            }
            search.walk(read, command, chain)?;
        }
        if is_signal {
            (search.found).sort_by_key(|found| (!found.waits, found.version));
            search.found.truncate(1);
        }
        groups.push(search);
    }
    Ok(groups)
}

impl Search {
    fn new(group: String, options: GroupOptions, rules: Rules) -> Search {
        Search {
            group,
            options,
            found: Vec::new(),
            families: Vec::new(),
            dead: Vec::new(),
            excess: None,
            has_more_found: false,
            passes: 0,
            is_crowded: false,
            is_cut_off: false,
            is_behind: false,
            is_indexing: false,
            misses_families: false,
            rules,
            read: Work::default(),
            taken: Default::default(),
        }
    }

    /// Returns the jobs that were found, or whose descendants were.
    pub fn roots(&self) -> BTreeMap<JobId, Root<'_>> {
        let mut roots: BTreeMap<JobId, Root<'_>> = BTreeMap::new();
        let found = (self.found.iter()).map(|of| ((of.partition, of.offset), of.chain));
        let families = (self.families.iter()).map(|link| (root_of(link), link.chain));
        for (job, chain) in found.chain(families) {
            roots.insert(job, Root { chain, dead: None });
        }
        for listed in &self.dead {
            let (chain, dead) = (listed.chain, Some(&listed.prefix[..]));
            roots.extend(listed.root.map(|job| (job, Root { chain, dead })));
        }
        roots
    }

    /// Returns false, and notes the excess, if a list cannot take another job.
    fn has_room(&mut self, list: Excess) -> bool {
        let is_full = self.rules.passes_max.is_some() && self.taken[list as usize].is_full();
        if is_full {
            self.note_excess(list);
        }
        !is_full
    }

    fn note_excess(&mut self, list: Excess) {
        self.has_more_found |= list == Excess::Found;
        self.excess = Some(self.excess.map_or(list, |earlier| earlier.min(list)));
    }

    fn add_dead(&mut self, read: &dyn Read, chain: Chain<'_>) -> Result<()> {
        if self.rules.passes_max.is_none() {
            return Ok(());
        }
        let all = dead_jobs(chain.place, chain.number);
        let own = chain.author.map(|author| of_author(&all, author));
        // The hash of the author and the offset of the root follow.
        let root_end = all.len() + 2 * size_of::<u64>();
        for pair in under(read, own.as_ref().unwrap_or(&all)) {
            if !self.has_room(Excess::Dead) {
                break;
            }
            let (key, stored) = pair?;
            let damaged = || record::corrupt(&key, "the listing has no dead letter");
            let letter = Letter::load(read, record::decode(&key, &stored)?)?.ok_or_else(damaged)?;
            let prefix = key.get(..root_end).ok_or_else(damaged)?.to_vec();
            let offset = prefix.last_chunk().map_or(0, |of| u64::from_be_bytes(*of));
            let can_return = letter.can_return(read)?;
            let is_ended = can_return && !self.rules.only_lists;
            let bytes = if is_ended { letter.mark.bytes } else { 0 };
            self.taken[Excess::Dead as usize].add(1, bytes as usize);
            self.dead.push(Listed {
                letter: letter.place,
                root: can_return.then_some((chain.place.2, offset)),
                is_root: key == keys::children::member(&prefix, chain.place, offset),
                chain: chain.number,
                prefix: prefix.into(),
            });
        }
        Ok(())
    }

    /// Adds the families of a chain that a cancel reaches, the newest first.
    fn add_families(&mut self, read: &dyn Read, command: &Notify, chain: Chain<'_>) -> Result<()> {
        let (mut end, mut members, mut passed) = (Offset::MAX, 0, 0);
        while let Some(link) = links::last_family(read, chain.place, chain.number, end)? {
            let is_far = passed >= NOTIFY_PASSED_MAX as u64 && command.needs_user_signals;
            match self.rules.passes_max {
                Some(max) if passed > max => {
                    self.is_cut_off = true;
                    break;
                }
                None if is_far || members + passed >= NOTIFY_READ_MAX as u64 => {
                    // If its own families have used up the limit, the next cancel gets further.
                    self.misses_families |= is_far || members == 0;
                    break;
                }
                Some(_) | None => end = link.root.offset,
            }
            if chain.author.is_some_and(|author| *author != link.author) {
                passed += 1;
                continue;
            }
            if !self.has_room(Excess::Families) {
                break;
            }
            let size = link.family_size(read)?;
            if size > NOTIFY_READ_MAX as u64 && self.rules.passes_max.is_some() {
                self.note_excess(Excess::Families);
            }
            self.taken[Excess::Families as usize].add(size as usize, 0);
            (members, self.passes) = (members + size, self.passes.max(passed));
            self.families.push(link);
        }
        Ok(())
    }

    /// Adds the families of the jobs that were found, if those of others have hidden them.
    pub fn add_families_of_found(&mut self, read: &dyn Read, topic: TopicId) -> Result<()> {
        let known: BTreeSet<_> = self.families.iter().map(root_of).collect();
        for found in &self.found {
            let job = (found.partition, found.offset);
            if !known.contains(&job) {
                let place = (topic, self.group.as_str(), job.0);
                let last = links::last_family(read, place, found.chain, job.1 + 1)?;
                (self.families).extend(last.filter(|link| root_of(link) == job));
            }
        }
        Ok(())
    }

    /// Returns true if the walk along a chain must end after it has passed these messages.
    fn is_far(&self, command: &Notify, passed: Work) -> bool {
        if let Some(max) = self.rules.passes_max {
            return passed.passes() > max;
        }
        let is_far = passed.count >= NOTIFY_PASSED_MAX || passed.bytes >= NOTIFY_PASSED_MAX_BYTES;
        (is_far && command.needs_user_signals) || self.read.is_full()
    }

    /// Adds the messages that the command reaches in a chain. For a signal, these are the first
    /// one, and the first that waits for it.
    fn walk(&mut self, read: &dyn Read, command: &Notify, chain: Chain<'_>) -> Result<()> {
        let (topic, group, partition) = chain.place;
        let key = keys::topics::cursor(topic, group, partition);
        let cursor: Cursor = record::load(read, &key)?.unwrap_or_default();
        self.is_behind |= cursor.next < cursor.kept_end;
        self.is_indexing |= cursor.next < Tail::load(read, topic, partition)?.next;
        let chains = part_prefix(topic, group, partition, Part::Chain);
        let list: Option<List> = record::load(read, &numbered(&chains, chain.number))?;
        let (first, is_signal) = (list.and_then(|of| of.first), command.signal.is_some());
        let preferred = command.signal.as_ref().filter(|_| self.rules.prefers_waits);
        let (mut next, mut passed) = (first, Work::default());
        // Set once a signal has found a message. No message from this offset on can wait.
        let mut waits_end = None;
        while let Some(offset) = next.filter(|next| waits_end.is_none_or(|end| *next < end)) {
            if self.is_far(command, passed) {
                self.is_cut_off = true;
                break;
            }
            self.read.add(1, 0);
            let item = item_at(read, chain.place, offset)?;
            next = item.in_chain.next;
            let mut waits = false;
            if let Some(signal) = preferred.filter(|_| item.has_steps) {
                let head: Head = record::required(read, &head_key(chain.place, offset))?;
                waits = head.awaited.contains(&signal.name);
            }
            if waits_end.is_some() && !waits {
                passed.add(1, 0);
                continue;
            }
            let (version, bytes) = examine(read, (chain, &command.key), offset, &item)?;
            self.read.add(0, bytes);
            let Some(version) = version.filter(|_| !(is_signal && item.is_cancelled())) else {
                passed.add(1, bytes);
                continue;
            };
            let ends_last = item.status() == Status::Leased || first == Some(offset);
            if !ends_last && !is_signal {
                if !self.has_room(Excess::Found) {
                    break;
                }
                self.taken[Excess::Found as usize].add(1, bytes);
            }
            self.passes = self.passes.max(passed.passes());
            self.found.push(Found {
                partition,
                offset,
                ends_last,
                chain: chain.number,
                version,
                waits,
            });
            if preferred.is_some() && !waits {
                waits_end = Some(cursor.queue.unwrap_or_default().granted_end);
            } else if is_signal {
                break;
            }
        }
        self.is_crowded |= passed.passes() > NOTIFY_PASSED_MAX as u64 / 2;
        Ok(())
    }
}

/// Returns the version of a message if the command reaches it, and its size in any case.
fn examine(
    read: &dyn Read,
    (chain, key): (Chain<'_>, &str),
    offset: Offset,
    item: &Item,
) -> Result<(Option<Version>, usize)> {
    let (topic, group, partition) = chain.place;
    let Some(fetched) = fetch::fetch_one(read, (topic, group), partition, offset)? else {
        // After retention, a job may still run. Its chain tells its owner, but no writer.
        let is_known = !chain.owner.is_empty() || chain.author.is_none();
        let is_reached = is_known && item.status() == Status::Leased;
        return Ok((is_reached.then(Version::default), 0));
    };
    let message = fetched.message()?;
    let author = message.author()?;
    // Other users and keys can have the same hash.
    let is_reached =
        message.sender() == (chain.owner, key) && chain.author.is_none_or(|user| *user == author);
    Ok((is_reached.then_some(message.version), fetched.raw().len()))
}

fn root_of(link: &Link) -> JobId {
    (link.root.partition, link.root.offset)
}

/// Returns an item that must exist.
pub fn item_at(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<Item> {
    let items = part_prefix(place.0, place.1, place.2, Part::Item);
    record::required(read, &numbered(&items, offset))
}
