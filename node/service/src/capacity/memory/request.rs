//! The memory that a request holds between its statements, and while it waits for locks or a
//! commit.

use parking_lot::Mutex;
use types::Result;
use types::limits::BODY_SMALL_BYTES;

use super::pool::{Charge, Pool};
use crate::limits::TRANSACTION_MEMORY_MAX_BYTES;

/// Counts the parameters, plans and results of a request until it is dropped.
pub struct RequestMemory<'a> {
    pool: &'a Pool,
    user: &'a str,
    /// The size of the parameters without their texts, which count as the request's body.
    params_bytes: usize,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// None until the request has held more than [`BODY_SMALL_BYTES`].
    charge: Option<Charge>,
    /// The size of the earlier plans, as far as a transaction can keep them in memory.
    plans_bytes: usize,
}

impl<'a> RequestMemory<'a> {
    /// Counts a request whose parameters have this size.
    ///
    /// # Errors
    /// Those of [`Charge::resize`].
    pub fn new(pool: &'a Pool, user: &'a str, params_bytes: usize) -> Result<RequestMemory<'a>> {
        let memory = RequestMemory {
            pool,
            user,
            params_bytes,
            held: Mutex::default(),
        };
        memory.hold(0, 0)?;
        Ok(memory)
    }

    /// Counts all results so far, and a new plan.
    ///
    /// # Errors
    /// Those of [`Charge::resize`].
    pub fn hold(&self, results_bytes: usize, plan_bytes: usize) -> Result<()> {
        let mut held = self.held.lock();
        let plans_bytes = held.plans_bytes + plan_bytes;
        held.plans_bytes = plans_bytes.min(TRANSACTION_MEMORY_MAX_BYTES);
        let bytes = self.params_bytes + results_bytes + plans_bytes;
        if bytes <= BODY_SMALL_BYTES {
            return Ok(());
        }
        let charge = held
            .charge
            .get_or_insert_with(|| self.pool.charge(self.user));
        charge.resize(bytes)
    }
}
