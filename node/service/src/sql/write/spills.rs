//! The disk space in which the leader keeps large transactions until they commit. They share one
//! database, which is created for the first of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use sql::{QueryDisk, SpillSpace, Transaction};
use storage::rocks::RocksEngine;
use storage::{Durability, Engine, KeyRange, Op, Snapshot};
use tokio::task::block_in_place;
use types::command::Envelope;
use types::{Error, ErrorCode, Result, SqlState};

use crate::limits::LARGE_REMOVAL_SPACE_FACTOR;

/// The space of all transactions. Clones share it.
#[derive(Clone)]
pub struct Spills(Arc<Shared>);

struct Shared {
    disk: Option<QueryDisk>,
    /// Returns the free space of the disk with its reserve, in bytes.
    free_bytes: Box<dyn Fn() -> u64 + Send + Sync>,
    /// `None` before the first transaction, and after the database has failed.
    engine: Mutex<Option<Arc<RocksEngine>>>,
    last_number: AtomicU64,
}

/// The space of one transaction.
struct Space {
    spills: Spills,
    disk: QueryDisk,
    engine: Arc<RocksEngine>,
    number: u64,
    user: String,
    bytes: AtomicU64,
}

impl Spills {
    /// Uses the space of queries. Without one, transactions must fit into memory. Plans that only
    /// remove data can also use a part of `free_bytes`, which includes the reserve of the disk.
    pub fn new(
        disk: Option<QueryDisk>,
        free_bytes: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Spills {
        Spills(Arc::new(Shared {
            disk,
            free_bytes: Box::new(free_bytes),
            engine: Mutex::default(),
            last_number: AtomicU64::new(0),
        }))
    }

    /// Moves the changes of a user's transaction from memory to disk, see [`Transaction::spill`].
    pub fn spill(&self, user: &str, changes: &mut Transaction) -> sql::Result<()> {
        block_in_place(|| changes.spill(|| self.space(user)))
    }

    fn space(&self, user: &str) -> Result<Arc<dyn SpillSpace>> {
        let disk = self.0.disk.clone().ok_or_else(no_room)?;
        let number = self.0.last_number.fetch_add(1, Ordering::Relaxed);
        let mut engine = self.0.engine.lock();
        let engine = match &mut *engine {
            Some(engine) => engine,
            none => {
                let directory = disk.directory().join(format!("transactions-{number}"));
                let opened = RocksEngine::open_scratch(&directory);
                none.insert(Arc::new(opened.map_err(|error| failed(&error))?))
            }
        };
        Ok(Arc::new(Space {
            spills: self.clone(),
            disk,
            engine: Arc::clone(engine),
            number,
            user: user.to_owned(),
            bytes: AtomicU64::new(0),
        }))
    }
}

impl SpillSpace for Space {
    fn prefix(&self) -> Vec<u8> {
        self.number.to_be_bytes().to_vec()
    }

    fn write(&self, ops: Vec<Op>, part: &Envelope) -> Result<Arc<dyn Snapshot>> {
        let sizes = ops.iter().map(|op| match op {
            Op::Put { key, value } => (key.len() + value.len()) as u64,
            Op::Delete { .. } | Op::DeleteRange { .. } => 0,
        });
        let bytes = sizes.sum();
        let takes_reserve = || {
            let most = (self.spills.0.free_bytes)() / LARGE_REMOVAL_SPACE_FACTOR;
            !raft::grows(part) && self.disk.take_reserved_bytes(&self.user, bytes, most)
        };
        if !self.disk.take_bytes(&self.user, bytes) && !takes_reserve() {
            return Err(no_room());
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Err(error) = self.engine.write(&ops, Durability::Flushed) {
            let mut current = self.spills.0.engine.lock();
            current.take_if(|engine| Arc::ptr_eq(engine, &self.engine));
            return Err(failed(&error));
        }
        Ok(self.engine.snapshot())
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        let (engine, range) = (Arc::clone(&self.engine), KeyRange::prefix(&self.prefix()));
        let (disk, user) = (self.disk.clone(), std::mem::take(&mut self.user));
        let bytes = *self.bytes.get_mut();
        let remove = move || {
            let removed = engine.write(&[Op::DeleteRange { range }], Durability::Flushed);
            if let Err(error) = removed.and_then(|()| engine.reclaim()) {
                tracing::warn!(%error, "cannot remove a large transaction from the disk");
            }
            disk.give_back_bytes(&user, bytes);
        };
        // The last reference can end on any thread, and outside of a runtime.
        let thread = std::thread::Builder::new().name("duet-spill".into());
        if let Err(error) = thread.spawn(remove) {
            tracing::warn!(%error, "cannot remove a large transaction from the disk");
        }
    }
}

fn no_room() -> Error {
    let message = "the transaction does not fit into memory, and the leader has no room for it: \
                   its disk has less than twice --disk-reserve-bytes free, or this user's share is \
                   in use; split it into smaller ones";
    SqlState::OutOfMemory.error(ErrorCode::SqlExecutionError, message)
}

fn failed(error: &storage::Error) -> Error {
    let message = format!("cannot write a large transaction to the disk: {error}");
    Error::new(ErrorCode::InternalError, message)
}
