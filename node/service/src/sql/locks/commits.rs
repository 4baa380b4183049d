//! Makes a committed lock count like a write of its row.
//!
//! Applications lock a row to protect a check of other rows, so the next holder must see all writes
//! of the last one. Apply notices only a row that has changed. For the other rows, the leader
//! remembers when their holders have committed. That is enough, because no plan outlives its term.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::Instant;

use bytes::Bytes;
use sql::RowLock;
use storage::keys::Kind;
use tokio::runtime::Handle;
use tokio::sync::watch;
use types::Result;
use types::command::{Expectation, ExpectationKind};
use types::ids::{LogIndex, Term};
use types::outcome::Outcome;

use super::{Client, Locks, changed_keys, wanted};
use crate::limits::COMMITTED_LOCKS_MAX;
use crate::requests::call::CallFailure;
use crate::state::consensus::{Consensus, too_late};

/// The way in which a transaction uses an existing row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Shared,
    /// FOR UPDATE, or an UPDATE that leaves the row as it is.
    Exclusive,
    Changed,
}

impl Use {
    /// Returns the uses that this one has to follow. Apply orders two changes by itself.
    fn rivals(self) -> &'static [Use] {
        match self {
            Use::Shared => &[Use::Exclusive, Use::Changed],
            Use::Exclusive => &[Use::Shared, Use::Exclusive, Use::Changed],
            Use::Changed => &[Use::Shared, Use::Exclusive],
        }
    }
}

/// The hash of a row's key, whose last two bits are free for a [`Use`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowHash(u64);

impl RowHash {
    /// Returns the hash of a storage key.
    pub fn of(key: &[u8]) -> RowHash {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        RowHash(HASHER.hash_one(key) << 2)
    }

    fn with(self, how: Use) -> u64 {
        self.0 | how as u64
    }
}

/// A row that a statement has locked or changed.
#[derive(Clone, Copy, Debug)]
pub struct UsedRow {
    row: RowHash,
    how: Use,
    /// The log index of the state that the statement has seen.
    seen: LogIndex,
}

impl UsedRow {
    /// Returns the rows of one statement's plan, which was made at the log index `seen`.
    pub fn all(plan: &sql::Plan, locked: &[RowLock], seen: LogIndex) -> Vec<UsedRow> {
        let is_row = |expected: &&Expectation| {
            expected.kind() == ExpectationKind::Version
                && Kind::of(&expected.key) == Some(Kind::Row)
        };
        let mut rows = plan.expectations.iter().filter(is_row).peekable();
        // LOCK TABLE locks the record of its table.
        let tables = (locked.iter()).filter(|lock| Kind::of(&lock.key) != Some(Kind::Row));
        let tables = tables.map(|lock| UsedRow::locked(&lock.key, lock.is_shared, seen));
        if rows.peek().is_none() {
            return tables.collect();
        }
        let changed: HashSet<&Bytes> = changed_keys(&plan.commands).collect();
        let mut is_shared: HashMap<&[u8], bool> = HashMap::new();
        for lock in locked {
            *is_shared.entry(&lock.key).or_insert(true) &= lock.is_shared;
        }
        let used = rows.map(|Expectation { key, .. }| UsedRow {
            row: RowHash::of(key),
            how: match (changed.contains(key), is_shared.get(&**key)) {
                (true, _) => Use::Changed,
                (false, Some(true)) => Use::Shared,
                (false, _) => Use::Exclusive,
            },
            seen,
        });
        used.chain(tables).collect()
    }

    /// Returns a row that a statement is about to lock.
    pub fn locked(key: &[u8], is_shared: bool, seen: LogIndex) -> UsedRow {
        UsedRow {
            row: RowHash::of(key),
            how: if is_shared {
                Use::Shared
            } else {
                Use::Exclusive
            },
            seen,
        }
    }

    /// Adds the rows of a statement to those of its transaction, up to [`COMMITTED_LOCKS_MAX`].
    /// Locks have as much room again, so that a large write does not displace them.
    pub fn append(all: &mut Vec<UsedRow>, added: Vec<UsedRow>) {
        for used in added {
            let shares = if used.how == Use::Changed { 1 } else { 2 };
            if all.len() < shares * COMMITTED_LOCKS_MAX {
                all.push(used);
            }
        }
    }

