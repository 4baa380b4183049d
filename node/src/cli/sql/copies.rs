//! Remembers the tables that a run of `duet sql` has tried to update or copy, so that the server
//! can refuse a DROP that would lose values.

use client::api::SqlResponse;
use client::{Client, RequestOptions};
use serde::Deserialize;
use types::copies::{Copied, remember};

/// The records that the requests of a run share.
#[derive(Default)]
pub struct Script {
    copies: Vec<Copied>,
    /// The text and the namespace of the last request, if it has failed or was interrupted.
    failed: Option<(String, Option<String>)>,
}

/// A response, and the field `copied` of its results.
#[derive(Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct Response(SqlResponse, Vec<Copied>);

impl TryFrom<serde_json::Value> for Response {
    type Error = serde_json::Error;

    fn try_from(body: serde_json::Value) -> serde_json::Result<Response> {
        let results = body["results"].as_array();
        let mut copies = Vec::new();
        for result in results.into_iter().flatten() {
            if let Some(own) = result.get("copied") {
                copies.extend(Vec::deserialize(own)?);
            }
        }
        Ok(Response(serde_json::from_value(body)?, copies))
    }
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
    let request = wire::sql::SqlRequest {
        sql: Some(text.to_owned()),
        namespace_id,
        copied: script.copies.clone(),
        script: Some(serde_json::Value::from(true).into()),
        ..Default::default()
    };
    let Response(response, new) = client.execute_json(&request, options).await?.body;
    script.failed = None;
    remember(&mut script.copies, &new);
    Ok(response)
}
