//! A request whose statements run in an open transaction.

use types::Result;

use super::{Held, OpenTransaction};
use crate::sql::context::RequestContext;
use crate::sql::planning::StatementSession;
use crate::state::consensus::View;

/// The hold of a request on the transaction that it names.
#[derive(Default)]
pub(in crate::sql) struct Entered {
    /// None after the end of the transaction, and while a statement runs.
    pub(super) held: Option<Held>,
    /// The statements before this position are in the audit log.
    pub(super) audited_until: usize,
}

impl Entered {
    /// Returns the transaction, if it is open.
    pub fn transaction(&self) -> Option<&OpenTransaction> {
        self.held.as_deref()?.as_ref()
    }
}

/// Runs one statement of such a request.
pub(in crate::sql) struct InTransaction<'c, 'a> {
    pub cx: &'c mut RequestContext<'a>,
    pub entered: &'c mut Entered,
}

impl OpenTransaction {
    /// Returns the session of a statement in an open transaction, where `NOW()` is the time of
    /// BEGIN. `current` is the latest state.
    pub(in crate::sql) fn session(
        &self,
        cx: &RequestContext<'_>,
        current: &View,
    ) -> Result<StatementSession> {
        let mut session = cx.session(current)?;
        session.now = self.now;
        types::copies::remember(&mut session.copies, self.copies.all());
        // A namespace in the request takes precedence over that of an earlier USE.
        session.namespace = session.namespace.or_else(|| self.namespace.clone());
        Ok(session)
    }
}
