//! BEGIN … COMMIT within one request.

use sql::statement::Isolation;
use sql::{Answer, Statement};
use types::{Result, SqlState};

use super::Unit;
use crate::call::CallFailure;
use crate::sql::batch::StatementBatch;
use crate::sql::values::render;
use crate::sql::{Fragment, invalid};

impl StatementBatch<'_> {
    /// Returns the position of the COMMIT or ROLLBACK that ends the transaction at `begin`. Returns
    /// INVALID_SQL if it has no end or contains another BEGIN. In this case, no statement of the
    /// transaction has run.
    pub(in crate::sql) fn end_of_transaction(&self, begin: usize) -> Result<usize> {
        for (offset, statement) in self.statements[begin + 1..].iter().enumerate() {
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
    ) -> Result<Vec<Fragment>, (usize, CallFailure)> {
        let statements = self.statements;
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
    ) -> Result<Vec<Fragment>, (usize, CallFailure)> {
        let commits = matches!(self.statements[end], Statement::Commit);
        let unit = Unit {
            first: begin + 1,
            statements: &self.statements[begin + 1..end],
            transaction: true,
            commits,
            serializable: match &self.statements[begin] {
                Statement::Begin(modes) => modes.isolation == Some(Isolation::Serializable),
                _ => false,
            },
        };
        let done = |text: &str| -> Result<Fragment, (usize, CallFailure)> {
            let user = &self.caller().map_err(|error| (begin, error.into()))?.user;
            let json = render::result(&Answer::done(text), text, user, self.room())
                .map_err(|error| (begin, error.into()))?;
            Ok(Fragment {
                json,
                receipt: None,
                index: 0,
            })
        };
        let mut fragments = vec![done("BEGIN")?];
        let mut closing = done(if commits { "COMMIT" } else { "ROLLBACK" })?;
        if commits {
            let mut inner = self.commit(&unit).await?;
            // The receipt belongs to the result of COMMIT, but it comes with the last inner result.
            if let Some(last) = inner.last_mut() {
                (closing.receipt, closing.index) = (last.receipt.take(), last.index);
            }
            fragments.append(&mut inner);
            let chosen = unit.statements.iter().rev().find_map(|s| match s {
                Statement::Use(namespace) => Some(namespace.clone()),
                _ => None,
            });
            self.state.namespace = chosen.or(self.state.namespace.take());
        } else {
            fragments.append(&mut self.rehearse(&unit).await?);
        }
        fragments.push(closing);
        Ok(fragments)
    }
}

/// Returns INVALID_SQL for a statement that cannot be part of a transaction of one request.
fn check_inside(statement: &Statement) -> Result<()> {
    Err(invalid(match statement {
        Statement::Begin(_) => "transactions cannot be nested",
        Statement::Commit | Statement::Rollback => {
            "all statements of the list are committed together; leave out COMMIT and ROLLBACK"
        }
        _ if matches!(statement, Statement::Consume(_)) || statement.runs_alone() => {
            let message = format!(
                "{} cannot run inside a transaction of one request; send it on its own",
                statement.kind()
            );
            return Err(SqlState::ActiveTransaction.invalid(message));
        }
        Statement::AdvisoryLocks(_) => {
            "advisory locks need a transaction that stays open between requests"
        }
        Statement::Savepoint(_) | Statement::ReleaseSavepoint(_) | Statement::RollbackTo(_) => {
            "savepoints need a transaction that stays open between requests"
        }
        _ => return Ok(()),
    }))
}
