//! Reads the parts of an error body for which the released [`ReceivedError`] has no field.

use api::ReceivedError;
use serde_json::Value;

/// A response with an error status.
pub struct Refusal {
    pub error: ReceivedError,
    /// The case of the error's code, if the node has sent one.
    pub reason: Option<String>,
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
            reason: fields["reason"].as_str().map(str::to_owned),
            // The JSON errors of gateways often have a `code` too.
            is_foreign: error.code.is_empty() || !fields["retryable"].is_boolean(),
            error,
        }
    }
}
