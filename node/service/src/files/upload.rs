//! Receives the files of a request, and stores them before its statement runs.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use prost::Message;
use sha2::{Digest, Sha256};
use storage::Read;
use storage::chunks::{HEADER_BYTES, header, name_of};
use storage::keys::user_bytes;
use storage::user_bytes::count;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use types::file::{ChunkName, FileId, FileRecord, UploadPeriod};
use types::ids::NodeId;
use types::limits::{FILE_CHUNK_BYTES, FILE_LATE_CHUNKS};
use types::{Error, ErrorCode, Result};

use super::FileService;
use super::wire::{UploadedFile, UploadedFiles, voters};
use crate::auth::access::locked_out;
use crate::limits::USER_FILES_FACTOR;
use crate::state::consensus::stopping;

/// The files of one request while they arrive. If this value is dropped, their chunks are removed
/// again.
pub struct Upload {
    service: FileService,
    period: UploadPeriod,
    voter_sets: Arc<Vec<BTreeSet<NodeId>>>,
    files: BTreeMap<String, (FileId, FileRecord)>,
    chunks: Chunks,
}

/// The bytes that each user with a limit has uploaded to this node in the last periods. They can be
/// on the disks although no record counts them, such as after a ROLLBACK.
pub(super) type RecentBytes = Mutex<BTreeMap<(UploadPeriod, String), Recent>>;

/// The uploads of one user that began in one period.
#[derive(Default)]
pub(super) struct Recent {
    bytes: u64,
    /// The part of them whose requests have not ended.
    in_flight: u64,
}

/// The count of an upload whose user has a limit.
struct Counted {
    period: UploadPeriod,
    /// The limit for all recent uploads of the user, including this one.
    room: u64,
    bytes: u64,
}

/// Number of periods after its own in which a chunk without a record can still exist.
const LATE_PERIODS: UploadPeriod = 2;

/// The files of a request whose statement may refer to them.
pub struct Submitted(Chunks);

/// The chunks of an upload. Dropping them removes them, unless a log entry may mention them.
struct Chunks {
    service: FileService,
    user: String,
    runtime: Handle,
    /// The names of all chunks whose storing has begun.
    names: Arc<Mutex<Vec<ChunkName>>>,
    /// The chunk that is being stored. The next one arrives meanwhile.
    storing: JoinSet<Result<ChunkName>>,
    /// Has a permit for each chunk that may still be sent to slow voters.
    late: Arc<Semaphore>,
    may_be_mentioned: bool,
    counted: Option<Counted>,
}

impl FileService {
    /// Begins to receive the files of a user's request.
    ///
    /// # Errors
    /// `CLUSTER_UNAVAILABLE` if there is no leader until `deadline`, and `INVALID_CREDENTIALS` if
    /// the user is locked out.
    pub async fn receive(&self, user: &str, deadline: Instant) -> Result<Upload> {
        let view = self.consensus.linearizable_view(deadline).await?;
        let settings = self.catalog.user_settings(&*view.state, user);
        if self.consensus.stored(settings)?.is_locked_out {
            return Err(locked_out());
        }
        let period = sql::uploads::current_period(&*view.state);
        let period = self.consensus.stored(period)?;
        let room = self
            .consensus
            .stored(self.room(&*view.state, user, period))?;
        Ok(Upload {
            service: self.clone(),
            period,
            voter_sets: Arc::new(self.consensus.raft().voter_sets()),
            files: BTreeMap::new(),
            chunks: Chunks {
                service: self.clone(),
                user: user.to_owned(),
                runtime: Handle::current(),
                names: Arc::default(),
                storing: JoinSet::new(),
                late: Arc::new(Semaphore::new(FILE_LATE_CHUNKS)),
                may_be_mentioned: false,
                counted: room.map(|room| Counted {
                    period,
                    room,
                    bytes: 0,
                }),
            },
        })
    }

