//! The leader's end of a snapshot transfer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::peers::Peer;
use crate::limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_STALL_MAX_MS};
use crate::rpc::messages::{
    SnapshotChunk, SnapshotHead, SnapshotOffer, SnapshotOfferResponse, SnapshotPart,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse, VoteRecord,
};
use crate::rpc::path;
use crate::snapshot::{
    KeptSnapshot, Snapshot, SnapshotDir, SnapshotError, SnapshotProgress, WeakSnapshot,
};
use crate::type_config::Vote;

/// Maximum number of chunks that wait for the connection.
const CHUNK_QUEUE_MAX: usize = 2;
const STALL_MAX: Duration = Duration::from_millis(SNAPSHOT_STALL_MAX_MS);
/// Timeout of the request for the follower's progress.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a snapshot was not sent.
#[derive(Debug)]
pub(super) enum SendError {
    /// The follower or the connection failed. Another attempt may succeed.
    Status(Status),
    /// The snapshot on this node is damaged or cannot be read. Another attempt would fail too.
    Local(SnapshotError),
}

impl From<Status> for SendError {
    fn from(status: Status) -> SendError {
        SendError::Status(status)
    }
}

/// Sends a snapshot, and waits until the follower has installed or refused it. Returns the
/// follower's vote, which is later than `vote` if it has refused. Files that the follower has
/// are not sent.
pub(super) async fn send(
    peer: &Peer,
    vote: Vote,
    snapshot: Snapshot,
    bytes_per_second: u64,
) -> Result<Vote, SendError> {
    // Another snapshot may have replaced this one by the time that it is dropped.
    let kept = KeptSnapshot::new(&snapshot.snapshot);
    let dir = snapshot.snapshot;
    let manifest = Bytes::from(dir.manifest().encode());
    let offer = SnapshotOffer {
        manifest: manifest.clone(),
    };
    let offered = peer.unary(path::SNAPSHOT_OFFER, offer, Duration::MAX);
    let has: SnapshotOfferResponse = tokio::select! {
        answer = offered => answer?,
        status = stalled(STALL_MAX, || progress_of(peer)) => return Err(status.into()),
    };
    tracing::info!(
        to = peer.node_id(),
        bytes = dir.manifest().total_bytes(),
        meta = %snapshot.meta,
        "sending a snapshot"
    );
    let head = SnapshotHead {
        vote: Some(VoteRecord::from(&vote)),
        manifest,
        present: has.present,
    };
    let (chunks, queue) = mpsc::channel(CHUNK_QUEUE_MAX);
    let sent = dir.downgrade();
    // This thread ends when the receiver of the chunks is dropped. Only it keeps the snapshot, so a
    // follower that installs slowly takes no space on this node's disk.
    let reading = tokio::task::spawn_blocking(move || {
        // Removing the snapshot must not delay the end of the stream.
        let (_kept, dir) = (kept, dir);
        read(&dir, &head, &chunks)
    });
    match transmit(peer, ReceiverStream::new(queue), bytes_per_second).await {
        Ok(answer) => {
            let vote = answer.vote.map(Vote::from);
            let none = || Status::invalid_argument("the response to a snapshot has no vote");
            Ok(vote.ok_or_else(none)?)
        }
        Err(status) => {
            // If this node could not read a file, or sent damaged ones, the snapshot may be damaged
            // here.
            let unread = reading.is_finished() && !matches!(reading.await, Ok(Ok(())));
            if unread || status.code() == Code::DataLoss {
                verify(sent).await?;
            }
            Err(status.into())
        }
    }
}

/// Reads the whole snapshot if it still exists, and returns [`SendError::Local`] if it is damaged
/// on this node.
async fn verify(sent: WeakSnapshot) -> Result<(), SendError> {
    let verify = move || sent.upgrade().map_or(Ok(()), |dir| dir.verify_again());
    let verifying = tokio::task::spawn_blocking(verify);
    match verifying.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(SendError::Local(error)),
        Err(error) => Err(Status::internal(error.to_string()).into()),
    }
}

