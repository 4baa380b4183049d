//! Sends the result of one statement while its query runs, so that it can be larger than memory.
//!
//! The query runs on its own thread, and waits while its client has not received the last parts. So
//! only few parts are in memory at the same time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::sql::RowFormat;
use futures::future::BoxFuture;
use sql::statement::UserStatements;
use sql::{ArrowWriter, Param, Portion, ResultColumn, RowStream, Statement};
use storage::Snapshot;
use tokio::sync::mpsc;
use types::cell::{JsonStyle, push_json_string, write_json};
use types::ids::LogIndex;
use types::limits::{RESULT_PART_BYTES, RESULT_STALL_MAX_MS};
use types::{Error, ErrorCode, Result};

use super::allow_list::Stage;
use super::execute::Sql;
use super::planning::{RequestState, StatementSession};
use super::threads::Running;
use super::trees::Trees;
use super::values::bound::missing_sql;
use super::{BoundStatement, SqlService, activity, catch_panic, invalid};
use crate::capacity::memory::{Responses, Unsent};
use crate::limits::{LISTED_DEADLINE_MAX_MS, RESULT_STREAM_MAX_MS};
use crate::requests::call::Call;
use crate::requests::counters::Metrics;
use crate::requests::handler::{CallContext, Handler, OpensStream};
use crate::requests::operation::Operation;
use crate::state::consensus::{Consensus, stopping, too_late};

/// A request to run a statement and to send its rows while the query runs, in a format that allows
/// this. The statement is in the body of the call, as for [`Sql`].
pub struct RowsRequest {
    /// The format.
    pub format: RowFormat,
    /// When this future completes, because the node is stopping, the result ends with an error.
    pub stop: BoxFuture<'static, ()>,
}

impl OpensStream for RowsRequest {
    const OPERATION: &'static Operation = Sql::OPERATION;
    type Service = SqlService;
    type Stream = ResultStream;

    async fn open(self, service: &SqlService, context: CallContext<'_>) -> Result<ResultStream> {
        service.stream(context.call, self.format, self.stop).await
    }
}

/// The result of a statement that is still running.
pub struct ResultStream {
    /// Log index that the rows reflect.
    pub index: LogIndex,
    /// The parts of the result. It is incomplete if the channel closes before the last one.
    pub parts: mpsc::Receiver<ResultPart>,
}

/// A part of a result.
#[derive(Debug)]
pub enum ResultPart {
    /// Rows in the requested format.
    Rows(Unsent),
    /// The last part: the result is complete.
    End,
    /// The last part: the query has failed after its first rows.
    Failed(Error),
}

