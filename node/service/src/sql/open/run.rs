//! Runs statements in an open transaction.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::apply::idempotency::{self, StoredAnswer};
use sql::statement::{Class, Control, Direct};
use sql::{Round, Spill, Statement};
use storage::keys::Kind;
use types::command::{Command, CommandKind, Envelope, Expectation, Idempotency};
use types::copies::Copied;
use types::ids::{LogIndex, Term};
use types::limits::DEADLINE_MAX_MS;
use types::outcome::{AppendedRange, Outcome, Rejection};
use types::schema::Role;
use types::{Error, ErrorCode, Result, SqlState};

use super::entered::InTransaction;
use super::references::Violations;
use super::{Held, OpenTransaction, not_open};
use crate::requests::call::CallFailure;
use crate::sql::context::StatementResult;
use crate::sql::evaluate::Evaluated;
use crate::sql::locks::commits::UsedRow;
use crate::sql::locks::{Client, Locks, ended_by_dba};
use crate::sql::planning::StatementSession;
use crate::sql::write::{after_rollback, appended};
use crate::sql::{direct, invalid, rounds, steps};
use crate::state::consensus::{Consensus, View, too_late};

/// PostgreSQL's text for statements after an error (SQLSTATE 25P02).
const ABORTED: &str =
    "current transaction is aborted, commands ignored until end of transaction block";

/// Returns WRITE_CONFLICT, because another client has changed the value of this key.
fn conflict(key: &[u8]) -> CallFailure {
    let message = match Kind::of(key) {
        Some(Kind::Grant) => "privileges that the transaction used have changed; run it again",
        _ => "could not serialize access due to concurrent update",
    };
    CallFailure::new(ErrorCode::WriteConflict, message)
}

/// The idempotency key under which a committed transaction is remembered for a day. A client that
/// lost the response to COMMIT can therefore ask again.
fn commit_key(id: &str) -> String {
    format!("transaction {id}")
}

/// Proposes a transaction that has used these rows, and waits for its outcome.
async fn propose(
    consensus: &Consensus,
    (locks, used_rows): (&Locks, &[UsedRow]),
    (spill, envelope): (Option<Box<Spill>>, Envelope),
) -> Result<Outcome, CallFailure> {
    let deadline = Instant::now() + Duration::from_millis(DEADLINE_MAX_MS);
    let (client, term) = (Client::default(), envelope.term);
    let begun = locks.begin_commit(used_rows, (&client, &[]), (consensus, term), deadline);
    let Ok(pending) = begun.await? else {
        return Ok(Outcome::Rejected(Rejection::Stale { key: Bytes::new() }));
    };
    let proposed = consensus.propose_until_known_after(spill, envelope, deadline);
    let proposed = proposed.await;
    pending.end(&proposed);
    Ok(proposed?.1)
}

