//! The stored steps, waits and signals of a message. `docs/adr/0059-steps.md` has the reasons.

use prost::Message;

use crate::children::Child;
use crate::ids::{LeaseTimeMs, WallTimeUs};

/// A step or a wait of a message, or a signal that no wait has used yet.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Step {
    /// The name. Those of steps and waits are unique in their message.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The state.
    #[prost(enumeration = "StepState", tag = "2")]
    pub state: i32,
    /// The result of the step or the value of the signal, as JSON. Empty if there is none.
    #[prost(string, tag = "3")]
    pub result: String,
    /// The user who has sent the signal, or empty.
    #[prost(string, tag = "4")]
    pub sender: String,
    /// The time at which the signal was sent, or else at which the record got its state.
    #[prost(int64, tag = "5")]
    pub at: WallTimeUs,
    /// The place among the records of the message, in the order in which they were stored. With
    /// `Feature::SeveralWaits`, a wait gets a new place when it finishes.
    #[prost(uint64, tag = "6")]
    pub number: u64,
    /// The deadline of a wait, which is [`LeaseTimeMs::MAX`] without a timeout, or the arrival of
    /// an unused signal.
    #[prost(uint64, tag = "7")]
    pub lease_time: LeaseTimeMs,
    /// Name of the signal that a wait is for, or empty.
    #[prost(string, tag = "8")]
    pub signal: String,
    /// True for a signal that no wait has used yet.
    #[prost(bool, tag = "9")]
    pub is_unused: bool,
    /// The child, if the step has spawned one.
    #[prost(message, optional, boxed, tag = "10")]
    pub child: Option<Box<Child>>,
    /// Names of the steps whose children a wait is for, unless it has their outcomes.
    #[prost(string, repeated, tag = "11")]
    pub children: Vec<String>,
}

/// The states of a [`Step`]. The numbers are on disks and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StepState {
    /// A step has its result.
    Done = 0,
    /// A wait has got its signal.
    Signalled = 1,
    /// The deadline of a wait has passed, or a sleep is over.
    TimedOut = 2,
    /// A wait has no result yet.
    Waiting = 3,
    /// The children of a wait are done, or one has ended in another way.
    Joined = 4,
}

impl StepState {
    /// The value of the column `state`.
    pub fn as_str(self) -> &'static str {
        match self {
            StepState::Done => "done",
            StepState::Signalled => "signalled",
            StepState::TimedOut => "timed_out",
            StepState::Waiting => "waiting",
            StepState::Joined => "joined",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::DeadLetterMark;

    #[test]
    fn the_bytes_of_a_step_are_frozen() {
        let step = Step {
            name: "n".to_owned(),
            state: StepState::Waiting.into(),
            result: "r".to_owned(),
            sender: "u".to_owned(),
            at: 5,
            number: 6,
            lease_time: 7,
            signal: "s".to_owned(),
            is_unused: true,
            ..Step::default()
        };
        let frozen = b"\x0a\x01n\x10\x03\x1a\x01r\x22\x01u\x28\x05\x30\x06\x38\x07\
                       \x42\x01s\x48\x01";
        assert_eq!(step.encode_to_vec(), frozen);
        let mark = DeadLetterMark {
            steps: vec![step],
            ..DeadLetterMark::default()
        };
        assert_eq!(mark.encode_to_vec(), [&b"\x22\x16"[..], frozen].concat());
        let states = [StepState::Done, StepState::Signalled, StepState::TimedOut];
        assert_eq!(states.map(i32::from), [0, 1, 2]);
    }
}
