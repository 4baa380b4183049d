//! Runs an UPDATE or DELETE that is too large for one plan. Its rounds are added to a transaction,
//! which keeps them on disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::{Round, Rounds};
use types::Result;
use types::limits::TRANSACTION_MAX_MS;

use super::context::RequestContext;
use super::evaluate::{Evaluated, Evaluation};
use super::planning::StatementSession;
use super::write::changes::TakesRounds;
use crate::requests::deadline::Deadline;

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
    let before = session.counted(service.checked(changes.frozen())?);
    let deadline = match first.replaces_job {
        true => before_job(&cx.call.deadline),
        false => cx.call.deadline.at(),
    };
    let mut round = first;
    loop {
        let before = Arc::clone(&before);
        session.rounds = Rounds::Running { before, round };
        let evaluation = Evaluation {
            in_transaction,
            ..cx.evaluation(at, changes.current(), &session)
        };
        let mut evaluated = service.evaluate(evaluation, deadline).await?;
        let Some(next) = evaluated.plan.next_round.take() else {
            return Ok(evaluated);
        };
        service.checked(changes.add_round(evaluated.plan))?;
        round = *next;
    }
}

/// Returns the deadline of rounds that replace a job. It leaves half of the time for the commit, or
/// else for the job. A client that would wait for the job waits for the longest transaction too.
fn before_job(deadline: &Deadline) -> Instant {
    deadline.allow(Duration::from_millis(TRANSACTION_MAX_MS));
    let now = Instant::now();
    now + deadline.at().saturating_duration_since(now) / 2
}
