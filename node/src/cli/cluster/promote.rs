//! `duet cluster promote ID`: makes a learner a voter when it has caught up.

use std::time::Duration;

use api::cluster::{ClusterStatus, Member, MemberRole};
use client::{Client, ErrorCode};
use service::cluster::has_advanced;
use tokio::time::Instant;

use crate::cli::error::CliError;
use crate::limits::LEARNER_STALL_MAX_MS;

/// Interval between two status requests.
pub const POLL: Duration = Duration::from_millis(200);

/// Watches a learner that catches up, which takes longer the more data there is.
pub struct CatchUp {
    last: Option<Member>,
    advanced_at: Instant,
}

impl CatchUp {
    pub fn begin() -> CatchUp {
        CatchUp {
            last: None,
            advanced_at: Instant::now(),
        }
    }

    /// Takes the learner's status, if it has joined. Returns true after [`LEARNER_STALL_MAX_MS`]
    /// without progress.
    pub fn has_stalled(&mut self, learner: Option<&Member>, now: Instant) -> bool {
        if let Some(learner) = learner.filter(|it| it.role != MemberRole::Unreachable) {
            let last = self.last.replace(learner.clone());
            if last.is_none_or(|last| has_advanced(&last, learner)) {
                self.advanced_at = now;
            }
        }
        now - self.advanced_at >= Duration::from_millis(LEARNER_STALL_MAX_MS)
    }
}

/// Promotes a learner. The server refuses one that lags, so this asks again while it catches up.
pub async fn run(client: &Client, id: u64) -> Result<ClusterStatus, CliError> {
    let mut catch_up = CatchUp::begin();
    loop {
        let refusal = match client.promote_member(id).await {
            Err(error) if error.code() == Some(ErrorCode::Conflict) => error,
            result => return Ok(result?.body),
        };
        let status = client.cluster_status().await?.body;
        let learner = status.members.iter().find(|it| it.node_id == id);
        if catch_up.last.is_none() {
            if learner.is_none_or(|it| it.role == MemberRole::Unreachable) {
                return Err(refusal.into());
            }
            eprintln!("waiting while node {id} catches up: {refusal}");
        }
        if catch_up.has_stalled(learner, Instant::now()) {
            return Err(refusal.into());
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::cluster::fixture::learner;

    #[test]
    fn only_a_learner_without_progress_stalls() {
        let (mut catch_up, mut now) = (CatchUp::begin(), Instant::now());
        for (applied, missing_file_parts, has_stalled) in [
            (1, None, false),
            (2, None, false),
            (2, None, true),
            (3, Some(9), true),
            (3, Some(8), false),
            (4, Some(8), true),
        ] {
            now += Duration::from_millis(LEARNER_STALL_MAX_MS);
            let member = Member {
                applied_index: Some(applied),
                missing_file_parts,
                ..learner(4)
            };
            assert_eq!(catch_up.has_stalled(Some(&member), now), has_stalled);
        }
    }
}
