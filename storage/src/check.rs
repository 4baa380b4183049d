//! The parts that the checkers of all layers share.
//!
//! A checker has a rule for each [`Kind`] of record. A rule gets one record, looks up the records
//! that must agree with it, and returns [`Error::Corrupt`] for the first one that does not. So the
//! errors of the ordinary decoders are violations too, and memory does not grow with the data.

use types::file::hex;
use types::ids::Version;
use types::limits::CHECK_VIOLATIONS_MAX;

use crate::engine::{Direction, KeyRange, Read, Scan};
use crate::error::{Error, Result};
use crate::keys::Kind;
use crate::keys::encoding::{MalformedKey, take_fixed, take_name, take_u32, take_u64};
use crate::limits::CHECK_KEY_MAX_BYTES;

/// Ends a rule with a violation unless a condition holds. The other arguments are those of
/// `format!`.
#[macro_export]
macro_rules! ensure {
    ($holds:expr, $($what:tt)+) => {
        if !$holds {
            return Err($crate::check::violation(format!($($what)+)).into());
        }
    };
}

/// Returns the error with which a rule reports a violation.
pub fn violation(what: impl Into<String>) -> Error {
    Error::Corrupt { what: what.into() }
}

/// Checks each record of a kind with a rule, which gets its key and its value. Returns one text for
/// each violation, and stops after [`CHECK_VIOLATIONS_MAX`].
///
/// # Errors
/// If the state cannot be read.
pub fn each(
    read: &dyn Read,
    kind: Kind,
    mut rule: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for pair in under(read, &kind.prefix()) {
        let (key, value) = pair?;
        match rule(&key, &value) {
            Ok(()) => continue,
            Err(Error::Corrupt { what } | Error::Foreign { what }) => {
                let fields = Fields::of(&key).rest();
                let shown = hex(&fields[..fields.len().min(CHECK_KEY_MAX_BYTES)]);
                violations.push(format!("{kind:?} {shown}: {what}"));
            }
            Err(error @ (Error::Io { .. } | Error::Damaged { .. })) => return Err(error),
        }
        if violations.len() == CHECK_VIOLATIONS_MAX {
            break;
        }
    }
    Ok(violations)
}

/// Returns the records whose keys start with `prefix`, in ascending order.
pub fn under<'a>(read: &'a dyn Read, prefix: &[u8]) -> Scan<'a> {
    read.scan(&KeyRange::prefix(prefix), Direction::Forward)
}

/// Splits a value into its version and the rest.
pub fn versioned(value: &[u8]) -> Result<(Version, &[u8])> {
    Version::split(value).ok_or_else(|| violation("the value has no version"))
}

/// Reads the fields of a key, one after the other. A field that is cut off is a violation.
pub struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Starts after the Raft group and the kind.
    pub fn of(key: &'a [u8]) -> Fields<'a> {
        Fields(key.get(3..).unwrap_or_default())
    }

    /// Takes one byte.
    pub fn byte(&mut self) -> Result<u8> {
        self.take(take_fixed).map(u8::from_be_bytes)
    }

    /// Takes an id or another number of four bytes.
    pub fn u32(&mut self) -> Result<u32> {
        self.take(take_u32)
    }

    /// Takes an offset or another number of eight bytes.
    pub fn u64(&mut self) -> Result<u64> {
        self.take(take_u64)
    }

    /// Takes a name.
    pub fn name(&mut self) -> Result<String> {
        self.take(take_name)
    }

    /// Takes the owner of a row.
    pub fn owner(&mut self) -> Result<Option<String>> {
        (self.byte()? != 0).then(|| self.name()).transpose()
    }

    /// Takes a version.
    pub fn version(&mut self) -> Result<Version> {
        let (index, ordinal) = (self.u64()?, self.u32()?);
        Ok(Version { index, ordinal })
    }

    /// Returns the bytes that were not taken.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    fn take<T>(&mut self, take: fn(&mut &[u8]) -> Result<T, MalformedKey>) -> Result<T> {
        take(&mut self.0).map_err(|error| violation(error.to_string()))
    }
}
