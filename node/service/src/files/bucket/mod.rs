//! Files in a bucket (docs/adr/0084).
//!
//! ```text
//! URL/PLACE/place                  shows that a node sees the right store; never deleted
//! URL/PLACE/probe.*                exists while ALTER SYSTEM checks a node (`probe.rs`)
//! URL/PLACE/SUB/ID.ATTEMPT.NUMBER  a chunk of the file SUB/ID
//! ```
//! `tasks.rs` runs the leader's work: it moves files (`mover.rs`) and deletes objects
//! (`cleaner.rs`). `steps.rs` plans its changes of the records in [`storage::file_copies`]. Each
//! node reads chunks from the bucket and caches them (`cold.rs`). After a recovery, the leader
//! looks for lost files, with or without a bucket (`lost.rs`).

mod cleaner;
mod cold;
mod lost;
mod mover;
mod probe;
mod shared;
pub(crate) mod steps;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use storage::file_copies::{FileCopy, Garbage};
use tokio::sync::Semaphore;
use types::file::{ChunkName, FileId};
use types::files_to::{FilesTo, Place, PlaceNumber};
use types::{Error, ErrorCode, Result};

pub use self::cleaner::Hold;
pub use self::probe::place_in;
pub(super) use self::shared::Shared;
use super::threads::{NODE, has_name};
use crate::capacity::share::Turns;
use crate::limits;

/// Timeout of a request to a bucket.
pub const BUCKET_TIMEOUT: Duration = Duration::from_millis(limits::BUCKET_REQUEST_MAX_MS);
/// The object that each place has from its beginning.
const SIGN: &str = "place";
/// The start of the names of the objects with which ALTER SYSTEM checks a place.
const PROBE_PREFIX: &str = "probe.";

