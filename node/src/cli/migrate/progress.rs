//! Shows that a file which takes long is still running, and how far its background jobs are.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use client::Client;

use super::files::Migration;
use super::history::literal;
use crate::cli::terminal;

/// Time before the first line. Each further one takes twice as long, up to [`INTERVAL_MAX`].
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(15);

/// Prints lines about a file until the future is dropped.
pub async fn show(client: &Client, file: &Migration) -> Infallible {
    let sql = format!(
        "SELECT ' at line ' || line FROM duet.migrations WHERE name = {} AND state = 'running';
         SELECT '; job ' || job_id || ' has done ' || rows_done || ' rows' FROM system.jobs
         WHERE status = 'running' AND started_by = current_user ORDER BY job_id",
        literal(&file.name)
    );
    let (began, mut interval) = (Instant::now(), INTERVAL_MIN);
    loop {
        tokio::time::sleep(interval).await;
        // The line appears without these details while the cluster has no leader.
        let answer = tokio::time::timeout(INTERVAL_MIN, client.sql(&sql)).await;
        let results = answer.iter().flatten().flat_map(|answer| &answer.results);
        let cells = results.flat_map(|of| of.rows.iter().flatten().flatten());
        let details: String = cells.filter_map(|cell| cell.as_str()).collect();
        let (path, seconds) = (file.path.display(), began.elapsed().as_secs());
        terminal::progress(format_args!("{path}: running for {seconds} s{details}"));
        interval = INTERVAL_MAX.min(2 * interval);
    }
}