    fn rivals(self) -> impl Iterator<Item = u64> {
        self.how.rivals().iter().map(move |how| self.row.with(*how))
    }
}

/// The commits of this leader.
#[derive(Default)]
pub(super) struct Commits {
    /// For each use of a row, the number of commits without an outcome.
    pending: HashMap<u64, usize>,
    /// The channel closes at the next outcome. `None` until somebody waits for that.
    ended: Option<watch::Sender<()>>,
    /// The log index of the last commit of each lock. When `recent` is full, it replaces `older`.
    recent: HashMap<u64, LogIndex>,
    older: HashMap<u64, LogIndex>,
    /// The highest log indexes in `recent`, in `older`, and of the locks before these.
    until: [LogIndex; 3],
}

impl Commits {
    fn is_pending(&self, used: UsedRow) -> bool {
        !self.pending.is_empty() && used.rivals().any(|of| self.pending.contains_key(&of))
    }

    /// Returns true if the statement has not seen the commit of a rival.
    fn has_missed(&self, used: UsedRow) -> bool {
        let [latest, _, forgotten] = self.until;
        let is_later = |of| {
            let last = self.recent.get(&of).or_else(|| self.older.get(&of));
            *last.unwrap_or(&forgotten) > used.seen
        };
        used.seen < latest && used.rivals().any(is_later)
    }

    fn remember(&mut self, lock: u64, index: LogIndex) {
        if self.recent.len() >= COMMITTED_LOCKS_MAX {
            std::mem::swap(&mut self.recent, &mut self.older);
            self.recent.clear();
            self.until = [self.until[0], self.until[0], self.until[1]];
        }
        let last = self.recent.entry(lock).or_default();
        (*last, self.until[0]) = (index.max(*last), index.max(self.until[0]));
    }

    fn end(&mut self, rows: &[(RowHash, Use)], committed: Option<LogIndex>) {
        for &(row, how) in rows {
            let lock = row.with(how);
            match self.pending.get_mut(&lock) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.pending.remove(&lock)),
            }
            if let Some(index) = committed.filter(|_| how != Use::Changed) {
                self.remember(lock, index);
            }
        }
        self.ended = None;
    }
}

/// Why a transaction may not commit.
#[derive(Debug, PartialEq, Eq)]
pub enum Missed {
    /// Another transaction has locked this row and committed.
    Commit(RowHash),
    /// An open transaction has just locked a row.
    Lock,
}

/// A commit that is about to be proposed. Its rivals wait until it has an outcome.
pub struct PendingCommit {
    locks: Locks,
    rows: Vec<(RowHash, Use)>,
    consensus: Consensus,
    term: Term,
}

impl Locks {
    /// Returns true if a statement can lock the row without a wait, and without a later state.
    pub fn has_seen_all(&self, used: UsedRow) -> bool {
        let commits = &self.table.lock().commits;
        !commits.is_pending(used) && !commits.has_missed(used)
    }

    /// Returns true if another transaction has locked one of the rows, and has committed after the
    /// state that the statement has seen.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if such a commit has no outcome in time.
    pub async fn has_missed(&self, rows: &[UsedRow], deadline: Instant) -> Result<bool> {
        let missed = self.after_rivals(rows, deadline, |_| Ok(()));
        Ok(missed.await?.is_err())
    }

    /// Lets a transaction commit, unless it has missed a rival. `unlocked` are the rows with FOR
    /// UPDATE or FOR SHARE for which the client has taken no lock.
    ///
    /// # Errors
    /// Those of [`Locks::has_missed`].
    pub async fn begin_commit(
        &self,
        rows: &[UsedRow],
        (client, unlocked): (&Client, &[RowLock]),
        (consensus, term): (&Consensus, Term),
        deadline: Instant,
    ) -> Result<Result<PendingCommit, Missed>> {
        let mut strongest: HashMap<RowHash, Use> = HashMap::with_capacity(rows.len());
        for used in rows {
            let how = strongest.entry(used.row).or_insert(used.how);
            *how = used.how.max(*how);
        }
        let begun = self.after_rivals(rows, deadline, |table| {
            if !unlocked
                .iter()
                .all(|row| table.is_free(client, &wanted(row)))
            {
                return Err(Missed::Lock);
            }
            for (row, how) in &strongest {
                *table.commits.pending.entry(row.with(*how)).or_default() += 1;
            }
            Ok(())
        });
        let begun = begun.await?;
        Ok(begun.map(|()| PendingCommit {
            locks: self.clone(),
            rows: strongest.into_iter().collect(),
            consensus: consensus.clone(),
            term,
        }))
    }

