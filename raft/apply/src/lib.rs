//! Applies log entries to the state.
//!
//! Apply is a pure, synchronous function of the state and the entry, so all nodes get the same
//! result. It uses no clock and no random numbers. This crate knows neither openraft nor SQL.
//!
//! An entry holds a list of envelopes, which are applied one after the other. For each envelope,
//! apply looks up its idempotency key, checks its expectations against the current state, and runs
//! its commands in order. A rejected envelope changes nothing. Each family of commands has a file:
//!
//! - [`write`]: changes of keys, and the messages that row changes cause
//! - [`groups`]: commands of consumer groups and topics
//! - [`nodes`]: registration of node ids
//! - [`audit`]: the audit log
//! - [`jobs`]: steps of background jobs
//! - [`purge`]: the erasure of a user
//! - [`sequences`]: positions of sequences
//! - [`user_bytes`]: the bytes that users have, and their limit
//!
//! [`staged`] applies an envelope whose parts earlier entries have written to the state.
//! [`idempotency`] stores the outcome of requests, so that a repeated request is applied only once.
//!
//! The effect of a command may depend on [`Entry::apply_version`], which all members support.
//! Entries of older builds have a lower version and keep their meaning.
//!
//! There are two kinds of failure. A [`Rejection`] is a regular outcome, the same on every node. An
//! [`ApplyFailure`] stops this node.

mod audit;
mod context;
mod describe;
mod form;
mod groups;
pub mod idempotency;
mod jobs;
pub mod limits;
mod nodes;
mod purge;
mod sequences;
mod staged;
mod user_bytes;
mod write;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use storage::{Batch, Direction, KeyRange, Read, search};
use topics::message_limits::{self, Demand};
use types::command::{
    APPLY_VERSION, Command, CommandKind, Entry, Envelope, Expectation, ExpectationKind,
};
use types::ids::{LogIndex, NodeId, Version};
use types::outcome::{Applied, CommandResult, Outcome, Rejection};

use self::context::EntryContext;
pub use self::context::Stamps;
pub use self::describe::describe;
pub use self::form::check_form;
pub use self::nodes::assign as assign_node_id;
pub use self::staged::begin_term;

/// The beginning of the cause of [`ApplyFailure::Poisoned`] after a panic.
pub const PANICKED: &str = "apply panicked";

/// The bytes of a proposal cannot be decoded by this version.
#[derive(Clone, Debug, thiserror::Error)]
#[error("proposal of {bytes} bytes cannot be decoded: {source}")]
pub struct UndecodableProposal {
    /// Size of the proposal.
    pub bytes: usize,
    /// The decoding error.
    pub source: prost::DecodeError,
}

/// The error that stops this node from applying entries. The node has to exit; it never skips an
/// entry.
#[derive(Debug, thiserror::Error)]
pub enum ApplyFailure {
    /// The state could not be read, or is damaged.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// An envelope fails although the disk works, so it probably fails on every node.
    #[error("log entry {index} cannot be applied: {cause}. It has {contents}")]
    Poisoned {
        /// Index of the entry.
        index: LogIndex,
        /// Position of the envelope in the entry.
        envelope: usize,
        /// The user, the commands and the objects of the envelope.
        contents: String,
        /// The error or the message of the panic.
        cause: String,
    },
    /// The entry cannot be decoded by this version.
    #[error("log entry {index}: {source}")]
    Undecodable {
        /// Index of the entry.
        index: LogIndex,
        /// The decoding error.
        source: UndecodableProposal,
    },
    /// The entry needs a newer build.
    #[error("log entry {index} needs version {needs} of apply; this build has {APPLY_VERSION}")]
    NewerVersion {
        /// Index of the entry.
        index: LogIndex,
        /// The version of apply that the entry needs.
        needs: u32,
    },
    /// The entry does not follow the last applied one: entries are missing or repeated.
    #[error("log entry {index} does not follow entry {last}, the last one applied")]
    OutOfOrder {
        /// Index of the entry.
        index: LogIndex,
        /// Index of the last applied entry.
        last: LogIndex,
    },
    /// This build does not know the kind of a command or expectation.
    #[error("log entry {index} holds a {what} of a kind this build does not know")]
    Unknown {
        /// Index of the entry.
        index: LogIndex,
        /// "command" or "expectation".
        what: &'static str,
    },
    /// This node's state differs from the majority's after the same entries.
    #[error(
        "this node's state has diverged: at entry {index} its digest is {own:016x}, and that of a \
         majority is {digest:016x}. Remove this node from the cluster and join with an empty \
         directory"
    )]
    Diverged {
        /// Index of the entry after which the states were compared.
        index: LogIndex,
        /// This node's digest.
        own: u64,
        /// The majority's.
        digest: u64,
    },
}

