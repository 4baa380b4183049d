//! Inserts the rows of many writes into tables in memory, as a worker does with the tokens of all
//! its answers. Each write becomes FENCE and INSERT, so the planner checks the caller's rights.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use api::append::{AppendFence, AppendRequest, AppendResponse, AppendWrite, FailedWrite};
use parking_lot::Mutex;
use sql::{Param, Parsed, Plan};
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Scan, Snapshot, Visitor};
use types::command::{Command, CommandKind, Fence};
use types::limits::{
    BATCH_PARAMS_MAX, COLUMNS_MAX, RELAYED_TRANSACTION_MAX_BYTES, RESULT_MAX_BYTES,
    SQL_BODY_MAX_BYTES,
};
use types::schema::Role;
use types::value::Value;
use types::{Error, ErrorCode, Result};

use super::allow_list::{Applicant, Names, Stage, check_limit};
use super::evaluate::Evaluation;
use super::planning::{RequestState, StatementSession};
use super::trees::Trees;
use super::values::bound::JsonArray;
use super::values::params;
use super::{BoundStatement, SqlService};
use crate::capacity::memory::RequestMemory;
use crate::limits::{APPEND_ROWS_MAX, APPEND_WRITES_MAX, LISTED_PARAMS_MAX_BYTES};
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::consensus::{View, too_late};

/// Maximum number of rows in one INSERT. It limits the number of texts in the cache of statements.
const STATEMENT_ROWS_MAX: usize = 64;
/// Number of rows after which other tasks get their turn.
const YIELD_AFTER_ROWS: usize = 16;

/// Adds rows to tables in memory.
pub struct Append;

impl Handler for Append {
    const OPERATION: &'static Operation = &Operation {
        number: 71,
        name: "append",
        summary: "Add rows to tables in memory",
        routes: &[Route::post(api::paths::TABLE_APPEND).reads()],
        access: Access::AnyUser,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = Json<AppendRequest>;
    type Reply = AppendResponse;

    async fn run(
        service: &SqlService,
        Json(request): Json<AppendRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<AppendResponse> {
        let (call, writes) = (context.call, request.writes);
        let rows: usize = writes.iter().map(|write| write.rows.len()).sum();
        if writes.len() > APPEND_WRITES_MAX || rows > APPEND_ROWS_MAX {
            let message = format!(
                "a request can have at most {APPEND_WRITES_MAX} writes with {APPEND_ROWS_MAX} rows"
            );
            return Err(invalid(message).into());
        }
        let values: usize = writes
            .iter()
            .flat_map(|write| &write.rows)
            .map(Vec::len)
            .sum();
        let bytes = values * size_of::<Param>();
        let memory = RequestMemory::new(&service.results, &call.caller()?.user, bytes)?;
        let shown = Arc::new(BoundStatement::of_text(api::paths::TABLE_APPEND.to_owned()));
        let now = service.consensus.raft().now().wall_time;
        let running = (service.activity).begin(call, &shown, &Trees::default(), now)?;
        // `Duet-Consistency: local` must not let a write pass with outdated rights.
        let view = service
            .consensus
            .linearizable_view(call.deadline.at())
            .await?;
        let index = view.index;
        let state = Arc::new(Definitions::new(view.state));
        let view = View { index, state };
        let session = (service.planning).session(&view, call, &RequestState::default())?;
        let appending = Appending {
            service,
            call,
            view,
            session,
            inserts: HashMap::new(),
            memory: &memory,
            topics: HashMap::new(),
            bytes: 0,
            rows_since_yield: 0,
        };
        let response = tokio::select! {
            biased;
            response = running.with_threads(appending.run(&writes)) => response?,
            error = running.cancelled() => return Err(error.into()),
        };
        Ok(Reply::json(&response, index)?)
    }
}

/// The table, the columns, the number of rows, and whether the INSERT is for another user.
type Shape<'a> = (&'a str, &'a [String], usize, bool);

/// An in-flight request.
struct Appending<'a> {
    service: &'a SqlService,
    call: &'a Call,
    view: View,
    session: StatementSession,
    inserts: HashMap<Shape<'a>, Trees>,
    memory: &'a RequestMemory<'a>,
    /// The command of FENCE for each topic and group that the caller may use.
    topics: HashMap<(&'a str, &'a str), Fence>,
    /// Encoded size of the plans so far. Defaults can make it much larger than the request.
    bytes: usize,
    rows_since_yield: usize,
}