    /// Waits for the pending commits of rivals. Then calls `then`, unless one has committed.
    async fn after_rivals(
        &self,
        rows: &[UsedRow],
        deadline: Instant,
        then: impl FnOnce(&mut super::Table) -> Result<(), Missed>,
    ) -> Result<Result<(), Missed>> {
        if rows.is_empty() {
            return Ok(Ok(()));
        }
        loop {
            let mut ended = {
                let mut table = self.table.lock();
                let commits = &mut table.commits;
                if !rows.iter().any(|used| commits.is_pending(*used)) {
                    return Ok(match rows.iter().find(|used| commits.has_missed(**used)) {
                        Some(used) => Err(Missed::Commit(used.row)),
                        None => then(&mut table),
                    });
                }
                let ended = commits.ended.get_or_insert_with(|| watch::channel(()).0);
                ended.subscribe()
            };
            let waited = tokio::time::timeout_at(deadline.into(), ended.changed()).await;
            let message = "timed out while another transaction with the same rows was committed";
            let _closed = waited.map_err(|_| too_late(message))?;
        }
    }
}

impl PendingCommit {
    /// Ends the commit with the result of its proposal.
    pub fn end(mut self, proposed: &Result<(LogIndex, Outcome), CallFailure>) {
        let committed = match proposed {
            Ok((index, Outcome::Applied(_))) => Some(*index),
            Err(failure) if failure.may_have_applied() => return,
            Ok(_) | Err(_) => None,
        };
        let rows = std::mem::take(&mut self.rows);
        if !rows.is_empty() {
            self.locks.table.lock().commits.end(&rows, committed);
        }
    }
}

impl Drop for PendingCommit {
    /// Without an outcome, the commit counts as applied once no earlier proposal is left.
    fn drop(&mut self) {
        let rows = std::mem::take(&mut self.rows);
        if let (false, Ok(runtime)) = (rows.is_empty(), Handle::try_current()) {
            let (locks, consensus, term) = (self.locks.clone(), self.consensus.clone(), self.term);
            runtime.spawn(async move {
                consensus.wait_for_earlier_writes(term).await;
                let applied = consensus.raft().applied();
                locks.table.lock().commits.end(&rows, Some(applied));
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(key: usize, how: Use, seen: LogIndex) -> UsedRow {
        let row = RowHash::of(&key.to_be_bytes());
        UsedRow { row, how, seen }
    }

    fn commit(commits: &mut Commits, key: usize, how: Use, index: LogIndex) {
        commits.end(&[(used(key, how, 0).row, how)], Some(index));
    }

    #[test]
    fn only_rivals_are_missed() {
        for (first, expected) in [
            (Use::Shared, [false, true, true]),
            (Use::Exclusive, [true, true, true]),
            (Use::Changed, [false, false, false]),
        ] {
            let mut commits = Commits::default();
            commit(&mut commits, 1, first, 5);
            let uses = [Use::Shared, Use::Exclusive, Use::Changed];
            let missed = |key, seen| uses.map(|how| commits.has_missed(used(key, how, seen)));
            assert_eq!(missed(1, 4), expected, "{first:?}");
            assert_eq!([missed(1, 5), missed(2, 4)], [[false; 3]; 2], "{first:?}");
        }
    }

    #[test]
    fn a_forgotten_commit_still_counts() {
        let mut commits = Commits::default();
        for key in 0..2 * COMMITTED_LOCKS_MAX {
            commit(&mut commits, key, Use::Exclusive, 5 + u64::from(key > 0));
        }
        let unused = used(usize::MAX, Use::Exclusive, 4);
        assert!(!commits.has_missed(unused));
        commit(&mut commits, usize::MAX - 1, Use::Exclusive, 7);
        assert!(commits.has_missed(used(0, Use::Exclusive, 4)));
        assert!(!commits.has_missed(UsedRow { seen: 6, ..unused }));
    }
}
