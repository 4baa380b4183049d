//! Units that insert into tables in memory. Their plans go to this node's memory instead of the
//! log. They store nothing for an idempotency key.

use types::Result;
use types::command::Command;
use types::ids::Term;

use super::{Committer, Planned, Step, Stop, Unit, Unplanned};
use crate::requests::call::CallFailure;
use crate::sql::context::StatementResult;
use crate::state::consensus::View;

impl Committer<'_, '_> {
    /// Returns true if the plan has rows for a table in memory. Also returns true for INSERTs into
    /// such tables that have failed, so that they write nothing to the log.
    pub(super) fn is_for_memory(
        &self,
        unit: &Unit<'_>,
        view: &View,
        planned: &Result<Planned, Unplanned>,
    ) -> bool {
        match planned {
            Ok(planned) => planned.commands.iter().any(Command::is_relay),
            Err(_) => self.only_relays(unit, view),
        }
    }

    fn only_relays(&self, unit: &Unit<'_>, view: &View) -> bool {
        let names = (self.cx.call, self.cx.state.namespace.as_deref());
        self.cx
            .service
            .only_relays(&*view.state, unit.statements, names)
    }

    /// Plans and inserts the rows of a unit on a follower.
    pub(super) async fn relay_on_follower(
        &mut self,
        unit: &Unit<'_>,
    ) -> Result<Vec<StatementResult>, (usize, CallFailure)> {
        let consensus = &self.cx.service.consensus;
        loop {
            // `Duet-Consistency: local` must not let a write pass with outdated rights.
            let view = consensus.linearizable_view(self.cx.call.deadline.at());
            let view = view.await.map_err(|error| (unit.first, error.into()))?;
            // The tables may have been replaced since this node decided to keep the request.
            if !self.only_relays(unit, &view) {
                return Err((unit.first, CallFailure::NotLeader));
            }
            let planned = self.plan(&view, unit).await;
            if planned.as_ref().is_ok_and(|of| of.waits_for.is_some()) {
                return Err((unit.first, CallFailure::NotLeader));
            }
            if let Some(results) = self.relay(unit, &view, planned).await? {
                return Ok(results);
            }
        }
    }

    /// Inserts the rows that the leader has planned, if the snapshot is recent enough.
    pub(super) async fn relay_on_leader(
        &mut self,
        unit: &Unit<'_>,
        (view, term): (&View, Term),
        mut planned: Result<Planned, Unplanned>,
    ) -> Step<Vec<StatementResult>> {
        self.stop_unless_fresh(unit, view).await?;
        let audits = match &mut planned {
            Ok(Planned { audits, .. }) | Err(Unplanned { audits, .. }) => std::mem::take(audits),
        };
        // Other statements may show the rows of another user.
        if !audits.is_empty() && !self.only_relays(unit, view) {
            let audited = self.cx.audit(audits, term).await;
            audited.map_err(|failure| unit.failed(failure))?;
        }
        self.relay(unit, view, planned).await?.ok_or(Stop::Outdated)
    }

    /// Checks the commands of a unit that was planned on `view`, and inserts its rows. Returns
    /// `None` if the unit must be planned again, because another write has taken one of its keys.
    async fn relay(
        &self,
        unit: &Unit<'_>,
        view: &View,
        planned: Result<Planned, Unplanned>,
    ) -> Result<Option<Vec<StatementResult>>, (usize, CallFailure)> {
        let (service, last) = (self.cx.service, unit.last());
        let mut planned = planned.map_err(|failed| (failed.at, failed.error.into()))?;
        let commands = std::mem::take(&mut planned.commands);
        let rows = service.relay_check().rows(commands);
        let rows = rows.map_err(|(command, error)| {
            let at = unit.first + planned.statement_of(command);
            (at.min(last), error.into())
        })?;
        let inserted = service.planning.relay().insert_new(view.index, rows).await;
        if !inserted.map_err(|error| (last, error.into()))? {
            return Ok(None);
        }
        let results = self.with_receipt(planned.results, view.index, &[]);
        results.map(Some).map_err(|error| (last, error.into()))
    }
}