impl InTransaction<'_, '_> {
    /// Takes the open transaction that the call names. If it was committed before and the first
    /// statement is COMMIT, returns the result of that statement instead.
    ///
    /// # Errors
    /// WRITE_CONFLICT in all other cases in which it is not open.
    pub(in crate::sql) async fn enter(
        &mut self,
        id: &str,
    ) -> Result<Option<StatementResult>, CallFailure> {
        if self.cx.call.idempotency_key.is_some() {
            // A client may repeat a request with such a key, but then the statement would run twice
            // in the transaction.
            let message = "a request in an open transaction cannot have an Idempotency-Key; COMMIT \
                           can be repeated without a key";
            return Err(CallFailure::new(ErrorCode::InvalidInput, message));
        }
        let service = self.cx.service;
        let (_, term) = service.consensus.planning_view_for(self.cx.call).await?;
        let user = &self.cx.caller()?.user;
        let held = service
            .open
            .hold(id, user, term, self.cx.call.deadline.at())
            .await;
        let asks = matches!(self.cx.statements.first(), Some(Statement::Commit));
        // An earlier request with COMMIT may still hold the transaction, or may have ended it.
        let commits = self
            .cx
            .statements
            .iter()
            .any(|statement| matches!(statement, Statement::Commit));
        let unknown = |failure: CallFailure| match failure {
            CallFailure::Error(error) if commits => error.maybe_applied().into(),
            other => other,
        };
        self.entered.held = held.map_err(|error| unknown(error.into()))?;
        if self.entered.held.is_none() {
            let Some(stored) = self.stored_commit(term).await.map_err(unknown)? else {
                return Err(service.open.not_open(id).into());
            };
            if !asks {
                let message = "the transaction is not open, because it was committed; send only \
                               COMMIT to get its receipt";
                return Err(unknown(CallFailure::new(ErrorCode::WriteConflict, message)));
            }
            return self.committed(stored.index, &stored.messages).map(Some);
        }
        if !service.locks.enter(id, self.cx.running.canceller()) {
            return Err(ended_by_dba().into());
        }
        if let Some(open) = self.entered.held.as_deref_mut().and_then(Option::as_mut) {
            open.last_query = self.cx.running.text();
            open.last_acts_as = self.cx.running.acts_as();
            open.sequences.remember(&self.cx.call.session.numbers);
            self.cx.state.sequences = Arc::clone(&open.sequences);
        }
        Ok(None)
    }

    /// Runs a statement in the open transaction.
    pub(in crate::sql) async fn run(&mut self, at: usize) -> Result<StatementResult, CallFailure> {
        let Some(mut held) = self.entered.held.take() else {
            let message =
                "the transaction has ended; send the statements after it in another request";
            return Err(invalid(message).into());
        };
        let Some(open) = held.as_mut() else {
            return Err(not_open().into());
        };
        open.settle(self.cx.call.deadline.at()).await?;
        let class = self.cx.statements[at].class();
        if let Class::Direct(_) = class {
            let namespace = self.cx.state.namespace.take();
            self.cx.state.namespace = namespace.or_else(|| open.namespace.clone());
        }
        // If this request is cancelled, its client does not know which changes were made. The
        // transaction therefore counts as failed until the statement has ended.
        let has_failed = std::mem::replace(&mut open.failed, true);
        let result = match class {
            Class::Control(Control::Commit) => {
                let copies = open.copies.all().cloned().collect();
                let mut result = self.commit_open(held, has_failed).await?;
                if !result.set.rolled_back {
                    result.set.copied = copies;
                }
                return Ok(result);
            }
            Class::Control(Control::Rollback) => return self.roll_back_open(held).await,
            Class::Control(Control::RollbackTo(name)) => {
                match self.cx.service.checked(open.roll_back_to(name)) {
                    Ok(()) => {
                        // This also undoes a USE in this request. If there was none, the
                        // namespace that the request names still takes precedence.
                        let is_use = |statement: &Statement| matches!(statement, Statement::Use(_));
                        if self.cx.statements[..at].iter().any(is_use) {
                            self.cx.state.namespace = None;
                        }
                        self.cx.done("ROLLBACK", open.index)
                    }
                    Err(error) => Err(error.into()),
                }
            }
            _ if has_failed => Err(SqlState::FailedTransaction.failed(ABORTED).into()),
            // As in PostgreSQL, a second BEGIN has no effect, except for its isolation level.
            Class::Control(Control::Begin(modes)) => {
                match modes.isolation.map(|level| open.set_isolation(level)) {
                    Some(Err(error)) => Err(error.into()),
                    _ => self.cx.done("BEGIN", open.index),
                }
            }
            Class::Control(Control::Savepoint(name)) => {
                let namespace = self.cx.state.namespace.as_ref().or(open.namespace.as_ref());
                let namespace = namespace.cloned();
                match open.set_savepoint(name, namespace) {
                    Ok(()) => self.cx.done("SAVEPOINT", open.index),
                    Err(error) => Err(error.into()),
                }
            }
            Class::Control(Control::Release(name)) => match open.release_savepoint(name) {
                Ok(()) => self.cx.done("RELEASE", open.index),
                Err(error) => Err(error.into()),
            },
            Class::Direct(direct) => Box::pin(self.direct(at, direct, open)).await,
            Class::Advisory(locks) => self.advisory_in(at, locks, open).await,
            Class::Read | Class::Write | Class::Use(_) | Class::OfSession => {
                self.evaluate_in(at, open).await
            }
        };
        open.failed = result.is_err();
        if open.failed {
            open.release_failed();
            self.note_failed(at, open);
        }
        if let (Class::Use(namespace), Ok(_)) = (class, &result) {
            open.namespace = Some(namespace.to_owned());
            self.cx.state.namespace = Some(namespace.to_owned());
        }
        self.entered.held = Some(held);
        result
    }