    /// Returns how many bytes the recent uploads of a user may have. Chunks are stored before their
    /// statement can be refused, and stay for hours after their row is deleted, so they need a
    /// limit of their own.
    fn room(&self, read: &dyn Read, user: &str, now: UploadPeriod) -> storage::Result<Option<u64>> {
        let Some(max) = self.catalog.max_bytes(read, user)? else {
            return Ok(None);
        };
        let first = now.saturating_sub(LATE_PERIODS);
        let mut submitted = self.submitted.lock();
        *submitted = submitted.split_off(&(first, String::new()));
        let recent = (first..=now).filter_map(|period| submitted.get(&(period, user.to_owned())));
        let ended: u64 = recent.map(|of| of.bytes - of.in_flight).sum();
        drop(submitted);
        let older = count(read, &user_bytes::files(user))?.saturating_sub(ended);
        Ok(Some(
            max.saturating_mul(USER_FILES_FACTOR).saturating_sub(older),
        ))
    }
}

impl Upload {
    /// Receives and stores a file. The statement calls it `part`. `name` and `mime` describe it to
    /// other clients.
    ///
    /// # Errors
    /// Those of `content`, `BODY_TOO_LARGE` if the file exceeds the configured size,
    /// `VALUE_TOO_LARGE` if the user has too many files, and those of storing it on a majority.
    pub async fn add(
        &mut self,
        part: String,
        name: String,
        mime: String,
        content: impl Stream<Item = Result<Bytes>>,
    ) -> Result<()> {
        let id = FileId {
            period: self.period,
            number: ulid::Ulid::generate().to_bytes(),
        };
        let (mut hash, mut size, mut names) = (Sha256::new(), 0, Vec::new());
        let mut number = 0;
        let mut chunk = header(id, number).to_vec();
        let mut content = pin!(content);
        while let Some(bytes) = content.next().await {
            let mut bytes = bytes?;
            size += bytes.len() as u64;
            if size > self.service.max_bytes() {
                return Err(too_large(self.service.max_bytes()));
            }
            self.chunks.count(bytes.len() as u64)?;
            hash.update(&bytes);
            while !bytes.is_empty() {
                let room = HEADER_BYTES + FILE_CHUNK_BYTES - chunk.len();
                chunk.extend_from_slice(&bytes.split_to(room.min(bytes.len())));
                if chunk.len() == HEADER_BYTES + FILE_CHUNK_BYTES {
                    number += 1;
                    let mut next = Vec::with_capacity(HEADER_BYTES + FILE_CHUNK_BYTES);
                    next.extend_from_slice(&header(id, number));
                    names.extend(self.store(std::mem::replace(&mut chunk, next)).await?);
                }
            }
        }
        if chunk.len() > HEADER_BYTES {
            names.extend(self.store(chunk).await?);
        }
        names.extend(self.stored().await?);
        let record = FileRecord {
            name,
            mime,
            size,
            sha256: Bytes::copy_from_slice(&hash.finalize()),
            chunks: names.concat().into(),
            ..FileRecord::default()
        };
        self.files.insert(part, (id, record));
        Ok(())
    }

    /// Returns true if the request already has a file with this name.
    pub fn has(&self, part: &str) -> bool {
        self.files.contains_key(part)
    }

