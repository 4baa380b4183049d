//! Moves the sequences of an existing table past the numbers of the restored rows. They can be
//! behind after RESTART, in a table that was created again, and in another cluster.

use client::Client;
use sql::Catalog;
use sql::catalog::sequence_position;
use sql::parse::default_sequences;
use sql::query::definitions::names::{FullName, literal};
use sql::sequences::split_name;
use storage::Read;
use tokio::task::block_in_place;
use types::schema::{Column, DefaultExpr};

use super::columns::Mapping;
use super::existing::ExistingColumn;
use crate::backup::load::failed;
use crate::cli::backup::requests::query;
use crate::cli::backup::rows::Writer;
use crate::cli::error::CliError;
use crate::cli::terminal::report;

/// Sets the sequence of each column to its position in the backup, unless it is further already.
/// `state` is the loaded backup.
pub async fn advance(
    client: &Client,
    writer: &mut Writer<'_>,
    state: &dyn Read,
    mapping: &Mapping<'_>,
) -> Result<(), CliError> {
    for (column, at) in &mapping.inserted {
        let last = block_in_place(|| last_number(state, &mapping.backup.columns[*at]))?;
        let Some((number, behind)) = last else {
            continue;
        };
        let Some(sequence) = sequence_of(client, &mapping.table.name, column).await? else {
            continue;
        };
        // In a transaction, setval conflicts with other clients that take numbers meanwhile. So it
        // never moves the sequence back.
        let name = sequence.text();
        let statement = format!(
            "BEGIN; SELECT setval({}, {number}) FROM {sequence} WHERE last_value {behind} {number} \
             OR (last_value = {number} AND NOT is_called); COMMIT",
            literal(&name)
        );
        if let Some(reason) = writer.try_execute(&statement).await? {
            report(format_args!(
                "duet: not restored: the position of sequence {name}: {reason}"
            ));
        }
    }
    Ok(())
}

/// Returns the last number of a column's sequence in the backup, and the operator that is true for
/// the numbers before it. Returns none if the sequence is unused, or repeats its numbers anyway.
fn last_number(state: &dyn Read, column: &Column) -> Result<Option<(i64, &'static str)>, CliError> {
    let text = match &column.default {
        Some(DefaultExpr::Identity { sequence, .. }) => Some(sequence.clone()),
        default => default_sequences(default.as_ref()).map_err(failed)?.pop(),
    };
    let Some(name) = text.as_deref().and_then(full_name) else {
        return Ok(None);
    };
    let found = Catalog::new().sequence(state, &name.namespace, &name.name);
    let Some(sequence) = found.map_err(failed)?.map(|found| found.record) else {
        return Ok(None);
    };
    let position = sequence_position(state, &sequence).map_err(failed)?;
    let is_needed = (position > 0 || sequence.is_called) && !sequence.cycle;
    let behind = if sequence.increment > 0 { "<" } else { ">" };
    let number = sequence.number(position).filter(|_| is_needed);
    Ok(number.map(|number| (number, behind)))
}

/// Returns the sequence from which a column of the existing table takes its default.
async fn sequence_of(
    client: &Client,
    table: &FullName,
    column: &ExistingColumn,
) -> Result<Option<FullName>, CliError> {
    let text = match column.default_value.as_deref() {
        Some(default) if default.ends_with(" AS IDENTITY") => {
            let names = vec![table.to_string().into(), column.name.as_str().into()];
            let serial = "SELECT pg_get_serial_sequence($1, $2)";
            let mut found: Vec<(Option<String>,)> = query(client, serial, names).await?;
            found.pop().and_then(|(text,)| text)
        }
        default => {
            let default = default.map(|text| DefaultExpr::Expression(text.to_owned()));
            default_sequences(default.as_ref()).map_err(failed)?.pop()
        }
    };
    Ok(text.as_deref().and_then(full_name))
}

fn full_name(text: &str) -> Option<FullName> {
    let (namespace, name) = split_name(text)?;
    Some(FullName::new(namespace?, name))
}
