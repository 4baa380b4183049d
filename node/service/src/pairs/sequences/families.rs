//! The promises about children: each is appended once, its outcome wakes its parent and is final
//! unless its dead letter returns, and a cancel reaches all descendants.
//!
//! The checks read none of the records that link jobs. They derive each outcome from the commit in
//! which the child leaves its group, and compare it with what a worker of the parent can see.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};
use storage::{Batch, Read, purges};
use topics::{fetch, groups};
use types::command::{CommandKind, LeasedMessage, Notify, ResetGroup, Spawn, Wait};
use types::outcome::{CommandResult, Grant, GrantedRange};
use types::pending::PendingState;
use types::steps::{Step, StepState};

use super::queues::{Id, Reached, is_leased, is_open, message};
use crate::pairs::database::Commit;

struct Child {
    id: Id,
    parent: Id,
    name: String,
    user: String,
    /// The ancestor that is no child.
    root: Id,
    /// The key of that ancestor.
    key: String,
    /// False while it runs. A reset can also return a lost child until the leader reports the loss.
    is_final: bool,
    /// The states that its outcome can have. Empty while it runs.
    ends: &'static [&'static str],
    result: Value,
    /// The first outcome that its parent has seen.
    seen: Option<Value>,
    /// The user who has written the message of `root`.
    author: String,
    revival: Revival,
}

#[derive(Clone, Copy, PartialEq)]
enum Revival {
    /// The return of its dead letter must reopen its outcome.
    Reopens,
    /// Its parent may keep a failure.
    MayFail,
    /// A reset or a second letter may have revived it, so nothing is checked.
    Unknown,
}

#[derive(Default)]
pub struct Families {
    children: Vec<Child>,
    /// The children for which each job waits.
    joins: BTreeMap<Id, Vec<usize>>,
    pub reached: Reached,
}

impl Families {
    /// Records a child. The commit must append no other message to its topic.
    pub fn spawn(&mut self, commit: &Commit, parent: &Id, spawn: &Spawn) -> Result<(), String> {
        let mut appended = Vec::new();
        for partition in 0..spawn.partitions {
            let [from, to] = [&commit.before, &commit.after]
                .map(|state| fetch::tail(&**state, spawn.topic_id, partition).unwrap());
            let id = |offset| (spawn.topic_id, spawn.group.clone(), partition, offset);
            appended.extend((from.next..to.next).map(id));
        }
        let job = message(&*commit.before, parent).unwrap();
        let is_cancelled = job.state == PendingState::Cancelled;
        self.note(is_cancelled, "a spawn after a cancel");
        if appended.len() != usize::from(!is_cancelled) {
            return Err(format!("a spawn of {job:?} appends {appended:?}"));
        }
        let Some(id) = appended.pop() else {
            return Ok(());
        };
        if let Some(child) = message(&*commit.after, &id)
            && (!child.key.is_empty() || child.user != job.user)
        {
            return Err(format!("{job:?} has the child {child:?}"));
        }
        self.go_on(parent);
        let grant = Grant {
            partition: parent.2,
            ranges: vec![GrantedRange {
                start: parent.3,
                end: parent.3 + 1,
                deliveries: 1,
            }],
            lease_id: String::new(),
            expires: 0,
            has_more: false,
        };
        let own = fetch::fetch_granted(&*commit.before, (parent.0, &parent.1), &grant, usize::MAX);
        let author = own.unwrap().0[0].message().unwrap().author().unwrap();
        let above = self.children.iter().find(|of| of.id == *parent);
        let root = above.map_or(parent, |of| &of.root).clone();
        let key = above.map_or(&job.key, |of| &of.key).clone();
        self.note(root != *parent, "a grandchild");
        self.note(id.0 != parent.0, "a child in another topic");
        self.note(id.1 == parent.1, "a child in the group of its parent");
        self.children.push(Child {
            id,
            parent: parent.clone(),
            name: spawn.name.clone(),
            user: job.user,
            root,
            key,
            is_final: false,
            ends: &[],
            result: Value::Null,
            seen: None,
            author,
            revival: Revival::Reopens,
        });
        Ok(())
    }

    /// Records that a job has stored something, so that it may keep the failures of its children.
    pub fn go_on(&mut self, parent: &Id) {
        for child in self.children.iter_mut().filter(|of| of.parent == *parent) {
            if child.ends.contains(&"failed") && child.revival == Revival::Reopens {
                child.revival = Revival::MayFail;
            }
        }
    }

    /// Records the return of a dead letter.
    pub fn redrive(&mut self, commit: &Commit, id: &Id) {
        let Some(child) = self.children.iter_mut().rfind(|of| of.id == *id) else {
            return;
        };
        let (before, after) = (&*commit.before, &*commit.after);
        if child.ends != ["failed"] || is_open(before, id) || !is_open(after, id) {
            child.revival = Revival::Unknown;
            return;
        }
        (child.is_final, child.ends, child.seen) = (false, &[], None);
        let is_used = message(before, &child.parent).is_some_and(|of| is_leased(&of));
        if is_used && child.revival == Revival::Reopens {
            child.revival = Revival::MayFail;
        }
        let reopens = child.revival == Revival::Reopens;
        self.note(reopens, "a child that is redriven");
    }