/// Applies an entry to `batch`, and returns one outcome for each of its envelopes, in order.
/// `members` are the members of the cluster at that entry.
pub fn apply_entry(
    batch: &mut Batch,
    index: LogIndex,
    entry: &Entry,
    members: &BTreeSet<NodeId>,
) -> Result<Vec<Outcome>, ApplyFailure> {
    apply_entry_writing(batch, index, entry, members, &mut |_| Ok(()))
}

/// A function that may move the changes of a batch to the disk, see [`Batch::take_ops`]. Apply
/// calls it when the batch is large. It has no effect on the result.
pub type WriteEarly<'a> = &'a mut dyn FnMut(&mut Batch) -> storage::Result<()>;

/// Same as [`apply_entry`], with bounded memory.
pub fn apply_entry_writing(
    batch: &mut Batch,
    index: LogIndex,
    entry: &Entry,
    members: &BTreeSet<NodeId>,
    write_early: WriteEarly<'_>,
) -> Result<Vec<Outcome>, ApplyFailure> {
    if entry.apply_version > APPLY_VERSION {
        return Err(ApplyFailure::NewerVersion {
            index,
            needs: entry.apply_version,
        });
    }
    let mut context = EntryContext::new(index, entry);
    let apply = |(number, envelope): (usize, &Envelope)| {
        // After a panic the batch is only read, for the names in the error.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            apply_envelope(batch, &mut context, envelope, members, write_early)
        }));
        let outcome = unless_poisoned(outcome).map_err(|cause| ApplyFailure::Poisoned {
            index,
            envelope: number,
            contents: describe(batch, envelope),
            cause,
        })?;
        if let Some(staged) = &envelope.staged {
            staged::remove(batch, staged);
        }
        context.is_first_envelope = false;
        outcome
    };
    entry.envelopes.iter().enumerate().map(apply).collect()
}

/// Returns the result of an envelope, or the cause of a failure that is not one of this node alone.
fn unless_poisoned<T>(
    result: std::thread::Result<Result<T, ApplyFailure>>,
) -> Result<Result<T, ApplyFailure>, String> {
    use storage::Error::{Corrupt, Foreign};
    match result {
        Ok(Err(ApplyFailure::Storage(Corrupt { what } | Foreign { what }))) => Err(what),
        Ok(result) => Ok(result),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            Err(format!("{PANICKED}: {}", text.unwrap_or_default()))
        }
    }
}

fn apply_envelope(
    batch: &mut Batch,
    context: &mut EntryContext,
    envelope: &Envelope,
    members: &BTreeSet<NodeId>,
    write_early: WriteEarly<'_>,
) -> Result<Outcome, ApplyFailure> {
    if let Some(idempotency) = &envelope.idempotency {
        let now = context.stamps();
        if let Some(known) =
            idempotency::repeated_outcome(batch, &envelope.actor, idempotency, now)?
        {
            return Ok(known);
        }
    }
    if let Some(key) = first_unmet(batch, context.index, &envelope.expectations)? {
        return Ok(Outcome::Rejected(Rejection::Stale { key }));
    }
    let results = match &envelope.staged {
        None => run_or_undo(batch, context, &envelope.commands, members)?,
        Some(parts) => staged::run(batch, context, (parts, envelope), members, write_early)?,
    };
    let results = match results {
        Ok(results) => results,
        Err(rejection) => return Ok(Outcome::Rejected(rejection)),
    };
    if let Some(idempotency) = &envelope.idempotency {
        idempotency::store(batch, context, &envelope.actor, idempotency, &results)?;
    }
    Ok(Outcome::Applied(Applied {
        index: context.index,
        results,
    }))
}

/// The results of the commands of an envelope, or the reason why none has had an effect.
type Results = Result<Vec<CommandResult>, Rejection>;

