//! Runs a statement of an open transaction on a state in which it can be committed.
//!
//! The statement waits for the other writers of its rows. If they have changed or locked these
//! rows, the transaction moves to the latest state, and the statement runs again. With snapshot
//! isolation, that is possible only if the earlier statements would have had the same results
//! there. With READ COMMITTED, the transaction also moves before each statement.

use std::sync::Arc;
use std::time::Instant;

use raft::apply::all_hold;
use sql::statement::{AdvisoryLocks, Isolation};
use sql::{Plan, RowLock, Statement};
use types::command::{Expectation, ExpectationKind};
use types::limits::STATEMENT_INLINE_STEPS;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use super::OpenTransaction;
use super::entered::InTransaction;
use crate::limits::STATEMENT_MOVES_MAX;
use crate::requests::call::CallFailure;
use crate::sql::advisory;
use crate::sql::context::StatementResult;
use crate::sql::evaluate::{Evaluated, Evaluation};
use crate::sql::locks::commits::UsedRow;
use crate::sql::locks::{Written, table_with_prefix, writer_deadline};
use crate::sql::planning::StatementSession;
use crate::state::consensus::View;

fn conflict() -> Error {
    let message = "could not serialize access due to concurrent update";
    Error::new(ErrorCode::WriteConflict, message)
}

/// Returns true if the expectations of a statement cover everything that it reads. If it succeeds,
/// it does not have to see the latest state first.
fn is_plain_insert(statement: &Statement) -> bool {
    matches!(statement, Statement::Insert(insert) if insert.on_conflict.is_none())
        && !sql::runs_query(statement)
}

impl InTransaction<'_, '_> {
    /// Evaluates a statement, and takes its locks. `is_first` is true if the transaction has done
    /// nothing before, and `is_latest` if it has just taken its snapshot.
    ///
    /// # Errors
    /// Those of the statement. WRITE_CONFLICT if it locks rows or has READ COMMITTED, and the
    /// transaction cannot commit any more. Other transactions learn that at COMMIT.
    pub(super) async fn evaluate_current(
        &self,
        at: usize,
        open: &mut OpenTransaction,
        mut session: StatementSession,
        (is_first, is_latest): (bool, bool),
    ) -> Result<Evaluated> {
        let (service, statement) = (self.cx.service, &self.cx.statements[at]);
        let client = self.cx.client(Some(&open.locks));
        let (mut moves, deadline) = (0, writer_deadline(self.cx.call));
        open.changes.end_statement();
        let stays = is_latest || self.cx.call.session.continues_statement;
        let mut is_behind = open.changes.isolation() == Isolation::ReadCommitted && !stays;
        if is_behind && !is_plain_insert(statement) {
            self.see_committed(open).await?;
            is_behind = false;
        }
        loop {
            if statement.locks_rows() {
                let current = service.consensus.local_view();
                if is_first {
                    open.renew(current.clone());
                }
                session.locking = Some(service.row_locks(&client, &current, open.index));
            }
            let evaluation = Evaluation {
                in_transaction: true,
                as_values: self.cx.takes_values(),
                ..self.cx.evaluation(at, open.state(), &session)
            };
            let evaluated = match service
                .evaluate(evaluation, self.cx.call.deadline.at())
                .await
            {
                Ok(evaluated) => evaluated,
                Err(error) if !is_behind || error.retryable() => return Err(error),
                Err(error) => {
                    if !self.see_committed(open).await? {
                        return Err(error);
                    }
                    is_behind = false;
                    continue;
                }
            };
            let locking = session.locking.take();
            let rows = locking.map(|locking| locking.take()).unwrap_or_default();
            let own = (&client, &open.locks);
            if !rows.is_empty() && !service.lock_rows(own, &rows, self.cx.call).await? {
                continue;
            }
            let plan = &evaluated.plan;
            let used = UsedRow::all(plan, &rows, open.index);
            let checked = self.lock_and_check(open, plan, (&rows, &used), deadline);
            let Some(latest) = checked.await? else {
                UsedRow::append(&mut open.used_rows, used);
                return Ok(evaluated);
            };
            moves += 1;
            // A query that locks the next row of a queue can lose to many others in a row.
            let may_move =
                moves <= STATEMENT_MOVES_MAX || (!rows.is_empty() && Instant::now() < deadline);
            if !may_move || !self.move_forward(open, latest).await? {
                return if rows.is_empty() {
                    UsedRow::append(&mut open.used_rows, used);
                    Ok(evaluated)
                } else {
                    Err(conflict())
                };
            }
        }
    }

    /// Runs a query for advisory locks.
    pub(super) async fn advisory_in(
        &self,
        at: usize,
        locks: &AdvisoryLocks,
        open: &mut OpenTransaction,
    ) -> Result<StatementResult, CallFailure> {
        let service = self.cx.service;
        service.sessions.forget_before(open.term);
        open.take_snapshot(&service.consensus, self.cx.call.deadline.at())
            .await?;
        let current = service.consensus.local_view();
        let session = open.session(self.cx, &current)?;
        open.grants.update(current.state);
        let keys = advisory::keys(self.cx, at, locks, open.state(), &session).await?;
        let client = self.cx.client(Some(&open.locks));
        let outcome = advisory::call_all(self.cx, locks, keys, &client).await?;
        if !outcome.taken.is_empty() {
            let view = self.cx.latest(open.term).await?;
            let was_held = outcome
                .taken
                .iter()
                .any(|(_, _, key)| service.locks.released_at(*key) > open.index);
            if !open.has_run {
                open.renew(view);
            } else if was_held && !self.move_between_statements(open, view).await? {
                for (owner, wanted, _) in &outcome.taken {
                    service.locks.release(owner, wanted);
                }
                let message = "could not serialize access: another client has had the advisory \
                               lock since this transaction began; take the lock before any \
                               other statement";
                return Err(CallFailure::new(ErrorCode::WriteConflict, message));
            }
        }
        advisory::shown(self.cx, locks, outcome, open.index)
    }

