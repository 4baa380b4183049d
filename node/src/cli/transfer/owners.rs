//! Reads the rows of all owners of a USER or STREAM table. Only EXECUTE AS USER returns the rows of
//! another user. Its results are not streamed, so they are read in pages.

use api::{Param, SqlRequest};
use client::{Client, RequestOptions};
use serde::Deserialize;
use serde_json::Value as Json;
use types::SqlState;

use super::cells::{Elements, cell_text};
use super::json::Cells;
use super::{OWNER, Table, first_column};
use crate::cli::backup::persist;
use crate::cli::error::{CliError, is_temporary};
use crate::cli::topic::select;

/// Number of rows in a page, unless they are too large for one result.
const PAGE_ROWS: usize = 5_000;

/// A response whose numbers keep all their digits.
#[derive(Deserialize)]
struct Response {
    results: [Page; 1],
}

#[derive(Deserialize)]
struct Page {
    schema: Vec<api::results::SchemaField>,
    rows: Vec<Vec<Param>>,
}

/// Fails if the caller is an administrator, and a query would skip the rows of other owners.
pub async fn refuse_partial(client: &Client, query: &str) -> Result<(), CliError> {
    // The export itself refuses any other text.
    let Ok(&[query]) = sql::split(query).as_deref() else {
        return Ok(());
    };
    let request = SqlRequest {
        // The line break ends a comment that the query may end with.
        sql: Some(format!("EXPLAIN ({query}\n)")),
        row_security: Some(false),
        ..Default::default()
    };
    let options = RequestOptions::read();
    let Err(error) = client.execute(&request, &options).await else {
        return Ok(());
    };
    let state = error.received().and_then(|of| of.sqlstate.as_deref());
    // The export itself reports an invalid query. It may also read what policies let a user see.
    match state == Some(SqlState::WrongState.as_str()) || is_temporary(&error) {
        true => Err(error.into()),
        false => Ok(()),
    }
}

/// Calls `write` with the owner and the cells of each row. The first cell is the owner, too.
pub async fn each_row(
    client: &Client,
    (table, columns): (&Table, &[String]),
    mut write: impl AsyncFnMut(&str, Cells) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let key = first_column(select(client, &table.statements.key_query(), Vec::new()).await?);
    let key = if key.is_empty() {
        vec!["ctid".to_owned()]
    } else {
        key
    };
    let selected = [columns, &key].concat();
    let owners =
        "SELECT user_id FROM system.row_owners WHERE namespace_id = $1 AND table_name = $2";
    let mut rows_max = PAGE_ROWS;
    for owner in table.names(client, owners).await? {
        let mut last: Vec<Json> = Vec::new();
        loop {
            let query = table
                .statements
                .page(&selected, &key, !last.is_empty(), rows_max);
            let user = last.len() + 1;
            let sql = format!("EXECUTE AS USER ${user} WITHOUT POLICIES ({query})");
            let params = last.iter().cloned().chain([owner.as_str().into()]);
            let request = SqlRequest::with_params(sql, params.collect::<Vec<_>>());
            let read = async || {
                client
                    .execute_as::<Response>(&request, &RequestOptions::read())
                    .await
            };
            let [page] = match persist(read).await {
                Err(error) if rows_max > 1 && is_too_large(&error) => {
                    rows_max /= 2;
                    continue;
                }
                answer => answer?.body.results,
            };
            let is_last = page.rows.len() < rows_max;
            for row in page.rows {
                let of_key = row.iter().zip(&page.schema).skip(columns.len());
                last = of_key
                    .map(|(cell, column)| cell_text(cell.json(), Elements::of(column)).into())
                    .collect();
                let first = (OWNER.to_owned(), Json::from(owner.as_str()).into());
                let cells = [first].into_iter().chain(columns.iter().cloned().zip(row));
                write(&owner, Cells(cells.collect())).await?;
            }
            if is_last {
                break;
            }
        }
    }
    Ok(())
}

fn is_too_large(error: &client::Error) -> bool {
    let state = error
        .received()
        .and_then(|received| received.sqlstate.as_deref());
    state == Some(SqlState::LimitExceeded.as_str())
}
