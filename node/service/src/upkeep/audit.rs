//! Retention of the audit log. The leader proposes to remove lines that are too old or too many.
//!
//! Each [`AuditSection`] has its own task and limit. Lines are counted in parts of
//! [`AUDIT_PART_LINES`], and whole parts are removed. Each node keeps its own counts. A new leader
//! counts again in the background.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::Snapshot;
use storage::keys::catalog as keys;
use types::command::{
    AuditSection, Change, Command, CommandKind, DeleteRange, Envelope, Expectation, Write,
};
use types::ids::{LogIndex, WallTimeUs};
use types::limits::{AUDIT_KEEP_MS, AUDIT_PART_LINES};

use super::driver::{PROPOSE_TIMEOUT, Task};
use crate::limits::{AUDIT_INTERVAL_MS, AUDIT_SCAN_MAX, RETENTION_PAUSE_MS};
use crate::requests::call::CallFailure;
use crate::state::consensus::Consensus;

/// A run of consecutive lines.
#[derive(Clone, Debug, PartialEq)]
struct Part {
    /// Log index of the last line.
    last: LogIndex,
    /// Time at which the last line was written.
    newest: WallTimeUs,
    lines: usize,
}

/// The lines of a section that have been counted so far.
#[derive(Clone, Debug, Default)]
struct Counted {
    parts: VecDeque<Part>,
    lines: usize,
}

/// Removes lines from a section for as long as the node runs. Does nothing on a follower.
pub(super) async fn keep_retention(consensus: Consensus, section: AuditSection, mut task: Task) {
    let mut counted = Counted::default();
    let mut all_seen = true;
    loop {
        // While lines are left to count, start the next round almost at once. Each round counts a
        // limited number of lines.
        let pause = Duration::from_millis(if all_seen { AUDIT_INTERVAL_MS } else { 1 });
        if task.pause(pause, |_| true).await.is_leader
            && let Some(seen) = task.report(round(&consensus, section, &mut counted).await)
        {
            all_seen = seen;
        } else {
            (counted, all_seen) = (Counted::default(), true);
        }
    }
}

/// Counts more lines, and removes the oldest ones if they exceed the limits. Returns true if all
/// lines were counted.
async fn round(
    consensus: &Consensus,
    section: AuditSection,
    counted: &mut Counted,
) -> Result<bool, CallFailure> {
    let raft = consensus.raft();
    let pause = Duration::from_millis(RETENTION_PAUSE_MS);
    if raft.since_wall_jump().is_some_and(|since| since < pause) {
        return Ok(true);
    }
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    let (view, term) = consensus.planning_view(deadline).await?;
    let (state, before) = (Arc::clone(&view.state), std::mem::take(counted));
    let count = move || before.count(&state, section, AUDIT_SCAN_MAX);
    let (mut now_counted, all_seen) = consensus.blocking(count).await?;
    let keep_us = i64::try_from(AUDIT_KEEP_MS * 1_000).unwrap_or(i64::MAX);
    let oldest = raft.now().wall_time.saturating_sub(keep_us);
    if let Some(last) = now_counted.remove_due(oldest, section.lines_max()) {
        let envelope = Envelope {
            term,
            ..consensus.stored(removal(&*view.state, section, last))?
        };
        consensus.propose(envelope, deadline).await?;
    }
    *counted = now_counted;
    Ok(all_seen)
}

impl Counted {
    /// Counts at most `most` more lines. Returns true if there are no more.
    fn count(
        mut self,
        state: &Arc<dyn Snapshot>,
        section: AuditSection,
        most: usize,
    ) -> storage::Result<(Counted, bool)> {
        let mut range = sql::audit::kept(&**state, section)?;
        if let Some(part) = self.parts.back() {
            range.start = range.start.max(keys::audit(section, part.last + 1, 0));
        }
        for (seen, line) in sql::audit::lines(&**state, &range).enumerate() {
            let line = line?;
            // Stop only between two entries, because the next count starts at the next entry.
            let is_next = self.parts.back().is_none_or(|part| part.last != line.index);
            if is_next && seen >= most {
                return Ok((self, false));
            }
            self.add(line.index, line.record.timestamp, is_next);
        }
        Ok((self, true))
    }

