//! Ids of stream events, with which a client resumes a stream.

use std::fmt;

use types::ids::{LogIndex, Offset, PartitionId, TopicId};

/// Identifies an event: `partition:offset`. Two things can give an offset to another message, so
/// each extends the id:
/// - If an earlier topic of the same name was dropped, `:topic` follows.
/// - If the cluster was restored or recovered, `@founding` comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventId {
    /// The partition.
    pub partition: PartitionId,
    /// The message's offset.
    pub offset: Offset,
    /// The topic's id, or none for the first topic of its name.
    pub topic: Option<TopicId>,
    /// The log index at which the cluster began, or none if it was bootstrapped.
    pub founding: Option<LogIndex>,
}

/// The position at which a stream resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// The event says nothing about these offsets, so all messages are new.
    Earliest,
    /// At this offset.
    At(Offset),
    /// The event is from an ancestor of this cluster, whose last messages may be lost. The stream
    /// resumes at `offset`, or at the first message of a later cluster if that comes earlier.
    Inherited {
        /// The offset after that of the event.
        offset: Offset,
        /// The log index at which the ancestor's successor began.
        until: LogIndex,
    },
}

impl EventId {
    /// Parses an id. Returns none if it is malformed.
    pub fn parse(text: &str) -> Option<EventId> {
        let (position, founding) = match text.split_once('@') {
            Some((position, founding)) => (position, Some(founding.parse().ok()?)),
            None => (text, None),
        };
        let mut parts = position.split(':');
        let id = EventId {
            partition: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
            topic: parts.next().map(str::parse).transpose().ok()?,
            founding,
        };
        parts.next().is_none().then_some(id)
    }

    /// Returns the position at which a stream resumes after this event. `topic` is the topic's id
    /// in the ids of its events, and `foundings` are those of [`raft::new_cluster::foundings`].
    pub fn next(self, topic: Option<TopicId>, foundings: &[LogIndex]) -> Resumption {
        let is_related = self.founding.is_none_or(|own| foundings.contains(&own));
        if self.topic != topic || !is_related {
            return Resumption::Earliest;
        }
        // There is no message after the highest offset.
        let offset = self.offset.saturating_add(1);
        match foundings.iter().find(|at| Some(**at) > self.founding) {
            Some(&until) => Resumption::Inherited { offset, until },
            None => Resumption::At(offset),
        }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.offset)?;
        if let Some(topic) = self.topic {
            write!(f, ":{topic}")?;
        }
        match self.founding {
            Some(founding) => write!(f, "@{founding}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_and_malformed_ones_are_refused() {
        for text in ["0:5", "3:41", "3:41:7", "0:5@9", "3:41:7@9"] {
            let id = EventId::parse(text).expect(text);
            assert_eq!(id.to_string(), text);
        }
        for text in ["", "1", "1:", "1:x", "1:2:", "1:2:3:4", "-1:2", "1:2:x"] {
            assert_eq!(EventId::parse(text), None, "{text:?}");
        }
        for text in ["@9", "1:2@", "1:2@x", "1:2@3@4", "1:2@3:4"] {
            assert_eq!(EventId::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_stream_resumes_only_after_an_event_of_its_own_topic() {
        let next = |text, topic| EventId::parse(text).expect(text).next(topic, &[]);
        assert_eq!(next("0:5", None), Resumption::At(6));
        assert_eq!(next("0:5:7", Some(7)), Resumption::At(6));
        assert_eq!(next("0:5", Some(7)), Resumption::Earliest);
        assert_eq!(next("0:5:7", Some(9)), Resumption::Earliest);
        let last = format!("0:{}", u64::MAX);
        assert_eq!(next(&last, None), Resumption::At(u64::MAX));
    }

    #[test]
    fn an_event_of_another_cluster_covers_only_the_messages_that_both_have() {
        let next = |text| EventId::parse(text).expect(text).next(None, &[100, 200]);
        let inherited = |until| Resumption::Inherited { offset: 6, until };
        assert_eq!(next("0:5"), inherited(100));
        assert_eq!(next("0:5@100"), inherited(200));
        assert_eq!(next("0:5@200"), Resumption::At(6));
        assert_eq!(next("0:5@150"), Resumption::Earliest);
    }
}
