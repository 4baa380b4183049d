//! Removes files that no row and no message refers to.
//!
//! The leader sweeps at regular intervals. It first removes the entries of the index whose row or
//! message no longer has the file ([`storage::file_uses`]). A file without an entry is marked as
//! unused, and from then on no new row can refer to it. If the next sweep finds no use either, the
//! file is removed; otherwise its mark is. While the log is archived, a file stays until its mark
//! is in the archive, and with it the file's content.
//!
//! Until the index is complete, a sweep searches all rows and messages instead.
//!
//! Each sweep also begins the next upload period, see [`sql::uploads`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use prost::Message;
use sql::Catalog;
use storage::check::{under, versioned, violation};
use storage::keys::{Kind, catalog as keys};
use storage::{Direction, KeyRange, Pair, Read, Snapshot, file_uses};
use types::command::{Envelope, Expectation};
use types::file::FileId;
use types::ids::{LogIndex, Term};
use types::outcome::Outcome;

use super::FileService;
use super::index::Edit;
use super::repair::{file_of, record};
use super::uses::{HOLDERS, Tables};
use crate::limits::{FILE_SWEEP_PAUSE_FACTOR, FILE_SWEEP_RECORDS, FILE_SWEEP_STEP_BYTES};
use crate::requests::call::CallFailure;
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// A log entry gets no further records once it has this many bytes of them.
const ENTRY_BYTES: usize = 1024 * 1024;

impl FileService {
    /// Removes unused files for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn remove_unused(self, mut task: Task) {
        let mut led_in = None;
        loop {
            let began = Instant::now();
            let now = self.consensus.raft().leadership();
            let leads_in = now.is_leader.then_some(now.term);
            // A new leader first waits for one interval, so that no upload period is shorter than
            // that.
            if let Some(term) = leads_in
                && led_in == leads_in
            {
                task.report(self.sweep(term).await);
            }
            led_in = leads_in;
            let pause = began.elapsed() * FILE_SWEEP_PAUSE_FACTOR;
            tokio::time::sleep(pause.max(self.settings.sweep_interval)).await;
        }
    }

    /// Begins the next upload period, and examines each file once.
    async fn sweep(&self, term: Term) -> Result<(), CallFailure> {
        let state = self.state_in(term).await?;
        let (is_next, begins) = self.consensus.stored(sql::uploads::begin_next(&*state))?;
        let period = Edit {
            expectations: vec![is_next],
            changes: vec![begins],
        };
        self.change(term, period.into_envelope()).await?;

        let mut sweep = self.consensus.blocking(move || Sweep::begin(state)).await?;
        while sweep.has_more() {
            let (state, began) = (self.state_in(term).await?, Instant::now());
            let (catalog, archived) = (self.catalog.clone(), self.consensus.raft().archived());
            let step = move || Ok((sweep.step(&catalog, state, archived)?, sweep));
            let (envelope, rest) = self.consensus.blocking(step).await?;
            let pause = began.elapsed();
            sweep = rest;
            if let Some(envelope) = envelope {
                self.change(term, envelope).await?;
            }
            // Leave at least half of the time to requests.
            tokio::time::sleep(pause).await;
        }
        if sweep.records > 0 {
            let (records, bytes, indexed) = (sweep.records, sweep.bytes, sweep.search.is_none());
            tracing::info!(records, bytes, indexed, "swept the files");
        }
        Ok(())
    }

    /// Returns the current state, if this node still leads in that term.
    pub(super) async fn state_in(&self, term: Term) -> Result<Arc<dyn Snapshot>, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        match self.consensus.planning_view(deadline).await? {
            (view, now) if now == term => Ok(view.state),
            _ => Err(CallFailure::NotLeader),
        }
    }

    pub(super) async fn change(&self, term: Term, envelope: Envelope) -> Result<(), CallFailure> {
        let envelope = Envelope { term, ..envelope };
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
        if let Outcome::Rejected(rejection) = outcome {
            tracing::debug!(?rejection, "files have changed since the step was planned");
        }
        Ok(())
    }
}

/// One sweep. It reads the entries of the index, or else rows and messages, and then the files.
pub(super) struct Sweep {
    /// The key at which the next step begins, or `None` at the end.
    next: Option<Vec<u8>>,
    /// `None` if the index is complete.
    search: Option<Search>,
    /// Number of records that were read.
    pub records: usize,
    /// Their size.
    bytes: usize,
}

/// A search of all rows and messages.
struct Search {
    /// All steps read this state, because they could miss a cell that moves to another row.
    state: Arc<dyn Snapshot>,
    /// The files for which no use was found so far.
    unused: BTreeSet<FileId>,
}

