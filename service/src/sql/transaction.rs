//! BEGIN … COMMIT within one request.

use sql::statement::Isolation;
use sql::{Answer, Statement};
use types::Result;

use super::batch::StatementBatch;
use super::write::Unit;
use super::{Fragment, invalid, render};
use crate::call::CallFailure;

impl StatementBatch<'_> {
    /// Returns the position of the COMMIT or ROLLBACK that ends the transaction at `begin`. Returns
    /// INVALID_SQL if it has no end or contains another BEGIN. In this case, no statement of the
    /// transaction has run.
    pub(super) fn end_of_transaction(&self, begin: usize) -> Result<usize> {
        for (offset, statement) in self.statements[begin + 1..].iter().enumerate() {
            match statement {
                Statement::Commit | Statement::Rollback => return Ok(begin + 1 + offset),
                Statement::Begin { .. } => return Err(invalid("transactions cannot be nested")),
                Statement::Consume(_) => {
                    return Err(invalid("CONSUME cannot run inside a transaction"));
                }
                Statement::AdvisoryLocks(_) => {
                    return Err(invalid(
                        "advisory locks need a transaction that stays open between requests",
                    ));
                }
                Statement::Savepoint(_)
                | Statement::ReleaseSavepoint(_)
                | Statement::RollbackTo(_) => {
                    return Err(invalid(
                        "savepoints need a transaction that stays open between requests",
                    ));
                }
                _ => {}
            }
        }
        Err(invalid(
            "the transaction has no COMMIT and was rolled back; to keep one open between requests, \
             begin it with POST /v1/api/transactions",
        ))
    }

    /// Runs the transaction between the BEGIN at `begin` and the COMMIT or ROLLBACK at `end`. An
    /// error names the statement that caused it.
    pub(super) async fn transaction(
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
            let json = render::result(&Answer::done(text), user, self.room())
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
