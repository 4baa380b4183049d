//! The request of a wake-up, signed as in Standard Webhooks.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use futures::future::BoxFuture;
use ring::hmac;
use sql::statement::WAKE_SECRET_PREFIX;
use types::ids::WallTimeUs;
use types::queue::GroupOptions;

/// Sends wake-ups. The node implements it with HTTP.
pub trait WakeSender: Send + Sync {
    /// Sends the request, and waits for the end of the response. The reason of a failure contains
    /// neither the URL nor the body of the response.
    fn send(&self, request: WakeRequest) -> BoxFuture<'_, Result<(), String>>;
}

/// A signed wake-up.
pub struct WakeRequest {
    /// The group's `wake_url`.
    pub url: String,
    /// The id, the time and the signature, with the names of their headers.
    pub headers: [(&'static str, String); 3],
    /// JSON with the names of the topic and the group.
    pub body: String,
}

impl WakeRequest {
    /// Returns a request with a new id, or none if the group lacks a URL or a valid secret.
    pub(super) fn new(options: &GroupOptions, group: &str, now: WallTimeUs) -> Option<WakeRequest> {
        let time = DateTime::from_timestamp_micros(now).unwrap_or_default();
        let body = serde_json::json!({
            "type": "duet.wake",
            "timestamp": time.to_rfc3339_opts(SecondsFormat::Millis, true),
            "data": {"topic": options.topic, "group": group},
        });
        let (id, seconds) = (format!("msg_{}", ulid::Ulid::generate()), time.timestamp());
        let secret = options.wake_secret.as_ref()?;
        let signature = sign(secret, &format!("{id}.{seconds}.{body}"))?;
        Some(WakeRequest {
            url: options.wake_url.clone()?,
            headers: [
                ("webhook-id", id),
                ("webhook-timestamp", seconds.to_string()),
                ("webhook-signature", signature),
            ],
            body: body.to_string(),
        })
    }
}

fn sign(secret: &str, content: &str) -> Option<String> {
    let key = STANDARD.decode(secret.strip_prefix(WAKE_SECRET_PREFIX)?);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &key.ok()?);
    let tag = hmac::sign(&key, content.as_bytes());
    Some(format!("v1,{}", STANDARD.encode(tag)))
}
