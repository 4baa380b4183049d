//! Waits until another process has reached a state.

use std::path::Path;
use std::time::{Duration, Instant};

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);
/// Longest time until the log is archived.
const ARCHIVED_MAX: Duration = Duration::from_secs(60);

/// Calls `ask` until it returns a value. After the time limit, panics with the text `what`, which
/// says what the test waited for.
///
/// Other processes do not notify the test, so it must ask repeatedly. The pause between two
/// attempts affects only the duration of the test.
pub async fn until<T>(what: &str, limit: Duration, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(
            started.elapsed() < limit,
            "timed out after {limit:?}: {what}"
        );
        // sleep: pause between two attempts, see above
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until the log is archived up to an entry.
pub async fn until_archived(directory: &Path, index: u64) {
    until("the log is archived", ARCHIVED_MAX, async || {
        let segments = std::fs::read_dir(directory.join("log")).ok()?;
        let names = segments.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        // The name of a complete segment ends with its last log index. Files that are still being
        // written have other names.
        let ends = names.filter_map(|name| name.rsplit('-').next()?.parse::<u64>().ok());
        ends.max().filter(|end| *end >= index).map(|_| ())
    })
    .await;
}
