//! COPY FROM.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use futures::{Sink, SinkExt};
use pgwire::api::copy::CopyHandler;
use pgwire::api::query::send_execution_response;
use pgwire::api::results::Tag;
use pgwire::api::{ClientInfo, PgWireConnectionState};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::{CopyData, CopyDone, CopyFail, CopyInResponse};
use pgwire::messages::response::TransactionStatus;
use sql::Param;
use sql::names::QualifiedName;
use sql::statement::{CopyFormat, CopyOptions};
use tokio::sync::Mutex;
use types::SqlState;
use types::limits::{BATCH_PARAMS_MAX, PG_COPY_INSERT_BYTES, PG_COPY_INSERT_ROWS};
use types::value::Value;

use super::super::memory::Held;
use super::super::session::{Session, session};
use super::super::statement::ChosenTypes;
use super::super::{errors, parameters, values};
use super::read::{Reader, Tuples};
use super::table::Table;

/// The hint in the error for a COPY that is too large for one transaction.
const IN_PARTS_HINT: &str = "COPY inserts all rows in one transaction, whose size is limited. To \
                             load more into an empty table, use COPY … WITH (FREEZE). For other \
                             tables, run SET duet.copy_in_parts = on outside of a transaction. \
                             Rows then stay in the table if a later one causes an error.";

/// The COPY FROM that a connection is running.
#[derive(Default)]
struct Running(Mutex<Option<Input>>);

/// The rows of a COPY FROM.
struct Input {
    table: Table,
    columns: Vec<String>,
    reader: Reader,
    /// The values of complete rows that have not been inserted.
    values: Vec<Value>,
    /// Approximate size of these values, in bytes.
    bytes: usize,
    /// The connection's memory for these values and for the data of the reader.
    held: Held,
    /// True if the rows are committed in parts.
    in_parts: bool,
    /// The name of the table if the statement has FREEZE, until its first rows are inserted.
    frozen: Option<QualifiedName>,
    inserted_rows: usize,
    /// Number of the last line whose row was inserted.
    inserted_line: u64,
}

/// Begins a COPY FROM, and asks the client for its data. `frozen` is the name of the table, if the
/// statement has FREEZE.
pub async fn begin<C>(
    client: &mut C,
    session: &Session,
    (table, frozen): (Table, Option<QualifiedName>),
    named: Vec<String>,
    options: CopyOptions,
    is_extended: bool,
) -> PgWireResult<()>
where
    C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    let columns = super::columns(session, &table, named).await?;
    // This returns the error for a table or column that does not exist.
    session
        .describe(&table.select(&columns), &ChosenTypes::default())
        .await?;
    if columns.is_empty() {
        let message = "not supported: COPY FROM for a relation that is not a table";
        return Err(errors::of(&SqlState::Unsupported.invalid(message)));
    }
    let insert = table.insert(&columns, 1);
    let described = session.describe(&insert, &ChosenTypes::default()).await?;
    let types = described.params.into_iter().map(values::pg_type);
    let of_reader = columns.iter().cloned().zip(types).collect();
    let is_binary = options.format == CopyFormat::Binary;
    let count = i16::try_from(columns.len()).unwrap_or(i16::MAX);
    let formats = vec![i16::from(is_binary); columns.len()];
    let input = Input {
        table,
        columns,
        reader: Reader::new(options, of_reader)?,
        values: Vec::new(),
        bytes: 0,
        held: session.memory.nothing(),
        in_parts: session.copies_in_parts().await,
        frozen,
        inserted_rows: 0,
        inserted_line: 0,
    };
    *running(client).0.lock().await = Some(input);
    let response = CopyInResponse::new(is_binary.into(), count, formats);
    client
        .send(PgWireBackendMessage::CopyInResponse(response))
        .await?;
    client.set_state(PgWireConnectionState::CopyInProgress(is_extended));
    Ok(())
}

fn running(client: &impl ClientInfo) -> Arc<Running> {
    let extensions = client.session_extensions();
    extensions.get_or_insert_with(Running::default)
}