    /// Returns the names of the files in the statement.
    pub fn parts(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Returns the value of [`crate::requests::call::Call::files`] for the statement that refers to
    /// the files. A log entry may mention them from now on, so only [`Submitted::discard`] removes
    /// them.
    pub fn submit(mut self) -> (Bytes, Submitted) {
        let file = |(part, (id, record)): (String, (FileId, FileRecord))| UploadedFile {
            part,
            period: id.period,
            number: Bytes::copy_from_slice(&id.number),
            record,
        };
        let files = UploadedFiles {
            files: self.files.into_iter().map(file).collect(),
            voters: voters(&self.voter_sets),
        };
        self.chunks.may_be_mentioned = true;
        (files.encode_to_vec().into(), Submitted(self.chunks))
    }

    /// Waits until the previous chunk is stored, and then starts to store this one. Returns the
    /// name of the previous chunk.
    async fn store(&mut self, chunk: Vec<u8>) -> Result<Option<ChunkName>> {
        let before = self.stored().await?;
        let (service, chunk) = (self.service.clone(), Bytes::from(chunk));
        let (voter_sets, late) = (Arc::clone(&self.voter_sets), Arc::clone(&self.chunks.late));
        let (started, user) = (Arc::clone(&self.chunks.names), self.chunks.user.clone());
        self.chunks.storing.spawn(async move {
            let bytes = chunk.clone();
            let name = tokio::task::spawn_blocking(move || name_of(&bytes)).await;
            let name = name.map_err(|_| stopping())?;
            started.lock().push(name);
            service.store(&user, chunk, 0, &voter_sets, &late).await?;
            Ok(name)
        });
        Ok(before)
    }

    /// Waits until the chunk in `storing` is stored, and returns its name. Returns none if there is
    /// no such chunk.
    async fn stored(&mut self) -> Result<Option<ChunkName>> {
        match self.chunks.storing.join_next().await {
            None => Ok(None),
            Some(Ok(stored)) => stored.map(Some),
            Some(Err(_)) => Err(stopping()),
        }
    }
}

impl Submitted {
    /// Removes the files, because the statement has certainly changed nothing.
    pub fn discard(mut self) {
        self.0.may_be_mentioned = false;
    }
}

impl Chunks {
    /// Counts bytes that have arrived, together with those of the user's other uploads.
    fn count(&mut self, bytes: u64) -> Result<()> {
        let Some(counted) = &mut self.counted else {
            return Ok(());
        };
        let mut all = self.service.submitted.lock();
        let periods = counted.period.saturating_sub(LATE_PERIODS)..=counted.period + LATE_PERIODS;
        let recent = periods.filter_map(|period| all.get(&(period, self.user.clone())));
        if recent.map(|of| of.bytes).sum::<u64>() + bytes > counted.room {
            return Err(no_room());
        }
        let recent = all.entry((counted.period, self.user.clone())).or_default();
        for count in [&mut recent.bytes, &mut recent.in_flight, &mut counted.bytes] {
            *count += bytes;
        }
        Ok(())
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        if let Some(Counted { period, bytes, .. }) = self.counted
            && let Some(recent) =
                (self.service.submitted.lock()).get_mut(&(period, self.user.clone()))
        {
            let own = bytes.min(recent.in_flight);
            recent.in_flight -= own;
            recent.bytes -= if self.may_be_mentioned { 0 } else { own };
        }
        let has_some = !self.storing.is_empty() || !self.names.lock().is_empty();
        if self.may_be_mentioned || !has_some {
            return;
        }
        let (service, names) = (self.service.clone(), Arc::clone(&self.names));
        let user = std::mem::take(&mut self.user);
        let (mut storing, late) = (std::mem::take(&mut self.storing), Arc::clone(&self.late));
        self.runtime.spawn(async move {
            // Wait for the chunks that are still being stored. Otherwise, they could be stored
            // after the others were removed, and would stay.
            while storing.join_next().await.is_some() {}
            let all = u32::try_from(FILE_LATE_CHUNKS).unwrap_or(u32::MAX);
            drop(late.acquire_many(all).await);
            let names = std::mem::take(&mut *names.lock());
            service.discard(&user, names).await;
        });
    }
}

fn no_room() -> Error {
    let message = format!(
        "the upload does not fit: a user's stored files may take {USER_FILES_FACTOR} times \
         user_max_bytes, and deleted files count until they are removed a few hours later"
    );
    Error::new(ErrorCode::ValueTooLarge, message).because(types::ErrorReason::UserMaxBytes)
}

fn too_large(limit: u64) -> Error {
    let message = format!("the file is too large: the limit is {limit} bytes");
    Error::new(ErrorCode::BodyTooLarge, message)
}
