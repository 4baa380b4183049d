//! Chooses the identity of a cluster that continues the data of another one.

use std::ops::Range;

use chrono::Utc;
use raft::Member;
use raft::new_cluster::NewCluster;
use rand::RngExt;
use types::command::APPLY_VERSION;
use types::ids::{LogIndex, NodeId};
use types::schema::ClusterRecord;

use super::error::CliError;
use crate::data_dir::{Identity, Origin};

/// The numbers of log indexes that a new cluster can skip. The `_seq` of a WebSocket has room for
/// indexes below 2⁴³, which is 64 times the largest.
const SKIPPED_INDEXES: Range<LogIndex> = 1 << 32..1 << 37;

/// Returns a new cluster, and the identity of its only node. The cluster has its own id and its own
/// key for tokens.
pub fn choose(node_id: NodeId) -> Result<(NewCluster, Identity), CliError> {
    let record = ClusterRecord {
        cluster_id: ulid::Ulid::generate().to_string(),
        token_key: rand::rng().random::<[u8; 32]>().to_vec(),
        created_at: Utc::now().timestamp_micros(),
    };
    let cluster = NewCluster {
        node_id,
        member: Member {
            version: env!("CARGO_PKG_VERSION").into(),
            voter_wanted: true,
            apply_version: APPLY_VERSION,
            ..Member::default()
        },
        record: serde_json::to_vec(&record).map_err(crate::backup::load::failed)?,
        skipped_indexes: rand::rng().random_range(SKIPPED_INDEXES),
        now: record.created_at,
    };
    let identity = Identity::new(record.cluster_id, node_id, Origin::Founder);
    Ok((cluster, identity))
}
