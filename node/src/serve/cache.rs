//! The default sizes of the state's block cache and of the tables in memory.

use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};
use types::limits::STATE_BLOCK_CACHE_BYTES;

use crate::limits::{MEMORY_PER_CACHE_BYTE, MEMORY_TABLES_DEFAULT_MIN_BYTES};

/// Returns the size of the cache for the memory of this machine, container or service.
pub(super) fn default_bytes() -> usize {
    bytes_for(memory_bytes().unwrap_or(0))
}

/// Returns the memory for the tables in memory.
pub(super) fn default_tables_bytes() -> usize {
    default_bytes().max(MEMORY_TABLES_DEFAULT_MIN_BYTES)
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
}
