//! Opens a response that is too large to be read at once.

use std::time::Duration;

use bytes::Bytes;

use super::nodes::{BODY_SILENCE, Node, REQUEST_SILENCE};
use super::refusal::Refusal;
use super::tries::{AttemptError, HANGS};
use super::{ANSWER_GRACE, Attempt, Call, Sender, give_up, read, root_cause};
use crate::{Error, UnknownCause};

/// A successful response whose body is still arriving.
#[derive(Debug)]
pub(crate) struct OpenResponse {
    node: Node,
    response: reqwest::Response,
}

impl OpenResponse {
    pub fn headers(&self) -> &reqwest::header::HeaderMap {
        self.response.headers()
    }

    /// Returns the next bytes, none at the end, or the reason why no more will arrive.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, String> {
        let chunk = self.response.chunk();
        let chunk = self.node.unless_hung(chunk, BODY_SILENCE, true).await;
        let chunk = chunk.ok_or(HANGS)?.map_err(|error| root_cause(&error))?;
        self.node.hear();
        Ok(chunk)
    }
}

impl Sender {
    /// Sends a request that changes nothing, and returns the response with an open body. Tries each
    /// node once.
    pub async fn open(&self, call: Call<'_>) -> Result<(String, OpenResponse), Error> {
        self.open_as(call, None).await
    }

    /// Same as [`Sender::open`], but asks for a response with this media type.
    pub async fn open_as(
        &self,
        call: Call<'_>,
        media_type: Option<&str>,
    ) -> Result<(String, OpenResponse), Error> {
        let left = call
            .options
            .timeout
            .unwrap_or(self.settings.request_timeout);
        let mut tried = Vec::new();
        let mut last = None;
        let mut token_renewed = false;
        let mut hung = Vec::new();
        while tried.len() < self.urls().len() {
            let token = self.token().await?;
            let node = self.nodes.preferred();
            let url = node.url().to_owned();
            let mut request = self.request(&url, &call, Some(&token), left);
            if let Some(media_type) = media_type {
                request = request.header(reqwest::header::ACCEPT, media_type);
            }
            let exchange = async {
                let response = request.send().await?;
                node.hear();
                Ok::<_, reqwest::Error>(match response.status().is_success() {
                    true => Ok(response),
                    false => Err(read::<serde_json::Value>(&node, response).await),
                })
            };
            let exchange = Box::pin(tokio::time::timeout(left + ANSWER_GRACE, exchange));
            let may_leave = !hung.contains(&node.position);
            let Some(ended) = node.unless_hung(exchange, REQUEST_SILENCE, may_leave).await else {
                hung.push(node.position);
                continue;
            };
            let failure = match ended {
                Ok(Ok(Ok(response))) => return Ok((url, OpenResponse { node, response })),
                Ok(Ok(Err(refusal))) => match refusal {
                    Attempt::TokenExpired(error) if !token_renewed => {
                        self.renew_token(error).await?;
                        token_renewed = true;
                        continue;
                    }
                    Attempt::TokenExpired(error) | Attempt::Refused(Refusal { error, .. }) => {
                        return Err(Error::Refused(Box::new(error)));
                    }
                    Attempt::NotHappened(failure) | Attempt::MaybeHappened(failure) => failure,
                    Attempt::Answered(_) => AttemptError::Unreadable {
                        url,
                        reason: "the body is an error, but the status is not".to_owned(),
                    },
                },
                Ok(Err(error)) => AttemptError::Connection {
                    url,
                    reason: root_cause(&error),
                },
                Err(_) => AttemptError::Connection {
                    url,
                    reason: "no response in time".to_owned(),
                },
            };
            tried.push(failure.text());
            last = Some(failure);
            node.leave();
        }
        Err(give_up(last, false, tried))
    }
}

/// Waits for the next bytes of an open response from `url`. Returns none at the end.
///
/// # Errors
/// [`Error::Unknown`] if the connection broke, or if the node hangs or has sent nothing for
/// `read_timeout`.
pub(crate) async fn receive(
    url: &str,
    next: impl Future<Output = Result<Option<Bytes>, String>>,
    read_timeout: Duration,
) -> Result<Option<Bytes>, Error> {
    let reason = match tokio::time::timeout(read_timeout, next).await {
        Ok(Ok(chunk)) => return Ok(chunk),
        Ok(Err(reason)) => reason,
        Err(_) => "the node stopped sending".to_owned(),
    };
    let url = url.to_owned();
    Err(Error::Unknown(UnknownCause::Connection { url, reason }))
}