impl<'a> Appending<'a> {
    /// Plans all writes, and then inserts the rows of those whose fences hold.
    async fn run(mut self, writes: &'a [AppendWrite]) -> Result<AppendResponse> {
        let relay = self.service.planning.relay();
        let hex = |epoch: u64| format!("{epoch:016x}");
        let mut response = AppendResponse::new(hex(relay.epoch()));
        response.linked = relay.linked().into_iter().map(hex).collect();
        let mut planned = Vec::with_capacity(writes.len());
        for (at, write) in writes.iter().enumerate() {
            if Instant::now() >= self.call.deadline.at() {
                return Err(too_late("the request timed out; nothing was changed"));
            }
            match self.is_durable(&write.table)? {
                true => response.durable.push(at),
                false => planned.push((at, self.plan(write).await)),
            }
        }
        let (check, mut rows) = (self.service.relay_check(), Vec::new());
        for (at, commands) in planned {
            match commands.and_then(|commands| check.rows(commands).map_err(|(_, error)| error)) {
                Ok(checked) => rows.extend(checked),
                Err(error) => {
                    response.failed.push(FailedWrite {
                        write: at,
                        status: error.code.http_status(),
                        error: api::error::sql_error(&error),
                    });
                }
            }
        }
        relay.insert(self.view.index, rows);
        Ok(response)
    }

    /// Returns true if the table exists and is not in memory.
    fn is_durable(&self, table: &str) -> Result<bool> {
        let Some((namespace, name)) = table.split_once('.') else {
            return Ok(false);
        };
        let found = (self.service.catalog).table(&*self.view.state, namespace, name);
        let found = self.service.consensus.stored(found)?;
        Ok(found.is_some_and(|found| !found.record.is_relayed()))
    }

    /// Returns the commands of a write.
    async fn plan(&mut self, write: &'a AppendWrite) -> Result<Vec<Command>> {
        let width = write.columns.len();
        if !(1..=COLUMNS_MAX).contains(&width) || write.rows.iter().any(|row| row.len() != width) {
            return Err(invalid(format!(
                "a write must have 1 to {COLUMNS_MAX} columns, and a value for each in every row"
            )));
        }
        let (mut commands, mut bytes) = (Vec::new(), 0);
        if let Some(fence) = &write.fence {
            commands.push(CommandKind::Fence(self.fence(fence).await?).into());
        }
        for rows in (write.rows).chunks(STATEMENT_ROWS_MAX.min((BATCH_PARAMS_MAX - 1) / width)) {
            let plan = self.insert(write, rows).await?;
            if plan.job.is_some() {
                let message = "a background job is changing the table; try again later";
                return Err(Error::new(ErrorCode::WriteConflict, message));
            }
            bytes += plan.encoded_len();
            if bytes > RELAYED_TRANSACTION_MAX_BYTES || self.bytes + bytes > SQL_BODY_MAX_BYTES {
                let message = format!(
                    "the rows are too large: the limit is {RELAYED_TRANSACTION_MAX_BYTES} bytes for \
                     a write, and {SQL_BODY_MAX_BYTES} bytes for a request"
                );
                return Err(Error::new(ErrorCode::ValueTooLarge, message));
            }
            commands.extend(plan.commands);
        }
        self.bytes += bytes;
        Ok(commands)
    }

    /// Returns the command for a fence. The caller's rights do not depend on the lease, so FENCE
    /// is planned once for each group.
    async fn fence(&mut self, fence: &'a AppendFence) -> Result<Fence> {
        let key = (fence.topic_id.as_str(), fence.group_id.as_str());
        if let Some(known) = self.topics.get(&key) {
            let lease_id = fence.lease_id.clone();
            return Ok(Fence {
                lease_id,
                ..known.clone()
            });
        }
        let sql = format!("FENCE {} GROUP $1 LEASE $2", qualified(&fence.topic_id));
        let statements = self.parse(&sql).await?;
        let params = [text(&fence.group_id), text(&fence.lease_id)];
        let mut plan = self.evaluate(&statements, &params, 1).await?;
        match plan.commands.pop().and_then(|command| command.kind) {
            Some(CommandKind::Fence(command)) if plan.commands.is_empty() => {
                self.topics.insert(key, command.clone());
                Ok(command)
            }
            _ => Err(Error::new(
                ErrorCode::InternalError,
                "FENCE has an unknown plan",
            )),
        }
    }

    /// Plans the INSERT of some rows of a write.
    async fn insert(
        &mut self,
        write: &'a AppendWrite,
        rows: &[Vec<api::sql::Param>],
    ) -> Result<Plan> {
        let (table, columns) = (write.table.as_str(), write.columns.as_slice());
        let shape = (table, columns, rows.len(), write.user.is_some());
        let statements = match self.inserts.get(&shape) {
            Some(known) => known.clone(),
            None => {
                self.admit(insert_text((table, columns, 1, write.user.is_some())))?;
                let parsed = self.parse(&insert_text(shape)).await?;
                self.inserts.insert(shape, parsed.clone());
                parsed
            }
        };
        let given = rows.concat();
        let arrays: Vec<_> = JsonArray::all(0, &given, &[], &[]).collect();
        let caller = (self.session.user.name.as_str(), self.call.deadline.at());
        let params = (self.service).convert(caller, given, |given| params::read(given, &[]));
        let mut params = params.await?;
        params.extend(write.user.as_deref().map(text));
        if let (false, Some(statement)) = (arrays.is_empty(), statements.first()) {
            let state = (&self.view, self.session.clone());
            let found = (self.service).json_among((statement, &arrays), state, self.call);
            for array in Box::pin(found).await {
                params[array.param] = array.as_json();
            }
        }
        self.evaluate(&statements, &params, rows.len()).await
    }

