//! The follower's end of an append stream.

use std::sync::Arc;

use futures::StreamExt;
use openraft::raft::AppendEntriesRequest;
use tonic::codegen::BoxStream;
use tonic::{Code, Status, Streaming};

use crate::backlog;
use crate::limits::APPLY_BACKLOG_MAX_BYTES;
use crate::replica::Replica;
use crate::rpc::messages::{AppendRequest, AppendResponse};
use crate::type_config::TypeConfig;

/// Passes the leader's requests to the core as they arrive, and returns the core's responses in the
/// same order. An invalid request ends the stream. The leader then opens a new one, and continues
/// after the last acknowledged entry. Requests with entries wait while apply is too far behind.
pub(super) fn serve(
    replica: &Arc<Replica>,
    incoming: Streaming<AppendRequest>,
) -> BoxStream<AppendResponse> {
    let requests = incoming.map(|message| AppendEntriesRequest::<TypeConfig>::try_from(message?));
    let readable = requests.scan((), |(), request| {
        let request = request.inspect_err(|status: &Status| match status.code() {
            Code::DataLoss => tracing::error!(%status, "received a damaged entry from the leader"),
            _ => tracing::debug!(%status, "append stream ended"),
        });
        std::future::ready(request.ok())
    });
    let (store, follower) = (Arc::clone(&replica.store), Arc::clone(replica));
    let admitted = readable.then(move |request| admit(Arc::clone(&follower), request));
    let answers = replica.core.stream_append(admitted);
    let answers = answers.map(move |answer| match answer {
        Ok(result) => Ok(AppendResponse {
            commits_can_wait: store.commits_can_wait(),
            ..AppendResponse::from(result)
        }),
        Err(fatal) => Err(Status::unavailable(fatal.to_string())),
    });
    Box::pin(answers)
}

async fn admit(
    replica: Arc<Replica>,
    request: AppendEntriesRequest<TypeConfig>,
) -> AppendEntriesRequest<TypeConfig> {
    if !request.entries.is_empty() {
        let (core, log, applied) = (&replica.core, &replica.log, replica.applied.clone());
        backlog::wait_within(core, log, applied, APPLY_BACKLOG_MAX_BYTES).await;
    }
    request
}
