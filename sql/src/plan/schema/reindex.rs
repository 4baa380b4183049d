//! Plans REINDEX, which replaces the entries of indexes by those of the rows.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_query::StoredRow;
use sql_query::definitions::names::identifier;
use sql_syntax::statement::Reindex;
use storage::Snapshot;
use storage::keys::catalog as keys;
use types::ErrorCode;
use types::job::JobWork;
use types::schema::{Index, Staleness, Table};

use super::indexes::{self, IndexBuilder};
use super::temporary;
use crate::plan::context::{Context, Planner, not_found};
use crate::plan::draft::{Draft, Plan, exceeds_plan, json};
use crate::plan::jobs;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::show;
use crate::plan::unchanged::zones_unchanged;

pub(in crate::plan) fn plan(context: &Context<'_>, reindex: &Reindex) -> Result<Plan> {
    let (table, only) = match reindex {
        Reindex::Table(name) => (name.clone(), None),
        Reindex::Index(name) => {
            let table = indexes::table_of(context, name)?;
            (
                table.ok_or_else(|| not_found("relation", name))?,
                Some(&name.name),
            )
        }
    };
    show::visible(context, &table)?;
    let found = context.relation(&table)?;
    let skipped = |reason: &str| Ok(Plan::nothing(Answer::skipped(reason)));
    match temporary::require(context, &table, keys::table_name, "REINDEX") {
        Err(Failure::Refused(error)) => return skipped(&error.message),
        allowed => allowed?,
    }
    if let Some(job) = found.record.jobs().next() {
        return Ok(jobs::wait_for(job));
    }
    let unfilled = unfilled(context, &found.record);
    // The rows are stored in the order of the primary key, so that has no entries.
    let is_meant = |index: &Index| {
        (index.has_entries() || unfilled.contains(&index))
            && only.is_none_or(|name| *name == index.name)
    };
    if !found.record.indexes.iter().any(is_meant) {
        return skipped("there are no index entries to rebuild");
    }
    match rebuilt(context, &found, is_meant) {
        Err(Failure::Refused(error))
            if error.code == ErrorCode::InvalidInput || error == exceeds_plan() =>
        {
            skipped(&format!(
                "the indexes of \"{table}\" are too large for one transaction; run REINDEX outside \
                 a transaction"
            ))
        }
        plan => plan,
    }
}

/// Returns the empty indexes of a table that REINDEX would fill.
fn unfilled<'t>(context: &Context<'_>, table: &'t Table) -> Vec<&'t Index> {
    let indexes = table.indexes.iter().enumerate().filter(|(at, index)| {
        !index.has_entries()
            && IndexBuilder::new(context, table, *at).is_ok_and(|of| of.can_be_filled())
    });
    indexes.map(|(_, index)| index).collect()
}

impl Planner {
    /// Returns the names of all empty indexes that REINDEX would fill, as SQL.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn unfilled_indexes(&self, read: &Arc<dyn Snapshot>) -> Result<Vec<String>> {
        let types = UserTypes::new(read, self.engine.catalog());
        let (context, mut names) = (
            Context::new(self, read, Session::of_server(0, &types)),
            Vec::new(),
        );
        for table in context.search_tables()? {
            for index in unfilled(&context, &table.record) {
                let (namespace, name) =
                    (identifier(&table.record.namespace), identifier(&index.name));
                names.push(format!("{namespace}.{name}"));
            }
        }
        Ok(names)
    }
}

fn rebuilt(
    context: &Context<'_>,
    found: &Found<Table>,
    is_meant: impl Fn(&Index) -> bool,
) -> Result<Plan> {
    let (mut table, mut draft) = (Table::clone(&found.record), Draft::default());
    let numbers = 0..table.indexes.len();
    let numbers: Vec<usize> = numbers.filter(|at| is_meant(&table.indexes[*at])).collect();
    for &at in &numbers {
        let index = &mut table.indexes[at];
        if !index.has_entries() {
            draft.expect([zones_unchanged(context.snapshot())?]);
            (index.is_filled, index.staleness) = (true, Some(Staleness::Pending));
            index.has_written_json = index.uses_json_parts();
        }
    }
    match whole::all_rows(context, &mut draft, &table, Large::of(context))? {
        Some(rows) => at_once(context, &mut draft, &mut table, &numbers, &rows)?,
        None => start_job(context, &mut draft, &mut table, &numbers)?,
    }
    if table.indexes != found.record.indexes {
        draft.put(found.key.clone(), json(&table));
    }
    let names: Vec<&str> = numbers.iter().map(|at| &*table.indexes[*at].name).collect();
    let names = names.join(", ");
    indexes::audit(context, &mut draft, "REINDEX", (&table, &names));
    Ok(draft.into_plan(Answer::done(format!("Rebuilt {names}")))?)
}

/// Replaces the entries of the indexes at these positions. `rows` are all rows of the table, which
/// the caller must store.
pub(super) fn at_once(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    numbers: &[usize],
    rows: &[StoredRow],
) -> Result<()> {
    for &at in numbers {
        indexes::remove_entries(draft, table, &table.indexes[at]);
        indexes::build(draft, &IndexBuilder::new(context, table, at)?, rows)?;
        table.indexes[at].staleness = None;
    }
    Ok(())
}

/// Starts the job that rebuilds the indexes at these positions. The table must have no other job,
/// and the caller must store it.
pub(in crate::plan) fn start_job(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    numbers: &[usize],
) -> Result<()> {
    let statement = match numbers {
        [at] => format!(
            "REINDEX INDEX {}.{}",
            table.namespace, table.indexes[*at].name
        ),
        _ => format!("REINDEX TABLE {}", table.qualified_name()),
    };
    let job = jobs::start(context, draft, table, statement, JobWork::RebuildIndexes)?;
    for &at in numbers {
        table.indexes[at].rebuilt_by = Some(job);
    }
    Ok(())
}
