//! Races: several waits in one call, of which only the first one finishes.

use std::collections::HashSet;
use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};

use super::calls::{Kind, WaitError};
use super::records::{JOIN, JOINED, Record, SIGNALLED, TIMED_OUT, WaitOptions};
use super::{Signal, Steps, parse, results_of};
use crate::Error;
use crate::worker::children::Child;

/// One of the events that can end a [race](crate::Job::race).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RaceMember<'a> {
    /// The next signal of this name, as for [`crate::Job::wait_for_signal`].
    Signal(&'a str),
    /// The end of this time, as for [`crate::Job::sleep`].
    Sleep(Duration),
    /// The end of all these children or the failure of one, as for [`crate::Job::join`].
    Children(&'a [Child]),
}

/// The member that has won a [race](crate::Job::race).
#[derive(Clone, Debug)]
pub struct RaceWinner {
    /// The name of the member.
    pub name: String,
    children: Vec<Child>,
    record: Record,
}

impl RaceWinner {
    /// Returns the signal of a [`RaceMember::Signal`].
    ///
    /// # Errors
    /// [`WaitError::Failed`] if the member is of another kind, or the value has another type.
    pub fn signal<T: DeserializeOwned>(&self) -> Result<Signal<T>, WaitError> {
        let record = self.record_in(SIGNALLED, "a signal")?;
        Ok(Signal {
            value: parse(&record.name, &record.result)?,
            sender: record.sender.clone(),
        })
    }

    /// Returns the results of a [`RaceMember::Children`], in the order of the children.
    ///
    /// # Errors
    /// [`WaitError::Failed`] if the member is of another kind, or a result has another type.
    pub fn results<T: DeserializeOwned>(&self) -> Result<Vec<T>, WaitError> {
        results_of(&self.children, self.record_in(JOINED, "children")?)
    }

    fn record_in(&self, state: &str, kind: &str) -> Result<&Record, Error> {
        match self.record.state == state {
            true => Ok(&self.record),
            false => Err(Error::Configuration(format!(
                "the winner `{}` did not wait for {kind}; check its name first",
                self.name
            ))),
        }
    }
}

impl Steps {
    /// See [`crate::Job::race`].
    pub async fn race(
        &self,
        name: &str,
        members: &[(&str, RaceMember<'_>)],
    ) -> Result<RaceWinner, WaitError> {
        let call = self.call(&format!("race:{name}"), Kind::Race(waits(name, members)?))?;
        let winner = self.record(&call).await.and_then(|record| {
            let (name, member) = winner(members, call.member_with(&record), &record)?;
            let children = match member {
                RaceMember::Children(children) => {
                    results_of::<IgnoredAny>(children, &record)?;
                    children.to_vec()
                }
                _ => Vec::new(),
            };
            Ok(RaceWinner {
                name: name.to_owned(),
                children,
                record,
            })
        });
        let is_join = |(_, member): &(_, RaceMember<'_>)| matches!(member, RaceMember::Children(_));
        match members.iter().any(is_join) {
            true => winner.inspect_err(|error| self.note_join_error(error)),
            false => winner,
        }
    }
}

/// Returns the member that wins by the record of the member at this position.
///
/// An adopted wait can have a timeout of its own, for which the first sleep of the race stands.
fn winner<'a>(
    members: &[(&'a str, RaceMember<'a>)],
    position: usize,
    record: &Record,
) -> Result<(&'a str, RaceMember<'a>), WaitError> {
    let awaited = match members[position].1 {
        RaceMember::Signal(signal) if record.state == TIMED_OUT => signal,
        RaceMember::Children(_) if record.state == TIMED_OUT => JOIN,
        _ => return Ok(members[position]),
    };
    let mut members = members.iter().copied();
    let sleep = members.find(|(_, member)| matches!(member, RaceMember::Sleep(_)));
    sleep.ok_or_else(|| WaitError::TimedOut(awaited.to_owned()))
}

/// Checks the members of a race, and returns their names and waits.
fn waits(
    race: &str,
    members: &[(&str, RaceMember<'_>)],
) -> Result<Vec<(String, WaitOptions)>, Error> {
    let invalid = |fault: &str| Err(Error::Configuration(format!("the race `{race}` {fault}")));
    if members.is_empty() {
        return invalid("has no member; give it at least one");
    }
    let (mut waits, mut names) = (Vec::new(), HashSet::new());
    for &(name, member) in members {
        if !names.insert(name) {
            return invalid(&format!("has two members named `{name}`; rename one"));
        }
        let options = match member {
            RaceMember::Signal(signal) => WaitOptions::of_signal(signal, None),
            RaceMember::Sleep(time) => WaitOptions::of_sleep(time),
            RaceMember::Children([]) => {
                return invalid(&format!(
                    "has no children in `{name}`; leave that member out"
                ));
            }
            RaceMember::Children(children) => WaitOptions::of_join(children, None),
        };
        waits.push((name.to_owned(), options));
    }
    Ok(waits)
}
