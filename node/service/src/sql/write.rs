//! Writes: planned on the leader's state, proposed, and planned again if the state has changed.

mod attempt;
mod background;
mod cancel_parts;
pub(super) mod changes;
pub(super) mod contention;
mod escalation;
mod idempotency;
mod large;
mod prediction;
mod relayed;
pub(super) mod spills;
mod transaction;
mod waits;

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use api::results::{EncodedResult, MessageRange, Receipt};
use bytes::Bytes;
use smallvec::SmallVec;
use sql::statement::Isolation;
use sql::{Rounds, RowLock, Spill, Statement};
use storage::Snapshot;
use types::command::{Change, Command, CommandKind, Envelope, Expectation};
use types::copies::{Copied, remember};
use types::ids::{JobId, LogIndex, TableId, Term};
use types::outcome::{AppendedRange, CommandResult};
use types::{Error, ErrorCode, Result};

use self::cancel_parts::Cancelled;
use self::changes::UnitChanges;
use self::escalation::Escalation;
use self::large::Need;
use self::prediction::{Conditions, Prediction};
use super::context::{RequestContext, StatementResult};
use super::evaluate::{Evaluated, Evaluation};
use super::locks::commits::UsedRow;
use super::locks::{OwnedLocks, Written};
use super::planning::StatementSession;
use super::steps::{self, Committed};
use super::{SqlService, timeouts};
use crate::limits::REPLAN_MAX;
use crate::requests::call::{CallFailure, json_bytes};
use crate::state::consensus::View;
use crate::topics::{ClaimRequest, Claimed};

/// Statements that are committed together.
pub struct Unit<'a> {
    /// Position in the request of the unit's first statement.
    pub first: usize,
    /// A single statement, or those between BEGIN and COMMIT.
    pub statements: &'a [Statement],
    /// True between BEGIN and COMMIT.
    pub transaction: bool,
    /// False if the transaction ends with ROLLBACK.
    pub commits: bool,
    /// True if apply has to check everything that the statements read.
    pub serializable: bool,
}

impl Unit<'_> {
    /// Returns the position in the request of this unit's last statement.
    fn last(&self) -> usize {
        self.first + self.statements.len().max(1) - 1
    }

    /// Ends an attempt with a failure of the last statement.
    fn failed(&self, failure: impl Into<CallFailure>) -> Stop {
        Stop::Failed(self.last(), failure.into())
    }

    fn is_cancel(&self) -> bool {
        matches!(self.statements, [Statement::Notify(notify)] if notify.signal.is_none())
    }

    /// Returns true for a SIGNAL or CANCEL outside of a transaction, also in EXECUTE AS USER.
    fn is_lone_notify(&self) -> bool {
        !self.transaction && self.statements.iter().any(Statement::notifies)
    }

    /// Returns true if the unit is a transaction that may drop a source of a topic.
    fn may_drop_sources(&self) -> bool {
        self.transaction && self.statements.iter().any(Statement::may_define)
    }

    /// Returns the transaction that collects the unit's plans. It records reads only if they can
    /// become expectations.
    fn begin(&self, base: Arc<dyn Snapshot>) -> sql::Transaction {
        let may_migrate = match self.statements {
            [only] => matches!(only, Statement::Do(_)),
            several => several.iter().any(Statement::may_define),
        };
        match (self.serializable, may_migrate) {
            (true, _) => sql::Transaction::recording(base, Isolation::Serializable),
            (false, true) => sql::Transaction::recording(base, Isolation::RepeatableRead),
            (false, false) => sql::Transaction::new(base),
        }
    }
}

