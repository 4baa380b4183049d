//! Decides when a wait for children ends, and creates its result.

use std::collections::BTreeMap;

use serde_json::Value;
use storage::Read;
use types::children::{Child, ChildState};
use types::ids::LeaseTimeMs;
use types::steps::Step;

use crate::groups::failure::{CommandFailure, invalid};
use crate::groups::steps::stored::{Join, Stored};
use crate::limits::JOINED_MAX;

/// The children that some waits name, each with the number of its step.
pub struct Joined(BTreeMap<String, (u64, Box<Child>)>);

impl Joined {
    /// Reads the children of these waits. The other methods take only such a wait.
    ///
    /// # Refusals
    /// `INVALID_INPUT` for a name that is not that of a child, and beyond [`JOINED_MAX`].
    pub fn read(read: &dyn Read, stored: &Stored, waits: &[Step]) -> Result<Self, CommandFailure> {
        let names = || waits.iter().flat_map(|wait| &wait.children);
        if names().count() > JOINED_MAX {
            return Err(invalid(format!(
                "WAIT takes at most {JOINED_MAX} children in all its waits"
            )));
        }
        let mut children = BTreeMap::new();
        for name in names() {
            if !children.contains_key(name) {
                let step = stored.step(read, name)?.unwrap_or_default();
                let unknown = || invalid(format!("the message has no child \"{name}\""));
                children.insert(name.clone(), (step.number, step.child.ok_or_else(unknown)?));
            }
        }
        Ok(Joined(children))
    }

    /// Returns the first time at which a child has ended without being done, or else the time at
    /// which all were done.
    pub fn end(&self, wait: &Step) -> Option<LeaseTimeMs> {
        use ChildState::{Done, Running};
        let all = || wait.children.iter().map(|name| &self.0[name].1);
        match all().all(|child| child.state() == Done) {
            true => all().map(|child| child.ended_at).max(),
            false => all()
                .filter(|child| !matches!(child.state(), Done | Running))
                .map(|child| child.ended_at)
                .min(),
        }
    }

    /// Returns the children that a wait still needs, if there are any.
    pub fn unfinished(&self, wait: &Step) -> Option<Join> {
        let all = wait.children.iter().map(|name| &self.0[name]);
        let running = all.filter(|(_, child)| child.state() == ChildState::Running);
        let running: Vec<u64> = running.map(|(number, _)| *number).collect();
        (!running.is_empty()).then_some(Join { running })
    }

    /// Returns the outcomes of a wait's children as JSON, with each result as it was given.
    pub fn result(&self, wait: &Step) -> String {
        let outcomes = wait.children.iter().map(|name| {
            let child = &self.0[name].1;
            let (result, error) = match (child.state(), child.text.as_str()) {
                (_, "") => ("null", Value::Null),
                (ChildState::Done, result) => (result, Value::Null),
                (_, error) => ("null", Value::from(error)),
            };
            let (name, state) = (Value::from(name.as_str()), child.state().as_str());
            format!(r#"{{"name":{name},"state":"{state}","result":{result},"error":{error}}}"#)
        });
        format!("[{}]", outcomes.collect::<Vec<_>>().join(","))
    }
}
