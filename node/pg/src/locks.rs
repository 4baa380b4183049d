//! The session at the leader to which the advisory locks of a client belong.

use std::time::{Duration, Instant};

use service::handler::Handler;
use service::sql::{HoldSession, HoldSessionRequest, SessionHeld, SessionStep, locks_lost};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use types::Result;
use types::limits::{DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS, LOCK_SESSION_INTERVAL_MS};

use super::calls::Client;
use super::errors::is_lost;
use super::words::{first_word, is_one_of, is_query, mentions};

/// The advisory locks of a client. The client has a session at the leader only while it may hold
/// such locks, because clients with a session lose their connection when the leader changes.
#[derive(Default)]
pub struct ClientLocks(Option<LockSession>);

impl ClientLocks {
    /// Begins a session if there is none and this statement may take or release a lock. Returns an
    /// error if the locks are lost.
    pub async fn before(&mut self, text: &str, client: &Client) -> Result<()> {
        if self
            .0
            .as_ref()
            .is_some_and(|session| *session.is_lost.borrow())
        {
            return Err(locks_lost());
        }
        if self.0.is_none() && (may_lock(text) || mentions(text, "advisory_unlock")) {
            self.0 = Some(LockSession::begin(client.clone()).await?);
        }
        Ok(())
    }

    /// Ends the session if this statement has released the last lock, or has not got the first.
    pub async fn after(&mut self, text: &str) {
        if let Some(session) = &self.0
            && (mentions(text, "advisory_unlock") || mentions(text, "try_advisory_lock"))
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

    /// Waits until the client has lost the locks that it holds now.
    pub fn lost(&self) -> impl Future<Output = ()> + use<> {
        let is_lost = self.0.as_ref().map(|session| session.is_lost.clone());
        async move {
            if let Some(mut is_lost) = is_lost
                && is_lost.wait_for(|is_lost| *is_lost).await.is_ok()
            {
                return;
            }
            std::future::pending::<()>().await;
        }
    }

    /// Returns the id of the session, which must be part of each call of the client.
    pub fn session(&self) -> Option<String> {
        self.0.as_ref().map(|session| session.sender.id.clone())
    }
}

/// Returns the time that a statement may take. Migration tools wait for an advisory lock, or for a
/// lock on a table, until another migration has ended. ALTER and CREATE may have to read all rows
/// of a table.
pub fn deadline_ms(text: &str) -> u64 {
    let is_long = is_one_of(first_word(text), &["ALTER", "CREATE", "LOCK"]);
    match is_long || may_lock(text) {
        true => DEADLINE_MAX_MS,
        false => DEADLINE_DEFAULT_MS,
    }
}

/// A session at the leader. While it exists, this node tells the leader regularly that the client
/// is still connected.
struct LockSession {
    sender: Sender,
    keeper: AbortHandle,
    is_lost: watch::Receiver<bool>,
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
        let (report, is_lost) = watch::channel(false);
        let keeper = tokio::spawn(async move {
            tokio::select! {
                () = leader_lost => {}
                () = kept => {}
            }
            report.send_replace(true);
        });
        Ok(LockSession {
            sender,
            keeper: keeper.abort_handle(),
            is_lost,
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
    async fn keep(self) {
        let interval = Duration::from_millis(LOCK_SESSION_INTERVAL_MS);
        loop {
            tokio::time::sleep(interval).await;
            let kept = self.send(SessionStep::Keep).await;
            if kept.is_err_and(|error| !error.retryable() || is_lost(&error)) {
                return;
            }
        }
    }
}

/// Returns true if a statement may take an advisory lock that belongs to the session. Also returns
/// true if the text only mentions the name of such a function, which is harmless.
fn may_lock(text: &str) -> bool {
    mentions(text, "advisory_lock") && is_query(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_session_level_locks_need_a_session() {
        assert!(may_lock("select PG_TRY_ADVISORY_LOCK_shared(1)"));
        assert!(!may_lock("SELECT pg_advisory_xact_lock(1)"));
        assert!(!may_lock("INSERT INTO t VALUES ('pg_advisory_lock')"));
        assert!(!may_lock("SELECT 1") && !may_lock(""));
    }

    #[test]
    fn statements_that_read_a_whole_table_may_take_longer() {
        assert_eq!(
            deadline_ms("alter table t ADD PRIMARY KEY (a)"),
            DEADLINE_MAX_MS
        );
        assert_eq!(deadline_ms("SELECT pg_advisory_lock(1)"), DEADLINE_MAX_MS);
        assert_eq!(deadline_ms("SELECT 1"), DEADLINE_DEFAULT_MS);
    }
}