    /// Remembers the tables of a statement that has failed, in case the transaction goes on from a
    /// savepoint. A client with a search path remembers them itself.
    fn note_failed(&self, at: usize, open: &mut OpenTransaction) {
        if self.cx.role() >= Role::Dba && self.cx.call.session.schemas.is_empty() {
            let namespace = self.cx.state.namespace.clone().or(open.namespace.clone());
            let attempts = sql::attempted(&self.cx.statements[at..=at], namespace.as_slice());
            open.copies.add(&attempts);
        }
    }

    /// Runs a statement that takes effect at once. After CONSUME, the transaction moves on if it
    /// can, so that it sees the rows of the messages.
    async fn direct(
        &mut self,
        at: usize,
        direct: Direct<'_>,
        open: &mut OpenTransaction,
    ) -> Result<StatementResult, CallFailure> {
        let result = direct::run(self.cx, at, direct).await?;
        if let Direct::Consume(_) = direct {
            let latest = self.cx.service.consensus.local_view();
            if open.has_run {
                self.move_between_statements(open, latest).await?;
            } else {
                open.renew(latest);
            }
        }
        Ok(result)
    }

    /// Evaluates a statement on the transaction's state and adds its changes.
    async fn evaluate_in(
        &mut self,
        at: usize,
        open: &mut OpenTransaction,
    ) -> Result<StatementResult, CallFailure> {
        let (service, statement) = (self.cx.service, &self.cx.statements[at]);
        let (is_first, is_latest) = (!open.has_run, !open.has_snapshot);
        open.take_snapshot(&service.consensus, self.cx.call.deadline.at())
            .await?;
        // As in PostgreSQL, these statements leave the snapshot to the next one.
        let prepares = matches!(
            statement,
            Statement::Use(_) | Statement::LockTable(_) | Statement::SetConstraints(_)
        );
        open.has_snapshot = !(is_latest && prepares);
        open.has_run |= !matches!(statement, Statement::Use(_));
        let current = service.consensus.local_view();
        let session = open.session(self.cx, &current)?;
        open.grants.update(Arc::clone(&current.state));
        // An INSERT into a table in memory writes no line, but needs the same rights.
        let names = (self.cx.call, session.namespace.as_deref());
        let is_relayed = matches!(statement, Statement::ExecuteAs(_))
            && service.only_relays(&*open.state(), &self.cx.statements[at..=at], names);
        let is_audited = match is_relayed {
            true => {
                let line = session.audit(&*current.state, statement, self.cx.params(at));
                service.checked(line).map(|_| false)?
            }
            false => self.audit_in(at, (&session, &current), open.term).await?,
        };
        let evaluated = self.evaluate_current(at, open, session, (is_first, is_latest));
        let mut evaluated = evaluated.await?;
        if let Some(first) = evaluated.plan.next_round.take() {
            evaluated = Box::pin(self.rounds_in(at, *first, open)).await?;
        } else if statement.notifies() {
            let committed = steps::Committed::Later(&open.changes);
            Box::pin(steps::count_reached(self.cx, at, &mut evaluated, committed)).await?;
        }
        let Evaluated {
            mut plan,
            mut result,
        } = evaluated;
        if plan.job.is_some() {
            let message = if plan.writes {
                "this statement needs a background job, which cannot start in a transaction; run \
                 it on its own"
            } else {
                "a background job is changing the table; try again later"
            };
            return Err(CallFailure::new(ErrorCode::WriteConflict, message));
        }
        // The statement's own line follows those of the statement inside it.
        let is_line = |of: &Command| matches!(of.kind, Some(CommandKind::Audit(_)));
        if is_audited && let Some(own) = plan.commands.iter().rposition(is_line) {
            plan.commands.remove(own);
        }
        let plan = self.write_ahead(open, plan).await?;
        if plan.has_effect() {
            service.checked(open.add(plan))?;
            self.check_references(open, false).await?;
        }
        open.check_reads()?;
        open.copies.add(&result.copied);
        let copied = std::mem::take(&mut result.copied).into_iter();
        result.copied = copied.filter_map(Copied::uncommitted).collect();
        Ok(StatementResult::new(result, open.index))
    }