/// The plan of a unit.
#[derive(Debug, Default)]
pub(super) struct Planned {
    expectations: Vec<Expectation>,
    commands: Vec<Command>,
    /// For each statement, the number of commands up to and including its own.
    commands_upto: SmallVec<[usize; 4]>,
    /// The results, without the receipt.
    results: Vec<EncodedResult>,
    /// Commands that write EXECUTE AS USER to the audit log. They are kept even if the unit is
    /// rolled back.
    audits: Vec<Command>,
    /// The background job that must end before the results can be returned.
    job: Option<JobId>,
    /// True if the unit must be planned again after the commands, and after `job` if there is one.
    continues: bool,
    /// The background job that must end before the unit can be planned.
    pub waits_for: Option<JobId>,
    /// The rows that the statements lock with FOR UPDATE or FOR SHARE.
    pub locked: Vec<RowLock>,
    /// The rows that the statements lock or change, unless the unit is one statement without locks.
    used_rows: Vec<UsedRow>,
    /// The storage ids of the tables to which nobody else may write before the commit.
    whole_tables: Vec<TableId>,
    /// See [`sql::Plan::turns`].
    turns: Vec<(Vec<u8>, bool)>,
    /// The expectations and commands that come first, and are on disk.
    spill: Option<Box<Spill>>,
    /// Set if a large statement must be planned again, and in which way.
    need: Option<Need>,
    /// Set if the unit was planned on a value that is only proposed.
    conditions: Option<Box<Conditions>>,
}

/// Reason why a unit cannot be planned.
pub(super) struct Unplanned {
    /// Position of the failed statement in the request.
    at: usize,
    error: Error,
    /// Commands that write EXECUTE AS USER to the audit log, up to the failed statement.
    audits: Vec<Command>,
}

impl Planned {
    /// Returns which statement of the unit a command belongs to.
    fn statement_of(&self, command: usize) -> usize {
        self.commands_upto.partition_point(|upto| *upto <= command)
    }

    fn has_commands(&self) -> bool {
        !self.commands.is_empty() || self.spill.is_some()
    }

    fn written(&self) -> Written {
        let mut written = Written::of(&self.expectations, &self.commands, &self.locked);
        written.whole_tables.clone_from(&self.whole_tables);
        written.turns.clone_from(&self.turns);
        written
    }

    fn changes(&self) -> impl Iterator<Item = &Change> + Clone {
        self.commands
            .iter()
            .flat_map(|command| match &command.kind {
                Some(CommandKind::Write(write)) => write.changes.as_slice(),
                _ => &[],
            })
    }

    /// Returns the keys that the unit writes or deletes.
    fn changed_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.changes().map(|change| &change.key)
    }

    /// Returns true if the results count only when apply has accepted one small envelope.
    fn is_plain_write(&self) -> bool {
        let waits = self.job.or(self.waits_for).is_some() || self.need.is_some();
        let relays = self.commands.iter().any(Command::is_relay);
        !self.commands.is_empty() && self.spill.is_none() && !waits && !relays
    }
}

/// The outcome of a step of [`Committer::attempt`]: a value for the next step, or the end of the
/// attempt.
type Step<T = ()> = Result<T, Stop>;

/// Reason why an attempt ends before its last step.
enum Stop {
    /// An earlier request has committed the unit, or there is nothing to commit.
    Done(Vec<StatementResult>),
    /// The unit has had no effect yet, and must be planned again on a later state.
    Outdated,
    /// Another write has changed this key after the unit was planned, so nothing was committed.
    Conflict { key: Bytes },
    /// Nothing was proposed, because other writers take turns to change this key.
    Contended { key: Bytes },
    /// The statement at this position of the request has failed.
    Failed(usize, CallFailure),
}

impl From<(usize, CallFailure)> for Stop {
    fn from((at, failure): (usize, CallFailure)) -> Stop {
        Stop::Failed(at, failure)
    }
}

/// Commits one unit of a request.
pub(super) struct Committer<'c, 'a> {
    cx: &'c mut RequestContext<'a>,
    /// The claim that commits with the unit's ACK, and the messages that it has got.
    pub next: Option<&'c ClaimRequest>,
    pub claimed: Option<Claimed>,
    /// The unit's locks, if it has had to wait for other writers, and the time after which it waits
    /// no more.
    write_locks: Option<(OwnedLocks, Instant)>,
    /// Number of the unit's plans that apply has rejected.
    conflicts: u32,
    escalation: Escalation,
    /// True after [`Need::Job`].
    wants_job: bool,
    cancelled: Cancelled,
}

