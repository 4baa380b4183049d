//! Numbered records on disk, and linked lists of them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use prost::Message;
use storage::keys::queues::{self as keys, Part};
use storage::{Batch, Key, Read};

use super::records::{Links, List, Place};
use crate::groups::record;

/// The records of one part of an index, with the changes that are not in the batch yet.
pub struct Records<R> {
    prefix: Key,
    /// The changed records. A removed one is none.
    changed: BTreeMap<u64, Option<R>>,
}

/// Selects the links of a record for one list.
pub type LinksOf<R> = fn(&mut R) -> &mut Links;

impl<R: Message + Default + Clone> Records<R> {
    pub fn new((topic, group, partition): Place<'_>, part: Part) -> Records<R> {
        Records {
            prefix: keys::part_prefix(topic, group, partition, part),
            changed: BTreeMap::new(),
        }
    }

    /// The key of the record with this number.
    pub fn key(&self, number: u64) -> Key {
        keys::numbered(&self.prefix, number)
    }

    /// Returns a copy of a record, if it exists.
    pub fn get(&self, read: &dyn Read, number: u64) -> storage::Result<Option<R>> {
        match self.changed.get(&number) {
            Some(changed) => Ok(changed.clone()),
            None => record::load(read, &self.key(number)),
        }
    }

    /// Returns a record for changes. It must exist.
    pub fn change(&mut self, read: &dyn Read, number: u64) -> storage::Result<&mut R> {
        let key = || keys::numbered(&self.prefix, number);
        let slot = match self.changed.entry(number) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(record::load(read, &key())?),
        };
        slot.as_mut()
            .ok_or_else(|| record::corrupt(&key(), "the record is missing in the index"))
    }

    /// Sets or removes a record.
    pub fn set(&mut self, number: u64, record: Option<R>) {
        self.changed.insert(number, record);
    }

    /// Puts the changes into the batch.
    pub fn store(&mut self, batch: &mut Batch) {
        for (number, changed) in std::mem::take(&mut self.changed) {
            match changed {
                Some(changed) => record::store(batch, self.key(number), &changed),
                None => batch.delete(self.key(number)),
            }
        }
    }

    /// Adds a record at the end of a list.
    pub fn push(
        &mut self,
        read: &dyn Read,
        (list, links): (&mut List, LinksOf<R>),
        number: u64,
    ) -> storage::Result<()> {
        let previous = list.last.replace(number);
        *links(self.change(read, number)?) = Links {
            previous,
            next: None,
        };
        match previous {
            Some(previous) => links(self.change(read, previous)?).next = Some(number),
            None => list.first = Some(number),
        }
        Ok(())
    }

    /// Moves a record to the end of a list, if it is the first one.
    pub fn rotate(
        &mut self,
        read: &dyn Read,
        (list, links): (&mut List, LinksOf<R>),
        number: u64,
    ) -> storage::Result<()> {
        if list.first == Some(number) && list.last != Some(number) {
            self.unlink(read, (&mut *list, links), number)?;
            self.push(read, (list, links), number)?;
        }
        Ok(())
    }

    /// Takes a record out of a list that contains it.
    pub fn unlink(
        &mut self,
        read: &dyn Read,
        (list, links): (&mut List, LinksOf<R>),
        number: u64,
    ) -> storage::Result<()> {
        let Links { previous, next } = std::mem::take(links(self.change(read, number)?));
        let previous = previous.filter(|_| list.first != Some(number));
        match previous {
            Some(previous) => links(self.change(read, previous)?).next = next,
            None => list.first = next,
        }
        match next {
            Some(next) if previous.is_some() => links(self.change(read, next)?).previous = previous,
            Some(_) => {}
            None => list.last = previous,
        }
        Ok(())
    }
}