    /// Commits a statement's line of the audit log, and returns true if it has one. The result may
    /// show rows of another user, so the line must outlive a rollback. The lines of the request's
    /// following statements are in the same commit, because a job can have thousands.
    async fn audit_in(
        &mut self,
        at: usize,
        (session, current): (&StatementSession, &View),
        term: Term,
    ) -> Result<bool, CallFailure> {
        let line = |at| session.audit(&*current.state, &self.cx.statements[at], self.cx.params(at));
        let Some(first) = self.cx.service.checked(line(at))? else {
            return Ok(false);
        };
        if at >= self.entered.audited_until {
            // A statement that is refused reports that when it runs.
            let following = (at + 1..self.cx.statements.len()).map_while(|at| line(at).ok());
            let lines: Vec<_> = [Some(first)].into_iter().chain(following).collect();
            let until = at + lines.len();
            let lines = lines.into_iter().flatten().collect();
            self.cx.audit(lines, term).await?;
            self.entered.audited_until = until;
        }
        Ok(true)
    }

    /// Locks the rows of a large statement, and runs it as [`rounds::run`] does.
    async fn rounds_in(
        &self,
        at: usize,
        first: Round,
        open: &mut OpenTransaction,
    ) -> Result<Evaluated> {
        if let Some(prefix) = first.prefix.clone() {
            let client = self.cx.client(Some(&open.locks));
            let locked = open.locks.take_prefix(&client, prefix.into(), self.cx.call);
            locked.await?;
        }
        // If the transaction cannot move, COMMIT finds the rows that others have changed.
        let latest = self.cx.service.consensus.local_view();
        self.move_forward(open, latest.clone()).await?;
        open.settle(self.cx.call.deadline.at()).await?;
        open.load = None;
        let session = open.session(self.cx, &latest)?;
        rounds::run(self.cx, (at, true), first, session, open).await
    }

    /// Adds the effects of DROP SOURCE and ON COMMIT to a transaction before its commit.
    ///
    /// # Errors
    /// If the account or the temporary tables of the client were dropped since the last statement.
    fn before_commit(&self, open: &mut OpenTransaction) -> Result<()> {
        let service = self.cx.service;
        let session = open.session(self.cx, &service.consensus.local_view())?;
        let ended = session.end_dropped_sources(&*open.state());
        if let Some(plan) = service.checked(ended)? {
            service.checked(open.add(plan))?;
        }
        match service.checked(session.on_commit(open.state()))? {
            Some(plan) => service.checked(open.add(plan)),
            None => Ok(()),
        }
    }

