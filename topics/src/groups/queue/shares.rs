//! Keeps each holder, which is a user or a tenant, within the cap (`docs/adr/0080-shares.md`).
//!
//! A holder's load is the number of its leased messages in the whole group. While it is at the cap,
//! the holder's shares are out of the turns in all partitions, so no claim reads them.

use std::collections::BTreeMap;

use storage::check::under;
use storage::keys::queues::{Part, loads_prefix, numbered};
use storage::keys::{self, Kind};
use storage::{Batch, Key, Read, Result};
use types::ids::TopicId;
use types::queue::GroupOptions;

use super::lists::Records;
use super::numbers::{NOBODY, with_priority};
use super::records::{Place, Share, Summary};
use crate::groups::record::{self, Cursor, Group};

/// The loads of a group's holders, with the changes that are not in the batch yet.
pub struct Loads<'a> {
    group: (TopicId, &'a str),
    cap: u64,
    changed: BTreeMap<u64, u64>,
}

impl<'a> Loads<'a> {
    pub fn new((topic, group, _): Place<'a>, options: &GroupOptions) -> Loads<'a> {
        Loads {
            group: (topic, group),
            cap: options.cap().unwrap_or(u64::MAX),
            changed: BTreeMap::new(),
        }
    }

    fn key(&self, holder: u64) -> Key {
        numbered(&loads_prefix(self.group.0, self.group.1), holder)
    }

    fn get(&self, read: &dyn Read, holder: u64) -> Result<u64> {
        match self.changed.get(&holder) {
            Some(load) => Ok(*load),
            None => Ok(record::load(read, &self.key(holder))?.unwrap_or(0)),
        }
    }

    /// Returns true if a holder may get another message.
    pub fn has_room(&self, read: &dyn Read, holder: u64) -> Result<bool> {
        Ok(self.get(read, holder)? < self.cap)
    }

    /// Changes a holder's load.
    pub fn add(&mut self, read: &dyn Read, holder: u64, change: i64) -> Result<()> {
        if holder != NOBODY {
            let load = self.get(read, holder)?.saturating_add_signed(change);
            self.changed.insert(holder, load);
        }
        Ok(())
    }

    /// Stores the changes, and corrects the turns of the holders who have reached or left the cap.
    /// All cursors and shares of the group must be in the batch.
    pub fn store(&mut self, batch: &mut Batch) -> Result<()> {
        let mut crossed = Vec::new();
        for (holder, load) in std::mem::take(&mut self.changed) {
            if self.has_room(batch, holder)? != (load < self.cap) {
                crossed.push((holder, load < self.cap));
            }
            match load {
                0 => batch.delete(self.key(holder)),
                _ => record::store(batch, self.key(holder), &load),
            }
        }
        seat_everywhere(batch, self.group, &crossed)
    }
}

/// Returns the stored loads of a group, by holder.
pub fn all_loads(read: &dyn Read, topic: TopicId, group: &str) -> Result<BTreeMap<u64, u64>> {
    let load = |(key, stored): storage::Pair| -> Result<(u64, u64)> {
        let holder = key.last_chunk().map_or(0, |of| u64::from_be_bytes(*of));
        Ok((holder, record::decode(&key, &stored)?))
    };
    let pairs = under(read, &loads_prefix(topic, group));
    pairs.map(|pair| load(pair?)).collect()
}

/// Corrects the turns of the holders who have leases, if the cap has changed.
pub fn follow_cap(
    batch: &mut Batch,
    (topic, group): (TopicId, &str),
    options: &GroupOptions,
) -> Result<()> {
    let (key, user_cap) = (keys::topics::group(topic, group), options.cap());
    let Some(before) = record::load::<Group>(batch, &key)?.filter(|of| of.user_cap != user_cap)
    else {
        return Ok(());
    };
    record::store(batch, key, &Group { user_cap, ..before });
    let loads = all_loads(batch, topic, group)?.into_iter();
    let holders = loads.map(|(holder, load)| (holder, user_cap.is_none_or(|cap| load < cap)));
    seat_everywhere(batch, (topic, group), &holders.collect::<Vec<_>>())
}

/// Calls [`seat`] for these holders in all partitions of a group.
fn seat_everywhere(
    batch: &mut Batch,
    (topic, group): (TopicId, &str),
    holders: &[(u64, bool)],
) -> Result<()> {
    if holders.is_empty() {
        return Ok(());
    }
    let cursors = keys::topics::group_prefix(Kind::Cursor, topic, group);
    for (key, stored) in under(batch, &cursors).collect::<Result<Vec<_>>>()? {
        let mut cursor: Cursor = record::decode(&key, &stored)?;
        let may_have_shares = cursor
            .queue
            .filter(|of| cursor.open > of.leased + of.delayed);
        let Some(mut summary) = may_have_shares else {
            continue;
        };
        let partition = key.last_chunk().map_or(0, |of| u32::from_be_bytes(*of));
        let mut shares = Records::new((topic, group, partition), Part::Share);
        for holder in holders {
            seat(batch, &mut shares, &mut summary, *holder)?;
        }
        shares.store(batch);
        if cursor.queue.replace(summary) != Some(summary) {
            record::store(batch, key, &cursor);
        }
    }
    Ok(())
}

/// Keeps a holder's shares in the turns only if it has room. Removes those without lanes.
pub fn seat(
    read: &dyn Read,
    shares: &mut Records<Share>,
    summary: &mut Summary,
    (holder, has_room): (u64, bool),
) -> Result<()> {
    for priority in summary.priorities() {
        let (number, turns) = (
            with_priority(holder, *priority),
            summary.turns_of(*priority),
        );
        let Some(share) = shares.get(read, number)? else {
            continue;
        };
        let has_turn = has_room && share.lanes.first.is_some();
        if has_turn != share.has_turn {
            match has_turn {
                true => shares.push(read, (turns, |share| &mut share.in_turns), number)?,
                false => shares.unlink(read, (turns, |share| &mut share.in_turns), number)?,
            }
            shares.change(read, number)?.has_turn = has_turn;
        }
        if share.lanes.first.is_none() {
            shares.set(number, None);
        }
    }
    Ok(())
}