impl SqlService {
    /// Starts a statement that only reads, and returns its result as soon as there are rows. When
    /// `stop` is ready, the result ends with an error.
    ///
    /// The deadline of the call applies to the first rows. Afterwards, each time the client has
    /// received some rows, the query has the same time to return the next ones.
    ///
    /// # Errors
    /// Those of the statement before its first rows, INVALID_INPUT for other statements, and
    /// DEADLINE_EXCEEDED, RATE_LIMIT_EXCEEDED and OVERLOADED if it cannot run in time.
    async fn stream(
        &self,
        call: &Call,
        format: RowFormat,
        stop: BoxFuture<'static, ()>,
    ) -> Result<ResultStream> {
        let rows_timeout = call.deadline.at().saturating_duration_since(Instant::now());
        let longest_ms = match self.statements_of_user(&call.caller()?.user)? {
            UserStatements::Listed => LISTED_DEADLINE_MAX_MS,
            UserStatements::Any | UserStatements::Log => RESULT_STREAM_MAX_MS,
        };
        let until = Instant::now() + Duration::from_millis(longest_ms);
        let bound = self.bound(call).await?;
        if !bound.parts.is_empty() {
            return Err(missing_sql());
        }
        let applicant = self
            .admit(
                Arc::clone(&bound),
                Stage::Bound,
                &call.caller()?.user,
                call.deadline.at(),
            )
            .await?;
        let statements = self
            .parse(&bound.text, &call.caller()?.user, call.deadline.at())
            .await;
        let statements = statements?;
        streamable(call, &statements)?;
        let text = Arc::new(BoundStatement::of_text(bound.text.clone()));
        let now = self.consensus.raft().now().wall_time;
        let listed = self.activity.begin(call, &text, &statements, now)?;
        let view = self.consensus.view_for(call).await?;
        let state = RequestState {
            namespace: bound.namespace.clone(),
            applicant: Some(applicant),
            counts: Some(Arc::clone(listed.counts())),
            ..RequestState::default()
        };
        let session = self.planning.session(&view, call, &state)?;
        let mut params = bound.params.clone();
        let found = self.json_among(
            (&statements[0], &bound.arrays),
            (&view, session.clone()),
            call,
        );
        for array in found.await {
            params[array.param] = array.as_json();
        }
        let query = Query {
            session,
            state: view.state,
            params,
            format,
            statements,
            responses: self.responses.clone(),
        };
        let kind = query.statements[0].kind();
        let (sender, mut made) = mpsc::channel(1);
        let user = Arc::clone(&query.session.user);
        let work = query.run(self.consensus.clone(), sender);
        // `work` sends the result itself, so ignore what the thread returns.
        let started = self
            .streams
            .start(&user.name, call.deadline.at(), work, drop);
        let running = listed.with_threads(started).await?;
        let first = tokio::select! {
            first = running.wait_for(call.deadline.at(), made.recv()) => first,
            error = listed.cancelled() => Err(error),
        };
        let first = match first.map(|part| part.unwrap_or_else(unfinished)) {
            Ok(ResultPart::Failed(error)) | Err(error) => {
                self.metrics.statement_failed(Some(kind), error.code);
                return Err(error);
            }
            Ok(part) => part,
        };
        let (client, parts) = mpsc::channel(1);
        let relay = Relay {
            running,
            listed,
            made,
            client,
            rows_timeout,
            until,
            kind,
            metrics: Arc::clone(&self.metrics),
        };
        tokio::spawn(relay.run(first, stop));
        Ok(ResultStream {
            index: view.index,
            parts,
        })
    }
}

/// Returns an error unless the result of the statements can be streamed.
fn streamable(call: &Call, statements: &[Statement]) -> Result<()> {
    if call.session.transaction.is_some() {
        let message = "a result in this format cannot belong to a transaction; request \
                       application/json";
        return Err(Error::new(ErrorCode::InvalidInput, message));
    }
    if let Some(statement) = statements.iter().find(|of| of.runs_alone()) {
        let message = format!(
            "the result of {} cannot be sent in this format; request application/json",
            statement.kind()
        );
        return Err(Error::new(ErrorCode::InvalidInput, message));
    }
    if let [statement] = statements
        && statement.is_read()
        && !matches!(statement, Statement::Consume(_))
    {
        return Ok(());
    }
    let message = "only the result of a single SELECT, VALUES, SHOW, DESCRIBE or EXPLAIN can \
                   be sent in this format, and it cannot lock rows or change sequences; request \
                   application/json";
    Err(Error::new(ErrorCode::InvalidInput, message))
}

/// Returns the error that ends a result if the thread of the statement ended without a result.
fn unfinished() -> ResultPart {
    let message = "the thread of a statement ended without a result";
    ResultPart::Failed(Error::new(ErrorCode::InternalError, message))
}

/// A statement with everything that it needs on its own thread.
struct Query {
    session: StatementSession,
    state: Arc<dyn Snapshot>,
    /// A single statement.
    statements: Trees,
    params: Vec<Param>,
    format: RowFormat,
    responses: Responses,
}

impl Query {
    /// Runs the statement and sends the parts of its result.
    async fn run(self, consensus: Consensus, parts: mpsc::Sender<ResultPart>) {
        let sent = consensus.planned(catch_panic(self.send(&parts)).await);
        let last = match sent {
            Ok(()) => ResultPart::End,
            Err(error) => ResultPart::Failed(error.at_statement(0)),
        };
        // The client may have left.
        drop(parts.send(last).await);
    }

