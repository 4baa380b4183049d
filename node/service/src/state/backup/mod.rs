//! Sends a copy of the state or the log to the client that makes a backup, and records finished
//! backups.
//!
//! The copy is a snapshot of the state at one log index, so writes continue meanwhile. The client
//! decides where the parts are stored.

mod files;
mod log;
mod stream;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use api::backup::{BackupLine, BackupStart, FinishedBackup, PartContent};
use api::error::topic_error;
use api::paths;
use bytes::Bytes;
use raft::AppliedState;
use storage::Read;
use storage::keys::meta;
use storage::parts;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use types::command::Envelope;
use types::ids::{LogIndex, Term};
use types::limits::DEADLINE_DEFAULT_MS;
use types::outcome::Outcome;
use types::planted::{self, Bug};
use types::schema::{BackupRecord, Role};
use types::{Error, ErrorCode, Result};

use self::files::send_files;
pub use self::files::{each_chunk, part_id, short_id};
use self::stream::{Pace, line, pass, pass_part};
use crate::auth::{change, write};
use crate::files::{FileService, Hold};
use crate::limits::{BACKUP_CHUNKS_LISTED_MAX, BACKUP_DEFAULT_MIB_PER_SECOND};
use crate::requests::call::{CallFailure, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::consensus::{Consensus, View, no_leader};
use crate::state::fatal::{self, Fatal};

const ADMIN: Access = Access::Role(Role::Dba, "back up the cluster");

/// Sends a copy of the state or the log, see [`BackupRequest`].
pub const BACKUP: &Operation = &Operation {
    number: 40,
    name: "backup",
    summary: "Get a copy of the state or the log, for `duet backup`",
    routes: &[
        Route::get(paths::CLUSTER_BACKUP).reads(),
        Route::post(paths::CLUSTER_BACKUP_CHANGES).reads(),
    ],
    access: ADMIN,
    served_by: ServedBy::ThisNode,
    retry: Retry::Always,
};

/// Serves backups.
#[derive(Clone)]
pub struct BackupService {
    consensus: Consensus,
    files: FileService,
    /// One permit: a second copy at the same time would only slow down the first one.
    place: Arc<Semaphore>,
    /// One permit for sending the log. It is separate from `place`, so the log can be archived
    /// during a backup.
    log_place: Arc<Semaphore>,
}

/// A request for a copy of the state, or of the log after an entry. The copy includes all writes
/// that were acknowledged before the call. The response is OVERLOADED if this node is already
/// sending such a copy.
#[derive(Clone, Debug, Default)]
pub struct BackupRequest {
    /// `None` requests the state. A log index requests the log entries after this one.
    pub after: Option<LogIndex>,
    /// Highest rate in MiB/s, 0 for no limit, or none for the default.
    pub max_rate_mib: Option<u64>,
    /// The [`short_id`] of each part of files that the client has.
    pub known_parts: HashSet<String>,
}

impl OpensStream for BackupRequest {
    const OPERATION: &'static Operation = BACKUP;
    type Service = BackupService;
    type Stream = BackupStream;

    async fn open(self, service: &BackupService, context: CallContext<'_>) -> Result<BackupStream> {
        let call = context.call;
        if self.after.is_none() {
            let user = &call.caller()?.user;
            tracing::info!(user = user.as_str(), "sending a backup");
        }
        let view = service.consensus.view_for(call);
        service.start(self, view).await
    }
}

/// A copy of the state that is being sent.
pub struct BackupStream {
    /// Log index of the last entry in the copy.
    pub log_index: LogIndex,
    /// The body of the response. The copy ends early if this is dropped.
    pub body: mpsc::Receiver<Bytes>,
}

impl BackupService {
    /// Creates a service that copies the state of this node, and the files that belong to it.
    pub fn new(consensus: Consensus, files: FileService) -> BackupService {
        BackupService {
            consensus,
            files,
            place: Arc::new(Semaphore::new(1)),
            log_place: Arc::new(Semaphore::new(1)),
        }
    }

    /// Does the same as a [`BackupRequest`], for a backup that this node makes itself.
    pub async fn open_own(&self, request: BackupRequest) -> Result<BackupStream> {
        self.start(request, self.consensus.linearizable_view(soon()))
            .await
    }

    async fn start(
        &self,
        BackupRequest {
            after,
            max_rate_mib,
            known_parts,
        }: BackupRequest,
        view: impl Future<Output = Result<View>>,
    ) -> Result<BackupStream> {
        let place = match after {
            None => &self.place,
            Some(_) => &self.log_place,
        };
        let place = Arc::clone(place).try_acquire_owned().map_err(|_| {
            let message = "this node is already sending its data for another backup; wait for \
                           that one, or use another node";
            Error::new(ErrorCode::Overloaded, message)
        })?;
        // Hold the files before taking the snapshot, so that all of its files stay readable.
        let hold = self.files.hold();
        let view = view.await?;
        let start = BackupStart {
            after,
            ..self.describe(&view)?
        };
        if let Some(after) = after {
            log::check(self, &view, after)?;
            self.consensus.raft().keep_log_after(after);
        }
        let log_index = view.index;
        let view = match planted::has(Bug::BackupTooNew) {
            true => {
                tokio::time::sleep(Duration::from_secs(1)).await;
                self.consensus.local_view()
            }
            false => view,
        };
        let (sender, body) = mpsc::channel(1);
        let pace = Pace {
            mib_per_second: max_rate_mib.unwrap_or(BACKUP_DEFAULT_MIB_PER_SECOND),
            due: Instant::now(),
        };
        tokio::spawn(send(
            self.clone(),
            view,
            start,
            known_parts,
            sender,
            pace,
            (place, hold),
        ));
        Ok(BackupStream { log_index, body })
    }

    /// Returns the id of the cluster.
    pub fn cluster_id(&self) -> &str {
        self.consensus.raft().cluster_id()
    }

    /// Records a backup that this node has made itself as the leader. See [`RecordBackup`].
    pub async fn record_own(&self, finished: &FinishedBackup) -> Result<()> {
        let deadline = soon();
        let recorded = async {
            let planned = self.consensus.planning_view(deadline).await?;
            self.record(finished, planned, deadline).await
        };
        match recorded.await {
            Ok(_index) => Ok(()),
            Err(CallFailure::Error(error) | CallFailure::Lost(error)) => Err(error),
            Err(CallFailure::NotLeader) => Err(no_leader()),
        }
    }

    /// Writes the record of a finished backup. Returns the log index of the entry.
    async fn record(
        &self,
        finished: &FinishedBackup,
        (view, term): (View, Term),
        deadline: std::time::Instant,
    ) -> Result<LogIndex, CallFailure> {
        if finished.log_index > view.index {
            let message = format!("log index {} does not exist yet", finished.log_index);
            return Err(CallFailure::new(ErrorCode::InvalidInput, message));
        }
        let record = BackupRecord {
            finished_at: self.consensus.raft().now().wall_time,
            log_index: finished.log_index,
            bytes: finished.bytes,
            duration_ms: finished.duration_ms,
        };
        let key = match finished.log {
            false => meta::backup(),
            true => meta::archive(),
        };
        let envelope = Envelope {
            term,
            commands: vec![write(vec![change(key.into(), &record)?])],
            ..Envelope::default()
        };
        match self.consensus.propose(envelope, deadline).await? {
            (index, Outcome::Applied(_)) => Ok(index),
            (_, outcome) => Err(CallFailure::new(
                ErrorCode::InternalError,
                format!("unexpected outcome of recording a backup: {outcome:?}"),
            )),
        }
    }

    fn describe(&self, view: &View) -> Result<BackupStart> {
        let raft = self.consensus.raft();
        let applied = self.consensus.stored(AppliedState::load(&*view.state))?;
        // This may be inexact, because it is only used for the client's progress bar.
        let pairs = raft.observe_storage().map_or(0, |seen| seen.state.keys);
        Ok(BackupStart {
            cluster_id: raft.cluster_id().to_owned(),
            node_id: raft.node_id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            apply_version: applied.apply_version,
            log_index: view.index,
            taken_at: raft.now().wall_time,
            pairs,
            after: None,
        })
    }
}

/// Sends all lines and parts at a limited rate. Returns early if the client has left or receives
/// nothing for [`types::limits::BACKUP_STALL_MAX_MS`].
async fn send(
    service: BackupService,
    view: View,
    start: BackupStart,
    known: HashSet<String>,
    body: mpsc::Sender<Bytes>,
    mut pace: Pace,
    _until_the_end: (OwnedSemaphorePermit, Hold),
) {
    let after = start.after;
    if !pass(&body, line(&BackupLine::Start(start))).await {
        return;
    }
    let sent = match after {
        None => send_state(&service, view, &known, &body, &mut pace).await,
        Some(after) => log::send(&service, &view, after, &body, &mut pace).await,
    };
    let last = match sent {
        Ok(true) => BackupLine::End,
        Ok(false) => return,
        Err(error) => {
            tracing::warn!(%error, "a backup has failed");
            BackupLine::Error(topic_error(&error))
        }
    };
    pass(&body, line(&last)).await;
}

/// Sends the state and its files. Returns false if the client does not receive them, or if the
/// state cannot be read. The client notices this, because the last line is missing.
///
/// # Errors
/// Those of [`send_files`].
async fn send_state(
    service: &BackupService,
    view: View,
    known: &HashSet<String>,
    body: &mpsc::Sender<Bytes>,
    pace: &mut Pace,
) -> Result<bool> {
    let (ready, mut copied) = mpsc::channel(1);
    let (found, mut chunks) = mpsc::channel(BACKUP_CHUNKS_LISTED_MAX);
    let copying = tokio::task::spawn_blocking(move || {
        parts::copy(&*view.state, |part| ready.blocking_send(part).is_ok())?;
        drop(ready);
        for chunk in each_chunk(&*view.state) {
            if found.blocking_send(chunk?).is_err() {
                break;
            }
        }
        storage::Result::Ok(())
    });
    while let Some(part) = copied.recv().await {
        if !pass_part(body, pace, PartContent::State, part).await {
            return Ok(false);
        }
    }
    let chunks = futures::stream::poll_fn(move |context| chunks.poll_recv(context));
    if !send_files(
        &service.files,
        &service.consensus,
        chunks,
        known,
        body,
        pace,
    )
    .await?
    {
        return Ok(false);
    }
    match copying.await {
        // `stored` reports an unreadable state, which stops the node.
        Ok(copied) => Ok(service.consensus.stored(copied).is_ok()),
        Err(error) => {
            tracing::error!(%error, "copying the state for a backup panicked");
            Ok(false)
        }
    }
}

/// Records that a backup is complete, for the metrics of all nodes.
pub struct RecordBackup;

impl Handler for RecordBackup {
    const OPERATION: &'static Operation = &Operation {
        number: 42,
        name: "record_backup",
        summary: "Record that a backup is complete",
        routes: &[Route::post(paths::CLUSTER_BACKUP)],
        access: ADMIN,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = BackupService;
    type Request = Json<FinishedBackup>;
    type Reply = FinishedBackup;

    async fn run(
        service: &BackupService,
        Json(finished): Json<FinishedBackup>,
        context: CallContext<'_>,
    ) -> HandlerResult<FinishedBackup> {
        let call = context.call;
        let planned = service.consensus.planning_view_for(call).await?;
        let index = service
            .record(&finished, planned, call.deadline.at())
            .await?;
        Ok(Reply::json(&finished, index)?)
    }
}

/// Returns the deadline of a request that this node makes itself.
fn soon() -> std::time::Instant {
    std::time::Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS)
}

/// Returns the record of the last complete backup, or none if there was none.
pub fn last(state: &dyn Read) -> Result<Option<BackupRecord>, Fatal> {
    fatal::record(state, &meta::backup(), "record of the last backup")
}

/// Returns the record of the archived log, or none if there is no archive.
pub fn archive(state: &dyn Read) -> Result<Option<BackupRecord>, Fatal> {
    fatal::record(state, &meta::archive(), "record of the archived log")
}
