//! The index from files to the rows and messages that use them (docs/adr/0077).
//!
//! Apply only adds entries. So every use has an entry, but an entry can outlive its use. The
//! leader's sweep removes such entries.

use types::ids::Version;

use crate::check::versioned;
use crate::keys::{catalog, meta};
use crate::{Batch, Read, Result};

/// The [`position`] of a complete index. It sorts after all keys.
pub const COMPLETE: &[u8] = &[0xff];

/// Returns the first key whose old uses may lack their entries, or `None` if there is no index.
pub fn position(read: &dyn Read) -> Result<Option<Vec<u8>>> {
    let stored = read.get(&meta::indexed_files())?;
    stored.map(|of| Ok(versioned(&of)?.1.to_vec())).transpose()
}

/// Adds an entry for each file in `row`, if there is an index. `holder` is the key of this row, or
/// of the message that contains it.
pub fn add(batch: &mut Batch, version: Version, holder: &[u8], row: &[u8]) -> Result<()> {
    // A malformed row must not stop apply. Its readers and the checker report it.
    let files = types::row::files(row).unwrap_or_default();
    if !files.is_empty() && position(batch)?.is_some() {
        for file in files.iter().filter_map(|(_, cell)| cell.file_id()) {
            batch.put(catalog::file_use(file, holder), version.to_bytes());
        }
    }
    Ok(())
}
