//! Runs an UPDATE or DELETE that is too large for one plan. Its rounds are added to a transaction,
//! which keeps them on disk.

use std::sync::Arc;

use sql::{Round, Rounds};
use types::Result;

use super::context::RequestContext;
use super::evaluate::{Evaluated, Evaluation};
use super::planning::StatementSession;
use super::write::changes::TakesRounds;

/// Runs the statement `at` from its `first` round on. Returns the last round, which has the
/// result and is not added to `changes` yet.
pub(super) async fn run(
    cx: &RequestContext<'_>,
    (at, in_transaction): (usize, bool),
    first: Round,
    mut session: StatementSession,
    changes: &mut (impl TakesRounds + Send),
) -> Result<Evaluated> {
    let service = cx.service;
    let before = service.checked(changes.frozen())?;
    let mut round = first;
    loop {
        let before = Arc::clone(&before);
        session.rounds = Rounds::Running { before, round };
        let evaluation = Evaluation {
            in_transaction,
            ..cx.evaluation(at, changes.current(), &session)
        };
        let mut evaluated = service.evaluate(evaluation, cx.call.deadline).await?;
        let Some(next) = evaluated.plan.next_round.take() else {
            return Ok(evaluated);
        };
        service.checked(changes.add_round(evaluated.plan))?;
        round = *next;
    }
}
