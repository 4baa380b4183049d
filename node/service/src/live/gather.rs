//! Lets writes gather for a reader that each of them would wake.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits::STREAM_PAUSE_MS;

/// Waits for `changed`, but at least for [`STREAM_PAUSE_MS`]. After a longer wait, the task wakes
/// only once.
pub async fn gathered<T>(changed: impl Future<Output = T>) -> T {
    let earliest = Instant::now() + Duration::from_millis(STREAM_PAUSE_MS);
    let result = changed.await;
    if Instant::now() < earliest {
        tokio::time::sleep_until(earliest).await;
    }
    result
}
