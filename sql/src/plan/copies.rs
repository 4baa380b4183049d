//! Keeps an administrator from losing the rows of other owners
//! (docs/adr/0098-rules-for-migrations.md).
//!
//! A plain write reaches the rows of one owner, and DROP those of all. So the plain write of a
//! `dba` fails if it would skip rows, and each plan names the tables that it updates or copies.
//! [`drops`] refuses to drop them unless the copies are complete.

pub(super) mod attempts;
mod drops;

use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_query::other_owner;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{EveryUser, Statement};
use types::SqlState;
use types::copies::{AT_COMMIT, Copied};
use types::schema::{Role, Table};

use super::context::Context;
use super::coverage;
use super::draft::Plan;
use super::mentions::Mentions;
use super::owners::base_tables;

/// Checks the finished plan of a statement, and adds its records.
///
/// # Errors
/// SQLSTATE 55000 if the statement skips the rows of other owners, or drops a partly copied table.
pub(super) fn follow(context: &Context<'_>, statement: &Statement, mut plan: Plan) -> Result<Plan> {
    if context.session.role < Role::Dba {
        return Ok(plan);
    }
    // The statements in DO have done the rest themselves.
    if let Statement::Do(block) = statement {
        for table in with_owners(context, &attempts::through_variables(block))? {
            refuse_other_owners(context, &table)?;
            plan.copies.push(Copied::Partial(table.id));
        }
        return Ok(plan);
    }
    if statement.may_define() {
        drops::check(context, statement, &mut plan)?;
    }
    let is_skipped = matches!(statement, Statement::CreateTableAs(_)) && !plan.writes;
    if attempts::reads_rows(statement) && !is_skipped {
        let mentions = Mentions::of(statement);
        let is_of_application = mentions.selects_by_param && !context.session.is_in_block;
        for table in with_owners(context, &mentions.read())? {
            if !is_of_application {
                refuse_other_owners(context, &table)?;
            }
            if mentions.stores_values {
                plan.copies.push(Copied::Partial(table.id));
            }
        }
    }
    coverage::extend(context, &mut plan)?;
    Ok(plan)
}

/// Refuses an administrator's plain statement on a table in which another owner has rows.
pub(super) fn refuse_other_owners(context: &Context<'_>, table: &Table) -> Result<()> {
    let Some(owner) = other_owner(context.snapshot(), table, &context.session)? else {
        return Ok(());
    };
    let message = format!(
        "table {} has rows of other owners, such as \"{owner}\", which this statement would skip; \
         put an INSERT, UPDATE, DELETE or MERGE into EXECUTE AS EVERY USER (…) to reach all rows, \
         or into EXECUTE AS USER 'name' (…) to reach those of one owner; use DELETE there for \
         TRUNCATE, and INSERT … SELECT for CREATE TABLE … AS",
        table.qualified_name()
    );
    let error = SqlState::WrongState.failed(message);
    Err(error.of_table(&table.name).into())
}

/// Returns the records of an EXECUTE AS EVERY USER that succeeds.
pub(super) fn made_for_all(context: &Context<'_>, every: &EveryUser) -> Result<Vec<Copied>> {
    let mut copies = Vec::new();
    for table in with_owners(context, &attempts::copied_names(&every.statement))? {
        let mut earlier = context.session.copies.iter();
        let earlier = earlier.find(|of| of.table() == Some(table.id));
        copies.push(match earlier.map(Copied::covered) {
            None => Copied::Complete(table.id, AT_COMMIT),
            Some(Some((id, since))) => match coverage::if_unwritten(context, id, since)? {
                Some(_) => Copied::Complete(id, AT_COMMIT),
                None => Copied::Complete(id, 0),
            },
            Some(None) => Copied::Partial(table.id),
        });
    }
    Ok(copies)
}

/// Returns the USER and STREAM tables that have these names, or are behind views with these names.
fn with_owners(context: &Context<'_>, names: &[QualifiedName]) -> Result<Vec<Arc<Table>>> {
    let mut tables = Vec::new();
    for name in names {
        tables.extend(base_tables(context, name)?);
    }
    tables.retain(|table| table.kind.has_owner());
    tables.sort_by_key(|table| table.id);
    tables.dedup_by_key(|table| table.id);
    Ok(tables)
}
