//! Lets a unit wait for the open transactions that write or lock its rows.

use std::sync::Arc;
use std::time::Instant;

use sql::{IfLocked, RowLock};
use types::Result;
use types::ids::Term;
use types::schema::Role;

use super::contention::Turn;
use super::{Committer, Planned, Step, Stop, Unit, Unplanned};
use crate::sql::locks::commits::{Missed, PendingCommit, RowHash};
use crate::sql::locks::{Client, InFlight, OwnedLocks, Written, wanted, writer_deadline};

impl Committer<'_, '_> {
    /// Returns the client as an owner of locks.
    pub(super) fn client(&self) -> Client {
        self.cx
            .client(self.write_locks.as_ref().map(|(locks, _)| locks))
    }

    /// Waits for the open transactions that write or lock what a unit writes. The plan is
    /// outdated after a wait. The caller keeps the returned value until the write has an outcome.
    pub(super) async fn stop_for_writers(
        &mut self,
        mut written: Written,
        term: Term,
        turn: &mut Option<Turn<'_>>,
    ) -> Step<Option<InFlight>> {
        let service = self.cx.service;
        self.escalation.note(&written);
        if self.write_locks.is_none() {
            let client = self.client();
            written = match service.locks.register(&client, written) {
                Ok(in_flight) => return Ok(Some(in_flight)),
                Err(written) => *written,
            };
            // Transactions of earlier terms cannot commit any more.
            service.open.forget_before(term);
            // The holder of a lock may be waiting for this turn.
            *turn = None;
        }
        let (client, own, deadline) = self.locks_of_unit();
        match Box::pin(own.take_for(&client, &written, deadline)).await {
            true => Err(Stop::Outdated),
            false => Ok(None),
        }
    }

    /// Stops if another transaction has locked one of the unit's rows since the unit was planned.
    pub(super) async fn stop_for_lockers(
        &self,
        unit: &Unit<'_>,
        planned: &Planned,
        term: Term,
    ) -> Step<Option<PendingCommit>> {
        if planned.used_rows.is_empty() || !planned.has_commands() {
            return Ok(None);
        }
        let (service, client) = (self.cx.service, self.client());
        let begun = service.locks.begin_commit(
            &planned.used_rows,
            (&client, &planned.locked),
            (&service.consensus, term),
            self.cx.call.deadline.at(),
        );
        match Box::pin(begun).await.map_err(|error| unit.failed(error))? {
            Ok(pending) => Ok(Some(pending)),
            Err(Missed::Lock) => Err(Stop::Outdated),
            Err(Missed::Commit(row)) => {
                let expected = planned.expectations.iter().map(|of| &of.key[..]);
                let mut keys = (planned.locked.iter().map(|of| &of.key[..])).chain(expected);
                let key = keys.find(|key| RowHash::of(key) == row);
                let key = key.unwrap_or_default().to_vec().into();
                Err(Stop::Conflict { key })
            }
        }
    }

    /// Makes the unit an owner of locks, unless it is one. Returns its client, its locks, and the
    /// time after which it waits for no other writer.
    pub(super) fn locks_of_unit(&mut self) -> (Client, &OwnedLocks, Instant) {
        let (mut client, known) = (self.client(), self.write_locks.take());
        let locks = known.unwrap_or_else(|| (self.cx.new_owner(), writer_deadline(self.cx.call)));
        let (own, deadline) = &*self.write_locks.insert(locks);
        client.transaction = Some(Arc::clone(own.owner()));
        (client, own, *deadline)
    }

    /// Locks the rows with a prefix until the unit has an outcome, see [`OwnedLocks::take_prefix`].
    pub(super) async fn lock_prefix(&mut self, prefix: Vec<u8>) -> Result<()> {
        let call = self.cx.call;
        let (client, own, _) = self.locks_of_unit();
        own.take_prefix(&client, prefix.into(), call).await
    }

    /// Returns true after [`Committer::lock_prefix`].
    pub(super) fn has_locked(&self, prefix: &[u8]) -> bool {
        let own = self.write_locks.as_ref();
        own.is_some_and(|(own, _)| own.has_prefix(prefix))
    }

    /// Waits if open transactions have locked rows that the planned statements lock too. Returns
    /// false if it did not have to wait. The planned statements commit at once, so
    /// [`Committer::stop_for_lockers`] is enough to protect these rows.
    ///
    /// # Errors
    /// WRITE_CONFLICT if a row is locked and the statement has NOWAIT. DEADLINE_EXCEEDED.
    pub(super) async fn wait_for_rows(
        &mut self,
        planned: &Result<Planned, Unplanned>,
        turn: &mut Option<Turn<'_>>,
    ) -> Result<bool> {
        let service = self.cx.service;
        let Ok(Planned { locked: rows, .. }) = planned else {
            return Ok(false);
        };
        if rows.is_empty() {
            return Ok(false);
        }
        // Transactions of earlier terms cannot commit any more.
        let term = service.consensus.raft().leadership().term;
        service.open.forget_before(term);
        let client = self.client();
        let is_locked = |row: &&RowLock| !service.locks.is_free(&client, &wanted(row));
        let locked = rows.iter().find(is_locked);
        let Some(row) = locked.filter(|row| row.if_locked != IfLocked::Skip) else {
            return Ok(false);
        };
        // Release the turn, so that other writers of the same contended key do not wait for the row
        // too.
        *turn = None;
        let call = self.cx.call;
        let (client, own) = if self.cx.role() >= Role::Dba {
            let (client, own, _) = self.locks_of_unit();
            (client, Some(own))
        } else {
            (client, None)
        };
        Box::pin(service.wait_for_row((&client, own), rows, row, call)).await?;
        Ok(true)
    }
}