impl<'c, 'a> Committer<'c, 'a> {
    pub(super) fn new(cx: &'c mut RequestContext<'a>) -> Committer<'c, 'a> {
        Committer {
            cx,
            next: None,
            claimed: None,
            write_locks: None,
            conflicts: 0,
            escalation: Escalation::default(),
            wants_job: false,
            cancelled: Cancelled::default(),
        }
    }

    /// Commits the statement at `at` on its own.
    pub(super) async fn write(&mut self, at: usize) -> Result<StatementResult, CallFailure> {
        let unit = Unit {
            first: at,
            statements: &self.cx.statements[at..=at],
            transaction: false,
            commits: true,
            serializable: false,
        };
        let mut results = self.commit(&unit).await.map_err(|(_, failure)| failure)?;
        results.pop().ok_or_else(|| {
            CallFailure::new(
                ErrorCode::InternalError,
                "a committed statement has no result",
            )
        })
    }

    /// Commits a unit. The receipt is in its last result. An error names its statement.
    ///
    /// If another write changes what the plan relies on, the unit is planned again. Writers that
    /// conflicted on the same key take turns, and new writers of this key queue up behind them. If
    /// that does not help, the unit takes locks.
    pub(super) async fn commit(
        &mut self,
        unit: &Unit<'_>,
    ) -> Result<Vec<StatementResult>, (usize, CallFailure)> {
        if self.cx.stays_here {
            return Box::pin(self.relay_on_follower(unit)).await;
        }
        let service = self.cx.service;
        let mut turn = None;
        (self.conflicts, self.wants_job, self.cancelled) = (0, false, Cancelled::default());
        // After a wrong prediction, a writer keeps its turn until it commits, so it cannot starve.
        let mut may_predict = !unit.serializable;
        loop {
            let began = Instant::now();
            let key = match self.attempt(unit, &mut turn).await {
                Ok(results) | Err(Stop::Done(results)) => {
                    self.write_locks = None;
                    return Ok(results);
                }
                Err(Stop::Failed(at, failure)) => {
                    return Err((at, self.cancelled.explain(failure)));
                }
                Err(Stop::Outdated) => continue,
                Err(Stop::Contended { key }) => key,
                Err(Stop::Conflict { key }) => {
                    self.conflicts += 1;
                    if self.conflicts > REPLAN_MAX {
                        return Err((unit.last(), conflict().into()));
                    }
                    let has_locks = Box::pin(self.escalate(unit, (&key, began), &mut turn)).await;
                    if has_locks.map_err(|error| (unit.last(), error.into()))? {
                        continue;
                    }
                    key
                }
            };
            if turn.is_none() {
                let next = service
                    .contention
                    .turn(key, self.cx.call.deadline.at())
                    .await;
                turn = next.map_err(|error| (unit.last(), error.into()))?;
                if let Some(turn) = &mut turn {
                    turn.predicts = std::mem::take(&mut may_predict);
                }
            }
        }
    }

    /// Plans a unit that will be rolled back, and returns its results or its error.
    pub(super) async fn rehearse(
        &mut self,
        unit: &Unit<'_>,
    ) -> Result<Vec<StatementResult>, (usize, CallFailure)> {
        let at_first = |failure: CallFailure| (unit.first, failure);
        let consensus = &self.cx.service.consensus;
        let (_, term) = consensus
            .planning_view_for(self.cx.call)
            .await
            .map_err(at_first)?;
        // The snapshot must include everything that earlier leaders have committed.
        let view = self.cx.view().await.map_err(|e| at_first(e.into()))?;
        let planned = self.plan(&view, unit).await;
        let planned = self.audited(planned, term).await?;
        if planned.waits_for.is_some() {
            return Err(at_first(conflict().into()));
        }
        self.cx
            .audit(planned.audits, term)
            .await
            .map_err(at_first)?;
        let in_memory = (&planned.expectations[..], &planned.commands[..]);
        let (expectations, numbers) = after_rollback(planned.spill.as_deref(), in_memory);
        // The expectations include the definitions of the sequences, because the numbers are of no
        // use if a sequence was altered meanwhile.
        self.cx
            .commit_alone(expectations, numbers, term)
            .await
            .map_err(at_first)?;
        let result = |set: EncodedResult| {
            let copied = set
                .copied
                .into_iter()
                .filter_map(Copied::uncommitted)
                .collect();
            StatementResult::new(EncodedResult { copied, ..set }, view.index)
        };
        Ok(planned.results.into_iter().map(result).collect())
    }

