//! The storage engines that hold the log and the state.

use std::path::Path;
use std::sync::Arc;

use storage::Engine;
use storage::rocks::RocksEngine;

/// Opens the engine of the state in a directory, and creates it if it does not exist.
pub type OpenEngine = Arc<dyn Fn(&Path) -> storage::Result<Arc<dyn Engine>> + Send + Sync>;

/// Selects the engines that a node starts with.
pub enum Engines {
    /// Two RocksDB databases in [`crate::Options::data_dir`].
    Disk {
        /// Size of the state's block cache.
        cache_bytes: usize,
    },
    /// Engines of a test. The log's marker and the snapshots are still files in
    /// [`crate::Options::data_dir`].
    Custom {
        /// Holds the log.
        log: Arc<dyn Engine>,
        /// Opens the state.
        state: OpenEngine,
    },
}

impl Default for Engines {
    fn default() -> Engines {
        Engines::Disk {
            cache_bytes: types::limits::STATE_BLOCK_CACHE_BYTES,
        }
    }
}

impl Engines {
    /// Opens the engine of the log, and returns it with the function that opens the state.
    pub(crate) fn open(self, data_dir: &Path) -> storage::Result<(Arc<dyn Engine>, OpenEngine)> {
        match self {
            Engines::Custom { log, state } => Ok((log, state)),
            Engines::Disk { cache_bytes } => {
                let log = RocksEngine::open_log(&data_dir.join("log"))?;
                let state = move |dir: &Path| -> storage::Result<Arc<dyn Engine>> {
                    Ok(Arc::new(RocksEngine::open_state_with(dir, cache_bytes)?))
                };
                Ok((Arc::new(log), Arc::new(state)))
            }
        }
    }
}
