//! Passes the lines and parts of a copy to its client, at a limited rate.

use std::time::Duration;

use api::backup::{BackupLine, BackupPart, PartContent};
use bytes::Bytes;
use storage::parts::Part;
use tokio::sync::mpsc;
use tokio::time::Instant;
use types::limits::BACKUP_STALL_MAX_MS;

/// Limits the rate of a copy.
pub(super) struct Pace {
    /// 0 for no limit.
    pub mib_per_second: u64,
    /// The earliest time for the next part.
    pub due: Instant,
}

impl Pace {
    /// Waits until a part of this size may be sent.
    async fn wait(&mut self, bytes: usize) {
        if self.mib_per_second > 0 {
            tokio::time::sleep_until(self.due).await;
            let seconds = bytes as f64 / f64::from(1 << 20) / self.mib_per_second as f64;
            self.due = Instant::now() + Duration::from_secs_f64(seconds);
        }
    }
}

/// Sends a part when it is due. Returns false if the client does not receive it.
pub(super) async fn pass_part(
    body: &mpsc::Sender<Bytes>,
    pace: &mut Pace,
    content: PartContent,
    part: Part,
) -> bool {
    pace.wait(part.bytes.len()).await;
    let head = BackupLine::Part(BackupPart {
        content,
        bytes: part.bytes.len() as u64,
        pairs: part.pairs,
    });
    pass(body, line(&head)).await && pass(body, part.bytes.into()).await
}

/// Returns false if the client has left or does not receive anything.
pub(super) async fn pass(body: &mpsc::Sender<Bytes>, bytes: Bytes) -> bool {
    let timeout = Duration::from_millis(BACKUP_STALL_MAX_MS);
    let sent = tokio::time::timeout(timeout, body.send(bytes)).await;
    matches!(sent, Ok(Ok(())))
}

pub(super) fn line(line: &BackupLine) -> Bytes {
    // Serialization cannot fail, because the type has only plain fields and string keys.
    let mut json = serde_json::to_vec(line).unwrap_or_default();
    json.push(b'\n');
    json.into()
}
