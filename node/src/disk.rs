//! Measures the free space on the disk of the data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::Disk;
use tokio::sync::watch;
use types::limits::WATCH_INTERVAL_MS;

use crate::limits::{
    DISK_RECOVERY_PERCENT, DISK_RESERVE_MAX_BYTES, DISK_RESERVE_MIN_BYTES, DISK_RESERVE_PERCENT,
    DISK_RESERVE_SMALL_PERCENT,
};

/// Size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    free_bytes: u64,
    total_bytes: u64,
}

/// Measures the file system of `dir` regularly until all receivers are dropped. `reserve_bytes` is
/// the configured reserve; none means a share of the file system.
pub fn measure(dir: &Path, reserve_bytes: Option<u64>) -> watch::Receiver<Disk> {
    let dir = dir.to_owned();
    let (sender, receiver) = watch::channel(Disk::UNKNOWN);
    look(&dir, reserve_bytes, &sender);
    tokio::spawn(keep_looking(dir, reserve_bytes, sender));
    receiver
}

async fn keep_looking(dir: PathBuf, reserve_bytes: Option<u64>, disk: watch::Sender<Disk>) {
    let mut every = tokio::time::interval(Duration::from_millis(WATCH_INTERVAL_MS));
    every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !disk.is_closed() {
        every.tick().await;
        look(&dir, reserve_bytes, &disk);
    }
}

/// Returns a function that tells how many bytes queries may write to the file system of `dir`. They
/// leave twice the reserve free, so that they do not make the disk count as full.
pub fn for_queries(
    dir: PathBuf,
    reserve_bytes: Option<u64>,
) -> impl Fn() -> u64 + Send + Sync + 'static {
    move || {
        space(&dir).map_or(0, |space| {
            let reserve = reserve_bytes.unwrap_or_else(|| usual_reserve(space.total_bytes));
            space.free_bytes.saturating_sub(reserve.saturating_mul(2))
        })
    }
}

/// Measures the free space once, without waiting for the disk. Returns none if that fails.
fn space(dir: &Path) -> Option<Space> {
    match rustix::fs::statvfs(dir) {
        Ok(stat) => Some(Space {
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
        }),
        Err(error) => {
            tracing::warn!(%error, dir = %dir.display(), "cannot measure the free disk space");
            None
        }
    }
}

/// Measures the free space once, and sends the result to the receivers of `disk`.
fn look(dir: &Path, reserve_bytes: Option<u64>, disk: &watch::Sender<Disk>) {
    let Some(space) = space(dir) else {
        return;
    };
    let before = *disk.borrow();
    let now = judge(before, space, reserve_bytes);
    let Space { free_bytes, .. } = space;
    match (before.full, now.full) {
        (false, true) => tracing::warn!(free_bytes, "disk nearly full"),
        (true, false) => tracing::info!(free_bytes, "disk has free space again"),
        _ => {}
    }
    // Wake receivers only when the disk becomes full or stops being full.
    disk.send_if_modified(|disk| {
        let changed = disk.full != now.full;
        *disk = now;
        changed
    });
}

/// The disk counts as full when the free space falls below the reserve. It stops counting as full
/// only when the free space exceeds the reserve by a margin, so that a temporary file does not make
/// writes alternate between success and failure.
fn judge(before: Disk, space: Space, reserve_bytes: Option<u64>) -> Disk {
    let reserve = reserve_bytes.unwrap_or_else(|| usual_reserve(space.total_bytes));
    let margin = if before.full {
        reserve / 100 * DISK_RECOVERY_PERCENT
    } else {
        0
    };
    Disk {
        free_bytes: Some(space.free_bytes),
        reserve_bytes: Some(reserve),
        full: space.free_bytes < reserve.saturating_add(margin),
    }
}

fn usual_reserve(total_bytes: u64) -> u64 {
    let share = |percent| total_bytes / 100 * percent;
    share(DISK_RESERVE_PERCENT)
        .clamp(DISK_RESERVE_MIN_BYTES, DISK_RESERVE_MAX_BYTES)
        .min(share(DISK_RESERVE_SMALL_PERCENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_usual_reserve_is_a_share_within_bounds() {
        assert_eq!(usual_reserve(100 * GIB), 100 * GIB / 100 * 5);
        assert_eq!(usual_reserve(5 * GIB), DISK_RESERVE_MIN_BYTES);
        assert_eq!(usual_reserve(4_000 * GIB), DISK_RESERVE_MAX_BYTES);
        // On a small disk, `DISK_RESERVE_MIN_BYTES` would be too much, so the reserve is at most 20
        // percent.
        assert_eq!(usual_reserve(GIB), GIB / 100 * 20);
        assert_eq!(usual_reserve(0), 0);
    }

    #[test]
    fn a_full_disk_needs_clearly_more_than_its_reserve_to_recover() {
        let space = |free_bytes| Space {
            free_bytes,
            total_bytes: GIB,
        };
        let mut disk = Disk::UNKNOWN;
        let mut full_at = |free| {
            disk = judge(disk, space(free), Some(1_000));
            assert_eq!(disk.free_bytes, Some(free));
            disk.full
        };
        let steps = [1_000, 999, 1_000, 1_099, 1_100, 1_000, 999];
        let verdicts = steps.map(&mut full_at);
        assert_eq!(verdicts, [false, true, true, true, false, false, true]);
        assert!(!judge(Disk::UNKNOWN, space(0), Some(0)).full, "no reserve");
        assert!(judge(Disk::UNKNOWN, space(GIB), Some(u64::MAX)).full);
    }

    #[test]
    fn free_space_of_a_real_directory() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (sender, receiver) = watch::channel(Disk::UNKNOWN);
        look(dir.path(), Some(0), &sender);
        let seen = *receiver.borrow();
        assert!(seen.free_bytes.is_some_and(|free| free > 0) && !seen.full);
        let of_queries = |reserve| for_queries(dir.path().to_owned(), Some(reserve))();
        assert!(of_queries(0) > 0);
        assert_eq!(of_queries(u64::MAX), 0);
        look(&dir.path().join("missing"), Some(u64::MAX), &sender);
        assert_eq!(
            *receiver.borrow(),
            seen,
            "an unknown free space changes nothing"
        );
    }
}
