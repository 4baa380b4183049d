//! Runs an UPDATE or DELETE that is too large for one plan. Its rounds are added to a transaction,
//! which keeps them on disk.

use std::sync::Arc;

use sql::{Round, Rounds};
use types::Result;

use super::changes::TakesRounds;
use crate::sql::batch::StatementBatch;
use crate::sql::evaluate::{Evaluated, Evaluation};
use crate::sql::planning::StatementSession;

impl StatementBatch<'_> {
    /// Runs the statement `at` from its `first` round on. Returns the last round, which has the
    /// result and is not added to `changes` yet.
    pub(in crate::sql) async fn in_rounds(
        &self,
        (at, in_transaction): (usize, bool),
        first: Round,
        mut session: StatementSession,
        changes: &mut (impl TakesRounds + Send),
    ) -> Result<Evaluated> {
        let service = self.service;
        let before = service.checked(changes.frozen())?;
        let mut round = first;
        loop {
            let before = Arc::clone(&before);
            session.rounds = Rounds::Running { before, round };
            let evaluation = Evaluation {
                state: changes.current(),
                statements: self.statements,
                at,
                params: self.params(at),
                session: &session,
                in_transaction,
                room: self.room(),
                as_values: false,
            };
            let mut evaluated = service.evaluate(evaluation, self.call.deadline).await?;
            let Some(next) = evaluated.plan.next_round.take() else {
                return Ok(evaluated);
            };
            service.checked(changes.add_round(evaluated.plan))?;
            round = *next;
        }
    }
}
