//! Plans, and drafts that collect the expectations and commands of a plan.

use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, versioned};
use sql_catalog::failure::Result;
use sql_catalog::rounds::Round;
use sql_catalog::session::Session;
use storage::keys::{Kind, catalog as keys, rows};
use storage::{KeyRange, Read, search};
use types::command::{
    APPLY_VERSION_MIN, Audit, AuditSection, BuiltEntry, Change, Command, CommandKind, DeleteRange,
    Expectation, JobStep, RequireVersion, Write,
};
use types::copies::Copied;
use types::ids::{JobId, LogIndex, NamespaceId, TableId};
use types::job::Job;
use types::limits::RELAYED_TRANSACTION_MAX_BYTES;
use types::schema::{AuditRecord, Namespace, Table};
use types::temporary::is_temporary;
use types::{Error, ErrorCode};

use super::transaction::deferred::{CheckTimeChange, DeferredReference};
use crate::limits::{
    AUDIT_FIELD_MAX_BYTES, AUDIT_MAIN_FIELD_MAX_BYTES, PLAN_MAX_BYTES, SEARCH_BYTES_FACTOR,
};

/// The size of the largest plan, in bytes. Tests reach it with less data.
pub(super) const MAX_BYTES: usize = PLAN_MAX_BYTES / if cfg!(test) { 16 } else { 1 };

/// The result of planning a statement: the commands, the expectations under which they are valid,
/// and the statement's result if they are applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Conditions on the state, which apply checks again.
    pub expectations: Vec<Expectation>,
    /// The commands to replicate.
    pub commands: Vec<Command>,
    /// The result of the statement, which is valid after the commands have been applied.
    pub answer: Answer,
    /// False if there is nothing to propose, for example because no row matched. `answer` is then
    /// valid only after a read index.
    pub writes: bool,
    /// The background job that must finish before the client gets a response. Either the commands
    /// start it, or it is already running. In the second case there is nothing to propose, and the
    /// statement must be planned again after the job.
    pub job: Option<JobId>,
    /// True if the commands only prepare the statement, which must be planned again after the job.
    pub continues: bool,
    /// The references that the transaction has to check after the statement or at its end, see
    /// [`Transaction::due`](super::Transaction::due).
    pub deferred: Vec<DeferredReference>,
    /// The effect of SET CONSTRAINTS on the transaction.
    pub check_times: Option<CheckTimeChange>,
    /// The storage ids of the tables that must stay unchanged. Their writers should wait.
    pub locked_tables: Vec<TableId>,
    /// Names for which transactions wait as writers do for a row, each with true if it is shared.
    pub turns: Vec<(Vec<u8>, bool)>,
    /// The round that must be planned after this plan, which then has no `answer`.
    pub next_round: Option<Box<Round>>,
    /// The tables that the statement updates or copies, see [`Session::copies`].
    pub copies: Vec<Copied>,
}

impl Plan {
    /// Returns the envelope for the server's own work, which it has planned in this term.
    pub fn into_envelope(self, term: types::ids::Term) -> types::command::Envelope {
        types::command::Envelope {
            term,
            expectations: self.expectations,
            commands: self.commands,
            ..Default::default()
        }
    }

    /// Returns a plan that changes nothing.
    pub fn nothing(answer: Answer) -> Plan {
        Plan {
            expectations: Vec::new(),
            commands: Vec::new(),
            answer,
            writes: false,
            job: None,
            continues: false,
            deferred: Vec::new(),
            check_times: None,
            locked_tables: Vec::new(),
            turns: Vec::new(),
            next_round: None,
            copies: Vec::new(),
        }
    }

    /// Returns true if the statement has not run, and must be planned again after a job.
    pub fn waits(&self) -> bool {
        self.job.is_some() && !self.writes
    }

    /// Returns true if the plan inserts into a table in memory.
    pub fn is_relayed(&self) -> bool {
        self.commands.iter().any(Command::is_relay)
    }

    /// Returns true if the plan changes or checks anything, so that a transaction must contain it.
    pub fn has_effect(&self) -> bool {
        self.writes || !self.expectations.is_empty() || self.check_times.is_some()
    }
}