    /// Sends the rows. Returns early if the client has left.
    async fn send(&self, parts: &mpsc::Sender<ResultPart>) -> sql::Result<()> {
        let (state, statement) = (Arc::clone(&self.state), &self.statements[0]);
        let rows = self.session.stream(state, statement, &self.params);
        let mut rows = rows.await?;
        let mut writer = Writer::new(self.format, &rows)?;
        while let Some(portion) = rows.next().await? {
            writer.add(&portion, rows.columns())?;
            if let Some(counts) = &self.session.counts {
                counts.add_rows(portion.row_count() as u64);
            }
            // Send rows at once if the query needs time to find more.
            let is_due = writer.written_bytes() >= RESULT_PART_BYTES || !rows.is_ready();
            if is_due && !self.send_part(writer.part(), parts).await {
                return Ok(());
            }
        }
        writer.finish()?;
        if writer.written_bytes() > 0 {
            self.send_part(writer.part(), parts).await;
        }
        Ok(())
    }

    /// Sends rows as soon as the user has memory for them. Returns false if the client has left.
    async fn send_part(&self, rows: Vec<u8>, parts: &mpsc::Sender<ResultPart>) -> bool {
        let Ok(place) = parts.reserve().await else {
            return false;
        };
        tokio::select! {
            rows = self.responses.keep_copy(&self.session.user.name, &rows) => {
                place.send(ResultPart::Rows(rows));
                true
            }
            () = parts.closed() => false,
        }
    }
}

/// Writes rows in one of the formats.
enum Writer {
    Ndjson {
        /// The names of the columns, as JSON with a colon.
        names: Vec<String>,
        out: String,
    },
    Arrow(Box<ArrowWriter>),
}

impl Writer {
    /// Creates the writer for a format.
    ///
    /// # Errors
    /// INVALID_SQL if two columns have the same name, and the format does not allow it.
    fn new(format: RowFormat, rows: &RowStream) -> sql::Result<Writer> {
        match format {
            RowFormat::Ndjson => Ok(Writer::Ndjson {
                names: names(rows.columns())?,
                out: String::new(),
            }),
            RowFormat::Arrow => Ok(Writer::Arrow(Box::new(ArrowWriter::new(rows)?))),
        }
    }

    fn add(&mut self, rows: &Portion, columns: &[ResultColumn]) -> sql::Result<()> {
        match self {
            Writer::Ndjson { names, out } => {
                for row in rows.values(columns)? {
                    out.push('{');
                    for (at, (name, value)) in names.iter().zip(&row).enumerate() {
                        if at > 0 {
                            out.push(',');
                        }
                        out.push_str(name);
                        write_json(value, JsonStyle::Cell, out);
                    }
                    out.push_str("}\n");
                }
                Ok(())
            }
            Writer::Arrow(writer) => writer.add(rows),
        }
    }

    fn finish(&mut self) -> sql::Result<()> {
        match self {
            Writer::Ndjson { .. } => Ok(()),
            Writer::Arrow(writer) => writer.finish(),
        }
    }

    fn written_bytes(&mut self) -> usize {
        match self {
            Writer::Ndjson { out, .. } => out.len(),
            Writer::Arrow(writer) => writer.written().len(),
        }
    }

    /// Returns the bytes that were written since the last part.
    fn part(&mut self) -> Vec<u8> {
        match self {
            Writer::Ndjson { out, .. } => std::mem::take(out).into_bytes(),
            Writer::Arrow(writer) => std::mem::take(writer.written()),
        }
    }
}

/// Returns the names of the members of a row's JSON object.
fn names(columns: &[ResultColumn]) -> Result<Vec<String>> {
    let mut different = BTreeSet::new();
    let name = |column: &ResultColumn| {
        if !different.insert(column.name.clone()) {
            let message = format!(
                "two columns are named \"{}\"; rename one of them with AS",
                column.name
            );
            return Err(invalid(&message));
        }
        let mut json = String::new();
        push_json_string(&mut json, &column.name);
        json.push(':');
        Ok(json)
    };
    columns.iter().map(name).collect()
}