    /// Records a reset, which returns those dead letters that still exist.
    pub fn reset(&mut self, reset: &ResetGroup) {
        for child in self
            .children
            .iter_mut()
            .filter(|of| of.ends.contains(&"failed"))
        {
            if (child.id.0, &child.id.1) == (reset.topic_id, &reset.group) {
                child.revival = Revival::Unknown;
            }
        }
    }

    /// Records a WAIT. Waits with the same name must have the same children.
    pub fn wait(&mut self, commit: &Commit, parent: &Id, wait: &Wait, step: &Step) {
        if step.state() != StepState::Joined || wait.all().len() > 1 {
            self.go_on(parent);
        }
        if step.state() == StepState::Waiting {
            let names: Vec<_> = wait.all().into_iter().flat_map(|of| of.children).collect();
            let mut joined = self.of(&*commit.before, parent, &wait.message);
            joined.retain(|at| names.contains(&self.children[*at].name));
            let is_known = |at: &usize| self.children[*at].revival != Revival::Unknown;
            if !joined.is_empty() && joined.iter().all(is_known) {
                self.joins.insert(parent.clone(), joined);
            }
        }
        for (state, name) in [
            ("\"done\"", "a join with done"),
            ("\"failed\"", "a join with failed"),
            ("\"lost\"", "a join with lost"),
            ("\"running\"", "a join with running"),
        ] {
            self.note(step.result.contains(state), name);
        }
    }

    /// Checks that a cancel has reached the descendants of its key. Returns the unfinished ones.
    pub fn cancel(&mut self, commit: &Commit, notify: &Notify) -> Result<Vec<Id>, String> {
        let mut cancelled = Vec::new();
        for at in 0..self.children.len() {
            let child = &mut self.children[at];
            let root = child.root.clone();
            let options = groups::options(&*commit.before, root.0, &root.1).unwrap();
            let is_reached = options.is_some_and(|of| {
                of.ordered_by_key && (of.user_signals || !notify.needs_user_signals)
            });
            let is_own = match &notify.user {
                Some(user) => *user == child.author,
                None => child.user.is_empty(),
            };
            let is_named = is_own && (notify.topic_id, &notify.key) == (root.0, &child.key);
            if !is_reached || !is_named || child.is_final || child.revival == Revival::Unknown {
                continue;
            }
            // A purge ends a child for its family before it erases the message.
            if purges::is_unfinished(&*commit.before, &child.author).unwrap() {
                continue;
            }
            child.is_final = true;
            child.ends = match child.ends {
                [] => &["cancelled"],
                _ => &["cancelled", "failed", "lost"],
            };
            let (id, parent) = (child.id.clone(), child.parent.clone());
            let after = message(&*commit.after, &id);
            let is_orphan = parent != root && !is_open(&*commit.before, &parent);
            self.note(is_orphan, "a cancel below a finished child");
            self.note(after.is_some(), "a cancel of a leased child");
            if after.is_some_and(|of| of.state != PendingState::Cancelled) {
                return Err(format!("the cancel of {root:?} misses {id:?}"));
            }
            cancelled.extend(is_open(&*commit.before, &id).then_some(id));
        }
        Ok(cancelled)
    }

    /// Records the children that a commit has ended, and checks that it has woken their parents.
    pub fn settle(
        &mut self,
        commit: &Commit,
        situation: &dyn Fn(&Id) -> Option<&'static str>,
    ) -> Result<(), String> {
        let state = &*commit.after;
        for at in 0..self.children.len() {
            let child = &mut self.children[at];
            if child.is_final {
                continue;
            }
            if is_open(state, &child.id) {
                child.ends = &[];
                continue;
            }
            if child.ends.is_empty() {
                child.end(commit);
            }
            child.is_final = !child.ends.contains(&"lost") || child.is_tended(commit);
            let is_purged = child.is_being_purged(commit);
            if child.ends == ["done"] {
                self.reached.extend(situation(&child.parent));
            }
            self.note(is_purged, "a purge of a child");
        }
        for (parent, joined) in std::mem::take(&mut self.joins) {
            let children = || joined.iter().map(|at| &self.children[*at]);
            let is_over = children().all(|of| of.ends == ["done"])
                || children().any(|of| of.ends != ["done"] && of.is_told(commit));
            match message(state, &parent).map(|of| of.state) {
                Some(PendingState::Waiting) if is_over => {
                    return Err(format!("{parent:?} waits for children that have ended"));
                }
                Some(PendingState::Waiting) => drop(self.joins.insert(parent, joined)),
                other => self.note(is_over && other.is_some(), "a join that wakes its parent"),
            }
        }
        Ok(())
    }

