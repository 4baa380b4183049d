//! Recognises INSERTs into tables in memory, and checks their commands in place of apply.

use sql::Statement;
use sql::names::QualifiedName;
use storage::Read;
use topics::ApplyContext;
use types::command::{Command, CommandKind, RelayedRow};
use types::ids::Version;
use types::{Error, Result, SqlState};

use super::{BoundStatement, SqlService};
use crate::requests::call::Call;
use crate::state::consensus::{Consensus, View};

/// A call, and the namespace that is selected for its unqualified names.
type Names<'a> = (&'a Call, Option<&'a str>);

impl SqlService {
    /// Returns true if the name is that of a table in memory.
    pub(super) fn is_in_memory(
        &self,
        state: &dyn Read,
        table: &QualifiedName,
        (call, selected): Names<'_>,
    ) -> bool {
        let find = |namespace: &str| {
            let found = self.catalog.table(state, namespace, &table.name);
            // A failure of the storage stops the node.
            self.consensus.stored(found).ok().flatten()
        };
        let session = &call.session;
        let found = match &table.namespace {
            Some(namespace) => find(namespace),
            None => {
                let path = session.temporary.iter().chain(&session.schemas);
                let selected = selected.filter(|_| session.schemas.is_empty());
                path.map(String::as_str).chain(selected).find_map(find)
            }
        };
        found.is_some_and(|found| found.record.is_relayed())
    }

    /// Returns true if the statements are INSERTs into tables in memory, with any FENCEs. Such
    /// statements need neither the leader nor the audit log. Those that lock rows do not count,
    /// because their subqueries run before the planner refuses them.
    pub(super) fn only_relays(
        &self,
        state: &dyn Read,
        statements: &[Statement],
        names: Names<'_>,
    ) -> bool {
        let others = || (statements.iter()).filter(|of| !matches!(of, Statement::Fence(_)));
        let is_relayed = |statement: &Statement| {
            inserted(statement).is_some_and(|table| self.is_in_memory(state, table, names))
                && !statement.locks_rows()
        };
        // Most transactions differ in the kinds of their statements, which needs no lookup.
        others().next().is_some()
            && others().all(|statement| inserted(statement).is_some())
            && others().all(is_relayed)
    }

    /// Returns true if a follower can run the request, because it commits once and
    /// [only relays](SqlService::only_relays).
    pub(super) fn follower_relays(
        &self,
        statements: &[Statement],
        request: &BoundStatement,
        call: &Call,
    ) -> bool {
        // Only the leader knows whether a session still has its advisory locks.
        if call.forwarded || call.session.transaction.is_some() || call.session.locks.is_some() {
            return false;
        }
        let unit = match statements {
            [Statement::Begin(_), inner @ .., Statement::Commit] => inner,
            all if all.len() == 1 || !request.parts.is_empty() => all,
            _ => return false,
        };
        let state = self.consensus.local_view().state;
        self.only_relays(&*state, unit, (call, request.namespace.as_deref()))
    }

    /// Returns the check for rows that are inserted now. It sees this node's latest state, so that
    /// a lease that was lost during the planning counts as lost.
    pub(super) fn relay_check(&self) -> RelayCheck<'_> {
        let raft = self.consensus.raft();
        // Take the time first, so that the state has every extension before it.
        let lease_time = raft.lease_time();
        let view = self.consensus.local_view();
        let at = ApplyContext {
            version: Version {
                index: view.index,
                ordinal: 0,
            },
            lease_time,
            wall_time: raft.now().wall_time,
            apply_version: raft.common_apply_version().unwrap_or(0),
        };
        let consensus = &self.consensus;
        RelayCheck {
            consensus,
            view,
            at,
        }
    }
}

/// Returns the table of an INSERT, which may be in EXECUTE AS USER.
fn inserted(statement: &Statement) -> Option<&QualifiedName> {
    match statement {
        Statement::Insert(insert) => Some(&insert.table),
        Statement::ExecuteAs(execute) => inserted(&execute.statement),
        _ => None,
    }
}

/// Does for the rows of tables in memory what apply does for other rows.
pub(super) struct RelayCheck<'a> {
    consensus: &'a Consensus,
    view: View,
    at: ApplyContext,
}

impl RelayCheck<'_> {
    /// Checks the commands of one write, and returns its rows. Drops lines of the audit log.
    ///
    /// # Errors
    /// LEASE_LOST, or INVALID_SQL for a command that needs the log, each with the position of the
    /// command.
    pub fn rows(&self, commands: Vec<Command>) -> Result<Vec<RelayedRow>, (usize, Error)> {
        let mut rows = Vec::new();
        for (at, command) in commands.into_iter().enumerate() {
            match command.kind {
                Some(CommandKind::Relay(relay)) => rows.extend(relay.rows),
                Some(CommandKind::Fence(fence)) => {
                    let held = topics::groups::fence(&*self.view.state, self.at, &fence);
                    let held = self.consensus.stored(held).and_then(|held| held);
                    held.map_err(|error| (at, error))?;
                }
                Some(CommandKind::Audit(_)) => {}
                _ => {
                    let message = "not supported: other writes with rows of a table in memory";
                    return Err((at, SqlState::Unsupported.invalid(message)));
                }
            }
        }
        Ok(rows)
    }
}
