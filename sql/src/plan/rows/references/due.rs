//! Checks the references that deferrable foreign keys have allowed, when they are due.
//!
//! A transaction can move to a later state before it commits, and other clients write between the
//! check and the commit. So the check returns expectations for everything that it relies on.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{PROVISIONAL_INDEX, versioned};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::work;
use storage::{Read, Snapshot};
use types::Error;
use types::command::Expectation;

use super::{Enforcer, Reference, parent_table};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::Plan;
use crate::plan::transaction::deferred::{self, DeferredReference};

/// The result of a check that has found no violation.
#[derive(Debug)]
pub struct CheckedReferences {
    /// The expectations under which the references stay valid. A transaction needs those of the
    /// check at its end.
    pub plan: Plan,
    /// The keys of the parent rows that other transactions have written. Each has the error for the
    /// case that the row is removed before the commit.
    pub violations: BTreeMap<Bytes, Error>,
}

impl Default for CheckedReferences {
    fn default() -> CheckedReferences {
        CheckedReferences {
            plan: Plan::nothing(Answer::done("")),
            violations: BTreeMap::new(),
        }
    }
}

impl Planner {
    /// Checks references that are due in a transaction. `read` is the state that the transaction
    /// has produced so far.
    ///
    /// # Errors
    /// `FOREIGN_KEY_VIOLATION` if one of them still has no parent row.
    pub fn check_references(
        &self,
        read: Arc<dyn Snapshot>,
        session: &Session<'_>,
        references: &[DeferredReference],
    ) -> Result<CheckedReferences> {
        let context = Context {
            planner: self,
            read,
            session: *session,
            params: &[],
            in_transaction: true,
        };
        Enforcer::new(&context).check_deferred(references)
    }
}

impl Enforcer<'_> {
    /// Returns `FOREIGN_KEY_VIOLATION` if one of the references still has no parent row.
    pub(super) fn check_deferred(
        &self,
        references: &[DeferredReference],
    ) -> Result<CheckedReferences> {
        let (context, mut checked) = (self.context, CheckedReferences::default());
        for references in references.chunk_by(|a, b| a.id == b.id) {
            let Some((table, columns)) = references.first().map(|first| &first.id) else {
                continue;
            };
            // The transaction may have dropped the table or the foreign key.
            let Some(child) = context.catalog().table_by_id(context.snapshot(), *table)? else {
                continue;
            };
            let child = child.record;
            for key in deferred::foreign_keys(&child, columns) {
                let parent = match key.parent == child.id {
                    true => Arc::clone(&child),
                    false => parent_table(context, &child, key)?.record,
                };
                let reference = Reference::new(&child, &parent, key);
                for due in references {
                    self.check_one(&reference, due, &mut checked)?;
                }
            }
        }
        Ok(checked)
    }

    fn check_one(
        &self,
        reference: &Reference<'_>,
        due: &DeferredReference,
        checked: &mut CheckedReferences,
    ) -> Result<()> {
        work::step(1)?;
        let (owner, values) = (due.owner.as_deref(), &due.values);
        let violation = || reference.violation(self.context, owner, values, due.is_lost);
        let key = Bytes::from(reference.parent_key(owner, values));
        let Some(parent) = self.state.get(&key)? else {
            let (rows, same) = self.referencing_rows(reference, owner, values)?;
            if !rows.is_empty() {
                return Err(violation());
            }
            // Other clients can add references only to a parent row that they see.
            checked
                .plan
                .expectations
                .extend(due.is_lost.then_some(same));
            return Ok(());
        };
        if versioned(&key, &parent)?.0.index == PROVISIONAL_INDEX {
            return Ok(());
        }
        let error = match violation() {
            Failure::Refused(error) => error,
            failure @ Failure::Storage(_) => return Err(failure),
        };
        if checked.violations.insert(key.clone(), error).is_none() {
            checked.plan.expectations.push(Expectation::exists(key));
        }
        Ok(())
    }
}