    /// Returns the plan. If planning failed, writes the audit log first and then returns the error.
    async fn audited(
        &self,
        planned: Result<Planned, Unplanned>,
        term: Term,
    ) -> Result<Planned, (usize, CallFailure)> {
        match planned {
            Ok(planned) => Ok(planned),
            Err(Unplanned { at, error, audits }) => {
                let written = Box::pin(self.cx.audit(audits, term)).await;
                written.map_err(|failure| (at, failure))?;
                Err((at, error.into()))
            }
        }
    }

    /// Stops unless the snapshot includes every write that was acknowledged before this request
    /// arrived. An error, or a result without changes, must reflect these writes.
    async fn stop_unless_fresh(&mut self, unit: &Unit<'_>, view: &View) -> Step {
        let from = self.cx.fresh_from().await;
        let from = from.map_err(|error| unit.failed(error))?;
        if view.index >= from {
            return Ok(());
        }
        let consensus = &self.cx.service.consensus;
        let caught_up = consensus.view_at(from, self.cx.call.deadline.at()).await;
        caught_up.map_err(|error| unit.failed(error))?;
        Err(Stop::Outdated)
    }

    /// Plans all statements of a unit. Each sees the changes of those before it, and all have the
    /// same time.
    #[expect(clippy::result_large_err, reason = "the plan is larger than the error")]
    async fn plan(&self, view: &View, unit: &Unit<'_>) -> Result<Planned, Unplanned> {
        let mut planned = Planned::default();
        match self.plan_all(view, unit, &mut planned).await {
            Ok(()) => Ok(planned),
            Err((at, error)) => Err(Unplanned {
                at,
                error,
                audits: planned.audits,
            }),
        }
    }

    /// Plans a unit as if a key had a value. Returns `None` unless apply can check the plan. It
    /// would never see an error or an empty plan, so these must come from the real state.
    async fn plan_predicted(
        &self,
        view: &View,
        row: (Bytes, Bytes),
        unit: &Unit<'_>,
    ) -> Option<Planned> {
        let prediction = Arc::new(Prediction::new(Arc::clone(&view.state), row));
        let view = View {
            index: view.index,
            state: prediction.clone(),
        };
        let mut planned = self.plan(&view, unit).await.ok()?;
        planned.conditions = Some(Box::new(prediction.conditions()?));
        planned.is_plain_write().then_some(planned)
    }