impl Input {
    /// Inserts the rows that have arrived. The last ones wait until there are enough for a
    /// statement.
    async fn insert_most(&mut self, session: &Session) -> PgWireResult<()> {
        // Count at least as much as before, because the reader's buffer never shrinks.
        let bytes = self
            .held
            .bytes()
            .max(self.reader.unread_bytes() + self.bytes);
        let held = self.held.resize(bytes);
        held.map_err(|error| errors::of(&error))?;
        let rows_max = (BATCH_PARAMS_MAX / self.columns.len()).clamp(1, PG_COPY_INSERT_ROWS);
        while let Some(row) = self.reader.next_row()? {
            self.bytes += row.iter().map(size).sum::<usize>();
            self.values.extend(row);
            let rows = self.values.len() / self.columns.len();
            if rows >= rows_max || self.bytes >= PG_COPY_INSERT_BYTES {
                if !self.in_parts {
                    session.begin_implicitly().await?;
                    if let Some(table) = self.frozen.take() {
                        session.begin_load(table).await?;
                    }
                }
                let cancels = session.cancel.count();
                self.insert(session).await?;
                // A request that came too late for this part still ends the COPY.
                if session.cancel.count() != cancels {
                    return Err(PgWireError::QueryCanceled);
                }
                session.cancel.listen().await;
            }
        }
        Ok(())
    }

    /// Inserts the last rows.
    async fn finish(&mut self, session: &Session) -> PgWireResult<()> {
        self.reader.complete();
        self.insert_most(session).await?;
        match self.values.is_empty() {
            true => Ok(()),
            false => self.insert(session).await,
        }
    }

    async fn insert(&mut self, session: &Session) -> PgWireResult<()> {
        let mut values = std::mem::take(&mut self.values);
        let rows = values.len() / self.columns.len();
        let text = self.table.insert(&self.columns, rows);
        let (first, last) = (self.inserted_line + 1, self.reader.line());
        if let Some(columns) = self.reader.binary_columns() {
            let tuples = Tuples {
                values,
                columns,
                first_line: first,
            };
            let converted = parameters::converted(&session.client, tuples, Tuples::converted);
            values = converted.await.map_err(|error| errors::of(&error))??;
        }
        // The limits of a user refuse a commit, with the same SQLSTATE as a transaction that is too
        // large. Outside of a transaction, this statement is that commit.
        let in_transaction = session.status().await != TransactionStatus::Idle;
        let inserted = session
            .run(&text, values.into_iter().map(Param::from).collect())
            .await;
        inserted.map_err(|error| {
            let place = format!("COPY, lines {first} to {last}");
            if self.in_parts {
                return errors::within(error, format!("{place}; the lines before are committed"));
            }
            let is_too_large = in_transaction && errors::is_too_large(&error);
            let error = errors::within(error, place);
            match is_too_large {
                true => errors::with_hint(error, IN_PARTS_HINT),
                false => error,
            }
        })?;
        self.bytes = 0;
        self.inserted_rows += rows;
        self.inserted_line = last;
        Ok(())
    }
}

/// Returns about how many bytes a value has in a request.
fn size(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 8,
    }
}

/// Receives the data of COPY FROM. After an error, the loop in `server.rs` rolls the rows back.
pub struct Receiver;

#[async_trait]
impl CopyHandler for Receiver {
    async fn on_copy_data<C>(&self, client: &mut C, message: CopyData) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let (session, running) = (session(client)?, running(client));
        let mut running = running.0.lock().await;
        let Some(input) = running.as_mut() else {
            return Ok(());
        };
        input.reader.add(&message.data);
        let inserted = input.insert_most(&session).await;
        if inserted.is_err() {
            *running = None;
        }
        inserted
    }

    async fn on_copy_done<C>(&self, client: &mut C, _: CopyDone) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let (session, running) = (session(client)?, running(client));
        let input = running.0.lock().await.take();
        let Some(mut input) = input else {
            return Ok(());
        };
        session.cancel.check()?;
        input.finish(&session).await?;
        // Commit before the tag is sent, because some clients ignore errors after it.
        session.end_implicit().await?;
        client.set_transaction_status(session.status().await);
        let tag = Tag::new("COPY").with_rows(input.inserted_rows);
        send_execution_response(client, tag).await
    }

    async fn on_copy_fail<C>(&self, client: &mut C, message: CopyFail) -> PgWireError
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        *running(client).0.lock().await = None;
        errors::copy_failed(&message.message)
    }
}
