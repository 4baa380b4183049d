//! The limits of apply. [`types::limits`] has the shared ones, and says how to read their comments.

use types::limits::MIB;

/// Size of the postings that one log entry changes with its rows. Beyond: further rows are pending
/// until the leader catches up. A new value needs a new version of apply.
pub const ENTRY_POSTINGS_BYTES: usize = 8 * MIB;
/// Size of the changes of a staged Envelope that apply keeps in memory. Beyond: it writes them to
/// the state, where readers do not see them before the end of the run.
///
/// The build with planted bugs has a tenth of it, for the tests of size.
pub const APPLY_MEMORY_MAX_BYTES: usize = 32 * MIB / if cfg!(feature = "planted") { 10 } else { 1 };
/// Maximum number of expired idempotency keys that one Envelope removes.
pub const IDEMPOTENCY_SWEEP_MAX: usize = 4;
/// Maximum number of the objects and commands that the description of a write names. Beyond: it
/// ends with "and more".
pub const DESCRIBED_PARTS_MAX: usize = 20;
