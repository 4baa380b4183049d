//! Tells the error responses of nodes from those of proxies.

use api::ReceivedError;
use serde_json::Value;

use crate::error::without_passwords;

/// An error shows this many characters of a redirect's target.
const TARGET_MAX_CHARS: usize = 500;

/// A response with an error status.
pub struct Refusal {
    pub error: ReceivedError,
    /// True if something other than a node has sent it, such as a proxy.
    pub is_foreign: bool,
}

impl Refusal {
    pub fn read(status: u16, body: &[u8]) -> Refusal {
        let error = ReceivedError::read(status, body);
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        // Only SQL routes nest the fields.
        let nested = body.get("error").filter(|error| error.is_object());
        let fields = nested.unwrap_or(&body);
        Refusal {
            // The JSON errors of gateways often have a `code` too.
            is_foreign: error.code.is_empty() || !fields["retryable"].is_boolean(),
            error,
        }
    }
}

/// Returns an error that names the target, if the response is a redirect. Only a proxy or another
/// server sends one, so the target is reduced to printable ASCII.
pub fn redirect(response: &reqwest::Response) -> Option<ReceivedError> {
    let status = response.status();
    let location = response.headers().get(reqwest::header::LOCATION);
    let location = location.filter(|_| status.is_redirection())?;
    let location = String::from_utf8_lossy(location.as_bytes());
    let target = match response.url().join(&location) {
        Ok(mut url) => {
            // This fails only for a URL that cannot have a password.
            let _ = url.set_password(None);
            url.to_string()
        }
        Err(_) => without_passwords(&location.escape_default().to_string()),
    };
    let mut error = ReceivedError::read(status.as_u16(), b"");
    error.message = format!(
        "the server redirects to {target:.TARGET_MAX_CHARS$} instead of answering; redirects are \
         not followed, so use the URL of a node"
    );
    Some(error)
}
