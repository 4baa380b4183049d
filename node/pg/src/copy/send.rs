//! COPY TO.

use std::fmt::Debug;

use bytes::Bytes;
use futures::{Sink, SinkExt, StreamExt};
use pgwire::api::ClientInfo;
use pgwire::api::portal::Format;
use pgwire::api::query::send_execution_response;
use pgwire::api::results::{FieldInfo, QueryResponse, Tag};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::data::DataRow;
use sql::Param;
use sql::statement::{CopyFormat, CopyOptions, CopySubject};
use types::{Error, ErrorCode, SqlState};

use super::super::results::Outcome;
use super::super::session::Session;
use super::super::{errors, values};
use super::table::Table;
use super::write::{self, Writer};
use crate::limits::PG_COPY_PAGE_BYTES;

/// Number of rows in the first page. It is low, because the rows can be large.
const FIRST_PAGE_ROWS: usize = 16;
/// Largest factor by which the number of rows grows from one page to the next.
const PAGE_GROWTH: usize = 4;
/// Largest number of rows in a page.
const PAGE_ROWS_MAX: usize = 50_000;

/// The query or table that COPY TO reads.
enum Source {
    /// The result of a query.
    Query(String),
    /// The query for a table without a primary key.
    WholeTable(String),
    /// A table that is read in the order of its primary key, in pages.
    Table {
        table: Table,
        /// Number of the columns that the client gets.
        copied: usize,
        /// The columns that the client gets, followed by those of the primary key.
        columns: Vec<String>,
        key: Vec<String>,
        /// Largest number of rows in the next page.
        rows_max: usize,
    },
}

/// Runs a COPY TO.
pub async fn send<C>(
    client: &mut C,
    session: &Session,
    subject: CopySubject,
    options: CopyOptions,
) -> PgWireResult<()>
where
    C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    let is_binary = options.format == CopyFormat::Binary;
    let format = match is_binary {
        true => Format::UnifiedBinary,
        false => Format::UnifiedText,
    };
    let mut source = Source::new(session, subject).await?;
    let mut page = source.page(session, &format, Vec::new()).await?;
    let fields = page.row_schema();
    let columns = match &source {
        Source::Query(_) | Source::WholeTable(_) => fields.len(),
        Source::Table { copied, .. } => *copied,
    };
    let count = i16::try_from(columns).unwrap_or(i16::MAX);
    let names: Vec<&str> = fields.iter().take(columns).map(FieldInfo::name).collect();
    let mut writer = Writer::new(options, count);
    writer
        .find_quoted(&names)
        .map_err(|error| errors::of(&error))?;
    let formats = vec![i16::from(is_binary); columns];
    let response = CopyOutResponse::new(is_binary.into(), count, formats);
    client
        .feed(PgWireBackendMessage::CopyOutResponse(response))
        .await?;
    let mut header = writer.header(names.into_iter());
    if !is_binary {
        send_data(client, header.take()).await?;
    }
    // Drivers expect the binary header in the message of the first row, as PostgreSQL sends it.
    let mut after_header = |data: Option<Bytes>| match header.take() {
        Some(header) => Some([header, data.unwrap_or_default()].concat().into()),
        None => data,
    };
    let mut sent_rows = 0;
    loop {
        let (mut rows, mut bytes, mut last) = (0, 0, None);
        while let Some(row) = page.data_rows().next().await {
            let row = row?;
            let data = writer.row(&row);
            (rows, bytes) = (rows + 1, bytes + data.len());
            send_data(client, after_header(Some(data))).await?;
            last = Some(row);
        }
        sent_rows += rows;
        match source.next_key(&fields, last, rows, bytes)? {
            Some(key) => page = source.page(session, &format, key).await?,
            None => break,
        }
    }
    if matches!(source, Source::Table { .. }) {
        session.run("RELEASE copy_page", Vec::new()).await?;
    }
    send_data(client, after_header(writer.trailer())).await?;
    // Use `send`, which flushes. The last row can be large, and its memory is counted only while
    // `page` exists.
    client
        .send(PgWireBackendMessage::CopyDone(CopyDone::new()))
        .await?;
    send_execution_response(client, Tag::new("COPY").with_rows(sent_rows)).await
}

async fn send_data<C>(client: &mut C, data: Option<Bytes>) -> PgWireResult<()>
where
    C: Sink<PgWireBackendMessage> + Unpin,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    if let Some(data) = data {
        let message = PgWireBackendMessage::CopyData(CopyData::new(data));
        client.feed(message).await?;
    }
    Ok(())
}