/// Sends `parts` at a limited rate, and gives up if the transfer stalls. After the last part it
/// waits for as long as the connection answers pings, because another transfer could not speed up
/// the installation.
async fn transmit(
    peer: &Peer,
    parts: impl Stream<Item = SnapshotRequest> + Send + 'static,
    bytes_per_second: u64,
) -> Result<SnapshotResponse, Status> {
    const ALL_SENT: u64 = u64::MAX;
    let sent = Arc::new(AtomicU64::new(0));
    let (counted, ended) = (Arc::clone(&sent), Arc::clone(&sent));
    // Dropping a call does not end its stream of requests. Dropping `_running` does.
    let (_running, dropped) = oneshot::channel::<()>();
    let end = futures::stream::poll_fn(move |_| {
        ended.store(ALL_SENT, Ordering::Relaxed);
        std::task::Poll::Ready(None)
    });
    let pace = Pace {
        bytes_per_second,
        due: Instant::now(),
    };
    let parts = paced(parts, pace)
        .inspect(move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
        })
        .chain(end)
        .take_until(dropped);
    let progress = || async {
        match sent.load(Ordering::Relaxed) {
            ALL_SENT => std::future::pending().await,
            parts => (parts, progress_of(peer).await),
        }
    };
    tokio::select! {
        answer = peer.client_streaming(path::SNAPSHOT, parts) => answer,
        status = stalled(STALL_MAX, progress) => Err(status),
    }
}

/// Returns an error once `progress` has not changed for `period`. It begins with its default.
async fn stalled<P, F>(period: Duration, progress: impl Fn() -> F) -> Status
where
    P: Default + PartialEq,
    F: Future<Output = P>,
{
    let mut before = P::default();
    loop {
        tokio::time::sleep(period).await;
        let now = progress().await;
        if now == before {
            let what = format!("the snapshot transfer has stalled for {period:?}");
            return Status::deadline_exceeded(what);
        }
        before = now;
    }
}

/// Asks the follower for its progress. None if it does not answer.
async fn progress_of(peer: &Peer) -> Option<SnapshotProgress> {
    let asked = peer.unary(path::STATUS, StatusRequest::default(), STATUS_TIMEOUT);
    let status: StatusResponse = asked.await.ok()?;
    status.snapshot_transfer
}

/// Delays the parts so that they are sent at a limited rate.
fn paced(
    parts: impl Stream<Item = SnapshotRequest> + Send + 'static,
    mut pace: Pace,
) -> impl Stream<Item = SnapshotRequest> + Send + 'static {
    parts.then(move |part| {
        let bytes = match &part.part {
            Some(SnapshotPart::Chunk(chunk)) => chunk.bytes.len(),
            _ => 0,
        };
        let at = pace.schedule(Instant::now(), bytes);
        async move {
            tokio::time::sleep_until(at).await;
            part
        }
    })
}

/// Computes when bytes may be sent. A pause does not allow a higher rate afterwards.
struct Pace {
    bytes_per_second: u64,
    /// Time at which all bytes so far are sent at the maximum rate.
    due: Instant,
}

impl Pace {
    /// Returns the time at which to send the next `bytes`.
    fn schedule(&mut self, now: Instant, bytes: usize) -> Instant {
        let at = self.due.max(now);
        let seconds = bytes as f64 / self.bytes_per_second as f64;
        self.due = at + Duration::from_secs_f64(seconds);
        at
    }
}

/// Sends the head to the channel, and then the chunks of the files that it does not skip. Returns
/// early if the receiver is gone.
fn read(
    dir: &SnapshotDir,
    head: &SnapshotHead,
    chunks: &mpsc::Sender<SnapshotRequest>,
) -> Result<(), SnapshotError> {
    let send = |part| chunks.blocking_send(SnapshotRequest { part: Some(part) });
    if send(SnapshotPart::Head(head.clone())).is_err() {
        return Ok(());
    }
    for (file, record) in (0_u32..).zip(&dir.manifest().files) {
        if head.skips(file as usize) {
            continue;
        }
        let mut offset = 0;
        while offset < record.size {
            let bytes = dir
                .read_chunk(file as usize, offset, SNAPSHOT_CHUNK_BYTES)
                .inspect_err(|error| tracing::error!(%error, "snapshot not readable"))?;
            let chunk = SnapshotChunk {
                file,
                offset,
                bytes,
            };
            offset += chunk.bytes.len() as u64;
            if send(SnapshotPart::Chunk(chunk)).is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_transfer_stalls_only_when_its_progress_ends() {
        let asked = AtomicU64::new(0);
        let progress = || async { (asked.fetch_add(1, Ordering::Relaxed) + 1).min(20) };
        let status = stalled(Duration::ZERO, progress).await;
        assert_eq!(status.code(), Code::DeadlineExceeded);
        assert_eq!(asked.into_inner(), 21);
    }

    #[test]
    fn parts_are_sent_at_a_limited_rate_even_after_a_pause() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut pace = Pace {
            bytes_per_second: 1_000,
            due: start,
        };
        let sent: Vec<Instant> = (0..4).map(|_| pace.schedule(start, 500)).collect();
        assert_eq!(sent, [after(0), after(500), after(1_000), after(1_500)]);
        let resumed: Vec<Instant> = (0..2).map(|_| pace.schedule(after(60_000), 500)).collect();
        assert_eq!(resumed, [after(60_000), after(60_500)]);
    }
}
