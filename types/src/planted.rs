//! Planted bugs and crash points. Planted bugs test whether the checks in `cluster-tests` detect
//! them. Crash points test whether a node recovers after its process has ended there.
//!
//! They exist only with the feature `planted`, which no release build can have. Without it, [`has`]
//! always returns false, and [`crash_at`] does nothing. With it, a process can plant one bug and
//! one crash point when it starts (`plant`).

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("the feature `planted` plants bugs: no release build may have it");

/// A bug that can be planted. `cluster-tests/src/chaos/planted/mod.rs` names the check for each
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log is never synced.
    AckBeforeSync,
    /// The log reports entries as durable before it writes them.
    CallbackBeforeSync,
    /// Messages are written in a separate batch, after the rows.
    MessagesApart,
    /// The applied log index is written in a separate batch, after the changes.
    AppliedApart,
    /// The changes of a statement take effect in the order of a hash map.
    HashOrder,
    /// Readers see entries that are in the log but not committed.
    UncommittedReads,
    /// An installed snapshot lacks the positions of consumer groups.
    SnapshotWithoutPositions,
    /// An installed snapshot lacks the stored responses of requests with an idempotency key.
    SnapshotWithoutAnswers,
    /// A leader returns read indexes without confirming that it still leads.
    ReadWithoutQuorum,
    /// An acknowledgement is accepted although another consumer holds the messages.
    LostLeaseAccepted,
    /// A log with a damaged WAL is opened without the entries after the damage.
    PointInTimeRecovery,
    /// A request that got no response is sent again, without checking whether it was applied.
    BlindRetry,
    /// A vote is sent before it is durable.
    VoteNotSynced,
    /// A write with an unknown outcome is reported as not applied.
    TimeoutIsFailure,
    /// The parts of a file are not synced before its row is written.
    FileNotSynced,
    /// A backup contains entries after the log index that it names.
    BackupTooNew,
    /// Writes do not add their rows to an index that is being built.
    IndexWithoutNewRows,
    /// A row is committed although its parent was deleted after the statement was planned.
    OrphanAccepted,
    /// The leader proposes the message of a DELETE without its row, which no node can apply.
    PoisonEntry,
}

/// A point in the code at which a test can make the process crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// Entries are in memory, but not in the queue of the log writer.
    BeforeAppend,
    /// Entries are in the queue of the log writer.
    AfterAppend,
    /// Before a write of the log and its fsync.
    BeforeSync,
    /// After the fsync of the log, before the callers are notified.
    AfterSync,
    /// Before the committed log index is written.
    BeforeCommitted,
    /// The marker was lowered, but the log is not truncated yet.
    MidTruncate,
    /// Entries were purged from memory, but not from the disk.
    MidPurge,
    /// Between two runs of apply, after the first was flushed.
    BetweenRuns,
    /// Before the position of a consumer group is written.
    BeforePosition,
    /// After the position of a consumer group was written, before the callers are notified.
    AfterPosition,
    /// A new snapshot has no manifest yet.
    MidBuild,
    /// A received snapshot has become the current snapshot, but not the state.
    MidInstall,
    /// A received snapshot has become the state, before the caller is notified.
    AfterInstall,
}

#[cfg(feature = "planted")]
mod on {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{Bug, CrashPoint};

    static BUG: OnceLock<Bug> = OnceLock::new();
    static CRASH: OnceLock<(CrashPoint, AtomicU64)> = OnceLock::new();

    const BUGS: [(&str, Bug); 19] = [
        ("ack-before-sync", Bug::AckBeforeSync),
        ("callback-before-sync", Bug::CallbackBeforeSync),
        ("messages-apart", Bug::MessagesApart),
        ("applied-apart", Bug::AppliedApart),
        ("hash-order", Bug::HashOrder),
        ("uncommitted-reads", Bug::UncommittedReads),
        ("snapshot-without-positions", Bug::SnapshotWithoutPositions),
        ("snapshot-without-answers", Bug::SnapshotWithoutAnswers),
        ("read-without-quorum", Bug::ReadWithoutQuorum),
        ("lost-lease-accepted", Bug::LostLeaseAccepted),
        ("point-in-time-recovery", Bug::PointInTimeRecovery),
        ("blind-retry", Bug::BlindRetry),
        ("vote-not-synced", Bug::VoteNotSynced),
        ("timeout-is-failure", Bug::TimeoutIsFailure),
        ("file-not-synced", Bug::FileNotSynced),
        ("backup-too-new", Bug::BackupTooNew),
        ("index-without-new-rows", Bug::IndexWithoutNewRows),
        ("orphan-accepted", Bug::OrphanAccepted),
        ("poison-entry", Bug::PoisonEntry),
    ];

