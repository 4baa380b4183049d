//! The follower's end of a snapshot transfer.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::limits::SNAPSHOT_STALL_MAX_MS;
use crate::replica::Replica;
use crate::rpc::messages::{
    SnapshotChunk, SnapshotOffer, SnapshotOfferResponse, SnapshotPart, SnapshotRequest,
    SnapshotResponse, VoteRecord,
};
use crate::snapshot::{Attempt, Manifest, Snapshot, SnapshotDir, SnapshotError, SnapshotReceiver};
use crate::state_machine::StateStore;
use crate::type_config::Vote;

/// Maximum number of chunks in the queue of the writer.
const CHUNK_QUEUE_MAX: usize = 4;

/// Responds with the files of the snapshot that this node already has. After a restart it has to
/// read them first, and its status shows the progress.
pub(super) async fn answer_offer(
    store: Arc<StateStore>,
    offer: SnapshotOffer,
) -> Result<SnapshotOfferResponse, Status> {
    let find = move || {
        store
            .snapshots()
            .files_present(&Manifest::decode(&offer.manifest)?)
    };
    let present = tokio::task::spawn_blocking(find)
        .await
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(status)?;
    Ok(SnapshotOfferResponse { present })
}

/// Writes the chunks as they arrive, and installs the snapshot once it is complete.
pub(super) async fn serve(
    replica: &Replica,
    mut incoming: Streaming<SnapshotRequest>,
) -> Result<SnapshotResponse, Status> {
    let first = next(&mut incoming).await?;
    let Some(SnapshotPart::Head(head)) = first else {
        return Err(Status::invalid_argument(
            "the snapshot does not start with its head",
        ));
    };
    let vote = head.vote.map(Vote::from);
    let vote = vote.ok_or_else(|| Status::invalid_argument("the snapshot has no vote"))?;
    // The snapshot of a former leader must not displace the files of the current one.
    if let Some(own) = replica.log.vote()
        && own.leader_id.term > vote.leader_id.term
    {
        let vote = Some(VoteRecord::from(&own));
        return Ok(SnapshotResponse { vote });
    }
    let manifest = Manifest::decode(&head.manifest).map_err(status)?;

    let (chunks, queue) = mpsc::channel(CHUNK_QUEUE_MAX);
    let present: Vec<bool> = (0..manifest.files.len())
        .map(|file| head.skips(file))
        .collect();
    let store = Arc::clone(&replica.store);
    let writing = tokio::task::spawn_blocking(move || write(&store, manifest, &present, queue));
    let forwarded = forward(&mut incoming, chunks).await;
    let written = writing
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    // Return the error of the stream first: an interrupted snapshot is incomplete, but not damaged.
    forwarded?;
    let (snapshot, _shown_in_status) = written.map_err(status)?;
    let meta = snapshot.meta().map_err(status)?;
    tracing::info!(%meta, "received a snapshot");
    let response = replica
        .core
        .install_full_snapshot(vote, Snapshot { meta, snapshot })
        .await
        .map_err(|fatal| Status::unavailable(fatal.to_string()))?;
    Ok(SnapshotResponse {
        vote: Some(VoteRecord::from(&response.vote)),
    })
}

/// Returns the next part, or none at the end of the stream. Fails if nothing arrives for
/// [`SNAPSHOT_STALL_MAX_MS`].
async fn next(incoming: &mut Streaming<SnapshotRequest>) -> Result<Option<SnapshotPart>, Status> {
    let timeout = Duration::from_millis(SNAPSHOT_STALL_MAX_MS);
    let message = tokio::time::timeout(timeout, incoming.message())
        .await
        .map_err(|_| Status::deadline_exceeded("the snapshot transfer has stalled"))??;
    Ok(message.and_then(|message| message.part))
}

/// A message to the writer.
enum Step {
    Chunk(SnapshotChunk),
    /// All chunks were sent. If this is missing, the transfer was interrupted.
    Finish,
}

/// Passes the chunks to the writer. Returns early if the writer has ended because of an error.
async fn forward(
    incoming: &mut Streaming<SnapshotRequest>,
    steps: mpsc::Sender<Step>,
) -> Result<(), Status> {
    loop {
        let step = match next(incoming).await? {
            Some(SnapshotPart::Chunk(chunk)) => Step::Chunk(chunk),
            Some(SnapshotPart::Head(_)) => {
                return Err(Status::invalid_argument("expected a chunk of the snapshot"));
            }
            None => Step::Finish,
        };
        let last = matches!(step, Step::Finish);
        if steps.send(step).await.is_err() || last {
            return Ok(());
        }
    }
}

fn write(
    store: &StateStore,
    manifest: Manifest,
    present: &[bool],
    mut queue: mpsc::Receiver<Step>,
) -> Result<(SnapshotDir, Arc<Attempt>), SnapshotError> {
    let bytes = manifest.total_bytes();
    let mut receiver = SnapshotReceiver::new(store.snapshots(), manifest, present)?;
    let bytes_present = store.snapshots().progress().map(|progress| progress.bytes);
    let (directory, attempt) = (receiver.path().display(), receiver.attempt());
    tracing::info!(bytes, bytes_present, %directory, "receiving a snapshot");
    while let Some(step) = queue.blocking_recv() {
        match step {
            Step::Chunk(chunk) => {
                receiver.write_chunk(chunk.file as usize, chunk.offset, &chunk.bytes)?;
            }
            Step::Finish => return Ok((receiver.finish()?, attempt)),
        }
    }
    Err(SnapshotError::Interrupted)
}

/// Converts an error into a status for the leader. `DATA_LOSS` means that the files do not match
/// the manifest. The leader then checks whether its own snapshot is damaged.
fn status(error: SnapshotError) -> Status {
    tracing::warn!(%error, "snapshot transfer failed");
    match error {
        SnapshotError::Damaged(_) => Status::data_loss(error.to_string()),
        SnapshotError::Io { .. } | SnapshotError::Storage(_) => {
            Status::unavailable(error.to_string())
        }
        SnapshotError::Changed(_) | SnapshotError::Interrupted => {
            Status::aborted(error.to_string())
        }
    }
}