/// Passes the parts of a result on to the client. Ends the query if the client stops reading, and
/// the result if the query has no more rows in time.
struct Relay {
    running: Running,
    listed: activity::Running,
    /// The parts that the query returns.
    made: mpsc::Receiver<ResultPart>,
    client: mpsc::Sender<ResultPart>,
    /// Longest time to wait for the next rows of the query.
    rows_timeout: Duration,
    /// The time at which the query ends, even if it still returns rows.
    until: Instant,
    /// Kind of the statement.
    kind: &'static str,
    metrics: Arc<Metrics>,
}

impl Relay {
    /// Passes on all parts. Stops early if the client has disconnected or stops reading.
    async fn run(mut self, first: ResultPart, mut stop: BoxFuture<'static, ()>) {
        let mut end = Box::pin(tokio::time::sleep_until(self.until.into()));
        let stall_max = Duration::from_millis(RESULT_STALL_MAX_MS);
        let mut part = first;
        while matches!(part, ResultPart::Rows(_)) {
            let sent = tokio::select! {
                biased;
                () = &mut end => {
                    part = ResultPart::Failed(too_late("the statement timed out"));
                    break;
                }
                sent = tokio::time::timeout(stall_max, self.client.send(part)) => sent,
                error = self.listed.cancelled() => {
                    part = ResultPart::Failed(error);
                    break;
                }
            };
            match sent {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => {
                    tracing::info!("a client stopped reading its result; ending the query");
                    return;
                }
            }
            let deadline = (Instant::now() + self.rows_timeout).min(self.until);
            let next = tokio::select! {
                biased;
                error = self.listed.cancelled() => Err(error),
                () = &mut stop => Err(stopping()),
                next = self.running.wait_for(deadline, self.made.recv()) => next,
                () = self.client.closed() => return,
            };
            part = match next {
                Ok(next) => next.unwrap_or_else(unfinished),
                Err(error) => ResultPart::Failed(error),
            };
        }
        match &part {
            ResultPart::Failed(error) => self.metrics.statement_failed(Some(self.kind), error.code),
            ResultPart::Rows(_) | ResultPart::End => self.metrics.statement_done(self.kind),
        }
        // End the query first, because the client may never read the last part.
        drop((self.running, self.listed, self.made));
        drop(tokio::time::timeout(stall_max, self.client.send(part)).await);
    }
}

#[cfg(test)]
mod tests {
    use sql::Rows;
    use types::value::{DataType, Value};

    use super::*;

    fn rows(names: [&str; 2]) -> RowStream {
        let rows = Rows {
            columns: vec![
                ResultColumn::new(names[0], DataType::BigInt),
                ResultColumn::new(names[1], DataType::Bytes),
            ]
            .into(),
            rows: vec![
                vec![Value::BigInt(7), Value::Bytes(vec![0, 255])],
                vec![Value::Null, Value::Null],
            ],
        };
        RowStream::of(&rows).expect("the values have the types of the columns")
    }

    #[tokio::test]
    async fn each_row_is_a_line() {
        let mut rows = rows(["a", "b\""]);
        let mut writer = Writer::new(RowFormat::Ndjson, &rows).expect("the names differ");
        while let Some(portion) = rows.next().await.expect("has rows") {
            writer.add(&portion, rows.columns()).expect("writes");
        }

        let expected = "{\"a\":\"7\",\"b\\\"\":[0,255]}\n{\"a\":null,\"b\\\"\":null}\n";
        assert_eq!(writer.part(), expected.as_bytes());
    }

    #[test]
    fn rows_with_equal_names_are_refused_as_objects() {
        let rows = rows(["a", "a"]);
        assert!(Writer::new(RowFormat::Ndjson, &rows).is_err());
        assert!(Writer::new(RowFormat::Arrow, &rows).is_ok());
    }
}
