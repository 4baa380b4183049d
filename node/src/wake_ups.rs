//! Sends the wake-ups of consumer groups over HTTP.

use std::time::Duration;

use futures::future::BoxFuture;
use reqwest::Client;
use reqwest::header::CONTENT_TYPE;
use service::topics::{WakeRequest, WakeSender};
use tokio::sync::OnceCell;

use crate::limits::{WAKE_CONNECT_MAX_MS, WAKE_REQUEST_MAX_MS, WAKE_RESPONSE_MAX_BYTES};
use crate::outgoing::{causes, client};

/// Posts wake-ups. Each client is created for its first request.
#[derive(Default)]
pub struct HttpWakeSender {
    plain: OnceCell<Client>,
    with_tls: OnceCell<Client>,
}

impl WakeSender for HttpWakeSender {
    fn send(&self, request: WakeRequest) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.post(request))
    }
}

impl HttpWakeSender {
    async fn client(&self, has_tls: bool) -> Result<&Client, String> {
        let create = || {
            let builder = Client::builder()
                .user_agent(concat!("duet/", env!("CARGO_PKG_VERSION")))
                .connect_timeout(Duration::from_millis(WAKE_CONNECT_MAX_MS))
                .timeout(Duration::from_millis(WAKE_REQUEST_MAX_MS));
            client(builder, has_tls)
        };
        let cell = if has_tls { &self.with_tls } else { &self.plain };
        cell.get_or_try_init(create).await
    }

    async fn post(&self, request: WakeRequest) -> Result<(), String> {
        // The URL can contain a token, and the reason is logged.
        let reason = |error: reqwest::Error| causes(&error.without_url());
        let client = self.client(request.url.starts_with("https:")).await?;
        let mut post = client
            .post(request.url)
            .header(CONTENT_TYPE, "application/json");
        for (name, value) in request.headers {
            post = post.header(name, value);
        }
        let mut response = post.body(request.body).send().await.map_err(reason)?;
        let status = response.status();
        if status.is_redirection() {
            return Err(format!(
                "the status is {status}; redirects are not followed, so use the final URL"
            ));
        }
        if !status.is_success() {
            return Err(format!("the status is {status}"));
        }
        // A function that streams its response works until the body ends.
        let mut bytes = 0;
        while bytes <= WAKE_RESPONSE_MAX_BYTES
            && let Some(chunk) = response.chunk().await.map_err(reason)?
        {
            bytes += chunk.len();
        }
        Ok(())
    }
}