/// A plan that is being built.
#[derive(Default)]
pub(super) struct Draft {
    expectations: Vec<Expectation>,
    write: Write,
    commands: Vec<Command>,
    /// The background job that the commands start.
    job: Option<JobId>,
}

impl Draft {
    /// Expects a record to be unchanged that `expected.rs` does not cover: one from another state,
    /// or from a read with a reason.
    pub fn expect_unchanged<T>(&mut self, found: &Found<T>) {
        self.expect(found.unchanged());
    }

    pub fn expect(&mut self, expectation: impl IntoIterator<Item = Expectation>) {
        self.expectations.extend(expectation);
    }

    /// Puts a value, and expects that the key has none yet.
    pub fn put_new(&mut self, key: impl Into<Bytes>, value: Vec<u8>) {
        let key: Bytes = key.into();
        self.expectations.push(Expectation::absent(key.clone()));
        self.change(key, Some(value));
    }

    pub fn put(&mut self, key: impl Into<Bytes>, value: Vec<u8>) {
        self.change(key, Some(value));
    }

    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.change(key, None);
    }

    fn change(&mut self, key: impl Into<Bytes>, after: Option<Vec<u8>>) {
        let after = after.map(Bytes::from);
        self.push(Change {
            key: key.into(),
            after,
            event: None,
        });
    }

    /// Returns true if the draft already changes the key.
    pub fn changes(&self, key: &[u8]) -> bool {
        self.write.changes.iter().any(|change| *change.key == *key)
    }

    /// Returns true if the plan deletes this key.
    pub fn deletes(&self, key: &[u8]) -> bool {
        let mut changes = self.write.changes.iter();
        changes.any(|change| *change.key == *key && change.after.is_none())
    }

    pub fn push(&mut self, change: Change) {
        self.write.changes.push(change);
    }

    /// Returns the changes that put a row, in order.
    pub fn new_rows(&mut self) -> impl Iterator<Item = &mut Change> {
        let changes = self.write.changes.iter_mut();
        changes.filter(|change| change.after.is_some() && Kind::of(&change.key) == Some(Kind::Row))
    }

    /// Deletes all keys with this prefix. Apply does this before the changes, so the draft also
    /// forgets the values that it has put there.
    pub fn delete_prefix(&mut self, prefix: &[u8]) {
        let range = KeyRange::prefix(prefix);
        // Only a prefix of 0xff bytes has no end, and no kind of key has such a prefix.
        let end = range.end.unwrap_or_default();
        let range = DeleteRange {
            start: range.start.into(),
            end: end.into(),
        };
        self.delete_range(range);
    }

    fn delete_range(&mut self, range: DeleteRange) {
        let own = KeyRange::new(range.start.to_vec(), range.end.to_vec());
        let beside = search::ranges_beside(&own);
        let is_undone = |change: &Change| {
            change.after.is_some()
                && change.event.is_none()
                && beside
                    .iter()
                    .chain([&own])
                    .any(|range| range.contains(&change.key))
        };
        self.write.changes.retain(|change| !is_undone(change));
        self.write.delete_ranges.push(range);
    }

    /// Takes the next value of a counter. A draft can do this once for each counter.
    pub fn next_id(&mut self, read: &dyn Read, counter: &str) -> Result<u32> {
        self.next_ids(read, counter, 1)
    }

    /// Takes the next `count` values of a counter, and returns the first one; see
    /// [`Draft::next_id`].
    pub fn next_ids(&mut self, read: &dyn Read, counter: &str, count: u32) -> Result<u32> {
        let key = keys::counter(counter);
        let last = match read.get(&key)? {
            None => 0,
            Some(stored) => {
                let (_, last) = versioned(&key, &stored)?;
                let last = last
                    .first_chunk::<8>()
                    .ok_or_else(|| storage::Error::Corrupt {
                        what: format!("the value of the counter {counter} is not a number"),
                    })?;
                u64::from_be_bytes(*last)
            }
        };
        let last = last + u64::from(count);
        let next = u32::try_from(last).map_err(|_| {
            Error::new(
                ErrorCode::InternalError,
                format!("no {counter} ids are left"),
            )
        })?;
        self.put(key, last.to_be_bytes().to_vec());
        Ok(next + 1 - count)
    }

    /// Adds everything that another draft contains.
    pub fn append(&mut self, other: Draft) {
        self.expectations.extend(other.expectations);
        for range in other.write.delete_ranges {
            self.delete_range(range);
        }
        self.write.changes.extend(other.write.changes);
        self.commands.extend(other.commands);
        self.job = self.job.or(other.job);
    }

    /// Ensures that the plan is proposed only if all members support the definition of the table.
    pub fn require_support(&mut self, table: &Table) {
        let apply_version = table.apply_version();
        if apply_version > APPLY_VERSION_MIN {
            self.require_version(apply_version);
        }
    }

    /// Ensures that the plan is proposed only if all members support this feature.
    pub fn require(&mut self, feature: types::Feature) {
        self.require_version(feature.version());
    }

    /// The same for a version of apply.
    pub fn require_version(&mut self, apply_version: u32) {
        self.command(CommandKind::RequireVersion(RequireVersion {
            apply_version,
        }));
    }

    pub fn command(&mut self, command: CommandKind) {
        self.commands.push(command.into());
    }

    /// Adds the command that creates a background job.
    pub fn start_job(&mut self, job: &Job) {
        self.job = Some(job.id);
        self.job_step(job, Vec::new(), None);
    }

    /// Adds the command that stores a job's record after a step. `entries` are new index entries
    /// for rows that were read in the state at the log index `read_at`.
    pub fn job_step(&mut self, job: &Job, entries: Vec<BuiltEntry>, read_at: Option<LogIndex>) {
        self.command(CommandKind::JobStep(JobStep {
            job_id: job.id,
            record: json(job).into(),
            entries,
            read_at,
        }));
    }

    /// Adds a line to the audit log about a table, view, index or sequence in this namespace.
    /// Statements about temporary relations are not logged, because every user can run them, and
    /// the log has a limited length.
    pub fn audit_relation(
        &mut self,
        session: &Session<'_>,
        namespace: NamespaceId,
        entry: AuditEntry<'_>,
    ) {
        if !is_temporary(namespace) {
            self.audit(session, entry);
        }
    }

    /// Adds a line to the audit log about an action that affects no user.
    pub fn audit_object(&mut self, by: &Session<'_>, action: &str, target: &str, details: &str) {
        let entry = AuditEntry {
            action,
            target,
            details,
            subject: None,
        };
        self.audit(by, entry);
    }

    /// Adds a line to the audit log.
    pub fn audit(&mut self, session: &Session<'_>, entry: AuditEntry<'_>) {
        let section = AuditSection::of(entry.action, session.role);
        let max_bytes = match section {
            AuditSection::Main => AUDIT_MAIN_FIELD_MAX_BYTES,
            AuditSection::ExecuteAs | AuditSection::Unprivileged => AUDIT_FIELD_MAX_BYTES,
        };
        let cut = |text: &str| match text.len() > max_bytes {
            true => text[..text.floor_char_boundary(max_bytes - "…".len())].to_owned() + "…",
            false => text.to_owned(),
        };
        let record = AuditRecord {
            timestamp: session.now,
            actor_user_id: session.user.to_owned(),
            action: entry.action.to_owned(),
            target: cut(entry.target),
            details: cut(entry.details),
            ip_address: session.ip.map(|ip| ip.to_string()),
            subject_user_id: entry.subject.map(cut),
        };
        self.command(CommandKind::Audit(Audit {
            record: json(&record).into(),
            section: section.into(),
        }));
    }

    /// Returns the plan of a statement that has nothing to change. If existing rows are the reason,
    /// the plan keeps its expectations, so that a transaction fails if these rows change.
    pub fn into_checks(self, answer: Answer) -> Plan {
        let is_about_rows = |expected: &Expectation| rows::storage_id(&expected.key).is_some();
        let mut plan = Plan::nothing(answer);
        if self.expectations.iter().any(is_about_rows) {
            plan.expectations = self.expectations;
        }
        plan
    }

    /// Returns the plan. Its first command writes all changes; the others follow in order.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the plan exceeds [`PLAN_MAX_BYTES`].
    pub fn into_plan(self, answer: Answer) -> types::Result<Plan> {
        let mut commands = self.commands;
        if !self.write.changes.is_empty() || !self.write.delete_ranges.is_empty() {
            commands.insert(0, CommandKind::Write(self.write).into());
        }
        let plan = Plan {
            expectations: self.expectations,
            commands,
            writes: true,
            job: self.job,
            ..Plan::nothing(answer)
        };
        check_size(&plan.expectations, &plan.commands)?;
        Ok(plan)
    }
}

