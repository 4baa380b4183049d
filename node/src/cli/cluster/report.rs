//! The status of a cluster in the server's types, with which the CLI computes the same findings.

use client::{Client, Error};
use wire::cluster::ClusterReport;

/// Asks a node for the status.
pub async fn ask(client: &Client) -> Result<ClusterReport, Error> {
    Ok(client.cluster_report_as().await?.body)
}

/// Converts a status that the client has received.
pub fn of(status: impl Into<client::api::status::ClusterReport>) -> ClusterReport {
    let json = serde_json::json!(status.into());
    serde_json::from_value(json).expect("the server reads the JSON of every release")
}
