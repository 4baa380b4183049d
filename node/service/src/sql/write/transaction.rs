//! BEGIN … COMMIT within one request.

use sql::Statement;
use sql::statement::{Class, Control, Direct, Isolation};
use types::{Result, SqlState};

use super::{Committer, Unit};
use crate::requests::call::CallFailure;
use crate::sql::context::StatementResult;
use crate::sql::invalid;

impl Committer<'_, '_> {
    /// Returns the position of the COMMIT or ROLLBACK that ends the transaction at `begin`. Returns
    /// INVALID_SQL if it has no end or contains another BEGIN. In this case, no statement of the
    /// transaction has run.
    pub(in crate::sql) fn end_of_transaction(&self, begin: usize) -> Result<usize> {
        for (offset, statement) in self.cx.statements[begin + 1..].iter().enumerate() {
            match statement {
                Statement::Commit | Statement::Rollback => return Ok(begin + 1 + offset),
                other => check_inside(other)?,
            }
        }
        Err(invalid(
            "the transaction has no COMMIT and was rolled back; to keep one open between requests, \
             begin it with POST /v1/api/transactions",
        ))
    }

    /// Runs all statements of the request as one transaction. They may begin with BEGIN and end
    /// with COMMIT or ROLLBACK.
    pub(in crate::sql) async fn listed_transaction(
        &mut self,
    ) -> Result<Vec<StatementResult>, (usize, CallFailure)> {
        let statements = self.cx.statements;
        let inner = match &statements[..] {
            [
                Statement::Begin(_),
                ..,
                Statement::Commit | Statement::Rollback,
            ] => 1..statements.len() - 1,
            all => 0..all.len(),
        };
        for at in inner.clone() {
            check_inside(&statements[at]).map_err(|error| (at, error.into()))?;
        }
        if inner.start > 0 {
            return self.transaction(0, inner.end).await;
        }
        let unit = Unit {
            first: 0,
            statements,
            transaction: true,
            commits: true,
            serializable: false,
        };
        self.commit(&unit).await
    }

    /// Runs the transaction between the BEGIN at `begin` and the COMMIT or ROLLBACK at `end`. An
    /// error names the statement that caused it.
    pub(in crate::sql) async fn transaction(
        &mut self,
        begin: usize,
        end: usize,
    ) -> Result<Vec<StatementResult>, (usize, CallFailure)> {
        let commits = matches!(self.cx.statements[end], Statement::Commit);
        let unit = Unit {
            first: begin + 1,
            statements: &self.cx.statements[begin + 1..end],
            transaction: true,
            commits,
            serializable: match &self.cx.statements[begin] {
                Statement::Begin(modes) => modes.isolation == Some(Isolation::Serializable),
                _ => false,
            },
        };
        let done = |tag| self.cx.done(tag, 0).map_err(|failure| (begin, failure));
        let mut results = vec![done("BEGIN")?];
        let mut closing = done(if commits { "COMMIT" } else { "ROLLBACK" })?;
        if commits {
            let mut inner = self.commit(&unit).await?;
            // The receipt belongs to the result of COMMIT, but it comes with the last inner result.
            if let Some(last) = inner.last_mut() {
                (closing.set.receipt, closing.index) = (last.set.receipt.take(), last.index);
            }
            results.append(&mut inner);
            let chosen = unit.statements.iter().rev().find_map(|s| match s {
                Statement::Use(namespace) => Some(namespace.clone()),
                _ => None,
            });
            self.cx.state.namespace = chosen.or(self.cx.state.namespace.take());
        } else {
            results.append(&mut self.rehearse(&unit).await?);
        }
        results.push(closing);
        Ok(results)
    }
}

/// Returns INVALID_SQL for a statement that cannot be part of a transaction of one request.
fn check_inside(statement: &Statement) -> Result<()> {
    Err(invalid(match statement.class() {
        Class::Read
        | Class::Write
        | Class::Use(_)
        | Class::Direct(Direct::Extend)
        | Class::OfSession => return Ok(()),
        Class::Control(Control::Begin(_)) => "transactions cannot be nested",
        Class::Control(Control::Commit | Control::Rollback) => {
            "all statements of the list are committed together; leave out COMMIT and ROLLBACK"
        }
        Class::Direct(_) => {
            let message = format!(
                "{} cannot run inside a transaction of one request; send it on its own",
                statement.kind()
            );
            return Err(SqlState::ActiveTransaction.invalid(message));
        }
        Class::Advisory(_) => "advisory locks need a transaction that stays open between requests",
        Class::Control(Control::Savepoint(_) | Control::Release(_) | Control::RollbackTo(_)) => {
            "savepoints need a transaction that stays open between requests"
        }
    }))
}