/// Runs a further query of COPY, which returns the names of columns.
async fn column_names(session: &Session, query: &str) -> PgWireResult<Vec<String>> {
    super::texts(session.run_continued(query, Vec::new()).await?)
}

impl Source {
    async fn new(session: &Session, subject: CopySubject) -> PgWireResult<Source> {
        let (name, named) = match subject {
            CopySubject::Query(text) => return Ok(Source::Query(text)),
            CopySubject::Table { name, columns } => (name, columns),
        };
        // All queries must see the definition and the rows of one state, which the first one takes.
        session.begin_implicitly().await?;
        let table = super::table(session, name).await?;
        let key = super::texts(session.run(&table.key_query(), Vec::new()).await?)?;
        if !named.is_empty() {
            let generated = column_names(session, &table.generated_query()).await?;
            if let Some(name) = generated.iter().find(|name| named.contains(name)) {
                let message = format!(
                    "column \"{name}\" is a generated column; generated columns cannot be used in \
                     COPY, so use COPY (SELECT …) TO"
                );
                return Err(errors::of(
                    &SqlState::InvalidColumnReference.invalid(message),
                ));
            }
        }
        let mut columns = match named.is_empty() {
            true => column_names(session, &table.columns_query()).await?,
            false => named,
        };
        if key.is_empty() || columns.is_empty() {
            return Ok(Source::WholeTable(table.select(&columns)));
        }
        session.set_savepoint("copy_page").await?;
        let copied = columns.len();
        for name in &key {
            if !columns.contains(name) {
                columns.push(name.clone());
            }
        }
        Ok(Source::Table {
            table,
            copied,
            columns,
            key,
            rows_max: FIRST_PAGE_ROWS,
        })
    }

    /// Reads the rows after the one with this key, or the first rows. If they are too large for one
    /// result, it reads fewer.
    async fn page(
        &mut self,
        session: &Session,
        format: &Format,
        last: Vec<Param>,
    ) -> PgWireResult<QueryResponse> {
        let outcome = match self {
            Source::Query(text) => session.run(text, last).await?,
            Source::WholeTable(text) => session.run_continued(text, last).await?,
            Source::Table {
                table,
                columns,
                key,
                rows_max,
                ..
            } => loop {
                let query = table.page(columns, key, !last.is_empty(), *rows_max);
                let result = session.run_continued(&query, last.clone()).await;
                match result {
                    // The rows may be much larger than those of the last page.
                    Err(error) if *rows_max > 1 && errors::is_too_large(&error) => {
                        // The error has aborted the transaction.
                        session.run("ROLLBACK TO copy_page", Vec::new()).await?;
                        *rows_max /= 2;
                    }
                    result => break result?,
                }
            },
        };
        match outcome {
            Outcome::Rows(result, _) => result.encoded("COPY", format, None),
            Outcome::Done(_) | Outcome::Noticed(..) | Outcome::Deallocated(..) => {
                let message = "the query of COPY returns no rows";
                Err(errors::of(&Error::new(ErrorCode::InvalidSql, message)))
            }
        }
    }

    /// Returns the key of the last row that was sent, or none if there are no more rows. `rows` and
    /// `bytes` are the size of its page.
    fn next_key(
        &mut self,
        fields: &[FieldInfo],
        last: Option<DataRow>,
        rows: usize,
        bytes: usize,
    ) -> PgWireResult<Option<Vec<Param>>> {
        let Source::Table {
            columns,
            key,
            rows_max,
            ..
        } = self
        else {
            return Ok(None);
        };
        let Some(last) = last.filter(|_| rows == *rows_max) else {
            return Ok(None);
        };
        let fitting = PG_COPY_PAGE_BYTES * rows / bytes.max(1);
        *rows_max = fitting.clamp(1, PAGE_ROWS_MAX.min(rows * PAGE_GROWTH));
        let last: Vec<Option<&[u8]>> = write::values(&last).collect();
        let of_key = key.iter().filter_map(|name| {
            let at = columns.iter().position(|column| column == name)?;
            let (value, field) = (last.get(at)?, fields.get(at)?);
            let value = values::parameter(*value, field.format(), field.datatype());
            Some(value.map_err(|error| errors::of(&error)))
        });
        of_key
            .map(|value| value.map(Param::from))
            .collect::<PgWireResult<_>>()
            .map(Some)
    }
}
