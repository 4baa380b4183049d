//! Lists the intended differences from PostgreSQL, with reasons.
//!
//! The comparison also ignores the last digits of quotients, zeros at the end of a fraction, and
//! the texts and codes of errors.

use super::compare::{Difference, Fault};

/// An intended difference.
pub struct Intended {
    /// The reason for the difference.
    pub reason: &'static str,
    fault: Fault,
    /// Texts that identify the difference. Its description contains all of them.
    says: &'static [&'static str],
}

/// All intended differences.
pub const INTENDED: &[Intended] = &[
    Intended {
        reason: "averages of integers are DOUBLE, which clients read as a number",
        fault: Fault::Type,
        says: &["is Double, in PostgreSQL Decimal"],
    },
    Intended {
        reason: "GROUP BY takes any constant",
        fault: Fault::Accepted,
        says: &["non-integer constant in GROUP BY"],
    },
    Intended {
        reason: "MIN and MAX take BOOLEAN, UUID and BYTES too",
        fault: Fault::Accepted,
        says: &["function m", ") does not exist"],
    },
    Intended {
        reason: "a write converts a TEXT to the type of its column",
        fault: Fault::Accepted,
        says: &["but expression is of type text"],
    },
];

/// Returns true if the difference is intended.
pub fn is_intended(difference: &Difference) -> bool {
    INTENDED.iter().any(|known| {
        let says = |part: &&str| difference.detail.contains(*part);
        known.fault == difference.fault && known.says.iter().all(says)
    })
}
