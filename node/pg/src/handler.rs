//! Answers the messages of the protocol. The crate `pgwire` reads and writes them.
//!
//! The session decides which transaction a statement runs in, and knows its status. An error of any
//! function here is sent to the client by the loop in `server.rs`.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Sink, SinkExt, StreamExt};
use pgwire::api::auth::{
    AuthDriver, AuthOutcome, DefaultServerParameterProvider, ServerParameterProvider,
    StartupHandler, protocol_negotiation, save_startup_parameters_to_metadata,
};
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::{
    ExtendedQueryHandler, SimpleQueryHandler, send_execution_response, send_query_response,
    send_ready_for_query,
};
use pgwire::api::results::{FieldInfo, QueryResponse, Response, Tag};
use pgwire::api::stmt::StoredStatement;
use pgwire::api::store::{Entry, PortalStore};
use pgwire::api::{
    ClientInfo, ClientPortalStore, ConnectionHandle, ConnectionManager, DEFAULT_NAME,
    PgWireConnectionState,
};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::data::{NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
    PortalSuspended, Sync as SyncMessage, TARGET_TYPE_BYTE_PORTAL, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use service::capacity::share::Shares;
use service::requests::admission::Admission;
use sql::statement::SessionStatement;
use tokio::sync::OnceCell;
use types::limits::BODY_SMALL_BYTES;
use types::trace::TraceParent;

use super::calls::create_public;
use super::login::Login;
use super::long_texts::{Literals, StatementText};
use super::prepared::{Prepared, Preparer};
use super::process_ids::ProcessIds;
use super::results::{Outcome, ResultRows, described_fields};
use super::session::{Session, session};
use super::session_state::SessionState;
use super::{copy, errors, long_texts, startup};
use crate::limits::PG_MEMORY_MAX_BYTES;

/// Longest time that a login waits for the namespace `public`. It exists after the first login,
/// unless the cluster has no leader.
const PUBLIC_WAIT_MAX: Duration = Duration::from_secs(2);
/// Approximate size of a prepared statement or portal without its texts and values, in bytes.
const ITEM_BYTES: usize = 256;
/// Approximate size of a parameter without its value, in bytes.
const PARAM_BYTES: usize = 64;

/// Answers the messages of all connections.
pub struct Handler {
    admission: Arc<Admission>,
    /// True if clients on other machines need no TLS for SCRAM.
    without_tls: bool,
    /// Limits the memory of all connections together, with one slot for each byte.
    memory: Shares<String>,
    startup: AuthDriver<Parameters, Session>,
    /// Set when the namespace `public` exists.
    public: OnceCell<()>,
}

impl Handler {
    /// Returns a handler whose statements can be cancelled through `connections`.
    pub fn new(
        admission: Arc<Admission>,
        without_tls: bool,
        connections: Arc<ConnectionManager>,
    ) -> Handler {
        Handler {
            memory: Shares::of_users(PG_MEMORY_MAX_BYTES, admission.roles()),
            admission,
            without_tls,
            startup: AuthDriver::new(Parameters)
                .with_pid_secret_key_generator(Arc::new(ProcessIds::default()))
                .with_connection_manager(connections),
            public: OnceCell::new(),
        }
    }
}

// ---- Start of a connection --------------------------------------------------------------------

/// The settings that a client learns when it connects.
struct Parameters;

impl ServerParameterProvider for Parameters {
    fn server_parameters<C: ClientInfo>(&self, client: &C) -> Option<HashMap<String, String>> {
        let mut defaults = DefaultServerParameterProvider::default();
        defaults.server_version = "15.0".into();
        defaults.date_style = "ISO, MDY".into();
        defaults.is_superuser = false;
        let mut parameters = defaults.server_parameters(client)?;
        // An invalid setting has already ended the login.
        if let Ok(state) = SessionState::new(startup::settings(client.metadata()), 0) {
            parameters.extend(state.reported());
        }
        Some(parameters)
    }
}

#[async_trait]
impl StartupHandler for Handler {
    async fn on_startup<C>(
        &self,
        client: &mut C,
        message: PgWireFrontendMessage,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        match message {
            PgWireFrontendMessage::Startup(startup) => {
                protocol_negotiation(client, &startup).await?;
                save_startup_parameters_to_metadata(client, &startup);
                let login = Login::new(
                    Arc::clone(&self.admission),
                    self.without_tls,
                    self.memory.clone(),
                );
                let begun = self.startup.begin_authentication(client, Box::new(login));
                begun.await.map(drop)
            }
            PgWireFrontendMessage::PasswordMessageFamily(message) => {
                let outcome = self.startup.advance_authentication(client, message).await?;
                let AuthOutcome::Authenticated {
                    identity: Some(session),
                    final_message,
                } = outcome
                else {
                    return Ok(());
                };
                let public = self
                    .public
                    .get_or_try_init(|| create_public(&self.admission));
                match tokio::time::timeout(PUBLIC_WAIT_MAX, public).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::warn!(%error, "cannot create the namespace public"),
                    Err(_) => tracing::warn!("timed out while creating the namespace public"),
                }
                let completed = self.startup.complete_authentication(client, final_message);
                completed.await?;
                let extensions = client.session_extensions();
                let handle = extensions.get::<Arc<ConnectionHandle>>();
                let handle = handle.map(|handle| Arc::clone(&*handle));
                let (backend_pid, _) = client.pid_and_secret_key();
                extensions.insert(session.of_connection(backend_pid, handle));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Tells the client that the session is ready for the next statement.
async fn finish<C>(client: &mut C, session: &Session) -> PgWireResult<()>
where
    C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
    C::PortalStore: PortalStore,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    for (name, value) in session.changed_reports().await {
        let changed = ParameterStatus::new(name, value);
        let changed = PgWireBackendMessage::ParameterStatus(changed);
        client.feed(changed).await?;
    }
    let status = session.status().await;
    client.set_transaction_status(status);
    if status == TransactionStatus::Idle {
        // Portals hold results. As in PostgreSQL, they end with their transaction.
        client.portal_store().clear_portals();
        session.portals.clear();
    }
    send_ready_for_query(client, status).await
}

/// Sends the notices of a statement.
async fn notify<C>(client: &mut C, notices: &[errors::Notice]) -> PgWireResult<()>
where
    C: Sink<PgWireBackendMessage> + Unpin + Send,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    for notice in notices {
        let notice = PgWireBackendMessage::NoticeResponse(errors::notice(notice));
        client.feed(notice).await?;
    }
    Ok(())
}

fn bind_complete() -> PgWireBackendMessage {
    PgWireBackendMessage::BindComplete(BindComplete::new())
}

/// Sends a message, if there is one.
async fn feed_owed<C>(client: &mut C, message: Option<PgWireBackendMessage>) -> PgWireResult<()>
where
    C: Sink<PgWireBackendMessage> + Unpin + Send,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    if let Some(message) = message {
        client.feed(message).await?;
    }
    Ok(())
}

/// Removes a prepared statement, or all of them if `name` is `None`.
fn deallocate<C>(client: &C, session: &Session, name: Option<String>)
where
    C: ClientPortalStore,
    C::PortalStore: PortalStore,
{
    let names = match name {
        Some(name) => {
            session.statements.remove(&name);
            vec![name]
        }
        None => session.statements.clear(),
    };
    for name in names {
        client.portal_store().rm_statement(&name);
    }
}

/// Removes a portal.
fn close_portal<C>(client: &C, session: &Session, name: &str)
where
    C: ClientPortalStore,
    C::PortalStore: PortalStore,
{
    client.portal_store().rm_portal(name);
    session.portals.remove(name);
}

// ---- Simple queries ---------------------------------------------------------------------------

#[async_trait]
impl SimpleQueryHandler for Handler {
    async fn on_query<C>(&self, client: &mut C, message: Query) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let statements = long_texts::split(&session.client, &message.query).await;
        if statements.is_err() {
            session.note_unsplit(&message.query).await;
        }
        let (statements, traceparent) = statements.map_err(|error| errors::of(&error))?;
        if statements.is_empty() {
            let empty = EmptyQueryResponse::new();
            client
                .feed(PgWireBackendMessage::EmptyQueryResponse(empty))
                .await?;
        }
        let done = run_all(client, &session, statements, traceparent).await;
        session.note_end_of_message(done.is_err()).await;
        let is_copying = matches!(client.state(), PgWireConnectionState::CopyInProgress(_));
        if done.is_ok() && is_copying {
            // The message is answered when the client has sent its data.
            return Ok(());
        }
        if done.is_err() {
            session.fail().await;
        }
        let ended = session.end_implicit().await;
        done.and(ended)?;
        finish(client, &session).await
    }

    /// `on_query` sends the results itself, so nothing calls this.
    async fn do_query<C>(&self, _client: &mut C, _query: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        Ok(Vec::new())
    }
}