    /// Commits the transaction. After a failed statement it is rolled back instead, and the result
    /// says so, as in PostgreSQL.
    async fn commit_open(
        &self,
        mut held: Held,
        has_failed: bool,
    ) -> Result<StatementResult, CallFailure> {
        if has_failed {
            return self.roll_back_instead(held).await;
        }
        let id = self.transaction_id().to_owned();
        let service = self.cx.service;
        let caller = self.cx.caller()?;
        // Do this before the transaction is taken from its slot, because the client may cancel the
        // request meanwhile.
        let open = held.as_mut().ok_or_else(not_open)?;
        let checked = self.check_references(open, true).await;
        let violations = checked.inspect_err(|_| service.open.remove(&id))?;
        let Some(mut open) = held.take() else {
            return Err(not_open().into());
        };
        let ready = self.before_commit(&mut open);
        ready.inspect_err(|_| service.open.remove(&id))?;
        let (index, term, grants) = (open.index, open.term, Arc::clone(&open.grants));
        let loads = open.remove_loads();
        let loads = loads.inspect_err(|_| service.open.remove(&id))?;
        let mut used_rows = std::mem::take(&mut open.used_rows);
        let (changes, locks) = open.into_changes();
        if changes.command_count() == 0 {
            used_rows.clear();
        }
        let reads = service.checked(changes.read_expectations());
        // End the transaction even if it has read too much to be committed.
        let reads = reads.inspect_err(|_| service.open.remove(&id))?;
        let spill = changes.spilled().cloned().map(Box::new);
        let (mut expectations, commands) = changes.into_parts();
        // A transaction that has only locked rows is checked too: its client may rely on them.
        if commands.is_empty() && expectations.is_empty() && spill.is_none() {
            service.open.remove(&id);
            return self.cx.done("COMMIT", index);
        }
        expectations.extend(reads);
        expectations.extend(grants.expectations());
        if commands.iter().any(Command::is_relay) {
            service.open.remove(&id);
            return self.relay_open(expectations, commands, (index, term)).await;
        }
        let defined = sql::defined_tables(spill.as_deref(), &commands);
        let envelope = Envelope {
            staged: None,
            request_id: Bytes::copy_from_slice(&self.cx.call.request),
            term,
            actor: caller.user.to_string(),
            expectations,
            commands,
            idempotency: Some(Idempotency {
                key: commit_key(&id),
                ordinal: 0,
                request_hash: Bytes::new(),
                answer: Bytes::new(),
            }),
        };
        // This task outlives the request. Until the outcome is known, it holds the transaction, and
        // a second COMMIT waits for it. Other transactions wait for its locks.
        let (consensus, open) = (service.consensus.clone(), service.open.clone());
        let all_locks = service.locks.clone();
        self.cx.running.begin_commit();
        let committing = tokio::spawn(async move {
            let checks = (&all_locks, &used_rows[..]);
            let outcome = propose(&consensus, checks, (spill, envelope)).await;
            let is_known = !outcome.as_ref().is_err_and(CallFailure::may_have_applied);
            if is_known {
                open.remove(&id);
                drop((held, locks));
            } else {
                // This node has lost the leadership. Only a later leader can tell whether the
                // transaction was committed.
                let mut leadership = consensus.leadership_watch();
                tokio::spawn(async move {
                    // An error means that the node is stopping.
                    drop(leadership.wait_for(|now| now.term > term).await);
                    open.remove(&id);
                    drop((held, locks));
                });
            }
            outcome
        });
        let outcome = match tokio::time::timeout_at(self.cx.call.deadline.at().into(), committing)
            .await
        {
            Ok(Ok(outcome)) => outcome?,
            Ok(Err(panic)) => {
                let message = format!("the commit failed: {panic}");
                let error = Error::new(ErrorCode::InternalError, message);
                return Err(error.maybe_applied().into());
            }
            Err(_) => {
                let message = "the outcome of COMMIT is not known yet; send it again to learn it";
                return Err(too_late(message).maybe_applied().into());
            }
        };
        let result = self.ended(outcome, (loads, term), violations).await?;
        let deadline = &self.cx.call.deadline;
        service.jobs.wait_for_fills(&defined, deadline).await;
        Ok(result)
    }

