//! The work that each kind of request may take in the quick build.

/// A count may exceed its budget by this much. It depends on how many writes share a log entry, and
/// a little on the processor and the versions of Rust and of the C library.
const TOLERANCE_PERCENT: u64 = 20;

/// A kind of request, with its instructions and allocations on all nodes.
pub struct Budget {
    pub name: &'static str,
    pub instructions: u64,
    pub allocations: u64,
}

const fn budget(name: &'static str, instructions: u64, allocations: u64) -> Budget {
    Budget {
        name,
        instructions,
        allocations,
    }
}

pub const INSERT: Budget = budget("INSERT with its message", 206_000, 84);
pub const READ: Budget = budget("read by key", 100_000, 42);
pub const MESSAGE: Budget = budget("message without a group", 8_000, 2);
pub const LEASED: Budget = budget("leased message", 12_000, 5);
pub const USER_INSERT: Budget = budget("INSERT of the role user", 224_000, 89);
pub const USER_READ: Budget = budget("read of the role user", 109_000, 42);
pub const KEYED_INSERT: Budget = budget("INSERT with an idempotency key", 265_000, 97);
pub const ACK: Budget = budget("acknowledgement", 199_000, 93);
pub const STEP: Budget = budget("step", 277_000, 119);
pub const JOB: Budget = budget("end of a job", 623_000, 270);
pub const PG_INSERT: Budget = budget("INSERT over PostgreSQL's protocol", 215_000, 118);
pub const PG_READ: Budget = budget("read over PostgreSQL's protocol", 122_000, 110);
pub const REPLICATED_INSERT: Budget = budget("three nodes: INSERT", 440_000, 168);
pub const LONE_INSERT: Budget = budget("three nodes: INSERT of one client", 1_464_000, 557);
pub const FOLLOWER_READ: Budget = budget("three nodes: read at a follower", 147_000, 56);

impl Budget {
    /// Returns true if these counts for one request fit. A budget far above its counts does not,
    /// because it would guard nothing.
    pub fn fits(&self, instructions: f64, allocations: f64) -> bool {
        let most = |budget: u64| (budget * (100 + TOLERANCE_PERCENT)) as f64 / 100.0;
        (self.instructions as f64 / 3.0..=most(self.instructions)).contains(&instructions)
            && allocations > 0.0
            && allocations <= most(self.allocations)
    }
}
