//! Names the requests that lease messages, so that the messages of a lost response return at once.

use std::sync::Mutex;
use std::time::Duration;

use api::{ConsumeRequest, ConsumeResponse, paths};
use reqwest::{Method, RequestBuilder};
use types::limits::ABANDONED_CLAIMS_MAX;

use crate::lock::lock;
use crate::send::Call;
use crate::topics::new_key;
use crate::{Answer, Client, Error, RequestOptions};

/// Largest number of abandoned claims that are kept. The messages of further ones return when their
/// leases end.
const KEPT_MAX: usize = 1_024;

/// The ids of a consumer's requests whose responses were lost.
#[derive(Debug, Default)]
pub(crate) struct Claims(Mutex<Vec<String>>);

/// A request that can lease messages. Dropping it abandons them, unless it is settled.
pub(crate) struct Claim<'a> {
    claims: &'a Claims,
    pub id: String,
    /// True if the request has leased nothing that the consumer does not know.
    pub is_settled: bool,
}

impl Claims {
    pub fn begin(&self) -> Claim<'_> {
        Claim {
            claims: self,
            id: new_key(),
            is_settled: false,
        }
    }

    pub fn has_abandoned(&self) -> bool {
        !lock(&self.0).is_empty()
    }

    /// Sends a consume request. The server first releases the messages of the abandoned claims,
    /// which include those of this request's earlier attempts.
    pub async fn poll(
        &self,
        client: &Client,
        body: &ConsumeRequest,
        options: &RequestOptions,
    ) -> Result<Answer<ConsumeResponse>, Error> {
        let sent = Mutex::new((self.begin(), Vec::<String>::new()));
        let attach = |request: RequestBuilder, follows_doubt: bool| {
            let (claim, listed) = &mut *lock(&sent);
            if follows_doubt {
                *claim = self.begin();
            }
            listed.clone_from(&lock(&self.0));
            listed.truncate(ABANDONED_CLAIMS_MAX);
            let mut body = body.clone();
            body.claim_id = Some(claim.id.clone());
            body.abandoned_claims.clone_from(listed);
            Ok(request.json(&body))
        };
        let call = Call {
            method: Method::POST,
            path: paths::TOPICS_CONSUME,
            body: None,
            options,
            with_token: true,
            waits: Duration::from_secs(body.timeout_seconds.unwrap_or(0)),
        };
        let polled = client.inner.for_polls().send_with(call, &attach).await;
        let (claim, listed) = &mut *lock(&sent);
        claim.is_settled = !polled.as_ref().is_err_and(Error::maybe_applied);
        if polled.is_ok() {
            lock(&self.0).retain(|id| !listed.contains(id));
        }
        polled
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if self.is_settled {
            return;
        }
        let mut abandoned = lock(&self.claims.0);
        if abandoned.len() < KEPT_MAX {
            abandoned.push(std::mem::take(&mut self.id));
        }
    }
}