    /// Returns the result of COMMIT. `loads` remove the rows that were written ahead of it.
    async fn ended(
        &self,
        outcome: Outcome,
        (loads, term): (Vec<Command>, Term),
        violations: Violations,
    ) -> Result<StatementResult, CallFailure> {
        match outcome {
            Outcome::Applied(applied) => self.committed(
                applied.index,
                &Vec::from_iter(appended(&applied.results).cloned()),
            ),
            Outcome::Replayed(replayed) => self.committed(replayed.index, &replayed.messages),
            Outcome::Rejected(rejection) => {
                self.remove_ahead(loads, term).await;
                Err(match rejection {
                    Rejection::Refused { error, .. } => error.into(),
                    Rejection::Stale { key } => match self.violation(violations, &key)? {
                        Some(violation) => violation.into(),
                        None => conflict(&key),
                    },
                    Rejection::KeyReused => {
                        let message = "another transaction has the same id";
                        CallFailure::new(ErrorCode::InternalError, message)
                    }
                })
            }
        }
    }

    /// Commits a transaction that has inserted into tables in memory, and has seen the state at
    /// `index`. No record of it remains, so its COMMIT cannot be repeated.
    async fn relay_open(
        &self,
        expectations: Vec<Expectation>,
        commands: Vec<Command>,
        (index, term): (LogIndex, Term),
    ) -> Result<StatementResult, CallFailure> {
        let latest = self.cx.latest(term).await?;
        let holds = self.all_hold(&latest, expectations).await?;
        let rows = self.cx.service.relay_check().rows(commands);
        let rows = rows.map_err(|(_, error)| error)?;
        let relay = self.cx.service.planning.relay();
        if !holds || !relay.insert_new(index, rows).await? {
            return Err(conflict(&[]));
        }
        self.committed(latest.index, &[])
    }

    /// Rolls the transaction back for a COMMIT, whose result says so.
    async fn roll_back_instead(&self, held: Held) -> Result<StatementResult, CallFailure> {
        let mut result = self.roll_back_open(held).await?;
        result.set.rolled_back = true;
        Ok(result)
    }

    /// Rolls the transaction back. Its client has seen the numbers that it took from sequences, so
    /// these are committed on their own.
    async fn roll_back_open(&self, mut held: Held) -> Result<StatementResult, CallFailure> {
        let Some(open) = held.take() else {
            return Err(not_open().into());
        };
        self.cx.service.open.remove(self.transaction_id());
        let (index, term) = (open.index, open.term);
        let loads = open.remove_loads()?;
        let (changes, _locks) = open.into_changes();
        self.remove_ahead(loads, term).await;
        let spill = changes.spilled().cloned().map(Box::new);
        let (expectations, commands) = changes.into_parts();
        let (expectations, numbers) = after_rollback(spill.as_deref(), (&expectations, &commands));
        match self.cx.commit_alone(expectations, numbers, term).await {
            // A user over the quota can still roll back, as if the client had disconnected.
            Err(failure) if failure.is_over_quota() => {}
            committed => committed?,
        }
        self.cx.done("ROLLBACK", index)
    }

    /// Returns the record of the commit of a transaction that this node does not have in `term`.
    /// Without a record, it was not committed and never will be.
    async fn stored_commit(&self, term: Term) -> Result<Option<StoredAnswer>, CallFailure> {
        let service = self.cx.service;
        // A former leader knows neither the commits nor the open transactions of later ones.
        let view = self.cx.latest(term).await?;
        let (caller, now) = (self.cx.caller()?, service.consensus.raft().now());
        let key = commit_key(self.transaction_id());
        let found = idempotency::lookup(&*view.state, &caller.user, &key, 0, now);
        let Some(stored) = service.consensus.stored(found)? else {
            return Ok(None);
        };
        service.accounts.check_own(&*view.state, caller, &stored)?;
        Ok(Some(stored))
    }

    fn committed(
        &self,
        index: LogIndex,
        messages: &[AppendedRange],
    ) -> Result<StatementResult, CallFailure> {
        let receipt = self.cx.service.receipt(index, messages)?;
        let mut result = self.cx.done("COMMIT", index)?;
        result.set.receipt = Some(receipt);
        Ok(result)
    }

    /// Returns the id of the transaction in the call, or an empty string if there is none.
    fn transaction_id(&self) -> &str {
        self.cx
            .call
            .session
            .transaction
            .as_deref()
            .unwrap_or_default()
    }
}
