//! Carries what a script has copied from one request to the next, so that the server can refuse a
//! DROP that would lose values.

use client::api::SqlResponse;
use client::{Client, RequestOptions};
use serde::Deserialize;
use types::copies::{Copied, remember};

/// What the requests of one session or file share.
#[derive(Default)]
pub struct Script {
    /// The name by which the server finds the jobs of earlier requests.
    pub name: Option<String>,
    /// What these requests have copied out of USER tables.
    pub copies: Vec<Copied>,
}

/// A response, and the `copies` of its results.
#[derive(Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct Response(SqlResponse, Vec<Copied>);

impl TryFrom<serde_json::Value> for Response {
    type Error = serde_json::Error;

    fn try_from(body: serde_json::Value) -> serde_json::Result<Response> {
        let results = body["results"].as_array();
        let mut copies = Vec::new();
        for result in results.into_iter().flatten() {
            if let Some(own) = result.get("copies") {
                copies.extend(Vec::deserialize(own)?);
            }
        }
        Ok(Response(serde_json::from_value(body)?, copies))
    }
}

/// Sends a text as one request with the copies of earlier ones, and adds its own.
pub async fn execute(
    client: &Client,
    text: &str,
    namespace_id: Option<String>,
    options: &RequestOptions,
    script: &mut Script,
) -> Result<SqlResponse, client::Error> {
    let request = wire::sql::SqlRequest {
        sql: Some(text.to_owned()),
        namespace_id,
        copies: script.copies.clone(),
        script: (script.name.clone()).map(|name| serde_json::Value::from(name).into()),
        ..Default::default()
    };
    let Response(response, new) = client.execute_json(&request, options).await?.body;
    remember(&mut script.copies, &new);
    Ok(response)
}
