//! The claims of consumers that wait for a message. The batcher adds them to the entry that appends
//! one, so that a single commit creates the message and leases it.
//!
//! The choice is only a guess, because apply decides what a claim gets. A claim that was added in
//! vain gets nothing, and the consumer of one that was left out sees the message in the state.

use std::collections::BTreeMap;
use std::time::Instant;

use types::command::{Claim, CommandKind, Envelope};
use types::ids::{PartitionId, Term, TopicId};

/// The consumers that compete for the same messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    term: Term,
    topic: TopicId,
    group: String,
    partition: Option<PartitionId>,
}

/// The arrival of a consumer, and a number that makes it unique.
type Position = (Instant, u64);

/// The place of a waiting claim.
pub(crate) struct Place(Line, Position);

/// The waiting claims. Each belongs to a request in flight, so their number has the same limit.
pub(crate) struct WaitingClaims<T> {
    /// The claims, each with the number of messages that it asks for. No line is empty.
    lines: BTreeMap<Line, BTreeMap<Position, (u32, T)>>,
    last_number: u64,
}

/// The messages that an entry appends to a topic.
#[derive(Default)]
struct Appended<'a> {
    all: u32,
    by_partition: BTreeMap<PartitionId, u32>,
    /// For each group, how many of them the entry's own claims will get.
    claimed: BTreeMap<&'a str, u32>,
}

impl<T> WaitingClaims<T> {
    pub fn new() -> WaitingClaims<T> {
        WaitingClaims {
            lines: BTreeMap::new(),
            last_number: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.lines.values().map(BTreeMap::len).sum()
    }

    /// Adds a claim behind those whose consumers have arrived before `since`.
    pub fn add(&mut self, term: Term, claim: &Claim, since: Instant, waiter: T) -> Place {
        self.last_number += 1;
        let position = (since, self.last_number);
        let line = Line {
            term,
            topic: claim.topic_id,
            group: claim.group.clone(),
            partition: claim.partition,
        };
        let waiting = self.lines.entry(line.clone()).or_default();
        waiting.insert(position, (claim.limit, waiter));
        Place(line, position)
    }

    /// Takes a claim and the first `others` of its line. Takes none if it no longer waits.
    pub fn take(&mut self, Place(line, position): &Place, others: usize) -> Vec<T> {
        let Some(waiting) = self.lines.get_mut(line) else {
            return Vec::new();
        };
        let Some((_, own)) = waiting.remove(position) else {
            return Vec::new();
        };
        let others = std::iter::from_fn(|| waiting.pop_first()).take(others);
        let others = others.map(|(_, (_, waiter))| waiter);
        let taken = [own].into_iter().chain(others).collect();
        if waiting.is_empty() {
            self.lines.remove(line);
        }
        taken
    }

    /// Takes the claims that the messages of an entry are enough for, but at most `room`.
    pub fn take_for<'a>(
        &mut self,
        term: Term,
        entry: impl Iterator<Item = &'a Envelope>,
        room: usize,
    ) -> Vec<T> {
        let mut taken = Vec::new();
        if self.lines.is_empty() {
            return taken;
        }
        let mut emptied = Vec::new();
        for (topic, appended) in appended(entry) {
            let first = Line {
                term,
                topic,
                ..Line::default()
            };
            for (line, waiting) in self.lines.range_mut(first..) {
                if (line.term, line.topic) != (term, topic) || taken.len() == room {
                    break;
                }
                let mut left = appended.left_for(line);
                while left > 0
                    && taken.len() < room
                    && let Some((_, (limit, waiter))) = waiting.pop_first()
                {
                    left = left.saturating_sub(limit);
                    taken.push(waiter);
                }
                emptied.extend(waiting.is_empty().then(|| line.clone()));
            }
        }
        for line in emptied {
            self.lines.remove(&line);
        }
        taken
    }
}

impl Appended<'_> {
    fn left_for(&self, line: &Line) -> u32 {
        let left = self.all - self.claimed.get(line.group.as_str()).unwrap_or(&0);
        match line.partition {
            Some(partition) => left.min(*self.by_partition.get(&partition).unwrap_or(&0)),
            None => left,
        }
    }
}

