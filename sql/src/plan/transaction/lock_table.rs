//! Plans LOCK TABLE.
//!
//! Other transactions that lock the table wait, as they do for a locked row. Writers wait only for
//! a limited time. The plan therefore expects that its rows are unchanged, so that the transaction
//! fails after such a write instead of continuing with outdated rows.
//!
//! A user whom policies bind may delay only the writers of the rows that they admit. Such a user
//! gets the expectation, and takes turns with the other such users who lock the same rows.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::locks::{IfLocked, RowLock};
use sql_catalog::{permissions, work};
use sql_query::owner;
use sql_syntax::statement::LockTable;
use storage::keys::rows::owner_prefix;
use types::SqlState;

use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::unchanged::rows_unchanged;

pub(in crate::plan) fn plan(context: &Context<'_>, lock: &LockTable) -> Result<Plan> {
    if !context.in_transaction {
        let message = "LOCK TABLE can only be used in transaction blocks";
        return Err(SqlState::NoTransaction.invalid(message).into());
    }
    let (mut expectations, mut locked_tables, mut turns) = (Vec::new(), Vec::new(), Vec::new());
    for name in &lock.tables {
        work::step(1)?;
        let found = context.table(name)?;
        let table = &found.record;
        context.permissions().require(table, permissions::UPDATE)?;
        table.require_durable("LOCK TABLE")?;
        let (id, owner) = (table.storage_id(), owner(table, &context.session));
        let is_bound = context.permissions().is_bound(table)?;
        expectations.push(rows_unchanged(context.snapshot(), id, owner)?);
        if owner.is_none() && !is_bound {
            locked_tables.push(id);
        }
        if is_bound && lock.if_locked == IfLocked::Wait {
            let name = [&found.key[..], &owner_prefix(id, owner)].concat();
            turns.push((name, lock.is_shared));
        }
        if let Some(locks) = context.session.locking.filter(|_| !is_bound) {
            locks.add(vec![RowLock {
                key: found.key.into(),
                version: found.version,
                is_shared: lock.is_shared,
                if_locked: lock.if_locked,
            }])?;
        }
    }
    Ok(Plan {
        expectations,
        locked_tables,
        turns,
        ..Plan::nothing(Answer::done("Tables locked"))
    })
}