impl Sweep {
    pub fn begin(state: Arc<dyn Snapshot>) -> storage::Result<Sweep> {
        let (mut first, mut search) = (Kind::FileUse, None);
        if file_uses::position(&*state)?.as_deref() != Some(file_uses::COMPLETE) {
            let files = under(&*state, &Kind::File.prefix()).map(|pair| file_of(&pair?.0));
            let unused = files.collect::<storage::Result<_>>()?;
            (first, search) = (HOLDERS[0], Some(Search { state, unused }));
        }
        Ok(Sweep {
            next: Some(first.prefix().into()),
            search,
            records: 0,
            bytes: 0,
        })
    }

    pub fn has_more(&self) -> bool {
        self.next.is_some()
    }

    /// Reads the next few MiB, and returns their changes, if any. `archived` is the last log entry
    /// that is archived, if an archiver is active.
    pub fn step(
        &mut self,
        catalog: &Catalog,
        current: Arc<dyn Snapshot>,
        archived: Option<LogIndex>,
    ) -> storage::Result<Option<Envelope>> {
        let state = (self.search.as_ref()).map_or(current, |search| Arc::clone(&search.state));
        let start = self.next.take().unwrap_or_default();
        let Some(kind) = Kind::of(&start) else {
            return Ok(None);
        };
        let tables = Tables::load(catalog, &*state)?;
        self.next = (kind != Kind::File)
            .then(|| Kind::File.prefix())
            .map(Into::into);
        if let Some(search) = self.search.as_mut().filter(|_| kind != Kind::File) {
            if !search.unused.is_empty() {
                let found = tables.search(&*state, &start)?;
                for (file, _) in &found.uses {
                    search.unused.remove(file);
                }
                self.records += found.records;
                self.bytes += found.bytes;
                self.next = found.next.or(self.next.take());
            }
            return Ok(None);
        }
        let end = KeyRange::prefix(&kind.prefix()).end;
        let (mut edit, mut written, before) = (Edit::default(), 0, self.bytes);
        for pair in state.scan(
            &KeyRange {
                start: start.into(),
                end,
            },
            Direction::Forward,
        ) {
            let (pair, changes) = (pair?, edit.changes.len());
            if changes == FILE_SWEEP_RECORDS
                || written >= ENTRY_BYTES
                || self.bytes - before >= FILE_SWEEP_STEP_BYTES
            {
                self.next = Some(pair.0);
                break;
            }
            let size = pair.0.len() + pair.1.len();
            self.records += 1;
            self.bytes += size;
            match kind {
                Kind::File => self.examine_file(&*state, archived, pair, &mut edit)?,
                _ => self.examine_use(&*state, &tables, pair, &mut edit)?,
            }
            written += size * (edit.changes.len() - changes);
        }
        Ok((!edit.changes.is_empty()).then(|| edit.into_envelope()))
    }

    /// Removes an entry of the index if its use has ended. A new use gives it another version.
    fn examine_use(
        &mut self,
        state: &dyn Read,
        tables: &Tables,
        (key, stored): Pair,
        edit: &mut Edit,
    ) -> storage::Result<()> {
        let (file, holder) = keys::split_file_use(&key).map_err(|e| violation(e.to_string()))?;
        if let Some(held) = state.get(holder)? {
            self.records += 1;
            self.bytes += held.len();
            if tables.files_in(holder, &held)?.contains(&file) {
                return Ok(());
            }
        }
        let unchanged = Expectation::version(key.clone(), versioned(&stored)?.0);
        edit.set(key, None, unchanged);
        Ok(())
    }

    /// Marks an unused file, or removes it if it is marked. Removes the mark of a used file.
    fn examine_file(
        &self,
        state: &dyn Read,
        archived: Option<LogIndex>,
        (key, stored): Pair,
        edit: &mut Edit,
    ) -> storage::Result<()> {
        let (id, (version, mut file)) = (file_of(&key)?, record(&key, &stored)?);
        let uses = keys::file_use(id, &[]);
        let is_unused = match &self.search {
            Some(search) => search.unused.contains(&id),
            None => under(state, &uses).next().transpose()?.is_none(),
        };
        let after = match (file.unused, is_unused) {
            (false, false) => return Ok(()),
            // The archiver may not have copied the file yet.
            (true, true) if archived.is_some_and(|index| index < version.index) => return Ok(()),
            (true, true) => None,
            _ => {
                file.unused = is_unused;
                Some(file.encode_to_vec())
            }
        };
        if is_unused && self.search.is_none() {
            edit.expectations.push(Expectation::prefix_empty(uses));
        }
        edit.set(key.clone(), after, Expectation::version(key, version));
        Ok(())
    }
}

/// Returns the first write of a sweep.
#[cfg(test)]
pub(crate) fn first_sweep(
    catalog: &Catalog,
    state: &Arc<dyn Snapshot>,
) -> storage::Result<Option<Envelope>> {
    let (mut sweep, mut first) = (Sweep::begin(Arc::clone(state))?, None);
    while sweep.has_more() && first.is_none() {
        first = sweep.step(catalog, Arc::clone(state), None)?;
    }
    Ok(first)
}