    /// Takes the locks for the writes of a plan. Returns the latest state if the plan could not be
    /// committed in it.
    async fn lock_and_check(
        &self,
        open: &mut OpenTransaction,
        plan: &Plan,
        (locked, used): (&[RowLock], &[UsedRow]),
        deadline: Instant,
    ) -> Result<Option<View>> {
        let service = self.cx.service;
        let mut written = Written::of(&plan.expectations, &plan.commands, locked);
        written.whole_tables = service.checked(open.changes.whole_tables(Some(plan)))?;
        written.whole_tables.extend(&plan.locked_tables);
        written.turns.clone_from(&plan.turns);
        if self.cx.role() >= Role::Dba {
            // A new index or constraint holds only for the rows that its statement has read.
            let read = plan.expectations.iter();
            let read = read.filter(|of| of.kind() == ExpectationKind::PrefixUnchanged);
            let tables = read.filter_map(|of| table_with_prefix(&of.key));
            written.whole_tables.extend(tables);
        }
        if open.changes.spilled().is_some() {
            written.skip_many_new_rows();
        }
        // Nobody else can write the rows of a load.
        let is_load = open
            .load
            .is_some_and(|load| written.is_only_in(load.storage_id()));
        if is_load || (!plan.has_effect() && written.whole_tables.is_empty()) {
            return Ok(None);
        }
        let client = self.cx.client(Some(&open.locks));
        open.locks.take_for(&client, &written, deadline).await;
        let has_missed = service.locks.has_missed(used, self.cx.call.deadline.at());
        let has_missed = has_missed.await?;
        let latest = service.consensus.local_view();
        if has_missed || latest.index == open.index {
            return Ok(has_missed.then_some(latest));
        }
        let conditions = service.checked(open.changes.conditions_of(plan))?;
        Ok((!self.all_hold(&latest, conditions).await?).then_some(latest))
    }

    /// Moves a transaction with READ COMMITTED to the latest state. Returns false if it is there
    /// already.
    pub(super) async fn see_committed(&self, open: &mut OpenTransaction) -> Result<bool> {
        let latest = self
            .cx
            .service
            .consensus
            .linearizable_view(self.cx.call.deadline.at())
            .await?;
        let is_later = latest.index != open.index;
        if is_later && !self.move_forward(open, latest).await? {
            return Err(conflict());
        }
        Ok(is_later)
    }

    /// Same as [`InTransaction::move_forward`], if no statement runs again.
    pub(in crate::sql) async fn move_between_statements(
        &self,
        open: &mut OpenTransaction,
        to: View,
    ) -> Result<bool> {
        open.changes.end_statement();
        self.move_forward(open, to).await
    }

    /// Moves the transaction to a later state, and forgets the reads of the current statement.
    /// Returns false if its isolation level or its changes do not allow that.
    pub(super) async fn move_forward(&self, open: &mut OpenTransaction, to: View) -> Result<bool> {
        open.settle(self.cx.call.deadline.at()).await?;
        let Some(conditions) = self.cx.service.checked(open.changes.conditions_to_move())? else {
            return Ok(false);
        };
        let can_move =
            self.all_hold(&to, conditions).await? && self.spilled_hold(&to, open).await?;
        if can_move {
            open.move_to(to)?;
        }
        Ok(can_move)
    }

    /// Returns true if the expectations that a transaction has on disk hold in a state.
    async fn spilled_hold(&self, view: &View, open: &OpenTransaction) -> Result<bool> {
        let Some(spill) = open.changes.spilled().cloned() else {
            return Ok(true);
        };
        let (service, state) = (self.cx.service, Arc::clone(&view.state));
        let check = async move {
            for part in spill.parts() {
                if !all_hold(&*state, &part?.expectations)? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let user = &self.cx.caller()?.user;
        let held = service
            .threads
            .run(user, self.cx.call.deadline.at(), check)
            .await?;
        service.consensus.stored(held)
    }

    /// Returns true if all conditions hold in a state. Many are checked on a thread of their own.
    pub(super) async fn all_hold(&self, view: &View, conditions: Vec<Expectation>) -> Result<bool> {
        let keys: u64 = conditions.iter().map(|condition| condition.count + 1).sum();
        let (service, state) = (self.cx.service, Arc::clone(&view.state));
        let check = async move { all_hold(&*state, &conditions) };
        let held = match keys < STATEMENT_INLINE_STEPS as u64 {
            true => check.await,
            false => {
                let user = &self.cx.caller()?.user;
                service
                    .threads
                    .run(user, self.cx.call.deadline.at(), check)
                    .await?
            }
        };
        service.consensus.stored(held)
    }
}
