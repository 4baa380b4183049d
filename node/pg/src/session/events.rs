//! Notifies a client between statements of new messages after LISTEN, lost locks and a lock-out.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pgwire::error::PgWireError;
use service::requests::call::Call;
use service::topics::{ArrivalsRequest, STREAM};
use sql::statement::{Discarded, SessionStatement};
use types::{Error, Result};

use super::Session;
use crate::errors;
use crate::listen::TopicEvent;
use crate::session_state::SessionState;

impl Session {
    /// Changes the topics that the client listens to, if the command asks for it. A new one is
    /// watched at once, so that no message is missed before the transaction commits.
    pub(super) async fn listen(
        &self,
        state: &mut SessionState,
        command: &SessionStatement,
    ) -> Result<()> {
        let mut channels = BTreeSet::clone(&state.chosen.channels);
        match command {
            SessionStatement::Listen(channel) => {
                self.watch(state, channel).await?;
                channels.retain(|known| self.listeners.has(known));
                channels.insert(channel.clone());
            }
            SessionStatement::Unlisten(Some(channel)) => channels.retain(|known| known != channel),
            SessionStatement::Unlisten(None) | SessionStatement::Discard(Discarded::All) => {
                channels.clear();
            }
            _ => return Ok(()),
        }
        if !state.has_scope() {
            self.listeners.keep_only(&channels);
        }
        let channels = Arc::new(channels);
        state.choose(|chosen| chosen.channels = Arc::clone(&channels), false);
        Ok(())
    }

    async fn watch(&self, state: &SessionState, channel: &str) -> Result<()> {
        let topic = match channel.contains('.') {
            true => channel.to_owned(),
            false => format!("{}.{channel}", state.chosen.namespace()),
        };
        let call = self.client.own(Call {
            min_index: state.seen,
            ..Call::new(STREAM, Bytes::new())
        });
        let (edge, _slot) = self.client.admit(&call).await?;
        let arrivals = edge.dispatcher.open(call, ArrivalsRequest { topic });
        self.listeners.add(channel, arrivals).await
    }

    /// Waits for an event of the topics that the client listens to. No transaction may be open.
    pub async fn next_event(&self) -> TopicEvent {
        let channels = Arc::clone(&self.state.lock().await.chosen.channels);
        self.listeners.keep_only(&channels);
        self.listeners.next().await
    }

    /// Returns a future that completes when the user is locked out.
    pub fn until_locked_out(&self) -> Option<BoxFuture<'static, Error>> {
        let edge = self.client.admission.node()?;
        Some(edge.dispatcher.until_locked_out(&self.client.caller.user))
    }

    /// Waits until the client has lost its advisory locks. Returns the error that ends its
    /// connection.
    pub async fn locks_lost(&self) -> PgWireError {
        let lost = self.state.lock().await.locks.lost();
        errors::of(&lost.await)
    }
}
