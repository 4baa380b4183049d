//! Remembers the tables that a run of `duet sql` has tried to update or copy, so that the server
//! can refuse a DROP that would lose values.

use api::SqlResponse;
use client::{Client, RequestOptions};
use types::copies::{Copied, remember};

/// The records that the requests of a run share.
#[derive(Default)]
pub struct Script {
    copies: Vec<Copied>,
    /// The text and the namespace of the last request, if it has failed or was interrupted.
    failed: Option<(String, Option<String>)>,
}

/// Sends a text as one request with the records of earlier ones, and adds its own.
pub async fn execute(
    client: &Client,
    text: &str,
    namespace_id: Option<String>,
    options: &RequestOptions,
    script: &mut Script,
) -> Result<SqlResponse, client::Error> {
    let own = (text.to_owned(), namespace_id.clone());
    if let Some((text, namespace)) = script.failed.replace(own) {
        let attempts = sql::attempted_by_text(&text, namespace.as_slice());
        remember(&mut script.copies, &attempts);
    }
    let request = api::sql::SqlRequest {
        sql: Some(text.to_owned()),
        namespace_id,
        copied: script.copies.clone(),
        script: Some(serde_json::Value::from(true).into()),
        ..Default::default()
    };
    let response = client.execute(&request, options).await?.body;
    script.failed = None;
    for result in &response.results {
        remember(&mut script.copies, &result.copied);
    }
    Ok(response)
}
