//! Plans REINDEX, which replaces the entries of indexes by those of the rows, in one log entry.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_syntax::statement::Reindex;
use storage::keys::catalog as keys;
use types::ErrorCode;
use types::schema::{Index, Table};

use super::indexes::{self, IndexBuilder};
use super::temporary;
use crate::plan::context::{Context, not_found};
use crate::plan::draft::{Draft, Plan};
use crate::plan::jobs::{self, whole};
use crate::plan::show;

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
    // The rows are stored in the order of the primary key, and a GIN index has no entries.
    let is_meant =
        |index: &Index| index.has_entries() && only.is_none_or(|name| *name == index.name);
    if !found.record.indexes.iter().any(is_meant) {
        return skipped("there are no index entries to rebuild");
    }
    match rebuilt(context, &found, is_meant) {
        // A job would leave a unique index incomplete while it runs, and drop it if it fails.
        Err(Failure::Refused(error))
            if matches!(
                error.code,
                ErrorCode::InvalidInput | ErrorCode::ValueTooLarge
            ) =>
        {
            skipped(&format!(
                "the indexes of \"{table}\" are too large for one transaction; create new ones and \
                 drop the old ones"
            ))
        }
        plan => plan,
    }
}

fn rebuilt(
    context: &Context<'_>,
    found: &Found<Table>,
    is_meant: impl Fn(&Index) -> bool,
) -> Result<Plan> {
    let (table, mut draft) = (&found.record, Draft::default());
    let rows = whole::rows_at_once(context, &mut draft, table)?;
    let mut names = Vec::new();
    for (number, index) in table.indexes.iter().enumerate() {
        if is_meant(index) {
            indexes::remove_entries(&mut draft, table, index);
            indexes::build(
                &mut draft,
                &IndexBuilder::new(context, table, number)?,
                &rows,
            )?;
            names.push(index.name.as_str());
        }
    }
    let names = names.join(", ");
    indexes::audit(context, &mut draft, "REINDEX", (table, &names));
    Ok(draft.into_plan(Answer::done(format!("Rebuilt {names}")))?)
}