/// Runs statements and sends their results. After an error the others do not run.
async fn run_all<C>(
    client: &mut C,
    session: &Session,
    statements: Vec<StatementText<'_>>,
    traceparent: Option<TraceParent>,
) -> PgWireResult<()>
where
    C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
    C::PortalStore: PortalStore,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    let parts = session.parts(&statements).await?;
    for (at, StatementText { text, literals }) in statements.into_iter().enumerate() {
        let mut sent = session.parse(&text).await?;
        sent.traceparent.clone_from(&traceparent);
        session.begin_in_message(&parts, at).await?;
        if let Some(SessionStatement::Copy(copy)) = sent.of_session() {
            copy::start(client, session, copy.clone(), false).await?;
            continue;
        }
        let params = Literals::params(literals.values).collect();
        match session.run_sent(&sent, params).await? {
            Outcome::Rows(result, tag) => {
                notify(client, &result.notices).await?;
                let held = result.held();
                let format = result.format();
                let rows = result.encoded(tag, &format, None)?;
                send_query_response(client, rows, true).await?;
                if held
                    .as_ref()
                    .is_some_and(|held| held.bytes() > BODY_SMALL_BYTES)
                {
                    // The last row can be large. Send it now, while `held` counts its memory.
                    client.flush().await?;
                }
            }
            Outcome::Done(tag) => send_execution_response(client, tag).await?,
            Outcome::Noticed(notices, tag) => {
                notify(client, &notices).await?;
                send_execution_response(client, tag).await?;
            }
            Outcome::Deallocated(name, tag) => {
                deallocate(client, session, name);
                send_execution_response(client, tag).await?;
            }
        }
    }
    Ok(())
}

