//! Child jobs and their outcomes. `docs/adr/0079-child-jobs.md` has the reasons.

use prost::Message;

use crate::ids::{LeaseTimeMs, Offset, PartitionId, TopicId, WallTimeUs};

/// A message in a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct JobPlace {
    /// The topic, which may have been dropped since.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// Name of the topic.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The group's name.
    #[prost(string, tag = "3")]
    pub group: String,
    /// The partition.
    #[prost(uint32, tag = "4")]
    pub partition: PartitionId,
    /// The offset.
    #[prost(uint64, tag = "5")]
    pub offset: Offset,
}

impl JobPlace {
    /// Returns the topic, the group and the partition.
    pub fn place(&self) -> (TopicId, &str, PartitionId) {
        (self.topic_id, &self.group, self.partition)
    }

    /// Returns the JSON that clients get. Apply stores it, so it must never change.
    pub fn json(&self) -> String {
        let [topic, group] = [&*self.topic, &*self.group].map(serde_json::Value::from);
        let (partition, offset) = (self.partition, self.offset);
        format!(
            r#"{{"topic":{topic},"group":{group},"partition_id":{partition},"offset":{offset}}}"#
        )
    }
}

/// The origin of a child, which its message has.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Lineage {
    /// The job that has spawned it.
    #[prost(message, required, tag = "1")]
    pub parent: JobPlace,
    /// The name of the parent's step.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The group whose outcome counts.
    #[prost(string, tag = "3")]
    pub group: String,
    /// The ancestor that is no child itself.
    #[prost(message, required, tag = "4")]
    pub root: JobPlace,
    /// Number of its ancestors.
    #[prost(uint32, tag = "5")]
    pub depth: u32,
    /// Wall time of the first ancestor's message. It tells apart users who had the same name.
    #[prost(int64, tag = "6")]
    pub written_at: WallTimeUs,
    /// The hash of the owner and the key of `root`, by which a cancel finds its descendants.
    #[prost(uint64, tag = "7")]
    pub chain: u64,
}

/// A child, as the step of its parent has it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Child {
    /// The child's message. None if the parent was cancelled before it could be appended.
    #[prost(message, optional, tag = "1")]
    pub job: Option<JobPlace>,
    /// The state. It follows the child until that is done.
    #[prost(enumeration = "ChildState", tag = "2")]
    pub state: i32,
    /// The result as JSON if the child is done, and else the reason of its end, or empty.
    #[prost(string, tag = "3")]
    pub text: String,
    /// Lease time of its end.
    #[prost(uint64, tag = "4")]
    pub ended_at: LeaseTimeMs,
    /// Its dead letter, if it has failed in an entry of version 14 of apply.
    #[prost(message, optional, tag = "5")]
    pub letter: Option<DeadLetterPlace>,
}

/// The place of a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadLetterPlace {
    /// The dead-letter topic, which may have been dropped since.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: PartitionId,
    /// The offset.
    #[prost(uint64, tag = "3")]
    pub offset: Offset,
}

/// The states of a [`Child`]. The numbers are on disks and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ChildState {
    /// It has no outcome yet.
    Running = 0,
    /// Its worker has acknowledged it.
    Done = 1,
    /// Its group has given it up.
    Failed = 2,
    /// An ancestor was cancelled.
    Cancelled = 3,
    /// Its group will not deliver it, as after retention or DROP.
    Lost = 4,
}

impl ChildState {
    /// The state in the result of a join.
    pub fn as_str(self) -> &'static str {
        match self {
            ChildState::Running => "running",
            ChildState::Done => "done",
            ChildState::Failed => "failed",
            ChildState::Cancelled => "cancelled",
            ChildState::Lost => "lost",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::Step;

    #[test]
    fn the_bytes_of_children_are_frozen() {
        let job = JobPlace {
            topic_id: 1,
            topic: "t".to_owned(),
            group: "g".to_owned(),
            partition: 4,
            offset: 5,
        };
        let frozen = b"\x08\x01\x12\x01t\x1a\x01g\x20\x04\x28\x05";
        assert_eq!(job.encode_to_vec(), frozen);
        let json = r#"{"topic":"t","group":"g","partition_id":4,"offset":5}"#;
        assert_eq!(job.json(), json);
        let lineage = Lineage {
            name: "n".to_owned(),
            group: "g".to_owned(),
            depth: 5,
            written_at: 6,
            chain: 7,
            ..Lineage::default()
        };
        let frozen = b"\x0a\x00\x12\x01n\x1a\x01g\x22\x00\x28\x05\x30\x06\x38\x07";
        assert_eq!(lineage.encode_to_vec(), frozen);
        let step = Step {
            child: Some(Box::new(Child {
                job: Some(JobPlace::default()),
                state: ChildState::Lost.into(),
                text: "x".to_owned(),
                ended_at: 4,
                letter: None,
            })),
            children: vec!["c".to_owned()],
            ..Step::default()
        };
        let frozen = b"\x52\x09\x0a\x00\x10\x04\x1a\x01x\x20\x04\x5a\x01c";
        assert_eq!(step.encode_to_vec(), frozen);
        let dead = Child {
            letter: Some(DeadLetterPlace::default()),
            ..Child::default()
        };
        assert_eq!(dead.encode_to_vec(), b"\x2a\x00");
    }
}