    async fn plan_all(
        &self,
        view: &View,
        unit: &Unit<'_>,
        planned: &mut Planned,
    ) -> Result<(), (usize, Error)> {
        let at_first = |error| (unit.first, error);
        let mut session = self.cx.session(view).map_err(at_first)?;
        if self.wants_job && matches!(session.rounds, Rounds::Possible) {
            session.rounds = Rounds::GivenUp;
        }
        let (mut room, deadline) = (self.cx.room, self.cx.call.deadline.at());
        let transaction = unit.begin(Arc::clone(&view.state));
        let user = &self.cx.caller().map_err(at_first)?.user;
        let mut changes = UnitChanges::new(transaction, &self.cx.service.spills, user);
        for (offset, statement) in unit.statements.iter().enumerate() {
            let at = unit.first + offset;
            let at_this = |error| (at, error);
            let audit = session.audit(&*changes.state, statement, self.cx.params(at));
            let audit = self.cx.service.checked(audit).map_err(at_this)?;
            planned.audits.extend(audit);
            let locks = statement.locks_rows();
            session.locking =
                locks.then(|| self.cx.service.row_locks(&self.client(), view, view.index));
            let evaluation = Evaluation {
                in_transaction: unit.transaction,
                room,
                ..self.cx.evaluation(at, Arc::clone(&changes.state), &session)
            };
            let mut evaluated = {
                let evaluated = pin!(self.cx.service.evaluate(evaluation, deadline));
                timeouts::limited(self.cx, at, evaluated)
                    .await
                    .map_err(at_this)?
            };
            if let Some(first) = evaluated.plan.next_round.take() {
                let first = (*first, evaluated.plan.locked_tables);
                let rounds = self.plan_rounds((unit, at), first, session.clone(), &mut changes);
                let rounds = timeouts::limited(self.cx, at, Box::pin(rounds));
                evaluated = match rounds.await.map_err(at_this)? {
                    Ok(last) => last,
                    Err(need) => {
                        planned.need = Some(need);
                        return Ok(());
                    }
                };
            } else if statement.notifies() {
                let committed = match (unit.transaction, unit.commits) {
                    (false, _) => Committed::Alone(self.cancelled.jobs),
                    (true, true) => Committed::With(&changes.transaction),
                    (true, false) => Committed::Later(&changes.transaction),
                };
                let count = steps::count_reached(self.cx, at, &mut evaluated, committed);
                Box::pin(count).await.map_err(at_this)?;
            }
            let Evaluated { plan, result } = evaluated;
            let is_last = offset + 1 == unit.statements.len();
            if !is_last {
                room = room.saturating_sub(json_bytes(&result));
            }
            remember(&mut session.copies, &result.copied);
            planned.results.push(result);
            let locked = session.locking.take().map(|locking| locking.take());
            let locked = locked.unwrap_or_default();
            if unit.transaction || locks || may_check_and_write(statement) {
                let used = UsedRow::all(&plan, &locked, view.index);
                UsedRow::append(&mut planned.used_rows, used);
            }
            planned.locked.extend(locked);
            if let Statement::Use(namespace) = statement {
                session.namespace = Some(namespace.clone());
            }
            let has_end = || self.cx.call.session.temporary.is_some() || unit.may_drop_sources();
            let is_needed = !is_last || has_end() || changes.transaction.defers_with(&plan);
            let job = match plan.writes {
                true => &mut planned.job,
                false => &mut planned.waits_for,
            };
            *job = job.or(plan.job);
            planned.continues |= plan.continues;
            planned.whole_tables.extend(&plan.locked_tables);
            planned.turns.extend_from_slice(&plan.turns);
            let added = self.cx.service.checked(changes.add(plan, is_needed));
            added.map_err(at_this)?;
            let UnitChanges {
                transaction, state, ..
            } = &mut changes;
            planned.commands_upto.push(transaction.command_count());
            let due = transaction.due(false);
            let checked = self
                .cx
                .service
                .check_references(&session, state, due, deadline);
            checked.await.map_err(at_this)?;
        }
        self.end_plan(unit, &session, changes, planned).await
    }

    /// Adds what follows the last statement of a unit, and moves its changes into `planned`.
    async fn end_plan(
        &self,
        unit: &Unit<'_>,
        session: &StatementSession,
        changes: UnitChanges<'_>,
        planned: &mut Planned,
    ) -> Result<(), (usize, Error)> {
        let (mut transaction, state) = (changes.transaction, changes.state);
        let at_last = |error| (unit.last(), error);
        if unit.commits && planned.waits_for.is_none() {
            let due = transaction.due(true);
            let checked =
                self.cx
                    .service
                    .check_references(session, &state, due, self.cx.call.deadline.at());
            if let Some(checked) = checked.await.map_err(at_last)? {
                let pushed = self.cx.service.checked(transaction.push(checked.plan));
                pushed.map_err(at_last)?;
            }
        }
        if unit.may_drop_sources() {
            let ended = session.end_dropped_sources(&*state);
            let pushed = ended.and_then(|end| end.map_or(Ok(()), |plan| transaction.push(plan)));
            self.cx.service.checked(pushed).map_err(at_last)?;
        }
        let ended = self.cx.service.checked(session.on_commit(state));
        if let Some(plan) = ended.map_err(at_last)? {
            let pushed = self.cx.service.checked(transaction.push(plan));
            pushed.map_err(at_last)?;
        }
        let reads = self.cx.service.checked(transaction.read_expectations());
        let reads = reads.map_err(at_last)?;
        let tables = self.cx.service.checked(transaction.whole_tables(None));
        planned.whole_tables.extend(tables.map_err(at_last)?);
        planned.spill = transaction.spilled().cloned().map(Box::new);
        (planned.expectations, planned.commands) = transaction.into_parts();
        planned.expectations.extend(reads);
        Ok(())
    }