    const POINTS: [(&str, CrashPoint); 13] = [
        ("before-append", CrashPoint::BeforeAppend),
        ("after-append", CrashPoint::AfterAppend),
        ("before-sync", CrashPoint::BeforeSync),
        ("after-sync", CrashPoint::AfterSync),
        ("before-committed", CrashPoint::BeforeCommitted),
        ("mid-truncate", CrashPoint::MidTruncate),
        ("mid-purge", CrashPoint::MidPurge),
        ("between-runs", CrashPoint::BetweenRuns),
        ("before-position", CrashPoint::BeforePosition),
        ("after-position", CrashPoint::AfterPosition),
        ("mid-build", CrashPoint::MidBuild),
        ("mid-install", CrashPoint::MidInstall),
        ("after-install", CrashPoint::AfterInstall),
    ];

    /// Plants a bug by its name, and a crash point as `POINT:N`: the process ends when it passes
    /// the point for the n-th time. Only the first call has an effect.
    ///
    /// # Errors
    /// A message for an unknown bug or an invalid crash point.
    pub fn plant(bug: Option<&str>, crash: Option<&str>) -> Result<(), String> {
        if let Some(name) = bug {
            let found = BUGS.iter().find(|(known, _)| *known == name);
            let (_, bug) = found.ok_or_else(|| format!("unknown bug {name:?}"))?;
            BUG.get_or_init(|| *bug);
        }
        if let Some(text) = crash {
            let parsed = text.split_once(':').and_then(|(name, passes)| {
                let (_, point) = POINTS.iter().find(|(known, _)| *known == name)?;
                Some((*point, AtomicU64::new(passes.parse().ok()?)))
            });
            let parsed =
                parsed.ok_or_else(|| format!("invalid crash point {text:?}; expected POINT:N"))?;
            CRASH.get_or_init(|| parsed);
        }
        Ok(())
    }

    /// Returns true if this bug is planted.
    pub fn has(bug: Bug) -> bool {
        BUG.get() == Some(&bug)
    }

    /// Returns true if this crash point is planted.
    pub fn is_to_crash_at(point: CrashPoint) -> bool {
        CRASH.get().is_some_and(|(planted, _)| *planted == point)
    }

    /// Ends the process if this crash point is planted and its n-th pass is reached.
    pub fn crash_at(point: CrashPoint) {
        let Some((planted, left)) = CRASH.get() else {
            return;
        };
        if *planted == point && left.fetch_sub(1, Ordering::Relaxed) == 1 {
            eprintln!("planted crash point {point:?} reached; aborting");
            std::process::abort();
        }
    }

    /// Returns the position at which the item at position `at` in a list of `count` items is used.
    /// It is the same position, unless `HashOrder` is planted. Then the order differs between
    /// processes.
    #[expect(
        clippy::disallowed_types,
        reason = "the planted bug needs an order that differs between nodes"
    )]
    pub fn place(at: usize, count: usize) -> usize {
        use std::hash::BuildHasher;
        static SEED: OnceLock<u64> = OnceLock::new();
        if !has(Bug::HashOrder) || count == 0 {
            return at;
        }
        let seed = SEED.get_or_init(|| std::hash::RandomState::new().hash_one(0));
        let turn = usize::try_from(seed % count as u64).unwrap_or(0);
        (at + turn) % count
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn invalid_names_plant_nothing() {
            assert!(plant(Some("ack-after-sync"), None).is_err());
            assert!(plant(None, Some("before-sync")).is_err());
            assert!(plant(None, Some("nowhere:1")).is_err());
            assert!(!has(Bug::AckBeforeSync));
            crash_at(CrashPoint::BeforeSync);
        }
    }
}

#[cfg(not(feature = "planted"))]
mod off {
    use super::{Bug, CrashPoint};

    /// Always returns false in this build.
    #[inline(always)]
    pub const fn has(_: Bug) -> bool {
        false
    }

    /// Does nothing in this build.
    #[inline(always)]
    pub const fn crash_at(_: CrashPoint) {}

    /// Always returns `at` in this build.
    #[inline(always)]
    pub const fn place(at: usize, _count: usize) -> usize {
        at
    }
}

#[cfg(not(feature = "planted"))]
pub use off::{crash_at, has, place};
#[cfg(feature = "planted")]
pub use on::{crash_at, has, is_to_crash_at, place, plant};
