//! Checks the deferrable foreign keys of an open transaction.

use std::collections::BTreeMap;

use bytes::Bytes;
use sql::statement::Isolation;
use types::{Error, ErrorCode, Result};

use super::OpenTransaction;
use super::entered::InTransaction;

/// See [`sql::CheckedReferences::violations`].
pub(super) type Violations = BTreeMap<Bytes, Error>;

impl InTransaction<'_, '_> {
    /// Checks the references that are due. At the end of the transaction, all of them are due, and
    /// its commit expects what the check has found.
    ///
    /// # Errors
    /// FOREIGN_KEY_VIOLATION, and those of [`crate::sql::SqlService::check_references`].
    pub(super) async fn check_references(
        &self,
        open: &mut OpenTransaction,
        is_end: bool,
    ) -> Result<Violations> {
        let due = open.changes.due(is_end);
        if due.is_empty() {
            return Ok(Violations::new());
        }
        let (service, deadline) = (self.cx.service, self.cx.call.deadline.at());
        let session = open.session(self.cx, &service.consensus.local_view())?;
        let (session, due) = (&session, &due);
        let check = |state| async move {
            let checked = service.check_references(session, &state, due.clone(), deadline);
            checked.await.map(Option::unwrap_or_default)
        };
        let mut checked = check(open.state()).await;
        let is_violation = |error: &Error| error.code == ErrorCode::ForeignKeyViolation;
        if open.changes.isolation() == Isolation::ReadCommitted
            && checked.as_ref().is_err_and(is_violation)
        {
            // Another client may have committed the parent row since the transaction last moved.
            open.changes.end_statement();
            if self.see_committed(open).await? {
                checked = check(open.state()).await;
            }
        }
        let checked = checked?;
        if is_end {
            service.checked(open.changes.push(checked.plan))?;
        }
        Ok(checked.violations)
    }

    /// Returns the violation of a foreign key, if apply has rejected the transaction because the
    /// parent row with this key is gone. A repetition would fail too, so this is no conflict.
    pub(super) fn violation(&self, mut known: Violations, key: &[u8]) -> Result<Option<Error>> {
        let Some(violation) = known.remove(key) else {
            return Ok(None);
        };
        let consensus = &self.cx.service.consensus;
        let parent = consensus.stored(consensus.local_view().state.get(key))?;
        Ok(parent.is_none().then_some(violation))
    }
}