    fn add(&mut self, index: LogIndex, time: WallTimeUs, is_next: bool) {
        self.lines += 1;
        match self.parts.back_mut() {
            Some(part) if !is_next || part.lines < AUDIT_PART_LINES => {
                part.last = index;
                part.newest = part.newest.max(time);
                part.lines += 1;
            }
            _ => self.parts.push_back(Part {
                last: index,
                newest: time,
                lines: 1,
            }),
        }
    }

    /// Removes the first parts that are older than `oldest` or exceed `most` lines. Returns the
    /// last entry of the removed parts, or none if nothing is due.
    fn remove_due(&mut self, oldest: WallTimeUs, most: usize) -> Option<LogIndex> {
        let mut last = None;
        while let Some(part) = self.parts.front() {
            if part.newest >= oldest && self.lines <= most {
                break;
            }
            last = Some(part.last);
            self.lines -= part.lines;
            self.parts.pop_front();
        }
        last
    }
}

/// Returns the envelope that removes the lines of all entries up to `last` from a section.
fn removal(
    state: &dyn Snapshot,
    section: AuditSection,
    last: LogIndex,
) -> storage::Result<Envelope> {
    let key = Bytes::from(keys::audit_removed(section));
    let (expectation, first) = match sql::audit::removed(state, section)? {
        Some((version, removed)) => (Expectation::version(key.clone(), version), removed + 1),
        None => (Expectation::absent(key.clone()), 0),
    };
    let removed = Change {
        key,
        after: Some(Bytes::copy_from_slice(&last.to_be_bytes())),
        event: None,
    };
    let write = Write {
        delete_ranges: vec![DeleteRange {
            start: keys::audit(section, first, 0).into(),
            end: keys::audit(section, last + 1, 0).into(),
        }],
        changes: vec![removed],
    };
    Ok(Envelope {
        expectations: vec![expectation],
        commands: vec![Command::from(CommandKind::Write(write))],
        ..Envelope::default()
    })
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Batch, Durability, Engine, KeyRange};
    use types::command::AuditSection::Main;
    use types::schema::{AuditRecord, Role};

    use super::*;
    use crate::state::check::tests::rich::rich_database;

    /// Returns an audit log with one line in each of these log entries. The time of a line is the
    /// index of its entry.
    fn with_lines(entries: std::ops::Range<u64>) -> MemoryEngine {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new(engine.snapshot());
        for index in entries {
            let record = AuditRecord {
                timestamp: i64::try_from(index).expect("small"),
                actor_user_id: "root".into(),
                action: "CREATE USER".into(),
                target: String::new(),
                details: String::new(),
                ip_address: None,
                subject_user_id: None,
            };
            let json = serde_json::to_vec(&record).expect("JSON");
            batch.put(keys::audit(Main, index, 0), json);
        }
        write(&engine, batch);
        engine
    }

    fn write(engine: &MemoryEngine, batch: Batch) {
        let ops = batch.into_ops();
        engine.write(&ops, Durability::Flushed).expect("memory");
    }

    /// Applies a removal as the state machine does.
    fn apply(engine: &MemoryEngine, envelope: &Envelope) {
        let mut batch = Batch::new(engine.snapshot());
        let Some(CommandKind::Write(removal)) = &envelope.commands[0].kind else {
            panic!("{envelope:?}");
        };
        for range in &removal.delete_ranges {
            batch.delete_range(KeyRange::new(range.start.as_ref(), range.end.as_ref()));
        }
        for change in &removal.changes {
            let version = types::ids::Version::default().to_bytes();
            let after = change.after.as_deref().unwrap_or_default();
            batch.put(change.key.to_vec(), [version.as_slice(), after].concat());
        }
        write(engine, batch);
    }

    fn first(engine: &MemoryEngine) -> Option<LogIndex> {
        let state = engine.snapshot();
        let kept = sql::audit::kept(&*state, Main).expect("memory");
        let first = sql::audit::lines(&*state, &kept).next();
        first.map(|line| line.expect("memory").index)
    }

    #[test]
    fn old_and_surplus_lines_are_removed_in_parts() {
        const PART: u64 = AUDIT_PART_LINES as u64;
        let engine = with_lines(1..3 * PART + 8);
        let (mut counted, all) = (Counted::default(), false);
        let mut rounds = 0;
        let mut seen_all = all;
        while !seen_all {
            let count = counted.count(&engine.snapshot(), Main, AUDIT_PART_LINES / 2 + 1);
            (counted, seen_all) = count.expect("memory");
            rounds += 1;
        }
        assert!(rounds > 5, "{rounds}");
        assert_eq!(
            (counted.lines, counted.parts.len()),
            (3 * AUDIT_PART_LINES + 7, 4)
        );
        assert_eq!(counted.remove_due(0, usize::MAX), None);

        let now = i64::try_from(PART + 1).expect("small");
        assert_eq!(counted.remove_due(now, usize::MAX), Some(PART));
        let envelope = removal(&*engine.snapshot(), Main, PART).expect("memory");
        apply(&engine, &envelope);
        assert_eq!(first(&engine), Some(PART + 1));

        assert_eq!(counted.remove_due(0, AUDIT_PART_LINES), Some(3 * PART));
        let envelope = removal(&*engine.snapshot(), Main, 3 * PART).expect("memory");
        assert_eq!(envelope.expectations.len(), 1);
        apply(&engine, &envelope);
        assert_eq!(first(&engine), Some(3 * PART + 1));
        assert_eq!(counted.lines, 7);
    }

    /// Returns the actions of all lines that retention has kept.
    fn actions(state: &dyn Snapshot) -> Vec<String> {
        let kept = |section| (section, sql::audit::kept(state, section).unwrap());
        let ranges = AuditSection::ALL.map(kept);
        let lines = sql::audit::merged(state, &ranges);
        let records = lines.map(|line| line.unwrap().record);
        // The rich state has this ALTER USER in the main section.
        let records = records.filter(|record| record.details != "NOLOGIN");
        records.map(|record| record.action).collect()
    }

    #[test]
    fn a_flood_of_lines_pushes_out_only_those_of_its_section() {
        let (use_of_rows, own_email) = ("EXECUTE AS USER", "ALTER USER");
        for (role, statement, flooded, other) in [
            (
                Role::Service,
                "EXECUTE AS USER 'ann' (DELETE FROM notes WHERE id = 9)",
                use_of_rows,
                own_email,
            ),
            (
                Role::Dba,
                "EXECUTE AS USER 'ann' (DELETE FROM notes WHERE id = 9)",
                use_of_rows,
                own_email,
            ),
            (
                Role::User,
                "ALTER USER ann SET EMAIL 'a@example.org'",
                own_email,
                use_of_rows,
            ),
        ] {
            let mut database = rich_database();
            let mut commands = database.plan_as_ann(role, statement).commands;
            commands.retain(|command| matches!(command.kind, Some(CommandKind::Audit(_))));
            let [line] = &commands[..] else {
                panic!("{commands:?}");
            };
            for _ in 0..3 {
                database.apply(Envelope {
                    commands: vec![line.clone(); AUDIT_PART_LINES],
                    ..Envelope::default()
                });
            }
            for section in AuditSection::ALL {
                let state = database.state();
                let count = Counted::default().count(&state, section, AUDIT_SCAN_MAX);
                if let Some(last) = count.unwrap().0.remove_due(0, AUDIT_PART_LINES) {
                    database.apply(removal(&*state, section, last).unwrap());
                }
            }
            let actions = actions(&*database.state());
            let count = |action: &str| actions.iter().filter(|kept| *kept == action).count();
            let counts = [count("GRANT"), count(other), count(flooded)];
            assert_eq!(counts, [1, 1, AUDIT_PART_LINES], "{role:?}: {statement}");
            assert_eq!(
                crate::state::check::state(database.state()).unwrap(),
                [""; 0]
            );
        }
    }
}