    /// Checks the INSERT of one row against the allow list.
    fn admit(&self, text: String) -> Result<()> {
        if self.session.user.role > Role::User {
            return Ok(());
        }
        let applicant = Applicant::new(Arc::new(BoundStatement::of_text(text)), Stage::Bound);
        let sender = (self.session.user.name.as_str(), self.session.now);
        let names = self
            .service
            .planning
            .allow_list
            .check(&*self.view.state, &applicant, sender);
        match self.service.checked(names)? {
            Names::Chosen => Ok(()),
            Names::Listed | Names::Qualified => {
                check_limit(self.call.size(), LISTED_PARAMS_MAX_BYTES, "bytes")
            }
        }
    }

    async fn parse(&self, text: &str) -> Result<Trees> {
        let user = &self.session.user.name;
        self.service
            .parse(text, user, self.call.deadline.at())
            .await
    }

    /// Plans a statement with this number of rows. A slow one runs on a thread of its own.
    async fn evaluate(
        &mut self,
        statements: &Parsed,
        params: &[Param],
        rows: usize,
    ) -> Result<Plan> {
        self.rows_since_yield += rows;
        if self.rows_since_yield > YIELD_AFTER_ROWS {
            self.rows_since_yield = 0;
            tokio::task::yield_now().await;
        }
        let evaluation = Evaluation {
            state: Arc::clone(&self.view.state),
            statements,
            at: 0,
            params,
            session: &self.session,
            in_transaction: false,
            room: RESULT_MAX_BYTES,
            as_values: false,
            memory: Some(self.memory),
        };
        let evaluated = self.service.evaluate(evaluation, self.call.deadline.at());
        Ok(evaluated.await?.plan)
    }
}

/// Returns the text of an INSERT. Its parameters are the values, and then the user.
fn insert_text((table, columns, rows, has_user): Shape<'_>) -> String {
    let width = columns.len();
    let row = |row: usize| {
        let values = (1..=width).map(|at| format!("${}", row * width + at));
        format!("({})", values.collect::<Vec<_>>().join(", "))
    };
    let columns: Vec<_> = columns.iter().map(|name| quoted(name)).collect();
    let insert = format!(
        "INSERT INTO {} ({}) VALUES {} ON CONFLICT DO NOTHING",
        qualified(table),
        columns.join(", "),
        (0..rows).map(row).collect::<Vec<_>>().join(", ")
    );
    match has_user {
        true => format!("EXECUTE AS USER ${} ({insert})", rows * width + 1),
        false => insert,
    }
}

/// Returns a name in quotes, which keywords need too.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns `namespace.name` with each part in quotes.
fn qualified(name: &str) -> String {
    match name.split_once('.') {
        Some((namespace, name)) => format!("{}.{}", quoted(namespace), quoted(name)),
        None => quoted(name),
    }
}

fn text(value: &str) -> Param {
    Value::Text(value.to_owned()).into()
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}

/// A snapshot that reads each definition once, because all writes of a request need the same ones.
struct Definitions {
    state: Arc<dyn Snapshot>,
    known: Mutex<HashMap<Vec<u8>, Option<Vec<u8>>>>,
}

impl Definitions {
    /// Number of keys after which no more are remembered.
    const KEYS_MAX: usize = 64;

    fn new(state: Arc<dyn Snapshot>) -> Definitions {
        let known = Mutex::default();
        Definitions { state, known }
    }
}

impl Read for Definitions {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        // Each write has another user.
        if !Kind::of(key).is_some_and(|kind| kind.is_definition() && kind != Kind::User) {
            return self.state.lookup(key);
        }
        if let Some(value) = self.known.lock().get(key) {
            return Ok(value.clone().map(Cow::Owned));
        }
        let value = self.state.lookup(key)?;
        let mut known = self.known.lock();
        if known.len() < Definitions::KEYS_MAX {
            known.insert(key.to_vec(), value.as_deref().map(<[u8]>::to_vec));
        }
        Ok(value)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        self.state.scan(range, direction)
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        visitor: Visitor<'_>,
    ) -> storage::Result<()> {
        self.state.visit(range, direction, visitor)
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.state.file_bytes(range)
    }
}

#[cfg(test)]
mod tests {
    use sql::Statement;

    use super::*;

    #[test]
    fn names_reach_the_planner_as_they_are() {
        let columns = ["select", "a\") VALUES (1); --", "Ä\\"].map(str::to_owned);
        let text = insert_text(("Chat.to\"ke.ns", &columns, 2, true));
        let parsed = sql::parse::parse(&text).expect("parses");
        let [Statement::ExecuteAs(execute)] = &parsed[..] else {
            panic!("{text}");
        };
        let Statement::Insert(insert) = &*execute.statement else {
            panic!("{text}");
        };
        assert_eq!(execute.user.number(), Some(7));
        assert_eq!(insert.table.namespace.as_deref(), Some("Chat"));
        assert_eq!(insert.table.name, "to\"ke.ns");
        assert_eq!(insert.columns.as_deref(), Some(&columns[..]));
    }
}
