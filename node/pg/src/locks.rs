//! The session at the leader to which the advisory locks of a client belong.

use std::time::{Duration, Instant};

use service::requests::handler::Handler;
use service::sql::{HoldSession, HoldSessionRequest, SessionHeld, SessionStep, locks_lost};
use sql::statement::AdvisoryAction;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use types::{Error, Result};

use super::calls::Client;
use super::errors::is_lost;
use super::statement::Sent;
use crate::limits::LOCK_SESSION_INTERVAL_MS;

/// The advisory locks of a client. The client has a session at the leader only while it may hold
/// such locks, because clients with a session lose their connection when the leader changes.
#[derive(Default)]
pub struct ClientLocks(Option<LockSession>);

impl ClientLocks {
    /// Begins a session if there is none and this statement may take or release a lock. Returns an
    /// error if the locks are lost.
    pub async fn before(&mut self, sent: &Sent<'_>, client: &Client) -> Result<()> {
        if let Some(error) = self.0.as_ref().and_then(|of| of.lost.borrow().clone()) {
            return Err(error);
        }
        if self.0.is_none() && sent.locks_session(|_| true) {
            self.0 = Some(LockSession::begin(client.clone()).await?);
        }
        Ok(())
    }

    /// Ends the session if this statement has released the last lock, or has not got the first.
    pub async fn after(&mut self, sent: &Sent<'_>) {
        if let Some(session) = &self.0
            && sent.locks_session(|action| action != AdvisoryAction::Lock)
        {
            let state = session.sender.send(SessionStep::EndUnused).await;
            if state.is_ok_and(|state| !state.is_held) {
                self.0 = None;
            }
        }
    }

    /// Releases all locks. If the leader does not respond, it releases them itself after a timeout.
    pub async fn end(&mut self) {
        if let Some(session) = self.0.take()
            && let Err(error) = session.sender.send(SessionStep::End).await
        {
            tracing::debug!(%error, "cannot end a session with advisory locks; it will time out");
        }
    }

    /// Waits until the client has lost the locks that it holds now, and returns the reason.
    pub fn lost(&self) -> impl Future<Output = Error> + use<> {
        let lost = self.0.as_ref().map(|session| session.lost.clone());
        async move {
            if let Some(mut lost) = lost {
                let reported = lost.wait_for(Option::is_some).await.map(|of| of.clone());
                if let Ok(Some(error)) = reported {
                    return error;
                }
            }
            std::future::pending().await
        }
    }

    /// Returns the id of the session, which must be part of each call of the client.
    pub fn session(&self) -> Option<String> {
        self.0.as_ref().map(|session| session.sender.id.clone())
    }
}

/// A session at the leader. While it exists, this node tells the leader regularly that the client
/// is still connected.
struct LockSession {
    sender: Sender,
    keeper: AbortHandle,
    lost: watch::Receiver<Option<Error>>,
}

#[derive(Clone)]
struct Sender {
    client: Client,
    id: String,
}

impl LockSession {
    async fn begin(client: Client) -> Result<LockSession> {
        let sender = Sender {
            client,
            id: ulid::Ulid::generate().to_string(),
        };
        sender.send(SessionStep::Begin).await?;
        let edge = sender.client.admission.opened(Instant::now()).await?;
        let (leader_lost, kept) = (edge.readiness.leader_lost(), sender.clone().keep());
        let (report, lost) = watch::channel(None);
        let keeper = tokio::spawn(async move {
            let error = tokio::select! {
                () = leader_lost => locks_lost(),
                error = kept => error,
            };
            report.send_replace(Some(error));
        });
        Ok(LockSession {
            sender,
            keeper: keeper.abort_handle(),
            lost,
        })
    }
}

impl Drop for LockSession {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

impl Sender {
    async fn send(&self, step: SessionStep) -> Result<SessionHeld> {
        let request = HoldSessionRequest {
            id: self.id.clone(),
            step,
        };
        let asked = self.client.ask(HoldSession::OPERATION, &request);
        asked.await.map(|(held, _)| held)
    }

    /// Tells the leader regularly that the client is connected, until the session is lost.
    /// Returns the reason.
    async fn keep(self) -> Error {
        let interval = Duration::from_millis(LOCK_SESSION_INTERVAL_MS);
        loop {
            tokio::time::sleep(interval).await;
            match self.send(SessionStep::Keep).await {
                Err(error) if is_lost(&error) => return error,
                Err(error) if !error.retryable() => return locks_lost(),
                _ => {}
            }
        }
    }
}
