//! The leader's end of a snapshot transfer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::peers::Peer;
use crate::limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_INSTALL_MAX_MS, SNAPSHOT_STALL_MAX_MS};
use crate::rpc::messages::{
    SnapshotChunk, SnapshotHead, SnapshotOffer, SnapshotOfferResponse, SnapshotPart,
    SnapshotRequest, SnapshotResponse, VoteRecord,
};
use crate::rpc::path;
use crate::snapshot::{KeptSnapshot, Snapshot, SnapshotDir, SnapshotError};
use crate::type_config::Vote;

/// Maximum number of chunks that wait for the connection.
const CHUNK_QUEUE_MAX: usize = 2;
/// Timeout of the request that asks which files the follower already has.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);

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
/// follower's vote, which is later than `vote` if it has refused. Files from an interrupted
/// transfer are not sent again.
pub(super) async fn send(
    peer: &Peer,
    vote: Vote,
    snapshot: Snapshot,
    bytes_per_second: u64,
) -> Result<Vote, SendError> {
    // This is dropped after all other clones. Another snapshot may have replaced this one by then.
    let _kept = KeptSnapshot::new(&snapshot.snapshot);
    let dir = snapshot.snapshot;
    let offer = SnapshotOffer {
        manifest: dir.manifest().encode().into(),
    };
    let received: SnapshotOfferResponse = peer
        .unary(path::SNAPSHOT_OFFER, offer, OFFER_TIMEOUT)
        .await?;
    tracing::info!(
        to = peer.node_id(),
        bytes = dir.manifest().total_bytes(),
        files_received = received.files,
        meta = %snapshot.meta,
        "sending a snapshot"
    );
    let (chunks, queue) = mpsc::channel(CHUNK_QUEUE_MAX);
    let reading = {
        let dir = dir.clone();
        // This thread ends when the receiver of the chunks is dropped.
        tokio::task::spawn_blocking(move || read(&dir, vote, received.files, &chunks))
    };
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
                verify(dir).await?;
            }
            Err(status.into())
        }
    }
}

/// Reads the whole snapshot, and returns [`SendError::Local`] if it is damaged on this node.
async fn verify(dir: SnapshotDir) -> Result<(), SendError> {
    let verifying = tokio::task::spawn_blocking(move || dir.verify_again());
    match verifying.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(SendError::Local(error)),
        Err(error) => Err(Status::internal(error.to_string()).into()),
    }
}

/// Sends `parts` at a limited rate. Gives up if no part is sent for [`SNAPSHOT_STALL_MAX_MS`], or
/// if the follower does not answer within [`SNAPSHOT_INSTALL_MAX_MS`] after the last one.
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
    let mut call = std::pin::pin!(peer.client_streaming(path::SNAPSHOT, parts));
    loop {
        let before = sent.load(Ordering::Relaxed);
        let timeout_ms = match before {
            ALL_SENT => SNAPSHOT_INSTALL_MAX_MS,
            _ => SNAPSHOT_STALL_MAX_MS,
        };
        match tokio::time::timeout(Duration::from_millis(timeout_ms), &mut call).await {
            Ok(answer) => return answer,
            Err(_) if sent.load(Ordering::Relaxed) != before => {}
            Err(_) => {
                let what = format!("the snapshot transfer has stalled for {timeout_ms} ms");
                return Err(Status::deadline_exceeded(what));
            }
        }
    }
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

/// Reads the snapshot, and sends its head and its chunks to the channel. Skips the first
/// `files_there` files. Returns early if the receiver is gone.
fn read(
    dir: &SnapshotDir,
    vote: Vote,
    files_there: u32,
    chunks: &mpsc::Sender<SnapshotRequest>,
) -> Result<(), SnapshotError> {
    let head = SnapshotHead {
        vote: Some(VoteRecord::from(&vote)),
        manifest: dir.manifest().encode().into(),
        files_there,
    };
    let send = |part| chunks.blocking_send(SnapshotRequest { part: Some(part) });
    if send(SnapshotPart::Head(head)).is_err() {
        return Ok(());
    }
    for (file, record) in (0_u32..).zip(&dir.manifest().files) {
        if file < files_there {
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
