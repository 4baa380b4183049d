//! Records in the membership which build a member runs, after it was restarted with another one.
//!
//! The leader uses new commands only if all members support them according to the membership, so
//! the membership must record the new builds after an upgrade.

use super::survey::Survey;
use crate::membership::MembershipChanges;

/// Records the builds that differ from the membership.
pub(super) async fn record(survey: &Survey, changes: &MembershipChanges) {
    for (node_id, known) in survey.membership.membership().nodes() {
        let Some(answer) = survey.answers.get(node_id) else {
            continue;
        };
        let (version, apply_version) = (&answer.version, answer.apply_version);
        if known.version == *version && known.apply_version == apply_version {
            continue;
        }
        let recorded = changes.set_build(*node_id, version, apply_version).await;
        if let Err(error) = recorded {
            tracing::warn!(node_id, version, %error, "member's build not recorded; retrying");
        }
    }
}
