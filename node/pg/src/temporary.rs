//! The temporary tables of a client.

use std::time::Duration;

use service::requests::handler::Handler;
use service::sql::{HoldTemporary, HoldTemporaryRequest, TemporaryHeld};
use tokio::task::AbortHandle;
use types::Result;
use types::ids::LogIndex;
use types::limits::TEMPORARY_SESSION_INTERVAL_MS;

use super::calls::Client;
use super::errors::is_lost;
use super::statement::Sent;

/// The temporary tables of a client. Their namespace exists from the first statement that
/// creates one.
#[derive(Default)]
pub struct ClientTables(Option<Held>);

impl ClientTables {
    /// Creates the namespace if this statement needs it. Returns the log index at which it was
    /// created, or none if nothing was created.
    pub async fn before(&mut self, sent: &Sent<'_>, client: &Client) -> Result<Option<LogIndex>> {
        if self.0.is_some() || !sent.creates_temporary() {
            return Ok(None);
        }
        let (held, index) = Held::begin(client.clone()).await?;
        self.0 = Some(held);
        Ok(Some(index))
    }

    /// Drops all temporary tables. If the leader does not respond, it drops them itself after a
    /// timeout.
    pub async fn end(&mut self) {
        if let Some(held) = self.0.take()
            && let Err(error) = hold(&held.client, Some(&held.namespace), true).await
        {
            tracing::debug!(%error, "cannot drop the temporary tables of a client yet");
        }
    }

    /// Returns the name of the namespace, which must be part of each call of the client.
    pub fn namespace(&self) -> Option<String> {
        self.0.as_ref().map(|held| held.namespace.clone())
    }
}

/// The namespace with the client's temporary tables. While this value exists, the node tells the
/// leader regularly that the client is still connected.
struct Held {
    client: Client,
    namespace: String,
    keeper: AbortHandle,
}

impl Held {
    async fn begin(client: Client) -> Result<(Held, LogIndex)> {
        let (namespace, index) = hold(&client, None, false).await?;
        let keeper = tokio::spawn(keep(client.clone(), namespace.clone()));
        let held = Held {
            client,
            namespace,
            keeper: keeper.abort_handle(),
        };
        Ok((held, index))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

/// Tells the leader regularly that the client is connected, until the tables are lost. The next
/// statement of the client then fails.
async fn keep(client: Client, namespace: String) {
    let interval = Duration::from_millis(TEMPORARY_SESSION_INTERVAL_MS);
    loop {
        tokio::time::sleep(interval).await;
        let kept = hold(&client, Some(&namespace), false).await;
        if kept.is_err_and(|error| is_lost(&error)) {
            return;
        }
    }
}

/// Begins, keeps or ends the session with this namespace. Returns the name of the namespace.
async fn hold(
    client: &Client,
    namespace: Option<&str>,
    has_ended: bool,
) -> Result<(String, LogIndex)> {
    let request = HoldTemporaryRequest {
        namespace: namespace.map(str::to_owned),
        has_ended,
    };
    let held = client.ask(HoldTemporary::OPERATION, &request);
    let (TemporaryHeld { namespace }, index) = held.await?;
    Ok((namespace, index))
}
