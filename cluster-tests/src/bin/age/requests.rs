//! Statements that must succeed, however long they take.

use std::time::Duration;

use client::api::{ResultSet, SqlRequest};
use client::{Client, ErrorCode, RequestOptions};
use serde_json::Value;

/// The longest deadline that a request can have.
pub const DEADLINE: Duration = Duration::from_secs(600);

/// Returns the options of a write that the client may repeat.
pub fn once() -> RequestOptions {
    RequestOptions::idempotent(rand::random::<u128>().to_string()).timeout(DEADLINE)
}

/// Runs a write, and returns its first result. After a deadline, it waits for the same job again.
pub async fn write(client: &Client, sql: &str, params: Vec<Value>) -> ResultSet {
    let (request, options) = (SqlRequest::with_params(sql, params), once());
    loop {
        match client.execute(&request, &options).await {
            Ok(mut answer) => return answer.body.results.swap_remove(0),
            Err(error) if error.code() == Some(ErrorCode::DeadlineExceeded) => {
                eprintln!("still waiting for {sql}");
            }
            Err(error) => panic!("{sql}: {error}"),
        }
    }
}

/// Returns the rows of a query.
pub async fn rows(client: &Client, sql: &str, params: Vec<Value>) -> Vec<Vec<Value>> {
    let request = SqlRequest::with_params(sql, params);
    let options = RequestOptions::read().timeout(DEADLINE);
    let answer = client.execute(&request, &options).await;
    let mut answer = answer.unwrap_or_else(|error| panic!("{sql}: {error}"));
    answer.body.results.swap_remove(0).rows.unwrap_or_default()
}
