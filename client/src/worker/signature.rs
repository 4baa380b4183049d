//! Verifies signatures of version 1 of Standard Webhooks.

use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use ring::hmac;

use crate::Error;

/// A request is refused if its timestamp differs from the clock by more than this.
const TOLERANCE: Duration = Duration::from_secs(5 * 60);

/// The keys of which one must have signed a request.
pub struct Verifier(Vec<hmac::Key>);

impl Verifier {
    /// Fails if there is no secret, or if one of them is malformed.
    pub fn new(secrets: &[String]) -> Result<Verifier, Error> {
        let key = |secret: &String| {
            let encoded = secret.strip_prefix("whsec_")?.trim_end_matches('=');
            let bytes = BASE64_STANDARD_NO_PAD.decode(encoded).ok()?;
            let is_valid = (24..=64).contains(&bytes.len());
            is_valid.then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
        };
        match secrets.iter().map(key).collect::<Option<Vec<_>>>() {
            Some(keys) if !keys.is_empty() => Ok(Verifier(keys)),
            _ => Err(Error::Configuration(
                "a wake handler needs the group's `wake_secret`, which is `whsec_` followed by 24 \
                 to 64 bytes in base64"
                    .into(),
            )),
        }
    }

    /// Returns true if the request is recent and one of its signatures is valid.
    pub fn accepts(
        &self,
        headers: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<[u8]>)>,
        body: &[u8],
        now: SystemTime,
    ) -> bool {
        let (mut id, mut timestamp, mut signatures) = (None, None, Vec::new());
        for (name, value) in headers {
            let value = String::from_utf8_lossy(value.as_ref());
            match name.as_ref().to_ascii_lowercase().as_str() {
                "webhook-id" => id = Some(value.into_owned()),
                "webhook-timestamp" => timestamp = Some(value.into_owned()),
                "webhook-signature" => signatures.extend(value.split(' ').filter_map(decode)),
                _ => {}
            }
        }
        let (Some(id), Some(timestamp)) = (id, timestamp) else {
            return false;
        };
        let now = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        let is_recent = |seconds| Duration::from_secs(seconds).abs_diff(now) <= TOLERANCE;
        let signed = [format!("{id}.{timestamp}.").as_bytes(), body].concat();
        // `verify` compares in constant time.
        let has_signed = |key| {
            signatures
                .iter()
                .any(|tag| hmac::verify(key, &signed, tag).is_ok())
        };
        timestamp.parse::<u64>().is_ok_and(is_recent) && self.0.iter().any(has_signed)
    }
}

/// Returns the bytes of a signature, unless it is malformed or has another version.
fn decode(signature: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(signature.strip_prefix("v1,")?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_signature_is_valid_for_five_minutes() {
        let verifier = Verifier::new(&["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".into()]).unwrap();
        let headers = [
            ("Webhook-Id", "msg_p5jXN8AQM9LWM0D4loKWxJek"),
            ("Webhook-Timestamp", "1614265330"),
            (
                "Webhook-Signature",
                "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
            ),
        ];
        let accepts = |age: i64| {
            let now = Duration::from_secs(1_614_265_330_u64.saturating_add_signed(age));
            verifier.accepts(
                headers,
                br#"{"test": 2432232314}"#,
                SystemTime::UNIX_EPOCH + now,
            )
        };
        assert_eq!(
            [-301, -300, 300, 301].map(accepts),
            [false, true, true, false]
        );
    }
}
