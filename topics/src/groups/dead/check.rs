//! The rules of dead jobs ([`crate::check`]): a job, its mark and its listing name each other.

use storage::check::violation;
use storage::{Result, ensure};
use types::children::DeadLetterPlace;
use types::ids::Offset;

use super::letter::Letter;
use super::sweep;
use crate::check::state::State;
use crate::groups::queue::records::Place;
use crate::groups::record;

/// Returns true if the leader will remove the mark with this key, whose letter is gone.
pub(crate) fn is_swept(state: &State<'_>, mark: &[u8]) -> Result<bool> {
    for range in sweep::ranges(state.read) {
        if range?.contains(mark) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The letter that a head names leads back to that job.
pub(crate) fn head(
    state: &State<'_>,
    job: (Place<'_>, Offset),
    letter: DeadLetterPlace,
) -> Result<()> {
    let letter = marked(state, letter)?;
    ensure!(
        letter.job(state.read)? == Some(job),
        "the job's dead letter is that of another one"
    );
    let listed = letter.mark.job.unwrap_or_default().listed;
    ensure!(
        listed.is_empty() || record::load(state.read, &listed)? == Some(letter.place),
        "no cancel would reach the dead job"
    );
    Ok(())
}

/// A listing ends with the mark that it names.
pub(crate) fn listing(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let job = marked(state, record::decode(key, stored)?)?.mark.job;
    ensure!(
        job.is_some_and(|job| job.listed == key),
        "the listing would stay for ever"
    );
    Ok(())
}

fn marked(state: &State<'_>, letter: DeadLetterPlace) -> Result<Letter> {
    Letter::load(state.read, letter)?.ok_or_else(|| violation("the dead letter has no mark"))
}
