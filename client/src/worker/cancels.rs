//! Tells the running handlers of a worker that their messages are cancelled.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use api::{ResultSet, SqlRequest, paths};
use reqwest::Method;
use serde::Deserialize;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::lease::{Group, Lease, PAUSE, may_pass};
use super::results::number;
use crate::send::{Call, json};
use crate::{Error, RequestOptions};

/// A worker asks for cancels only while a handler has run for this long, so short jobs cost
/// nothing.
const SLOW: Duration = Duration::from_millis(200);
/// Longest time for which one request waits for a cancel.
const POLL_SECONDS: u64 = 5;
/// Pause after an error that a retry does not cure.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// The leases of cancelled messages, each with the end of its grace time.
type Cancelled = HashMap<String, Instant>;

/// The response to a poll. It requires the result, so that a proxy's JSON is not an empty list.
#[derive(Deserialize)]
struct Listed {
    results: [ResultSet; 1],
}

/// A handle of the task that asks for cancels. Dropping it ends the task at once.
pub struct Cancels {
    /// The last response. It can name a lease whose handler has not begun yet.
    cancelled: watch::Receiver<Cancelled>,
    /// Each slow handler holds a receiver.
    slow: watch::Sender<()>,
    wake: mpsc::Sender<()>,
    _task: JoinSet<()>,
}

impl Cancels {
    pub fn start(group: Arc<Group>) -> Cancels {
        let (found, cancelled) = watch::channel(Cancelled::new());
        let (slow, (wake, woken)) = (watch::Sender::new(()), mpsc::channel(1));
        let mut task = JoinSet::new();
        task.spawn(run(group, found, slow.clone(), woken));
        Cancels {
            cancelled,
            slow,
            wake,
            _task: task,
        }
    }

    /// Marks the lease when its message is cancelled, and returns at the end of the grace time.
    pub async fn watch(&self, lease: &Lease) {
        let ask = async {
            sleep(SLOW).await;
            let _slow = self.slow.subscribe();
            // A full channel wakes the task too.
            let _ = self.wake.try_send(());
            pending::<Instant>().await
        };
        let end = tokio::select! {
            biased;
            end = self.until_listed(&lease.id) => end,
            never = ask => never,
        };
        lease.is_cancelled.send_replace(true);
        sleep_until(end).await;
    }

    async fn until_listed(&self, lease_id: &str) -> Instant {
        let mut cancelled = self.cancelled.clone();
        loop {
            let end = cancelled.borrow_and_update().get(lease_id).copied();
            if let Some(end) = end {
                return end;
            }
            if cancelled.changed().await.is_err() {
                // The runtime is shutting down.
                return pending().await;
            }
        }
    }
}

/// Keeps one request in flight while a handler is slow. The last one runs to its end, because
/// dropping it would close its connection.
async fn run(
    group: Arc<Group>,
    found: watch::Sender<Cancelled>,
    slow: watch::Sender<()>,
    mut woken: mpsc::Receiver<()>,
) {
    let mut after = 0;
    while woken.recv().await.is_some() {
        while !slow.is_closed() {
            // A node may be configured not to wait.
            let next_at = Instant::now() + PAUSE;
            match poll(&group, after).await {
                Ok((position, cancelled)) => {
                    after = position;
                    found.send_replace(cancelled);
                }
                Err(error) if may_pass(&error) => {}
                Err(_) => sleep(REFUSED_PAUSE).await,
            }
            sleep_until(next_at).await;
        }
    }
}

/// Waits once for a cancel whose position is above `after`. Returns the greatest position of the
/// cancelled leases, and all of them.
async fn poll(group: &Group, after: u64) -> Result<(u64, Cancelled), Error> {
    let target = group.target();
    let sql = format!("SHOW CANCELLED {target} WITH (after = $1, timeout_seconds = $2)");
    let request = SqlRequest::with_params(sql, vec![after.into(), POLL_SECONDS.into()]);
    let options = RequestOptions::read().timeout(Duration::from_secs(3));
    let call = Call {
        method: Method::POST,
        path: paths::SQL,
        body: Some(json(&request)?),
        options: &options,
        with_token: true,
        waits: Duration::from_secs(POLL_SECONDS),
    };
    let sender = group.client.inner.for_polls();
    let [listed] = sender.send::<Listed>(call).await?.body.results;
    let (mut last, mut cancelled) = (0, Cancelled::new());
    for row in listed.rows.unwrap_or_default() {
        if let [lease_id, _partition, _offset, position, remaining_ms, ..] = &row[..]
            && let Some(lease_id) = lease_id.as_str()
        {
            last = last.max(number(position).unwrap_or(0));
            let remaining = Duration::from_millis(number(remaining_ms).unwrap_or(0));
            cancelled.insert(lease_id.to_owned(), Instant::now() + remaining);
        }
    }
    Ok((last, cancelled))
}
