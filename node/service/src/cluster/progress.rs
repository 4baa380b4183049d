//! Tells whether a member that lacks entries or files is catching up.

use api::cluster::Member;

/// Returns true if a member has made progress between two reports.
pub fn has_advanced(before: &Member, now: &Member) -> bool {
    let receives = now.snapshot_transfer.as_ref();
    if receives.is_some_and(|it| it.installing || before.snapshot_transfer.as_ref() != Some(it)) {
        return true;
    }
    match now.missing_file_parts {
        // A member that cannot get its files still applies new entries.
        Some(_) => now.missing_file_parts < before.missing_file_parts,
        None => now.applied_index > before.applied_index,
    }
}
