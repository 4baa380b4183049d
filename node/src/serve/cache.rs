//! The size of the state's block cache, and what a serving thread does if a block is not in it.

use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};
use tokio::sync::Semaphore;
use types::limits::{DISK_READS_ASIDE_MAX, MEMORY_PER_CACHE_BYTE, STATE_BLOCK_CACHE_BYTES};

/// Returns the size of the cache for the memory of this machine, container or service.
pub(super) fn default_bytes() -> usize {
    bytes_for(memory_bytes().unwrap_or(0))
}

fn bytes_for(memory_bytes: u64) -> usize {
    let share = usize::try_from(memory_bytes / MEMORY_PER_CACHE_BYTE).unwrap_or(0);
    share.max(STATE_BLOCK_CACHE_BYTES)
}

fn memory_bytes() -> Option<u64> {
    let (mut system, own) = (System::new().ok()?, sysinfo::get_current_pid().ok()?);
    system.refresh_memory();
    let only_own = ProcessesToUpdate::Some(&[own]);
    system.refresh_processes_specifics(only_own, false, ProcessRefreshKind::nothing());
    let groups = [system.cgroup_limits(), system.process(own)?.cgroup_limits()];
    let limits = groups.into_iter().flatten().map(|group| group.total_memory);
    limits.chain([system.total_memory()]).min()
}

/// Runs a read from the disk, while another thread serves the other requests of this one.
pub(super) fn read_aside(read: &mut dyn FnMut()) {
    static THREADS: Semaphore = Semaphore::const_new(DISK_READS_ASIDE_MAX);
    match THREADS.try_acquire() {
        Ok(_thread) => tokio::task::block_in_place(read),
        Err(_) => read(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_grows_with_the_memory() {
        assert_eq!(
            [0, 1 << 30, 64 << 30].map(bytes_for),
            [128 << 20, 128 << 20, 4 << 30]
        );
        assert!(memory_bytes().unwrap() > 128 << 20);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_requests_are_served_during_a_read() {
        let request = tokio::spawn(async {
            let (served, is_served) = std::sync::mpsc::channel();
            tokio::spawn(async move { served.send(()) });
            read_aside(&mut || {
                is_served
                    .recv_timeout(std::time::Duration::from_secs(30))
                    .unwrap();
            });
        });
        request.await.unwrap();
    }
}
