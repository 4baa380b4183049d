//! Files in rows.
//!
//! The node that receives an upload cuts it into chunks. It stores each chunk on its own disk and
//! on a majority of the voters (`upload.rs`, `copies.rs`). Only then does it run the statement,
//! whose log entry contains the names of the chunks and nothing of their content. So the file
//! exists on enough disks before a row refers to it.
//!
//! Every node serves every file (`download.rs`). If it lacks a chunk, it gets it from another node.
//! In the background each node fetches the chunks that it lacks, and removes those that no file
//! needs (`repair.rs`). The leader removes files that no row or message refers to (`sweep.rs`),
//! with the help of an index (`index.rs`). docs/adr/0015 and 0077 have the reasons.
//!
//! With the setting `files_to`, files then move to a bucket, and nodes only cache them (`bucket`).

pub(crate) mod bucket;
mod copies;
mod download;
pub(crate) mod index;
mod repair;
mod server;
mod sweep;
#[cfg(test)]
mod sweep_tests;
mod threads;
mod upload;
mod uses;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use raft::Report;
use sql::Catalog;
use storage::chunks::ChunkStore;
use tokio::sync::watch;
use types::ids::LogIndex;
use types::limits;

use self::threads::FileThreads;
use crate::sql::{Planning, StatementThreads};
use crate::state::consensus::Consensus;

pub(crate) use self::bucket::place_in;
pub use self::bucket::{BUCKET_TIMEOUT, Bucket, Buckets, Hold};
pub use self::download::{DOWNLOAD, Download, DownloadQuery, DownloadRequest};
pub use self::repair::{Chunk, chunks_of, chunks_of_tables};
pub use self::server::{FileServer, service};
#[cfg(test)]
pub(crate) use self::sweep::first_sweep;
pub use self::threads::NODE;
pub use self::upload::{Submitted, Upload};
pub use self::wire::uploaded;

/// The settings of a node for storing files.
#[derive(Clone)]
pub struct FileSettings {
    /// The chunks on this node's disk.
    pub chunks: Arc<ChunkStore>,
    /// The access to the locations of `files_to`.
    pub buckets: Buckets,
    /// Largest file, in bytes.
    pub max_bytes: u64,
    /// Interval at which the leader looks for files that no row or message refers to.
    pub sweep_interval: Duration,
    /// Receives the index of the last entry at which this node had all files of its state.
    pub complete_at: watch::Sender<LogIndex>,
    /// Receives the facts about files for operators.
    pub report: watch::Sender<Report>,
}

impl FileSettings {
    /// Returns the default settings of a node that stores its chunks in `chunks`.
    pub fn new(chunks: ChunkStore) -> FileSettings {
        FileSettings {
            chunks: Arc::new(chunks),
            buckets: Buckets::new(|_| Err(std::io::ErrorKind::Unsupported.into()), true),
            max_bytes: limits::FILE_MAX_BYTES,
            sweep_interval: Duration::from_millis(limits::FILE_SWEEP_INTERVAL_MS),
            complete_at: watch::Sender::new(0),
            report: watch::Sender::default(),
        }
    }
}

/// Stores and serves files. Clones are cheap.
#[derive(Clone)]
pub struct FileService {
    consensus: Consensus,
    catalog: Catalog,
    planning: Planning,
    settings: FileSettings,
    threads: FileThreads,
    statements: Arc<StatementThreads>,
    submitted: Arc<upload::RecentBytes>,
    shared: Arc<bucket::Shared>,
}

impl FileService {
    /// Creates a service that uses `planning` to check who may read which files. Slow checks run on
    /// `statements`, in turn with the user's statements.
    pub(crate) fn new(
        consensus: Consensus,
        catalog: Catalog,
        planning: Planning,
        settings: FileSettings,
        statements: Arc<StatementThreads>,
    ) -> FileService {
        FileService {
            consensus,
            catalog,
            planning,
            settings,
            threads: FileThreads::default(),
            statements,
            submitted: Arc::default(),
            shared: Arc::default(),
        }
    }

    /// Returns the size of the largest file that can be uploaded, in bytes.
    pub fn max_bytes(&self) -> u64 {
        self.settings.max_bytes
    }
}
