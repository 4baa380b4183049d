//! Limits the memory that the operators of running queries reserve, and divides it between users,
//! see [`sql_catalog::shares`]. `sql_catalog::work` limits the memory that operators use without
//! reserving it.
//!
//! An operator that can spill to disk does so when it has reserved half of the memory that its user
//! may reserve. The other half is for merging what it has written.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use sql_catalog::shares::{Share, Shares};
use sql_catalog::work;

use crate::limits::QUERY_MEMORY_MAX_BYTES;

/// The memory that running queries have reserved, and the share of each user.
#[derive(Debug)]
pub struct QueryMemory(Shares);

impl Default for QueryMemory {
    fn default() -> QueryMemory {
        QueryMemory::new(QUERY_MEMORY_MAX_BYTES)
    }
}

impl QueryMemory {
    /// Creates a limit of this size, with no memory reserved.
    pub fn new(max_bytes: usize) -> QueryMemory {
        QueryMemory(Shares::new(max_bytes))
    }

    /// Returns the memory pool for the queries of a user. All of them share it. Call this on the
    /// thread of the statement, which knows the role.
    pub fn of(&self, user: &str) -> Arc<dyn MemoryPool> {
        Arc::new(UserMemory(self.0.of(user, work::role())))
    }
}

/// The memory that the running queries of one user have reserved.
#[derive(Debug)]
struct UserMemory(Arc<Share>);

impl fmt::Display for UserMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl MemoryPool for UserMemory {
    fn name(&self) -> &str {
        "queries of one user"
    }

    fn grow(&self, _reservation: &MemoryReservation, additional: usize) {
        self.0.add(additional);
    }

    fn shrink(&self, _reservation: &MemoryReservation, shrink: usize) {
        self.0.give_back(shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let should_write = reservation.consumer().can_spill()
            && reservation.size().saturating_add(additional) > self.0.left_by_others() / 4;
        if !should_write && self.0.take(additional) {
            return Ok(());
        }
        Err(DataFusionError::ResourcesExhausted(format!(
            "cannot reserve {} bytes for {}: the user's queries hold {} bytes, and all queries {}",
            additional,
            reservation.consumer().name(),
            self.0.own(),
            self.0.total()
        )))
    }

    fn reserved(&self) -> usize {
        self.0.own()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.0.max_bytes())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::MemoryConsumer;

    use super::*;

    #[test]
    fn one_user_leaves_memory_to_others() {
        let memory = QueryMemory::default();
        let (first, second) = (memory.of("alice"), memory.of("alice"));
        let half = QUERY_MEMORY_MAX_BYTES / 2;
        let sort = MemoryConsumer::new("sort").register(&first);
        let join = MemoryConsumer::new("join").register(&second);
        assert!(sort.try_grow(half + 1).is_err());
        sort.try_grow(half).unwrap();
        assert!(
            join.try_grow(1).is_err(),
            "the queries of a user share one limit"
        );

        let others = memory.of("bob");
        let other = MemoryConsumer::new("sort").register(&others);
        other.try_grow(half / 2).unwrap();
        assert!(other.try_grow(1).is_err());

        drop((sort, join, other));
        assert_eq!(memory.0.total(), 0);
        let again = MemoryConsumer::new("sort").register(&memory.of("bob"));
        again.try_grow(half).unwrap();
    }

    #[test]
    fn operators_that_can_write_to_disk_leave_memory_for_merging() {
        let memory = QueryMemory::new(1_000).of("alice");
        let sort = MemoryConsumer::new("sort").with_can_spill(true);
        let sort = sort.register(&memory);
        sort.try_grow(250).unwrap();
        assert!(sort.try_grow(1).is_err());
        let merge = MemoryConsumer::new("merge").register(&memory);
        merge.try_grow(250).unwrap();
        assert!(merge.try_grow(1).is_err());
    }
}
