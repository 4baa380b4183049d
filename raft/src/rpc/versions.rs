//! The refusal of nodes whose release is too old for a rolling upgrade.
//!
//! Both nodes name their version of apply in the handshake, so the refusal covers every call
//! between members. Releases up to 27dd1a1a name none, and are asked for their status instead.

use types::command::{APPLY_VERSION_MIN, PREVIOUS_RELEASE};

const TOO_OLD: &str = "runs a release that is too old";

/// Returns a message for operators as an error if `apply_version` is below [`APPLY_VERSION_MIN`].
/// `node` names the node that has this version.
pub(crate) fn check(node: &str, apply_version: u32) -> Result<(), String> {
    if apply_version >= APPLY_VERSION_MIN {
        return Ok(());
    }
    Err(format!(
        "{node} {TOO_OLD}: it has version {apply_version} of apply, and version \
         {APPLY_VERSION_MIN} is needed. Stop all nodes and start them with the new release, or \
         first upgrade all nodes to {PREVIOUS_RELEASE}"
    ))
}

/// Logs an error of [`check`].
pub(crate) fn log_refusal(reason: &str) {
    tracing::error!(reason, "refused a node of an older release");
}

/// Returns true if the error of a call says that a node's release is too old.
pub fn is_refusal(error: &str) -> bool {
    error.contains(TOO_OLD)
}
