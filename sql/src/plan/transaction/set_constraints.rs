//! Plans SET CONSTRAINTS.

use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::SetConstraints;
use types::SqlState;
use types::schema::{CheckTime, Table};

use super::deferred::{CheckTimeChange, ForeignKeyId};
use crate::plan::context::{Context, failed};
use crate::plan::draft::Plan;
use crate::plan::schema::constraints::has_constraint;

/// Plans the statement. It has no effect outside of a transaction.
pub(in crate::plan) fn plan(context: &Context<'_>, set: &SetConstraints) -> Result<Plan> {
    let keys = match &set.names {
        None => None,
        Some(names) => {
            let (mut seen, mut keys) = (BTreeSet::new(), Vec::new());
            for name in names {
                if seen.insert((&name.namespace, &name.name)) {
                    keys.extend(named(context, name, set.time)?);
                }
            }
            Some(keys)
        }
    };
    let time = set.time;
    Ok(Plan {
        check_times: Some(CheckTimeChange { keys, time }),
        ..Plan::nothing(Answer::done("Constraints set"))
    })
}

/// Returns the foreign keys with this name in the first namespace that has such a constraint.
fn named(
    context: &Context<'_>,
    name: &QualifiedName,
    time: CheckTime,
) -> Result<Vec<ForeignKeyId>> {
    let (catalog, read) = (context.catalog(), &context.unexpected(Reason::Search));
    for namespace in context.session.path_of(name)? {
        let Some(namespace) = catalog.namespace(read, namespace)? else {
            continue;
        };
        let (mut is_found, mut keys) = (false, Vec::new());
        let tables = catalog.tables_in(read, namespace.record.id)?;
        work::step(tables.len())?;
        for table in tables {
            is_found |= add_named(&table.record, &name.name, time, &mut keys)?;
        }
        if is_found {
            return Ok(keys);
        }
    }
    let message = format!("constraint \"{name}\" does not exist");
    Err(SqlState::UndefinedObject.invalid(message).into())
}

/// Adds the foreign key with this name, if the table has one. Returns true if the table has any
/// constraint with this name.
fn add_named(
    table: &Table,
    name: &str,
    time: CheckTime,
    keys: &mut Vec<ForeignKeyId>,
) -> types::Result<bool> {
    let mut unique = table.indexes.iter();
    if let Some(unique) = unique.find(|index| index.deferrable && index.name == name) {
        return match time {
            CheckTime::Immediate => Ok(true),
            CheckTime::Deferred => Err(SqlState::Unsupported.failed(format!(
                "not supported: deferring the UNIQUE constraint \"{}\"; change the rows in one \
                 statement, after which it is checked",
                unique.name
            ))),
        };
    }
    let mut foreign_keys = table.foreign_keys.iter();
    match foreign_keys.find(|key| key.name == name) {
        Some(key) if key.deferrable.is_some() => {
            keys.push((table.id, key.columns.clone()));
            Ok(true)
        }
        None if !has_constraint(table, name) => Ok(false),
        // As in PostgreSQL, IMMEDIATE is valid for all constraints.
        _ if time == CheckTime::Immediate => Ok(true),
        _ => Err(failed(format!("constraint \"{name}\" is not deferrable"))),
    }
}
