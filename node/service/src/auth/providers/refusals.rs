//! Logs why tokens were refused. Anybody can send a token, so the number and the length of the
//! lines are limited.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;

use super::purpose::Purpose;
use crate::limits::{PROVIDER_LOGGED_CLAIM_MAX_CHARS, PROVIDER_REFUSAL_PAUSE_MS};

const PAUSE: Duration = Duration::from_millis(PROVIDER_REFUSAL_PAUSE_MS);

/// The time of the last line for each reason. So a flood of one kind does not hide the others.
#[derive(Default)]
pub struct Refusals(Mutex<HashMap<String, Instant>>);

impl Refusals {
    /// Logs a refusal, unless one with this reason was just logged. `reason` must be a fixed text.
    /// The line has neither the token nor its subject.
    pub fn log(&self, provider: Option<&str>, reason: &str, token: &str) {
        if !self.is_due(reason, Instant::now()) {
            return;
        }
        let claims = Purpose::of(token).unwrap_or_default();
        tracing::warn!(
            provider,
            reason,
            claimed_iss = shown(&claims.iss),
            claimed_aud = shown(&claims.aud),
            claimed_client_id = shown(&claims.client_id),
            claimed_azp = shown(&claims.azp),
            "refused a token"
        );
    }

    fn is_due(&self, reason: &str, now: Instant) -> bool {
        let mut logged = self.0.lock();
        let is_due = logged.get(reason).is_none_or(|last| *last + PAUSE <= now);
        if is_due {
            logged.insert(reason.to_owned(), now);
        }
        is_due
    }
}

/// Returns the beginning of a claim, with `?` for each character that URLs and ids do not need. It
/// can then pass for neither another line nor another field.
fn shown(claim: &Value) -> Option<String> {
    let text = match claim {
        Value::Null => return None,
        Value::String(text) => text.clone(),
        other => other.to_string().replace('"', ""),
    };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/@*,[]".contains(c);
    let first = text.chars().take(PROVIDER_LOGGED_CLAIM_MAX_CHARS);
    Some(first.map(|c| if is_plain(c) { c } else { '?' }).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_reason_is_logged_once_per_pause() {
        let (refusals, now) = (Refusals::default(), Instant::now());
        assert!(refusals.is_due("a", now));
        assert!(!refusals.is_due("a", now + PAUSE / 2));
        assert!(refusals.is_due("b", now + PAUSE / 2));
        assert!(refusals.is_due("a", now + PAUSE));
    }

    #[test]
    fn a_logged_claim_is_short_and_plain() {
        let text = |claim: Value| shown(&claim).unwrap_or_default();
        assert_eq!(
            text(json!("https://a.b/\n\u{1b}\" é=")),
            "https://a.b/??????"
        );
        assert_eq!(text(json!(["a", "b"])), "[a,b]");
        let long = text(json!("x".repeat(5_000)));
        assert_eq!(long.len(), PROVIDER_LOGGED_CLAIM_MAX_CHARS);
    }
}
