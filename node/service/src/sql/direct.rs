//! Runs the statements that take effect at once, also in an open transaction.

use sql::statement::Direct;

use super::context::{RequestContext, StatementResult};
use super::write::Committer;
use super::{consume, steps};
use crate::requests::call::CallFailure;

/// Runs the statement at `at`.
pub(super) async fn run(
    cx: &mut RequestContext<'_>,
    at: usize,
    direct: Direct<'_>,
) -> Result<StatementResult, CallFailure> {
    match direct {
        Direct::Consume(consume) => consume::run(cx, at, consume).await,
        Direct::Extend | Direct::Wait => Committer::new(cx).write(at).await,
        Direct::ShowCancelled(show) => Ok(steps::show_cancelled(cx, at, show).await?),
        Direct::Show => {
            // Ignore `Duet-Consistency: local`: a worker would repeat a step that it misses.
            cx.index = cx.fresh_from().await?.max(cx.index);
            cx.read(at).await
        }
    }
}