/// Runs commands, and undoes them if one is refused.
fn run_or_undo(
    batch: &mut Batch,
    context: &mut EntryContext,
    commands: &[Command],
    members: &BTreeSet<NodeId>,
) -> Result<Results, ApplyFailure> {
    let mut demand = Demand::default();
    demand.add(commands);
    if let Some(rejection) = demand.rejection(batch, context.lease_time)? {
        return Ok(Err(rejection));
    }
    let mut growth = user_bytes::Growth::default();
    growth.add(commands);
    if let Some(rejection) = growth.refusal(batch)? {
        return Ok(Err(rejection));
    }
    // Create a savepoint only if a command can be refused, because the savepoint copies every
    // changed key.
    let may_be_refused = commands.iter().any(Command::may_be_refused);
    let savepoint = may_be_refused.then(|| batch.savepoint());
    let results = run_all(batch, context, (0, commands), members, may_be_refused)?;
    match (savepoint, &results) {
        (Some(savepoint), Ok(_)) => batch.release(savepoint),
        (Some(savepoint), Err(_)) => batch.rollback(savepoint),
        (None, _) => {}
    }
    Ok(results)
}

/// Runs commands until one is refused. `first` is the number of the first one in its envelope.
/// `can_undo` is true if the caller has a savepoint from before the envelope.
fn run_all(
    batch: &mut Batch,
    context: &mut EntryContext,
    (first, commands): (usize, &[Command]),
    members: &BTreeSet<NodeId>,
    can_undo: bool,
) -> Result<Results, ApplyFailure> {
    let mut results = Vec::with_capacity(commands.len());
    for (number, command) in (first..).zip(commands) {
        if can_undo && let Some(CommandKind::Redrive(redrive)) = &command.kind {
            let refusal = groups::redrive_refusal(batch, context.apply_version, (number, redrive))?;
            if let Some(rejection) = refusal {
                return Ok(Err(rejection));
            }
        }
        match run(batch, context, command, members)? {
            Ok(result) => results.push(result),
            Err(error) => {
                let command = number;
                return Ok(Err(Rejection::Refused { command, error }));
            }
        }
    }
    Ok(Ok(results))
}

/// Returns the key of the first expectation that does not hold.
fn first_unmet(
    read: &dyn Read,
    index: LogIndex,
    expectations: &[Expectation],
) -> Result<Option<Bytes>, ApplyFailure> {
    for expectation in expectations {
        let kind = ExpectationKind::try_from(expectation.kind).map_err(|_unknown| {
            ApplyFailure::Unknown {
                index,
                what: "expectation",
            }
        })?;
        if !holds(read, kind, expectation)? {
            return Ok(Some(expectation.key.clone()));
        }
    }
    Ok(None)
}