// ---- Prepared statements ----------------------------------------------------------------------

#[async_trait]
impl ExtendedQueryHandler for Handler {
    type Statement = Arc<Prepared>;
    type QueryParser = Preparer;

    fn query_parser(&self) -> Arc<Preparer> {
        Arc::default()
    }

    async fn on_parse<C>(&self, client: &mut C, message: Parse) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        deallocate(client, &session, Some(name.to_owned()));
        let oids = message.type_oids.clone();
        let statement = StoredStatement::parse(client, &message, Preparer { oids }).await?;
        session.cancel.check()?;
        let size = statement.as_ref().map_or(0, |new| new.statement.size());
        let counted = session.statements.add(name, ITEM_BYTES + size);
        counted.map_err(|error| errors::of(&error))?;
        match statement {
            Some(statement) => client.portal_store().put_statement(Arc::new(statement)),
            None => client.portal_store().put_empty_statement(name),
        }
        let complete = PgWireBackendMessage::ParseComplete(ParseComplete::new());
        client.feed(complete).await?;
        Ok(())
    }

    async fn on_bind<C>(&self, client: &mut C, message: Bind) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let statement = message.statement_name.as_deref().unwrap_or(DEFAULT_NAME);
        let name = message.portal_name.as_deref().unwrap_or(DEFAULT_NAME);
        close_portal(client, &session, name);
        let Some(statement) = client.portal_store().get_statement(statement) else {
            return Err(PgWireError::StatementNotFound(statement.to_owned()));
        };
        // A portal keeps its statement even if the client closes the statement, so count it for the
        // portal too.
        let size = statement.value().map_or(0, |of| of.statement.size());
        let values: usize = message.parameters.iter().flatten().map(Bytes::len).sum();
        let bytes = ITEM_BYTES + size + PARAM_BYTES * message.parameters.len() + values;
        let counted = session.portals.add(name, bytes);
        counted.map_err(|error| errors::of(&error))?;
        match statement {
            Entry::Value(statement) => {
                let mut portal = Portal::try_new(&message, statement)?;
                for value in portal.parameters.iter_mut().flatten() {
                    // Copy the value, because it refers to the message, which would stay in memory
                    // as a whole.
                    *value = Bytes::copy_from_slice(value);
                }
                client.portal_store().put_portal(Arc::new(portal));
            }
            Entry::Empty => client.portal_store().put_empty_portal(name),
        }
        if !session.defers_bind() {
            client.feed(bind_complete()).await?;
        }
        Ok(())
    }

    async fn on_describe<C>(&self, client: &mut C, message: Describe) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let fields = match message.target_type {
            TARGET_TYPE_BYTE_STATEMENT => {
                let (params, fields) = match client.portal_store().get_statement(name) {
                    Some(Entry::Value(stored)) => {
                        let prepared = &stored.statement;
                        prepared.describe(&session, &Format::UnifiedText).await?
                    }
                    Some(Entry::Empty) => (Vec::new(), None),
                    None => return Err(PgWireError::StatementNotFound(name.to_owned())),
                };
                let params = ParameterDescription::new(params);
                client
                    .feed(PgWireBackendMessage::ParameterDescription(params))
                    .await?;
                fields
            }
            TARGET_TYPE_BYTE_PORTAL => match client.portal_store().get_portal(name) {
                Some(Entry::Value(portal)) => portal_fields(&session, &portal).await?,
                Some(Entry::Empty) => None,
                // A cursor is a portal, too. Drivers ask for the columns of a new one.
                None => match session.cursor(name).await {
                    Some(cursor) => described_fields(&cursor, &Format::UnifiedText),
                    None => return Err(PgWireError::PortalNotFound(name.to_owned())),
                },
            },
            other => return Err(PgWireError::InvalidTargetType(other)),
        };
        let answer = match fields {
            Some(fields) => {
                let fields = fields.iter().map(Into::into).collect();
                PgWireBackendMessage::RowDescription(RowDescription::new(fields))
            }
            None => PgWireBackendMessage::NoData(NoData::new()),
        };
        client.feed(answer).await?;
        Ok(())
    }

    async fn on_execute<C>(&self, client: &mut C, message: Execute) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let mut owed = session.take_bind().then(bind_complete);
        let Some(Entry::Value(portal)) = client.portal_store().get_portal(name) else {
            let exists = client.portal_store().get_portal(name).is_some();
            feed_owed(client, owed).await?;
            let empty = PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new());
            return match exists {
                true => Ok(client.feed(empty).await?),
                false => Err(PgWireError::PortalNotFound(name.to_owned())),
            };
        };
        let mut state = portal.state.lock().await;
        if matches!(*state, PortalExecutionState::Initial) {
            // The portal is finished even if the statement fails.
            *state = PortalExecutionState::Finished;
            let prepared = &portal.statement.statement;
            let run = async {
                let mut sent = session.parse(prepared.text()).await?;
                sent.traceparent = prepared.take_traceparent();
                session.begin_execute(&sent).await?;
                match sent.of_session() {
                    Some(SessionStatement::Copy(copy)) => Ok(Err(copy.clone())),
                    _ => prepared.run(&session, &sent, &portal).await.map(Ok),
                }
            };
            let ran: PgWireResult<_> = run.await;
            if !ran.as_ref().is_err_and(errors::is_changed_result) {
                feed_owed(client, owed.take()).await?;
            }
            match ran? {
                Err(copy) => return copy::start(client, &session, copy, true).await,
                Ok(Outcome::Rows(result, tag)) => {
                    notify(client, &result.notices).await?;
                    *state = ready(&portal, result, tag)?;
                }
                Ok(Outcome::Done(tag)) => return send_execution_response(client, tag).await,
                Ok(Outcome::Noticed(notices, tag)) => {
                    notify(client, &notices).await?;
                    return send_execution_response(client, tag).await;
                }
                Ok(Outcome::Deallocated(name, tag)) => {
                    deallocate(client, &session, name);
                    return send_execution_response(client, tag).await;
                }
            }
        }
        feed_owed(client, owed).await?;
        if session.status().await == TransactionStatus::Error {
            return Err(errors::aborted());
        }
        let PortalExecutionState::Suspended(rows) = &mut *state else {
            return Err(errors::executed(name));
        };
        // A number below 1 means that there is no limit.
        let rows_max = usize::try_from(message.max_rows).unwrap_or(0);
        send_rows(client, rows, rows_max).await
    }

    async fn on_sync<C>(&self, client: &mut C, _: SyncMessage) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        session.end_implicit().await?;
        finish(client, &session).await
    }

    async fn on_close<C>(&self, client: &mut C, message: Close) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client)?;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            deallocate(client, &session, Some(name.to_owned()));
        } else {
            close_portal(client, &session, name);
            session.close_cursor(name).await;
        }
        let complete = PgWireBackendMessage::CloseComplete(CloseComplete::new());
        client.feed(complete).await?;
        Ok(())
    }

    /// `on_execute` sends the results itself, so nothing calls this.
    async fn do_query<C>(
        &self,
        _client: &mut C,
        _portal: &Portal<Arc<Prepared>>,
        _max_rows: usize,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        Ok(Response::EmptyQuery)
    }
}

