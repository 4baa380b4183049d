//! Runs queries that need more memory than Duet allows for a query, and reads how much memory the
//! nodes have used.

use std::time::{Duration, Instant};

use api::SqlRequest;
use client::{Client, RequestOptions};

use super::results::{LargeQuery, NodeMemory, Results};
use super::sql::ROWS;
use crate::error::BenchError;
use crate::servers::Servers;
use crate::usage::Process;

/// Longest time for a query. It is the longest deadline that nodes accept.
const QUERY_MAX: Duration = Duration::from_secs(600);

/// Runs the queries on the rows that [`super::sql`] has loaded.
pub async fn measure(
    client: &Client,
    servers: &Servers,
    results: &mut Results,
) -> Result<(), BenchError> {
    let before_mb = peak_memory_mb(servers)?;
    let mut queries = Vec::new();
    for (name, sql) in queries_on_texts() {
        let begin = Instant::now();
        let is_refused = !succeeds(client, name, sql).await?;
        let query = LargeQuery {
            name,
            seconds: begin.elapsed().as_secs_f64(),
            is_refused,
            peak_mb: peak_memory_mb(servers)?,
        };
        println!("{query:.1?}");
        queries.push(query);
    }
    results.memory = Some(NodeMemory { before_mb, queries });
    Ok(())
}

/// Returns queries with their names. Each counts all rows, and must keep or sort 400 MB of text for
/// that. The queries of one user can use only 256 MiB of memory.
fn queries_on_texts() -> [(&'static str, String); 3] {
    let texts =
        format!("SELECT id, repeat(note, 5) AS text FROM public.payments WHERE id < {ROWS}");
    [
        (
            "sort",
            format!(
                "SELECT count(*) FROM (SELECT text, lag(text) OVER (ORDER BY text, id) AS previous \
                 FROM ({texts}) AS t) AS s WHERE previous IS NULL OR previous <= text"
            ),
        ),
        (
            "join",
            format!("SELECT count(*) FROM ({texts}) AS a JOIN ({texts}) AS b USING (id, text)"),
        ),
        (
            "array_agg",
            format!("SELECT array_length(array_agg(text), 1) FROM ({texts}) AS t"),
        ),
    ]
}

/// Runs a query. Returns false if the node refuses it because of its memory.
async fn succeeds(client: &Client, name: &'static str, sql: String) -> Result<bool, BenchError> {
    let options = RequestOptions::read().timeout(QUERY_MAX);
    let found = match client.execute(&SqlRequest::new(sql), &options).await {
        Ok(answer) => answer.body,
        Err(error) => {
            let received = error.received();
            let is_limit = received.is_some_and(|error| error.message.starts_with("out of memory"));
            return if is_limit {
                Ok(false)
            } else {
                Err(error.into())
            };
        }
    };
    let mut rows = found.results.iter().flat_map(|result| &result.rows);
    let count = rows.find_map(|rows| Some(rows.first()?.first()?.to_string()));
    let count = count.unwrap_or_default();
    // Large integers are strings in JSON.
    if count.trim_matches('"') == ROWS.to_string() {
        return Ok(true);
    }
    Err(BenchError::Refused {
        request: name,
        code: format!("the query returned {count} instead of {ROWS}"),
    })
}

/// Returns the highest resident memory that a node has had since its start.
fn peak_memory_mb(servers: &Servers) -> Result<f64, BenchError> {
    let nodes = servers.processes();
    let peaks: Option<Vec<f64>> = nodes.iter().map(Process::peak_memory_mb).collect();
    let peaks = peaks.ok_or(BenchError::NoUsage)?;
    Ok(peaks.into_iter().fold(0.0, f64::max))
}
