//! Keeps a migration from losing the rows of other owners (docs/adr/0074-every-user.md).
//!
//! A write reaches the rows of one owner, and DROP those of all. So the plain write of a `dba` gets
//! a notice, and its plan says what it has copied. [`drops`] refuses to drop what a copy has
//! missed.

mod attempts;
mod columns;
mod drops;
mod repetition;

use std::slice;
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_syntax::statement::{EveryUser, Statement};
use storage::Read;
use types::copies::{AT_COMMIT, Copied, Owners};
use types::schema::{Role, Table};

use self::columns::{Source, made_by, of_sources, skipped_by, sources};
use super::context::Context;
use super::coverage;
use super::draft::Plan;
use super::mentions::Mentions;
use super::owners::next_owner;
use super::transaction::reshaped::decode;
use super::writes::insert;

/// Adds the copies and the notice to the finished plan of a statement.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it drops something that is only partly copied.
pub(super) async fn follow(
    context: &Context<'_>,
    statement: &Statement,
    mut plan: Plan,
) -> Result<Plan> {
    let session = &context.session;
    // The statements in DO have done this themselves.
    if session.role < Role::Dba || matches!(statement, Statement::Do(_)) {
        return Ok(plan);
    }
    if statement.may_define() {
        Box::pin(drops::check(context, statement, &mut plan)).await?;
    }
    match statement {
        Statement::ExecuteAs(execute) if reads_rows(&execute.statement) => {
            let owners = Owners::Named(vec![execute.user(context.params)?]);
            plan.copies = made_by(context, &execute.statement, &owners)?;
        }
        Statement::CreateTableAs(create) if !create.with_data || !plan.writes => {}
        _ if reads_rows(statement) => {
            let created = match statement {
                Statement::CreateTableAs(_) => {
                    drops::changed_tables(&plan).into_values().flatten().next()
                }
                _ => None,
            };
            let created = created.map(decode).transpose()?.map(|table| table.id);
            let mentions = Mentions::of(statement);
            let owners = Owners::Caller(session.user.to_owned());
            let sources = sources(context, &mentions, &owners)?;
            plan.copies = of_sources(context, (&mentions, &sources), &owners, created)?;
            if let Some(table) = first_with_others(context, &sources)? {
                if let (Statement::Update(update), false) = (statement, plan.copies.is_empty()) {
                    let text = repetition::text_of(update);
                    let record = text.and_then(|text| repetition::record(context, &text));
                    for copy in &mut plan.copies {
                        copy.statement.clone_from(&record);
                    }
                }
                let mut skipped = skipped_by(context, &mentions, &owners)?;
                let is_copied = |of: &Copied| {
                    let mut copies = plan.copies.iter();
                    copies.any(|copy| (copy.into, &copy.assigned) == (of.into, &of.assigned))
                };
                skipped.retain(|of| !is_copied(of));
                plan.copies.extend(skipped);
                plan.answer = plan.answer.with_notice(format!(
                    "table {} also has rows of other owners, which this statement has skipped; \
                     EXECUTE AS EVERY USER (…) reaches them",
                    table.qualified_name()
                ));
            }
        }
        _ => {}
    }
    coverage::extend(context, &mut plan)?;
    Ok(plan)
}

/// Returns what EXECUTE AS EVERY USER copies.
pub(super) fn made_for_all(context: &Context<'_>, every: &EveryUser) -> Result<Vec<Copied>> {
    let mut copies = made_by(context, &every.statement, &Owners::All)?;
    // Those that it passes on are only as complete as the earlier copy.
    for copy in copies.iter_mut().filter(|of| of.covers.is_none()) {
        copy.statement = repetition::record(context, &every.text);
        copy.covers = Some(AT_COMMIT);
    }
    Ok(copies)
}

/// Returns true for a write that may depend on existing rows.
fn reads_rows(statement: &Statement) -> bool {
    use Statement::*;
    match statement {
        Insert(insert) => insert::needs_query(insert),
        Update(_) | Delete(_) | Merge(_) | With(_) | Truncate(_) | CreateTableAs(_) => true,
        _ => false,
    }
}

/// Returns the first table in which somebody else than the caller has rows.
fn first_with_others<'s>(
    context: &Context<'_>,
    sources: &'s [Source<'_>],
) -> Result<Option<&'s Arc<Table>>> {
    // A notice must not make a transaction conflict with these owners.
    let read = context.snapshot();
    let read: &dyn Read = read.unrecorded().map_or(read, |base| base);
    let tables = sources.iter().map(|(_, base)| &base.table);
    for table in tables.filter(|table| table.kind.has_owner()) {
        let owner = match next_owner(read, slice::from_ref(table), "")? {
            Some(first) if first == context.session.user => {
                next_owner(read, slice::from_ref(table), &first)?
            }
            first => first,
        };
        if owner.is_some() {
            return Ok(Some(table));
        }
    }
    Ok(None)
}
