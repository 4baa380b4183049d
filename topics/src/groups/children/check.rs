//! The rules of children ([`crate::check`]): each one that has no outcome will get one.

use storage::check::{Fields, under, violation};
use storage::keys::children::{self as keys, FAMILY, LINK, REVIEW};
use storage::{Result, ensure};
use types::steps::Step;

use super::links::{Link, Review, of_member, running};
use super::losses::is_pending;
use crate::check::state::State;
use crate::groups::record;

pub(crate) fn record(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (part, ..) = (fields.byte()?, fields.u32()?, fields.name()?, fields.u32()?);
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
