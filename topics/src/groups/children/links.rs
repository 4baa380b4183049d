//! The records of the children that have no outcome yet.

use prost::Message;
use storage::check::{Fields, under};
use storage::keys::children as keys;
use storage::{Batch, Direction, Key, KeyRange, Read, Result};
use types::children::{Child, ChildState, DeadLetterPlace, JobPlace, Lineage};
use types::ids::Offset;
use types::steps::Step;

use crate::groups::queue::records::Place;
use crate::groups::record;

/// Leads from a child to the step that gets its outcome.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Link {
    /// The child.
    #[prost(message, required, tag = "1")]
    pub child: JobPlace,
    /// Its parent, which may have ended.
    #[prost(message, required, tag = "2")]
    pub parent: JobPlace,
    /// The name of the parent's step.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The ancestor whose family lists the child.
    #[prost(message, required, tag = "4")]
    pub root: JobPlace,
    /// The user to whom all these jobs belong, or empty.
    #[prost(string, tag = "5")]
    pub author: String,
    /// The last dead letter that has taken the parent's steps.
    #[prost(message, optional, tag = "6")]
    pub letter: Option<DeadLetterPlace>,
    /// See [`types::children::Lineage::chain`].
    #[prost(uint64, tag = "7")]
    pub chain: u64,
}

/// The progress of the search for the children that a group's partition has lost.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Review {
    /// The first offset that was not examined.
    #[prost(uint64, tag = "1")]
    pub next: Offset,
    /// The error that their parents get.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// The end of a child.
pub struct Outcome {
    /// Its last state.
    pub state: ChildState,
    /// Its result or its error.
    pub text: String,
    /// Its dead letter, if that can revive it.
    pub letter: Option<DeadLetterPlace>,
}

impl Outcome {
    /// Returns an outcome without a dead letter.
    pub fn new(state: ChildState, text: &str) -> Outcome {
        Outcome {
            state,
            text: text.to_owned(),
            letter: None,
        }
    }
}

impl Link {
    /// Returns the link of a child whose parent is no dead letter.
    pub fn new(child: JobPlace, lineage: &Lineage, author: String) -> Link {
        Link {
            child,
            parent: lineage.parent.clone(),
            name: lineage.name.clone(),
            root: lineage.root.clone(),
            author,
            letter: None,
            chain: lineage.chain,
        }
    }

    /// Returns the link of a child, unless it has an outcome.
    pub fn load(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<Option<Link>> {
        record::load(read, &keys::link(place, offset))
    }

    /// Returns the keys of the link, of its family, and of its member in that.
    pub fn keys(&self) -> [Key; 3] {
        let (place, offset) = (self.child.place(), self.child.offset);
        let family = keys::family(self.root.place(), self.chain, self.root.offset);
        let member = keys::member(&family, place, offset);
        [keys::link(place, offset), family, member]
    }

    /// Returns the number of members in the child's family.
    pub fn family_size(&self, read: &dyn Read) -> Result<u64> {
        let family = keys::family(self.root.place(), self.chain, self.root.offset);
        Ok(record::load(read, &family)?.unwrap_or(0))
    }

    /// Stores a new link.
    pub fn add(&self, batch: &mut Batch) -> Result<()> {
        let ([link, family, member], size) = (self.keys(), self.family_size(batch)?);
        record::store(batch, link, self);
        record::store(batch, family, &(size + 1));
        batch.put(member, Vec::new());
        Ok(())
    }

    /// Removes a stored link.
    pub fn remove(&self, batch: &mut Batch) -> Result<()> {
        let [link, family, member] = self.keys();
        match self.family_size(batch)? {
            0 | 1 => batch.delete(family),
            size => record::store(batch, family, &(size - 1)),
        }
        batch.delete(link);
        batch.delete(member);
        Ok(())
    }
}

/// Returns the child of a step, unless it has an outcome.
pub fn running(step: &Step) -> Option<&JobPlace> {
    let child = step.child.as_ref()?;
    (child.job.as_ref()).filter(|_| child.state() == ChildState::Running)
}

/// Returns the child of a step if it has failed.
pub fn failed(step: &Step) -> Option<&Child> {
    let child = step.child.as_deref();
    child.filter(|child| child.state() == ChildState::Failed)
}

/// Returns a member of the last family of a chain whose root is below an offset.
pub fn last_family(
    read: &dyn Read,
    place: Place<'_>,
    chain: u64,
    end: Offset,
) -> Result<Option<Link>> {
    let [start, end] = [0, end].map(|offset| keys::family(place, chain, offset));
    let (len, families) = (start.len(), KeyRange::new(start, end));
    let last = read
        .scan(&families, Direction::Reverse)
        .next()
        .transpose()?;
    last.map(|(key, _)| of_member(read, &key[len..]))
        .transpose()
}

/// Returns at most `max` members of a child's family, in the order of their places.
pub fn family_of(read: &dyn Read, link: &Link, max: usize) -> Result<Vec<Link>> {
    let [_, family, _] = link.keys();
    let members = under(read, &family).skip(1).take(max);
    members
        .map(|pair| of_member(read, &pair?.0[family.len()..]))
        .collect()
}

/// Returns the link of the child that the end of a member's key names.
pub fn of_member(read: &dyn Read, child: &[u8]) -> Result<Link> {
    record::required(read, &[&keys::prefix(keys::LINK)[..], child].concat())
}

/// Tells the parents of a dropped group's children, and removes its edges. `prefix` is a prefix of
/// any kind that names a topic or a group.
pub fn forget_group(batch: &mut Batch, prefix: &[u8]) -> Result<()> {
    let edges = [&keys::prefix(keys::EDGE)[..], Fields::of(prefix).rest()].concat();
    for (key, _) in under(batch, &edges).collect::<Result<Vec<_>>>()? {
        batch.delete(key);
    }
    review(batch, prefix, "its group was dropped")
}

/// Starts a review in each partition that has unfinished children. Every removal of messages from
/// a queue that does not visit their items must call this. `prefix` is a prefix of any kind that
/// names a topic, a group or a group's partition.
pub fn review(batch: &mut Batch, prefix: &[u8], reason: &str) -> Result<()> {
    let links = [&keys::prefix(keys::LINK)[..], Fields::of(prefix).rest()].concat();
    let mut range = KeyRange::prefix(&links);
    loop {
        let first = batch.scan(&range, Direction::Forward).next().transpose()?;
        let Some((key, stored)) = first else {
            return Ok(());
        };
        let child = record::decode::<Link>(&key, &stored)?.child;
        let (next, reason) = (child.offset, reason.to_owned());
        record::store(batch, keys::review(child.place()), &Review { next, reason });
        range.start = keys::link(child.place(), Offset::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_link_are_frozen() {
        let link = Link {
            name: "n".to_owned(),
            author: "u".to_owned(),
            letter: Some(DeadLetterPlace::default()),
            chain: 7,
            ..Link::default()
        };
        let frozen = b"\x0a\x00\x12\x00\x1a\x01n\x22\x00\x2a\x01u\x32\x00\x38\x07";
        assert_eq!(link.encode_to_vec(), frozen);
        let (next, reason) = (1, "r".to_owned());
        assert_eq!(
            Review { next, reason }.encode_to_vec(),
            b"\x08\x01\x12\x01r"
        );
    }
}
