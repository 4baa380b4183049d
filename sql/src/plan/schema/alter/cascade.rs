//! Finds the constraints that are dropped together with a column or another constraint.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_syntax::names::fold;
use sql_syntax::parse::columns_in;
use sql_syntax::statement::TableChange;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::Expr;
use types::ids::ColumnId;
use types::schema::{ForeignKey, Table};

use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan};
use crate::plan::schema::edits::Edits;
use crate::plan::schema::foreign_keys::referencing;

/// Returns true if a change drops a column of the primary key.
pub fn drops_key_column(table: &Table, changes: &[TableChange]) -> bool {
    changes.iter().any(|change| match change {
        TableChange::Drop {
            column, cascade, ..
        } => drops_one_of(table, (column, *cascade), &table.primary_key),
        _ => false,
    })
}

/// Returns true if DROP COLUMN drops one of `columns`. With CASCADE, it also drops the generated
/// columns that use the named one.
fn drops_one_of(table: &Table, (name, cascade): (&str, bool), columns: &[ColumnId]) -> bool {
    let Some(dropped) = table.column_named(name) else {
        return false;
    };
    // If the text cannot be parsed, DROP COLUMN reports this when it looks for generated columns.
    let uses_it = |text: &str| columns_in(table, text).is_ok_and(|of| of.contains(&dropped.id));
    let mut generated = columns
        .iter()
        .filter_map(|id| table.column(*id)?.generated.as_deref());
    columns.contains(&dropped.id) || (cascade && generated.any(uses_it))
}

/// Returns the implied DROP CONSTRAINT if the statement drops a column of the primary key, but does
/// not drop the key by its name.
pub fn dropped_key(table: &Table, changes: &[TableChange]) -> Option<TableChange> {
    let name = table.key_name();
    let is_implied = drops_key_column(table, changes) && !drops_constraint(changes, &name);
    is_implied.then_some(TableChange::DropConstraint {
        name,
        if_exists: false,
        cascade: false,
    })
}

fn drops_constraint(changes: &[TableChange], dropped: &str) -> bool {
    let mut changes = changes.iter();
    changes
        .any(|change| matches!(change, TableChange::DropConstraint { name, .. } if name == dropped))
}

/// Returns the plan that drops the foreign keys which reference a column or constraint that is
/// dropped with CASCADE. Returns `None` if there are none.
pub fn drop_references(
    context: &Context<'_>,
    table: &Table,
    changes: &[TableChange],
) -> Result<Option<Plan>> {
    let mut edits = None;
    for child in referencing(context, table)? {
        let id = child.record.id;
        let is_dropped = |key: &ForeignKey| {
            // The statement may drop a foreign key of the table itself by its name.
            let is_named = id == table.id && drops_constraint(changes, &key.name);
            !is_named && changes.iter().any(|change| cascades_to(table, change, key))
        };
        if child.record.foreign_keys.iter().any(is_dropped)
            && let Some(child) = edits
                .get_or_insert_with(Edits::default)
                .table(context, id)?
        {
            child.foreign_keys.retain(|key| !is_dropped(key));
        }
    }
    let Some(edits) = edits else {
        return Ok(None);
    };
    let mut draft = Draft::default();
    edits.write(&mut draft);
    Ok(Some(draft.into_plan(Answer::done(""))?))
}

/// Returns true if a change of the table drops the foreign key with CASCADE.
fn cascades_to(table: &Table, change: &TableChange, key: &ForeignKey) -> bool {
    match change {
        _ if key.parent != table.id => false,
        TableChange::Drop {
            column,
            cascade: true,
            ..
        } => drops_one_of(table, (column, true), &key.parent_columns),
        TableChange::DropConstraint {
            name,
            cascade: true,
            ..
        } => match key.parent_index {
            None => *name == table.key_name(),
            Some(id) => {
                let mut indexes = table.indexes.iter();
                indexes.any(|index| index.id == id && index.name == *name)
            }
        },
        _ => false,
    }
}

/// Returns the columns that the statement reads in USING, except those that get another type.
pub fn read_by_using(changes: &[TableChange]) -> BTreeSet<String> {
    let (mut read, mut retyped) = (BTreeSet::new(), BTreeSet::new());
    for change in changes {
        let TableChange::Type(change) = change else {
            continue;
        };
        retyped.insert(change.column.clone());
        let _: ControlFlow<()> = visit_expressions(&change.using, |expr| {
            match expr {
                Expr::Identifier(name) => read.extend([fold(name)]),
                Expr::CompoundIdentifier(parts) => read.extend(parts.last().map(fold)),
                _ => {}
            }
            ControlFlow::Continue(())
        });
    }
    &read - &retyped
}
