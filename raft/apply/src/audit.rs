//! Writes the audit log. Each record is in the same batch as the change that it describes.

use storage::Batch;
use storage::keys::catalog;
use topics::ApplyContext;
use types::Feature;
use types::command::{Audit, AuditSection};
use types::outcome::CommandResult;

/// Writes a record under the position of its command in the log.
pub(super) fn run(batch: &mut Batch, at: ApplyContext, audit: &Audit) -> CommandResult {
    let section = match Feature::AuditSections.is_in(at.apply_version) {
        true => audit.section(),
        false => AuditSection::Main,
    };
    let key = catalog::audit(section, at.version.index, at.version.ordinal);
    batch.put(key, audit.record.to_vec());
    CommandResult::Done
}