/// The objects under one URL.
pub trait Bucket: Send + Sync {
    /// Writes or replaces an object atomically and durably.
    fn put(self: Arc<Self>, name: String, bytes: Bytes) -> BoxFuture<'static, io::Result<()>>;
    /// Returns an object, or `None` if it does not exist.
    fn get(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<Option<Bytes>>>;
    /// Returns true if an object exists. Does not read it.
    fn has(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<bool>>;
    /// Deletes an object, if it exists.
    fn delete(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<()>>;
    /// Returns the names of all objects.
    fn list(&self) -> BoxStream<'static, io::Result<String>>;
}

/// Opens a URL with this node's credentials, without accessing it.
type Open = fn(&str) -> io::Result<Arc<dyn Bucket>>;

/// This node's access to the places of files. Clones share their connections.
#[derive(Clone)]
pub struct Buckets {
    open: Open,
    is_writable: bool,
    by_id: Arc<Mutex<BTreeMap<String, Arc<Objects>>>>,
}

impl Buckets {
    /// `open` returns the objects under a URL, without accessing them. Without `is_writable`, all
    /// writes and deletions fail.
    pub fn new(open: Open, is_writable: bool) -> Buckets {
        let by_id = Arc::default();
        Buckets {
            open,
            is_writable,
            by_id,
        }
    }

    fn connect(&self, place: &Place) -> Result<Objects> {
        let url = format!("{}/{}", place.url.trim_end_matches('/'), place.id);
        Ok(Objects {
            bucket: (self.open)(&url).map_err(unavailable)?,
            url,
            is_writable: self.is_writable,
            turns: Turns::new(
                limits::BUCKET_REQUESTS_MAX,
                limits::BUCKET_REQUESTS_PER_USER,
            ),
            is_stalled: AtomicBool::new(false),
            successes: AtomicU64::new(0),
            trial: Semaphore::new(1),
        })
    }

    fn of(&self, setting: &FilesTo, number: PlaceNumber) -> Result<Arc<Objects>> {
        let unknown = || unavailable(format_args!("files_to has no place {number}"));
        let place = setting.place(number).ok_or_else(unknown)?;
        let mut by_id = self.by_id.lock();
        if let Some(known) = by_id.get(&place.id) {
            return Ok(Arc::clone(known));
        }
        let objects = Arc::new(self.connect(place)?);
        by_id.insert(place.id.clone(), Arc::clone(&objects));
        Ok(objects)
    }

    /// Returns a place after [`Objects::check`].
    async fn checked(&self, setting: &FilesTo, number: PlaceNumber) -> Result<Arc<Objects>> {
        let objects = self.of(setting, number)?;
        objects.check().await?;
        Ok(objects)
    }
}

/// The objects of one place. Its errors contain addresses, so they are only for operators.
struct Objects {
    bucket: Arc<dyn Bucket>,
    url: String,
    is_writable: bool,
    turns: Turns<String>,
    /// True if a request has timed out, and none has succeeded since it began.
    is_stalled: AtomicBool,
    successes: AtomicU64,
    /// The only read that may wait for a stalled bucket. Others would hold memory that uploads
    /// and warm downloads need.
    trial: Semaphore,
}

impl Objects {
    /// Checks that this node sees the store that ALTER SYSTEM has accepted. It may instead have an
    /// empty mount point, or another endpoint.
    async fn check(&self) -> Result<()> {
        self.require(SIGN).await
    }

    async fn require(&self, name: &str) -> Result<()> {
        match self.get(NODE, name.to_owned()).await? {
            Some(_) => Ok(()),
            None => Err(unavailable(format_args!(
                "{}/{name} does not exist; all nodes must see the same bucket or directory",
                self.url
            ))),
        }
    }

    /// Returns a chunk whose hash is `name`.
    async fn chunk(&self, user: &str, object: String, name: ChunkName) -> Result<Bytes> {
        let wrong = |what: &str| unavailable(format_args!("{}/{object} {what}", self.url));
        let _trial = match self.is_stalled.load(Ordering::Relaxed) {
            true => Some(self.trial.try_acquire().map_err(|_| self.stalled())?),
            false => None,
        };
        let found = self.get(user, object.clone()).await?;
        let bytes = found.ok_or_else(|| wrong("does not exist"))?;
        let sound = has_name(bytes.clone(), name).await?.then_some(bytes);
        sound.ok_or_else(|| wrong("is damaged"))
    }

    async fn get(&self, user: &str, name: String) -> Result<Option<Bytes>> {
        self.run(user, Arc::clone(&self.bucket).get(name)).await
    }

    async fn has(&self, name: String) -> Result<bool> {
        self.run(NODE, Arc::clone(&self.bucket).has(name)).await
    }

    async fn put(&self, name: String, bytes: Bytes) -> Result<()> {
        self.require_writable()?;
        let request = Arc::clone(&self.bucket).put(name, bytes);
        self.run(NODE, request).await
    }

    async fn delete(&self, name: String) -> Result<()> {
        self.require_writable()?;
        self.run(NODE, Arc::clone(&self.bucket).delete(name)).await
    }

    fn require_writable(&self) -> Result<()> {
        let refused = || unavailable("--no-background-work forbids writes to a bucket");
        self.is_writable.then_some(()).ok_or_else(refused)
    }

    async fn delete_copy(&self, garbage: Garbage) -> Result<()> {
        for number in 0..garbage.chunks {
            self.delete(object(garbage.copy, number)).await?;
        }
        Ok(())
    }

    fn stalled(&self) -> Error {
        unavailable(format_args!("{} does not respond", self.url))
    }

    async fn run<T: Send + 'static>(
        &self,
        user: &str,
        request: BoxFuture<'static, io::Result<T>>,
    ) -> Result<T> {
        let successes = self.successes.load(Ordering::Relaxed);
        let until = tokio::time::Instant::now() + BUCKET_TIMEOUT;
        let done = async {
            let turn = self.turns.turn(user.to_owned()).await;
            // A stalled directory blocks a thread, so a request counts until it really ends.
            let task = tokio::spawn(async move {
                let _until_the_end = turn;
                request.await
            });
            task.await.map_err(unavailable)?.map_err(unavailable)
        };
        let done = tokio::time::timeout_at(until, done).await;
        let done = done.unwrap_or_else(|_| Err(self.stalled()));
        let is_quiet = self
            .successes
            .fetch_add(u64::from(done.is_ok()), Ordering::Relaxed)
            == successes;
        if done.is_ok() || (is_quiet && tokio::time::Instant::now() >= until) {
            self.is_stalled.store(done.is_err(), Ordering::Relaxed);
        }
        done
    }
}

/// Returns the name of the object with a chunk.
fn object(copy: FileCopy, number: u32) -> String {
    format!("{}.{}.{number}", copy.file, copy.attempt)
}

/// Returns the copy that an object belongs to, or `None` unless [`object`] has made its name.
fn copy_of(place: PlaceNumber, name: &str) -> Option<FileCopy> {
    let mut parts = name.split(['/', '.']);
    let copy = FileCopy {
        file: FileId::parse(parts.next()?, parts.next()?)?,
        place,
        attempt: parts.next()?.parse().ok()?,
    };
    (object(copy, parts.next()?.parse().ok()?) == name).then_some(copy)
}

fn unavailable(reason: impl Display) -> Error {
    Error::new(ErrorCode::ClusterUnavailable, reason.to_string())
}
