//! The rules of children ([`crate::check`]): each one that has no outcome will get one.

use storage::check::{Fields, under, violation};
use storage::keys::Kind;
use storage::keys::children::{self as keys, ADOPT, DEAD, EDGE, FAMILY, LINK, REVIEW, SWEEP};
use storage::keys::queues::{self, Beside};
use storage::{Result, ensure};
use types::children::{Child, DeadLetterPlace};
use types::steps::Step;

use super::letters;
use super::links::{Link, Review, of_member, running};
use super::losses::is_pending;
use crate::check::state::State;
use crate::groups::dead::check as dead;
use crate::groups::record;
use crate::groups::steps::stored::outcome_bytes;

pub(crate) fn record(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let part = fields.byte()?;
    match part {
        DEAD => return dead::listing(state, key, stored),
        // These only tell where to search.
        SWEEP | ADOPT | EDGE => {
            let is_mark = part != EDGE && Kind::of(stored) == Some(Kind::DeadLetter);
            ensure!(
                stored.is_empty() || is_mark,
                "the value is no key of a mark"
            );
            return Ok(());
        }
        _ => drop((fields.u32()?, fields.name()?, fields.u32()?)),
    }
    match (part, fields.rest().get(2 * size_of::<u64>()..)) {
        (LINK, _) => link(state, key, &record::decode(key, stored)?),
        (FAMILY, Some([])) => {
            let size: u64 = record::decode(key, stored)?;
            let members = under(state.read, key).skip(1).count() as u64;
            ensure!(
                size == members && size > 0,
                "it counts {size} of {members} descendants"
            );
            Ok(())
        }
        (FAMILY, Some(child)) => {
            let [_, _, member] = of_member(state.read, child)?.keys();
            ensure!(
                member == key && stored.is_empty(),
                "the child has another family"
            );
            Ok(())
        }
        (REVIEW, None) => record::decode::<Review>(key, stored).map(drop),
        _ => Err(violation("the key is of no known part")),
    }
}

fn link(state: &State<'_>, key: &[u8], link: &Link) -> Result<()> {
    let [own, family, member] = link.keys();
    ensure!(own == key, "the record has the key of another one");
    ensure!(
        state.has(&family)? && state.has(&member)?,
        "no cancel would reach the child"
    );
    let review: Option<Review> = record::load(state.read, &keys::review(link.child.place()))?;
    let is_reviewed = review.is_some_and(|of| of.next <= link.child.offset);
    ensure!(
        is_reviewed || is_pending(state.read, &link.child)?,
        "the child would never get an outcome"
    );
    Ok(())
}

/// If the step has an unfinished child, that has a link which `leads_here`.
pub(crate) fn step(
    state: &State<'_>,
    step: &Step,
    leads_here: impl FnOnce(&Link) -> bool,
) -> Result<()> {
    if let Some(child) = running(step) {
        let link = Link::load(state.read, child.place(), child.offset)?;
        let is_linked = link.is_some_and(|link| link.name == step.name && leads_here(&link));
        ensure!(
            is_linked,
            "the outcome of {child:?} would not reach its step"
        );
    }
    Ok(())
}

/// Each child of a dead letter has its outcome in the mark or beside it, or will get one there.
pub(crate) fn letter(state: &State<'_>, here: DeadLetterPlace, steps: Vec<Step>) -> Result<()> {
    let (mark, mut size, mut attached) = (letters::mark_key(here), 0, 0);
    for mut found in steps {
        size += outcome_bytes(&found);
        let key = letters::outcome_key(&mark, &found.name);
        if let Some(known) = &mut found.child
            && let Some(latest) = record::load::<Child>(state.read, &key)?
        {
            ensure!(latest.job == known.job, "an outcome is of another child");
            (size, attached) = (size + latest.text.len() as u64, attached + 1);
            **known = latest;
        }
        step(state, &found, |link| link.letter == Some(here))?;
    }
    let outcomes = under(state.read, &queues::beside(&mark, Beside::Outcome)).count();
    ensure!(outcomes == attached, "an outcome belongs to no step");
    let counted = record::load(state.read, &queues::beside(&mark, Beside::Size))?;
    ensure!(
        counted.map_or(attached == 0, |counted: u64| counted == size),
        "it counts {counted:?} bytes of outcomes instead of {size}"
    );
    Ok(())
}

/// A record beside a mark has its mark, which [`letter`] compares it with.
pub(crate) fn beside(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    const SIZE: u8 = Beside::Size as u8;
    const OUTCOME: u8 = Beside::Outcome as u8;
    const PARENT: u8 = Beside::Parent as u8;
    let (mark, rest) = queues::split_mark(key);
    ensure!(state.has(mark)?, "the dead letter has no mark");
    match rest {
        [SIZE] | [OUTCOME, ..] => Ok(()),
        [PARENT] => record::decode::<letters::Parent>(key, stored).map(drop),
        _ => Err(violation("the key is of no known part")),
    }
}