    /// Joins each child of a leased job in a copy of the state, and checks its outcome.
    pub fn probe(&mut self, commit: &Commit, job: &Id, lease: &str) -> Result<(), String> {
        let state = &*commit.after;
        if self.children.is_empty()
            || message(state, job).is_none_or(|of| of.state != PendingState::Running)
        {
            return Ok(());
        }
        let has_ended = |of: &Child| of.id == *job && of.seen.is_some();
        let runs_again = self.children.iter().any(has_ended);
        self.note(runs_again, "a child that runs again after its outcome");
        let held = LeasedMessage {
            topic_id: job.0,
            group: job.1.clone(),
            lease_id: lease.to_owned(),
            offset: Some(job.3),
        };
        for at in self.of(state, job, &held) {
            let child = &mut self.children[at];
            if child.is_being_purged(commit) {
                continue;
            }
            let wait = Wait {
                message: held.clone(),
                name: "probe".to_owned(),
                children: vec![child.name.clone()],
                ..Wait::default()
            };
            let mut copy = Batch::new(Arc::clone(&commit.after));
            match groups::wait(&mut copy, commit.at, &wait).unwrap() {
                Ok(CommandResult::Step(step)) => child.check(commit, &step)?,
                Err(error) if error.code == types::ErrorCode::LeaseLost => {}
                other => return Err(format!("a join of {:?} returns {other:?}", child.id)),
            }
        }
        Ok(())
    }

    /// Returns the children that the stored steps of a leased job name.
    fn of(&self, state: &dyn Read, job: &Id, held: &LeasedMessage) -> Vec<usize> {
        let named = |step: &Step| {
            let place: Value = serde_json::from_str(&step.result).ok()?;
            let place = json!([place["group"], place["partition_id"], place["offset"]]);
            self.children.iter().rposition(|of| {
                (&of.parent, &of.name) == (job, &step.name)
                    && place == json!([of.id.1, of.id.2, of.id.3])
            })
        };
        let steps = groups::steps(state, held).unwrap().unwrap_or_default();
        steps.iter().filter_map(named).collect()
    }

    fn note(&mut self, is_reached: bool, name: &'static str) {
        self.reached.extend(is_reached.then_some(name));
    }
}

impl Child {
    /// Derives the outcome from the commit in which the child has left its group.
    fn end(&mut self, commit: &Commit) {
        let (id, state) = (&self.id, &*commit.after);
        let was_leased = message(&*commit.before, id).is_some_and(|of| is_leased(&of));
        let is_removed =
            id.3 < fetch::tail(state, id.0, id.2).unwrap().earliest || self.is_being_purged(commit);
        let last = commit.commands.last().and_then(|of| of.0.kind.as_ref());
        self.ends = match last {
            Some(CommandKind::Ack(ack)) => {
                self.result = ack.result.as_deref().unwrap_or("null").parse().unwrap();
                &["done"]
            }
            _ if is_removed && was_leased => &["failed", "lost"],
            Some(
                CommandKind::ArrangeGroup(_)
                | CommandKind::Nack(_)
                | CommandKind::Claim(_)
                | CommandKind::TendGroup(_),
            ) if !is_removed => &["failed"],
            _ => &["lost"],
        };
    }

    fn is_being_purged(&self, commit: &Commit) -> bool {
        let is_purging = |state: &dyn Read| purges::is_unfinished(state, &self.user).unwrap();
        is_purging(&*commit.before) || is_purging(&*commit.after)
    }

    fn is_tended(&self, commit: &Commit) -> bool {
        let place = (self.id.0, &self.id.1, self.id.2);
        commit
            .commands
            .iter()
            .any(|(command, _)| match &command.kind {
                Some(CommandKind::TendGroup(of)) => (of.topic_id, &of.group, of.partition) == place,
                _ => false,
            })
    }

    /// Returns true if its parent must have its outcome. The leader reports a loss later.
    fn is_told(&self, commit: &Commit) -> bool {
        let state = &*commit.after;
        match self.ends.contains(&"lost") {
            true => {
                let due = groups::untended(state, commit.at.lease_time).unwrap();
                due.is_empty() && !self.is_being_purged(commit)
            }
            false => !self.ends.is_empty(),
        }
    }

    /// Checks the record of a new join of only this child.
    fn check(&mut self, commit: &Commit, join: &Step) -> Result<(), String> {
        let outcomes: Value = serde_json::from_str(&join.result).unwrap_or_default();
        let (id, outcome) = (&self.id, &outcomes[0]);
        if self.revival == Revival::Unknown
            || (self.revival == Revival::MayFail && outcome["state"] == "failed")
        {
            return Ok(());
        }
        if let Some(first) = self.seen.as_ref().filter(|first| *first != outcome) {
            return Err(format!("the outcome {first} of {id:?} becomes {outcome}"));
        }
        let is_right = match outcome["state"].as_str() {
            Some(state) => self.ends.contains(&state) && outcome["result"] == self.result,
            None => !self.is_told(commit),
        };
        if !is_right {
            let (ends, result) = (self.ends, &self.result);
            return Err(format!("{id:?} is {ends:?} with {result}, not {outcome}"));
        }
        self.seen = (!outcome.is_null()).then(|| outcome.clone());
        Ok(())
    }
}
