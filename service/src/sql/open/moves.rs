//! Runs a statement of an open transaction on a state in which it can be committed.
//!
//! The statement waits for the other writers of its rows. If they have changed these rows, the
//! transaction moves to the latest state, and the statement runs again. With snapshot isolation,
//! that is possible only if the earlier statements would have had the same results there. With READ
//! COMMITTED, the transaction also moves before each statement.

use std::sync::Arc;
use std::time::Instant;

use raft::apply::all_hold;
use sql::statement::Isolation;
use sql::{Plan, RowLock, Statement};
use types::command::Expectation;
use types::limits::STATEMENT_INLINE_STEPS;
use types::{Error, ErrorCode, Result};

use super::OpenTransaction;
use crate::consensus::View;
use crate::limits::STATEMENT_MOVES_MAX;
use crate::sql::batch::StatementBatch;
use crate::sql::evaluate::{Evaluated, Evaluation};
use crate::sql::locks::{Written, writer_deadline};
use crate::sql::planning::StatementSession;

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

impl StatementBatch<'_> {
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
        let (service, statement) = (self.service, &self.statements[at]);
        let client = self.client(Some(&*open));
        let (mut moves, deadline) = (0, writer_deadline(self.call));
        open.changes.end_statement();
        let stays = is_latest || self.call.session.continues_statement;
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
                session.locking = Some(service.row_locks(&client, &current));
            }
            let evaluation = Evaluation {
                state: open.state(),
                statements: self.statements,
                at,
                params: self.params(at),
                session: &session,
                in_transaction: true,
                room: self.room(),
                as_values: self.takes_values(),
            };
            let evaluated = match service.evaluate(evaluation, self.call.deadline).await {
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
            if !rows.is_empty() && !service.lock_rows(own, &rows, self.call).await? {
                continue;
            }
            let plan = &evaluated.plan;
            let Some(latest) = self.lock_and_check(open, plan, &rows, deadline).await? else {
                return Ok(evaluated);
            };
            moves += 1;
            // A query that locks the next row of a queue can lose to many others in a row.
            let may_move =
                moves <= STATEMENT_MOVES_MAX || (!rows.is_empty() && Instant::now() < deadline);
            if !may_move || !self.move_forward(open, latest).await? {
                return if rows.is_empty() {
                    Ok(evaluated)
                } else {
                    Err(conflict())
                };
            }
        }
    }

    /// Takes the locks for the writes of a plan. Returns the latest state if the plan could not be
    /// committed in it.
    async fn lock_and_check(
        &self,
        open: &mut OpenTransaction,
        plan: &Plan,
        locked: &[RowLock],
        deadline: Instant,
    ) -> Result<Option<View>> {
        let service = self.service;
        let mut written = Written::of(&plan.expectations, &plan.commands, locked);
        written.whole_tables = service.checked(open.changes.whole_tables(Some(plan)))?;
        written.whole_tables.extend(&plan.locked_tables);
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
        let client = self.client(Some(&*open));
        open.locks.take_for(&client, &written, deadline).await;
        let latest = service.consensus.local_view();
        if latest.index == open.index {
            return Ok(None);
        }
        let conditions = service.checked(open.changes.conditions_of(plan))?;
        Ok((!self.all_hold(&latest, conditions).await?).then_some(latest))
    }

    /// Moves a transaction with READ COMMITTED to the latest state. Returns false if it is there
    /// already.
    pub(super) async fn see_committed(&self, open: &mut OpenTransaction) -> Result<bool> {
        let latest = self
            .service
            .consensus
            .linearizable_view(self.call.deadline)
            .await?;
        let is_later = latest.index != open.index;
        if is_later && !self.move_forward(open, latest).await? {
            return Err(conflict());
        }
        Ok(is_later)
    }

    /// Same as [`StatementBatch::move_forward`], if no statement runs again.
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
        open.settle(self.call.deadline).await?;
        let Some(conditions) = self.service.checked(open.changes.conditions_to_move())? else {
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
        let (service, state) = (self.service, Arc::clone(&view.state));
        let check = async move {
            for part in spill.parts() {
                if !all_hold(&*state, &part?.expectations)? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let user = &self.caller()?.user;
        let held = service.threads.run(user, self.call.deadline, check).await?;
        service.consensus.stored(held)
    }

    /// Returns true if all conditions hold in a state. Many are checked on a thread of their own.
    pub(super) async fn all_hold(&self, view: &View, conditions: Vec<Expectation>) -> Result<bool> {
        let keys: u64 = conditions.iter().map(|condition| condition.count + 1).sum();
        let (service, state) = (self.service, Arc::clone(&view.state));
        let check = async move { all_hold(&*state, &conditions) };
        let held = match keys < STATEMENT_INLINE_STEPS as u64 {
            true => check.await,
            false => {
                let user = &self.caller()?.user;
                service.threads.run(user, self.call.deadline, check).await?
            }
        };
        service.consensus.stored(held)
    }
}