/// Returns `VALUE_TOO_LARGE` if the expectations and commands are too large for one plan.
pub(super) fn check_size(expectations: &[Expectation], commands: &[Command]) -> types::Result<()> {
    let bytes = expectations.iter().map(Message::encoded_len).sum::<usize>()
        + commands.iter().map(Message::encoded_len).sum::<usize>();
    let mut size = Size::default();
    size.add_encoded(bytes, commands);
    within_plan(size.counted())
}

/// The size of a plan or a transaction, in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub all: usize,
    /// The part that the entries of texts and vectors have.
    searched: usize,
}

impl Size {
    /// Adds a change whose value has these bytes.
    pub fn add(&mut self, key: &[u8], bytes: usize) {
        self.all += key.len() + bytes;
        if Kind::of(key) == Some(Kind::Search) {
            self.searched += key.len() + bytes;
        }
    }

    /// Adds a plan with this encoded size and these commands.
    pub fn add_encoded(&mut self, bytes: usize, commands: &[Command]) {
        self.all += bytes;
        for command in commands {
            if let Some(CommandKind::Write(write)) = &command.kind {
                let is_entry = |change: &&Change| Kind::of(&change.key) == Some(Kind::Search);
                for bytes in write
                    .changes
                    .iter()
                    .filter(is_entry)
                    .map(Message::encoded_len)
                {
                    // A tag and a length come before each change.
                    self.searched += 1 + prost::length_delimiter_len(bytes) + bytes;
                }
            }
        }
    }

