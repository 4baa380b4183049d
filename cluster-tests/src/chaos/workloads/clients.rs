//! Functions and constants that the clients of all workloads share.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::{Client, RequestOptions};
use rand::RngExt;
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Deadline of a request. It is long enough for the election of a new leader.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Time between two requests of a client, in ms.
const PACE_MS: std::ops::Range<u64> = 20..250;
/// Pause of a client after a failed request.
const PAUSE: Duration = Duration::from_millis(30);

/// Tasks that run until they are told to stop.
#[derive(Debug)]
pub(super) struct Tasks {
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Tasks {
    pub(super) fn new() -> Tasks {
        let (stop, _) = watch::channel(false);
        Tasks {
            stop,
            tasks: JoinSet::new(),
        }
    }

    /// Returns the signal that tells a task to stop.
    pub(super) fn stopped(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    pub(super) fn add(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Tells all tasks to stop after their current request.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Stops all tasks, and waits for them.
    pub(super) async fn finish(mut self) {
        self.end().await;
    }

    /// Same as [`Tasks::finish`], but without consuming the value. May be called several times.
    pub(super) async fn end(&mut self) {
        self.stop();
        while let Some(task) = self.tasks.join_next().await {
            task.expect("a client does not panic");
        }
    }
}

/// A list to which several tasks append.
#[derive(Debug)]
pub(super) struct Notes<T>(Arc<Mutex<Vec<T>>>);

// These implementations are not derived, because that would require `T: Default` and `T: Clone`.
impl<T> Default for Notes<T> {
    fn default() -> Notes<T> {
        Notes(Arc::default())
    }
}

impl<T> Clone for Notes<T> {
    fn clone(&self) -> Notes<T> {
        Notes(Arc::clone(&self.0))
    }
}

impl<T> Notes<T> {
    pub(super) fn add(&self, note: T) {
        let mut notes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        notes.push(note);
    }

    pub(super) fn take(&self) -> Vec<T> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns the client for a random node.
pub(super) fn anywhere(client: &Client) -> Client {
    client.pinned_to(rand::rng().random_range(0..client.urls().len()))
}

/// Waits between two requests, so that the workloads leave capacity for each other.
pub(super) async fn pace() {
    let ms = rand::rng().random_range(PACE_MS);
    // sleep: the request rate is part of the workload
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Waits as long as other workloads do for this number of requests.
pub(super) async fn rest(requests: u32) {
    for _ in 0..requests {
        pace().await;
    }
}

pub(super) async fn pause() {
    // sleep: prevents a client from spinning while no node is running
    tokio::time::sleep(PAUSE).await;
}

/// Returns the first cell of a query's first row.
pub(super) async fn cell(client: &Client, sql: &str, options: &RequestOptions) -> Option<Value> {
    let request = client::api::SqlRequest::new(sql);
    let answer = client.execute(&request, options).await.ok()?;
    let row = answer.results.first()?.rows.as_ref()?.first()?;
    row.first().cloned()
}

/// Parses a whole number. BIGINT columns return it as text.
pub(super) fn whole(cell: &Value) -> Option<i64> {
    cell.as_i64().or_else(|| cell.as_str()?.parse().ok())
}
