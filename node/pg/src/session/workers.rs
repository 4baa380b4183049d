//! Runs CONSUME, EXTEND, WAIT, SHOW STEPS and SHOW CANCELLED outside of a transaction that has done
//! nothing else.
//!
//! Drivers such as psycopg send BEGIN before every first statement. A worker may then wait for
//! messages, and work on them, for longer than a transaction may be open. So the leader's
//! transaction ends here, and another one begins with the next statement. That one sees the rows of
//! the messages, and is not affected by a change of the leader in between.

use api::sql::OpenedTransaction;
use serde_json::json;
use service::requests::handler::Handler;
use service::sql::BeginTransaction;
use types::Result;
use types::limits::DEADLINE_DEFAULT_MS;

use super::Session;
use crate::calls::call;
use crate::session_state::SessionState;
use crate::statement::Sent;

/// Returns true if the client has a transaction, but the statement runs without it.
pub(super) fn runs_apart(state: &SessionState, sent: &Sent<'_>) -> bool {
    let open = state.transaction.as_ref();
    open.is_some_and(|open| !open.has_begun()) && sent.bypasses_transaction()
}

/// Returns true if the client has a transaction, but the leader has none for it.
pub(super) fn is_suspended(state: &SessionState) -> bool {
    let open = state.transaction.as_ref();
    open.is_some_and(|open| open.id.is_none())
}

impl Session {
    /// Waits until the client of a long poll has closed its connection. The statement must then
    /// stop waiting, or a CONSUME would lease a message that nobody gets. Never ends for other
    /// statements.
    pub(super) async fn consumer_gone(&self, sent: &Sent<'_>) {
        if sent.polls()
            && let Some(socket) = self.socket.get()
        {
            match Box::pin(socket.closed()).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "cannot watch the socket of a consumer"),
            }
        }
        std::future::pending::<()>().await;
    }

    /// Ends the leader's transaction. The client's stays open.
    pub(super) async fn suspend(&self, state: &mut SessionState) {
        if !is_suspended(state) {
            // After an error, the transaction has ended already, or does when it has been idle.
            drop(self.request(state, "ROLLBACK").await);
        }
        if let Some(open) = &mut state.transaction {
            open.id = None;
        }
    }

    /// Begins a transaction at the leader if the client's is suspended.
    pub(super) async fn resume(&self, state: &mut SessionState) -> Result<()> {
        if !is_suspended(state) {
            return Ok(());
        }
        let call = call(BeginTransaction::OPERATION, &json!({}))?;
        let opened: OpenedTransaction = self.ask(state, call, DEADLINE_DEFAULT_MS).await?;
        if let Some(open) = &mut state.transaction {
            open.id = Some(opened.transaction_id);
        }
        if let Some(level) = state.modes().isolation {
            let text = format!("BEGIN ISOLATION LEVEL {}", level.name());
            self.request(state, &text).await?;
        }
        Ok(())
    }
}
