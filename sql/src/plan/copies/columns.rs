//! Finds the columns that a statement copies, from the names in it.

use std::ptr;

use sql_catalog::failure::Result;
use sql_syntax::statement::Statement;
use types::copies::{Copied, NamedColumn, Owners, remember};
use types::ids::TableId;
use types::schema::Column;

use crate::plan::context::Context;
use crate::plan::mentions::{Mention, Mentions, Place};
use crate::plan::owners::{BaseTable, base_tables};

/// A table that a statement reads, and the place that names it.
pub(super) type Source<'m> = (&'m Mention, BaseTable);

/// Returns the copies that the session has put into a table from another one, and that a statement
/// for these owners passes on.
fn copies_in<'a>(context: &Context<'a>, table: TableId, owners: &Owners) -> Vec<&'a Copied> {
    let is_alike = |of: &Copied| match owners {
        Owners::Caller(_) => matches!(of.owners, Owners::Caller(_)),
        Owners::All => of.covers.is_some(),
        Owners::Named(_) => false,
    };
    let all = context.session.copies.iter();
    all.filter(|of| of.into == table && of.table != table && is_alike(of))
        .collect()
}

/// Returns a record without columns for each column that a plain statement assigns.
pub(super) fn skipped_by(
    context: &Context<'_>,
    mentions: &Mentions,
    owners: &Owners,
) -> Result<Vec<Copied>> {
    let assigned = targets(context, mentions, None)?.into_iter();
    let record = |target: Target<'_>| Copied {
        table: target.table,
        columns: Vec::new(),
        into: target.table,
        assigned: target.column,
        is_condition: false,
        fills_nulls: false,
        owners: owners.clone(),
        statement: None,
        covers: None,
    };
    Ok(assigned
        .filter(|of| of.column.is_some())
        .map(record)
        .collect())
}

/// Returns the tables that have owners, or from which a write can pass a copy on.
pub(super) fn sources<'m>(
    context: &Context<'_>,
    mentions: &'m Mentions,
    owners: &Owners,
) -> Result<Vec<Source<'m>>> {
    let mut sources = Vec::new();
    for mention in mentions.tables.iter().filter(|of| of.is_read) {
        for base in base_tables(context, &mention.name)? {
            let passes_on = !copies_in(context, base.table.id, owners).is_empty();
            if (base.table.kind.has_owner() || passes_on) && !base.table.is_relayed() {
                sources.push((mention, base));
            }
        }
    }
    Ok(sources)
}

/// Returns what a statement copies for these owners.
pub(super) fn made_by(
    context: &Context<'_>,
    statement: &Statement,
    owners: &Owners,
) -> Result<Vec<Copied>> {
    let mentions = Mentions::of(statement);
    let sources = sources(context, &mentions, owners)?;
    of_sources(context, (&mentions, &sources), owners, None)
}

/// A column that a statement assigns, or a table to which it adds rows.
struct Target<'m> {
    /// `None` for the table of CREATE TABLE AS.
    mention: Option<&'m Mention>,
    table: TableId,
    /// The name of the column in the statement.
    name: Option<&'m String>,
    column: Option<NamedColumn>,
}

fn targets<'m>(
    context: &Context<'_>,
    mentions: &'m Mentions,
    created: Option<TableId>,
) -> Result<Vec<Target<'m>>> {
    let mut targets = Vec::from_iter(created.map(|table| Target {
        mention: None,
        table,
        name: None,
        column: None,
    }));
    for mention in &mentions.tables {
        let Some(assigned) = &mention.written else {
            continue;
        };
        for BaseTable { table, .. } in base_tables(context, &mention.name)? {
            for name in assigned
                .iter()
                .map(Some)
                .chain(assigned.is_empty().then_some(None))
            {
                let column = name.and_then(|name| table.column_named(name));
                targets.push(Target {
                    mention: Some(mention),
                    table: table.id,
                    name,
                    column: column.map(NamedColumn::of),
                });
            }
        }
    }
    Ok(targets)
}

/// `created` is the table of CREATE TABLE AS.
pub(super) fn of_sources(
    context: &Context<'_>,
    (mentions, sources): (&Mentions, &[Source<'_>]),
    owners: &Owners,
    created: Option<TableId>,
) -> Result<Vec<Copied>> {
    let mut copies = Vec::new();
    if sources.is_empty() {
        return Ok(copies);
    }
    for target in targets(context, mentions, created)? {
        let column = target.mention.zip(target.name);
        for (source, is_condition) in sources.iter().flat_map(|of| [(of, false), (of, true)]) {
            let table = &source.1.table;
            let copy = Copied {
                table: table.id,
                columns: used_columns(mentions, source, &target, is_condition),
                into: target.table,
                assigned: target.column.clone(),
                is_condition,
                fills_nulls: column.is_some_and(|(of, name)| of.nulls.contains(name)),
                owners: owners.clone(),
                statement: None,
                covers: None,
            };
            if copy.columns.is_empty() {
                continue;
            }
            if target.table != table.id {
                for earlier in copies_in(context, table.id, owners) {
                    let passed_on = Copied {
                        table: earlier.table,
                        columns: earlier.columns.clone(),
                        covers: earlier.covers,
                        ..copy.clone()
                    };
                    remember(&mut copies, [&passed_on]);
                }
            }
            remember(&mut copies, table.kind.has_owner().then_some(&copy));
        }
    }
    Ok(copies)
}

/// Returns the columns of a source that give a target its values, or else that select its rows.
fn used_columns(
    mentions: &Mentions,
    (mention, base): &Source<'_>,
    target: &Target<'_>,
    is_condition: bool,
) -> Vec<NamedColumn> {
    // A column that decides only its own new value is not copied.
    let is_own = target.mention.is_some_and(|of| ptr::eq(of, *mention));
    let is_used = |column: &&Column| {
        let uses = |place| mentions.uses(&place, mention, &column.name);
        match (&base.columns, is_condition) {
            (Some(of_view), _) => !is_condition && of_view.contains(&column.id),
            (None, true) => {
                let is_assigned = mention
                    .written
                    .iter()
                    .flatten()
                    .any(|of| *of == column.name);
                !(is_own && is_assigned) && uses(Place::Condition)
            }
            (None, false) if is_own && target.name == Some(&column.name) => false,
            (None, false) => {
                uses(Place::Source) || target.name.cloned().map(Place::Value).is_some_and(uses)
            }
        }
    };
    let used = base.table.columns.iter().filter(is_used);
    used.map(NamedColumn::of).collect()
}
