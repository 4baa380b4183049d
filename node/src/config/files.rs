//! The options for files in rows.

use std::time::Duration;

use types::limits::{FILE_MAX_BYTES, FILE_SWEEP_INTERVAL_MS};

use super::{ConfigError, ServeArgs, bad};
use crate::limits;

/// Default size of the cache for files in a bucket.
const CACHE_BYTES: u64 = 1 << 30;

/// The limits of files.
#[derive(Clone, Copy, Debug)]
pub struct FileLimits {
    /// Largest file, in bytes.
    pub max_bytes: u64,
    /// Size of the cache for files in a bucket.
    pub cache_bytes: u64,
    /// Interval between searches for files that no row or message refers to.
    pub sweep_interval: Duration,
}

impl FileLimits {
    /// Returns the options that are set by flags and the environment, or by the file.
    pub fn given(args: &ServeArgs, file: &ServeArgs) -> Result<FileLimits, ConfigError> {
        let max_bytes = args.file_max_bytes.or(file.file_max_bytes);
        let max_bytes = max_bytes.unwrap_or(FILE_MAX_BYTES);
        if max_bytes > limits::FILE_MAX_BYTES_MAX {
            let most = limits::FILE_MAX_BYTES_MAX;
            return Err(bad(format!("--file-max-bytes must be at most {most}")));
        }
        let seconds = args.file_sweep_seconds.or(file.file_sweep_seconds);
        if seconds == Some(0) {
            return Err(bad("--file-sweep-seconds must be at least 1"));
        }
        let usual = Duration::from_millis(FILE_SWEEP_INTERVAL_MS);
        let cache_bytes = args.file_cache_bytes.or(file.file_cache_bytes);
        Ok(FileLimits {
            max_bytes,
            cache_bytes: cache_bytes.unwrap_or(CACHE_BYTES),
            sweep_interval: seconds.map_or(usual, Duration::from_secs),
        })
    }
}