/// Returns true if apply would accept these expectations in this state.
///
/// # Errors
/// If the state cannot be read.
pub fn all_hold(read: &dyn Read, expectations: &[Expectation]) -> storage::Result<bool> {
    for expectation in expectations {
        if !holds(read, expectation.kind(), expectation)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn holds(
    read: &dyn Read,
    kind: ExpectationKind,
    expectation: &Expectation,
) -> storage::Result<bool> {
    let key = &expectation.key;
    Ok(match kind {
        ExpectationKind::Version => {
            let expected = Version {
                index: expectation.version_index,
                ordinal: expectation.version_ordinal,
            };
            let stored = read.lookup(key)?;
            stored.is_some_and(|value| starts_with_version(&value, expected))
        }
        ExpectationKind::Value => {
            let stored = read.lookup(key)?;
            let stored = stored.as_deref().and_then(Version::split);
            stored.is_some_and(|(_, value)| value == expectation.value)
        }
        ExpectationKind::Absent => read.lookup(key)?.is_none(),
        ExpectationKind::Exists => read.lookup(key)?.is_some(),
        ExpectationKind::PrefixEmpty => read
            .scan(&KeyRange::prefix(key), Direction::Forward)
            .next()
            .transpose()?
            .is_none(),
        ExpectationKind::PrefixUnchanged => {
            is_unchanged(read, &KeyRange::prefix(key), expectation)?
        }
        ExpectationKind::RangeUnchanged => {
            let end = (!expectation.end.is_empty()).then(|| expectation.end.to_vec());
            let start = key.to_vec();
            is_unchanged(
                read,
                &KeyRange {
                    start: start.into(),
                    end: end.map(Into::into),
                },
                expectation,
            )?
        }
    })
}

/// Returns true if the range has the expected number of keys, and none of their values is newer
/// than expected.
fn is_unchanged(
    read: &dyn Read,
    range: &KeyRange,
    expectation: &Expectation,
) -> storage::Result<bool> {
    let mut count = 0;
    for pair in read.scan(range, Direction::Forward) {
        let (_, value) = pair?;
        let is_newer = Version::split(&value)
            .is_none_or(|(version, _)| version.index > expectation.version_index);
        count += 1;
        if is_newer || count > expectation.count {
            return Ok(false);
        }
    }
    Ok(count == expectation.count)
}

fn starts_with_version(value: &[u8], expected: Version) -> bool {
    Version::split(value).is_some_and(|(version, _)| version == expected)
}

/// Runs a command. It must not be refused unless [`Command::may_be_refused`] says so.
fn run(
    batch: &mut Batch,
    context: &mut EntryContext,
    command: &Command,
    members: &BTreeSet<NodeId>,
) -> Result<types::Result<CommandResult>, ApplyFailure> {
    use CommandKind::*;
    let Some(kind) = &command.kind else {
        return Err(ApplyFailure::Unknown {
            index: context.index,
            what: "command",
        });
    };
    Ok(match kind {
        Write(write) => Ok(write::run(batch, context, write)?),
        Audit(audit) => Ok(audit::run(batch, context.next(), audit)),
        RegisterNode(register) => nodes::register(batch, register, members)?,
        Claim(claim) => groups::claim(batch, context.next(), claim)?,
        Ack(ack) => groups::ack(batch, context.next(), ack)?,
        Nack(nack) => groups::nack(batch, context.next(), nack)?,
        Extend(extend) => groups::extend(batch, context.next(), extend)?,
        Fence(fence) => topics::groups::fence(batch, context.next(), fence)?,
        StoreStep(step) => topics::groups::store_step(batch, context.next(), step)?,
        Spawn(spawn) => topics::groups::spawn(batch, context.next(), spawn)?,
        Wait(wait) => topics::groups::wait(batch, context.next(), wait)?,
        Notify(notify) => topics::groups::notify(batch, context.next(), notify)?,
        Release(release) => groups::release(batch, context.next(), release)?,
        Reset(reset) => groups::reset(batch, context.next(), reset)?,
        ClearTopic(clear) => Ok(groups::clear(batch, context.peek(), clear)?),
        Retain(retain) => Ok(groups::retain(batch, context.peek(), retain)?),
        UseGroup(group) => Ok(groups::record_use(batch, context.next(), group)?),
        ExpireGroup(group) => Ok(groups::expire(batch, context.next(), group)?),
        Publish(publish) => Ok(write::publish(batch, context, publish)?),
        ArrangeGroup(arrange) => groups::arrange(batch, context.next(), arrange)?,
        TendGroup(tend) => Ok(groups::tend(batch, context.next(), tend)?),
        Redrive(redrive) => Ok(groups::redrive(batch, context.next(), redrive)?),
        CountMessages(count) => {
            message_limits::count(batch, context.lease_time, count)?;
            Ok(CommandResult::Done)
        }
        Purge(command) => Ok(purge::run(batch, context.next(), command)?),
        JobStep(step) => jobs::step(batch, context, step)?,
        AdvanceSequence(advance) => Ok(sequences::advance(batch, context.next(), advance)?),
        UseBytes(used) => Ok(user_bytes::use_bytes(batch, used)?),
        CatchUp(step) => {
            search::catch_up(batch, context.next().version, step.bytes as usize)?;
            Ok(CommandResult::Done)
        }
        CountBytes(step) => Ok(user_bytes::count_next(batch, *step)?),
        // This command does not change the state. The state machine compares the digests.
        CompareDigest(_) => Ok(CommandResult::Done),
        // `apply_entry` has already refused entries that this build cannot apply.
        RequireVersion(_) => Ok(CommandResult::Done),
        // No version of apply supports this command, so the leader never proposes it.
        Relay(_) => Err(types::Error::new(
            types::ErrorCode::InternalError,
            "the rows of a table with durable = false cannot be in the log",
        )),
    })
}