fn appended<'a>(entry: impl Iterator<Item = &'a Envelope>) -> BTreeMap<TopicId, Appended<'a>> {
    let mut topics = BTreeMap::<TopicId, Appended<'a>>::new();
    for command in entry.flat_map(|envelope| &envelope.commands) {
        let (changes, published) = match &command.kind {
            Some(CommandKind::Write(write)) => (&write.changes[..], &[][..]),
            Some(CommandKind::Publish(publish)) => (&[][..], &publish.messages[..]),
            Some(CommandKind::Claim(claim)) => {
                if let Some(topic) = topics.get_mut(&claim.topic_id) {
                    let claimed = topic.claimed.entry(&claim.group).or_default();
                    *claimed = claimed.saturating_add(claim.limit).min(topic.all);
                }
                continue;
            }
            _ => continue,
        };
        let events = changes.iter().filter_map(|change| change.event.as_ref());
        let events = events.chain(published.iter().map(|message| &message.event));
        for target in events.flat_map(|event| &event.targets) {
            let topic = topics.entry(target.topic_id).or_default();
            topic.all += 1;
            *topic.by_partition.entry(target.partition).or_default() += 1;
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::command::{Change, RouteTarget, RowEvent, Write};

    use super::*;

    const TERM: Term = 3;

    fn claim(topic_id: TopicId, group: &str, partition: Option<u32>, limit: u32) -> Claim {
        Claim {
            topic_id,
            group: group.to_owned(),
            partition,
            limit,
            ..Claim::default()
        }
    }

    fn envelope(command: CommandKind) -> Envelope {
        Envelope {
            commands: vec![command.into()],
            ..Envelope::default()
        }
    }

    /// Returns a write with messages for partition 0 of topic 1.
    fn messages(count: usize) -> Envelope {
        let target = RouteTarget {
            topic_id: 1,
            ..RouteTarget::default()
        };
        let change = Change {
            event: Some(RowEvent {
                targets: vec![target],
                ..RowEvent::default()
            }),
            ..Change::default()
        };
        envelope(CommandKind::Write(Write {
            changes: vec![change; count],
            ..Write::default()
        }))
    }

    /// Lets the claims wait. Each is known by its position in the list.
    fn waiting(claims: &[Claim]) -> (WaitingClaims<usize>, Vec<Place>) {
        let (mut waiting, now) = (WaitingClaims::new(), Instant::now());
        let claims = claims.iter().enumerate();
        let places = claims.map(|(at, claim)| waiting.add(TERM, claim, now, at));
        let places = places.collect();
        (waiting, places)
    }

    #[test]
    fn each_group_gets_as_many_claims_as_the_messages_fill() {
        let (mut waiting, _) = waiting(&[
            claim(1, "a", None, 1),
            claim(1, "a", None, 100),
            claim(1, "a", None, 1),
            claim(1, "b", Some(0), 1),
            claim(1, "b", Some(1), 1),
            claim(2, "a", None, 1),
        ]);
        let entry = [messages(2), messages(1)];
        assert!(waiting.take_for(TERM - 1, entry.iter(), 10).is_empty());
        assert_eq!(waiting.take_for(TERM, entry.iter(), 10), [0, 1, 3]);
        assert_eq!((waiting.len(), waiting.lines.len()), (3, 3));
    }

    #[test]
    fn an_entry_takes_no_claims_beyond_its_room_or_for_what_it_claims_itself() {
        let one = claim(1, "a", None, 1);
        let (mut waiting, _) = waiting(&vec![one.clone(); 9]);
        let own = envelope(CommandKind::Claim(one));
        let entry = [own.clone(), messages(3), own];
        assert_eq!(waiting.take_for(TERM, entry.iter(), 10), [0, 1]);
        assert_eq!(waiting.take_for(TERM, entry.iter(), 1), [2]);
    }

    #[test]
    fn a_claim_is_taken_once_and_its_consumer_keeps_its_place() {
        let (one, arrived) = (claim(1, "a", None, 1), Instant::now());
        let (mut waiting, places) = waiting(&vec![one.clone(); 3]);
        waiting.add(TERM, &one, arrived - Duration::from_millis(1), 3);
        assert_eq!(waiting.take(&places[1], 2), [1, 3, 0]);
        assert!(waiting.take(&places[0], 1).is_empty());
        assert_eq!(waiting.take(&places[2], 1), [2]);
        assert!(waiting.lines.is_empty());
    }
}