    /// Moves the commands of a planned unit into an envelope.
    fn envelope(&self, planned: &mut Planned, term: Term, last: usize) -> Result<Envelope> {
        let mut commands = std::mem::take(&mut planned.commands);
        if let Some(conditions) = planned.conditions.take() {
            conditions.add_to(&mut planned.expectations);
        }
        // A retry of the request must not find the results of a part of it.
        let results = (!planned.continues).then_some(&planned.results);
        let mut idempotency = results.and_then(|results| self.idempotency(results, last));
        if planned.continues && planned.job.is_none() {
            idempotency = self.idempotency_of_part(last);
        }
        if planned.job.is_some() {
            let deadline = self.cx.service.jobs.by_wall_clock(&self.cx.call.deadline);
            if sql::attach_request(&mut commands, idempotency.as_ref(), deadline)? {
                idempotency = None;
            }
        }
        Ok(Envelope {
            request_id: Bytes::from_owner(self.cx.call.request),
            term,
            actor: self.cx.caller()?.user.to_string(),
            expectations: std::mem::take(&mut planned.expectations),
            commands,
            idempotency,
            staged: None,
        })
    }

    /// Returns the results of a committed unit. The last one has the receipt.
    fn with_receipt<'m>(
        &self,
        results: Vec<EncodedResult>,
        index: LogIndex,
        messages: impl IntoIterator<Item = &'m AppendedRange>,
    ) -> Result<Vec<StatementResult>> {
        let receipt = self.cx.service.receipt(index, messages)?;
        let result = |set| StatementResult::new(set, index);
        let mut results: Vec<_> = results.into_iter().map(result).collect();
        if let Some(last) = results.last_mut() {
            last.set.receipt = Some(receipt);
        }
        Ok(results)
    }
}

impl SqlService {
    /// Returns the receipt of an envelope with the names of the topics. Dropped topics are left
    /// out.
    pub(super) fn receipt<'m>(
        &self,
        index: LogIndex,
        messages: impl IntoIterator<Item = &'m AppendedRange>,
    ) -> Result<Receipt> {
        // Each command has ranges of its own.
        let mut merged = Vec::new();
        AppendedRange::merge(&mut merged, messages);
        if merged.is_empty() {
            return Ok(Receipt {
                index,
                messages: Vec::new(),
            });
        }
        let view = self.consensus.local_view();

        let mut ranges = Vec::with_capacity(merged.len());
        for range in &merged {
            let topic = self.catalog.topic_by_id(&*view.state, range.topic_id);
            if let Some(topic) = self.consensus.stored(topic)? {
                ranges.push(MessageRange {
                    topic_id: topic.record.qualified_name(),
                    partition_id: range.partition,
                    first_offset: range.first_offset,
                    count: range.count,
                });
            }
        }
        Ok(Receipt {
            index,
            messages: ranges,
        })
    }
}

/// Same as [`sql::after_rollback`], for a transaction that may have changes on disk.
pub(super) fn after_rollback(
    spill: Option<&Spill>,
    (expectations, commands): (&[Expectation], &[Command]),
) -> (Vec<Expectation>, Vec<Command>) {
    let mut all = spill.map(Spill::after_rollback).unwrap_or_default();
    let (expectations, commands) = sql::after_rollback(expectations, commands);
    all.0.extend(expectations);
    all.1.extend(commands);
    all
}

/// Returns true if one part of the statement can lock a row, to protect the writes of another.
fn may_check_and_write(statement: &Statement) -> bool {
    use Statement::{Do, Merge, With};
    matches!(statement, Do(_) | Merge(_) | With(_))
}

/// Returns all messages of an envelope.
pub(super) fn appended(results: &[CommandResult]) -> impl Iterator<Item = &AppendedRange> {
    let written = results.iter().filter_map(|result| match result {
        CommandResult::Written(ranges) => Some(ranges),
        _ => None,
    });
    written.flatten()
}

fn conflict() -> Error {
    Error::new(
        ErrorCode::WriteConflict,
        "could not commit because of concurrent writes to the same rows; nothing was changed",
    )
}