/// Sends the next rows of a portal: at most `rows_max`, or all of them if that is 0.
///
/// pgwire has a function for this, but it also flushes the connection. The end of each result would
/// then be a packet of its own.
async fn send_rows<C>(
    client: &mut C,
    result: &mut QueryResponse,
    rows_max: usize,
) -> PgWireResult<()>
where
    C: Sink<PgWireBackendMessage> + Unpin,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    let mut sent = 0;
    while rows_max == 0 || sent < rows_max {
        let Some(row) = result.data_rows().next().await else {
            let tag = Tag::new(result.command_tag()).with_rows(sent);
            return send_execution_response(client, tag).await;
        };
        client.feed(PgWireBackendMessage::DataRow(row?)).await?;
        sent += 1;
    }
    let suspended = PgWireBackendMessage::PortalSuspended(PortalSuspended::new());
    client.feed(suspended).await?;
    Ok(())
}

/// Returns the columns of a portal. If the statement is a query that was not described, it runs
/// now, and the portal keeps its rows. Most drivers describe every portal, and planning the query
/// twice would cost more. For the same reason, a write without RETURNING is not planned here.
async fn portal_fields(
    session: &Session,
    portal: &Portal<Arc<Prepared>>,
) -> PgWireResult<Option<Vec<FieldInfo>>> {
    let prepared = &portal.statement.statement;
    let sent = session.parse(prepared.text()).await?;
    if sent.has_no_rows() {
        return Ok(None);
    }
    let mut state = portal.state.lock().await;
    let is_new = matches!(*state, PortalExecutionState::Initial);
    if is_new && sent.is_query() && prepared.known_description().is_none() {
        // The query may call `set_config`, and more statements may follow before Sync.
        session.begin_scope().await;
        *state = match prepared.run(session, &sent, portal).await? {
            Outcome::Rows(result, tag) => ready(portal, result, tag)?,
            Outcome::Done(_) | Outcome::Noticed(..) | Outcome::Deallocated(..) => {
                PortalExecutionState::Finished
            }
        };
    }
    if let PortalExecutionState::Suspended(rows) = &*state {
        return Ok(Some(Vec::clone(&rows.row_schema())));
    }
    let described = prepared.describe(session, &portal.result_column_format);
    Ok(described.await?.1)
}

/// Returns the state of a portal whose rows can be fetched.
fn ready(
    portal: &Portal<Arc<Prepared>>,
    result: ResultRows,
    tag: &str,
) -> PgWireResult<PortalExecutionState> {
    let described = portal.statement.statement.known_description();
    let rows = result.encoded(tag, &portal.result_column_format, described)?;
    Ok(PortalExecutionState::Suspended(rows))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use pgwire::api::DefaultClient;
    use pgwire::tokio::server::PgWireMessageServerCodec;
    use tokio_util::codec::Framed;

    use super::*;

    #[tokio::test]
    async fn a_result_is_not_sent_before_the_client_asks_for_it() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let client: DefaultClient<Arc<Prepared>> = DefaultClient::new(peer, false);
        let (stream, _other_end) = tokio::io::duplex(1_024);
        let mut socket = Framed::new(stream, PgWireMessageServerCodec::new(client));
        let mut result = QueryResponse::new(Arc::default(), futures::stream::empty());
        let sent = send_rows(&mut socket, &mut result, 0).await;
        sent.expect("fits into the buffer");
        assert!(!socket.write_buffer().is_empty());
    }
}