    /// Returns the size that limits apply to; see [`SEARCH_BYTES_FACTOR`].
    pub fn counted(self) -> usize {
        (self.all - self.searched).max(self.searched / SEARCH_BYTES_FACTOR)
    }
}

/// Returns `VALUE_TOO_LARGE` if a statement of this size is too large for one plan.
pub(super) fn within_plan(bytes: usize) -> types::Result<()> {
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    Err(exceeds_plan())
}

/// Returns the error of [`within_plan`].
pub(super) fn exceeds_plan() -> Error {
    let message =
        format!("the statement changes more than {MAX_BYTES} bytes; split it into smaller ones");
    Error::new(ErrorCode::ValueTooLarge, message)
}

/// Returns the error for more than [`RELAYED_TRANSACTION_MAX_BYTES`].
pub(super) fn exceeds_relay() -> Error {
    let message = format!(
        "a transaction that inserts into a table with durable = false can have at most \
         {RELAYED_TRANSACTION_MAX_BYTES} bytes; split it into smaller ones"
    );
    Error::new(ErrorCode::ValueTooLarge, message)
}

/// The fields of an audit record that do not come from the session.
pub(super) struct AuditEntry<'a> {
    pub action: &'a str,
    pub target: &'a str,
    pub details: &'a str,
    /// The user that the action affects. For EXECUTE AS USER, the target user.
    pub subject: Option<&'a str>,
}

/// Serializes a catalog record.
pub(super) fn json<T: Serialize>(record: &T) -> Vec<u8> {
    serde_json::to_vec(record).expect("catalog records have string keys only, so they serialize")
}

/// Writes the namespace's record again without changes. A concurrent DROP NAMESPACE then fails to
/// apply and is planned again.
pub(super) fn touch(draft: &mut Draft, namespace: Found<Namespace>) {
    // A temporary namespace can come from a later state.
    draft.expect_unchanged(&namespace);
    draft.put(namespace.key, json(&*namespace.record));
}
