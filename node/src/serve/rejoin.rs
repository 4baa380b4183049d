//! Checks `--join` for a node whose data directory already belongs to a cluster. Such a node cannot
//! join another one, and must not serve its own database in place of the requested one.

use std::time::Duration;

use futures::future::join_all;
use raft::Raft;
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read};
use tokio::runtime::Handle;

use super::ServeError;
use crate::config::{Begin, Config};

/// Pause between the questions of a first node that waits for the others.
const ASK_PAUSE: Duration = Duration::from_secs(1);

/// The relation of a node to the other nodes in its `--join`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The node has bootstrapped a cluster that no other node has ever joined.
    AlwaysAlone,
    /// The node is the only member after a removal, a restore or a recovery. The others may be
    /// about to join it.
    LeftAlone,
    /// The cluster has other members.
    Member,
}

/// Returns the standing of a node with `--join`, or none without that option. Refuses a node that
/// has always been alone, unless `--bootstrap` says that it is the first node.
pub async fn standing(config: &Config, raft: &Raft) -> Result<Option<Standing>, ServeError> {
    if config.begin.nodes().is_empty() {
        return Ok(None);
    }
    // If consensus has already ended, the caller reports the reason.
    let members = raft.stored_addresses().await.unwrap_or_default();
    // The only member needs no other node to recover.
    if !members.into_keys().eq([raft.node_id()]) || raft.recovered().await.is_err() {
        return Ok(Some(Standing::Member));
    }
    let had_others = had_others(&*raft.snapshot().state)
        .map_err(|error| ServeError::new(format!("cannot read the state: {error}")))?;
    match (had_others, &config.begin) {
        (true, _) => Ok(Some(Standing::LeftAlone)),
        (false, Begin::Join(_)) => Err(refusal(config, "this node has run alone")),
        (false, _) => Ok(Some(Standing::AlwaysAlone)),
    }
}

/// Returns true if a second node id was ever assigned, or if the data comes from another cluster.
fn had_others(state: &dyn Read) -> storage::Result<bool> {
    let nodes = KeyRange::prefix(&Kind::Node.prefix());
    let second = state.scan(&nodes, Direction::Forward).nth(1).transpose()?;
    Ok(second.is_some() || !raft::new_cluster::foundings(state)?.is_empty())
}

/// Refuses the only member of a cluster if a node in `--join` belongs to another cluster. Nodes
/// that do not respond are no obstacle.
pub async fn refuse_other_cluster(
    config: &Config,
    raft: &Raft,
    standing: Option<Standing>,
    runtime: &Handle,
) -> Result<(), ServeError> {
    if matches!(standing, Some(Standing::AlwaysAlone | Standing::LeftAlone))
        && let Some(reason) = other_cluster(config, raft, runtime).await
    {
        return Err(refusal(config, &reason));
    }
    Ok(())
}

/// Returns only if a first node learns, before any node has joined it, that the nodes in `--join`
/// have another cluster. A member of a larger cluster only warns, because its flag may be outdated.
pub async fn watch(
    config: &Config,
    raft: &Raft,
    standing: Option<Standing>,
    runtime: &Handle,
) -> ServeError {
    if standing == Some(Standing::Member)
        && let Some(reason) = other_cluster(config, raft, runtime).await
    {
        let cluster = raft.cluster_id();
        tracing::warn!(cluster, "--join is outdated, because {reason}");
    }
    let is_alone = || raft.member_addresses().len() <= 1;
    while standing == Some(Standing::AlwaysAlone) && is_alone() {
        tokio::time::sleep(ASK_PAUSE).await;
        let reason = other_cluster(config, raft, runtime).await;
        if let Some(reason) = reason.filter(|_| is_alone()) {
            return refusal(config, &reason);
        }
    }
    std::future::pending().await
}

/// Asks all nodes in `--join` at once. Returns a sentence about one of another cluster, if any.
async fn other_cluster(config: &Config, raft: &Raft, runtime: &Handle) -> Option<String> {
    let secret = config.secret();
    let ask = async |address: &String| {
        let hello = raft::join::hello(address, &secret, runtime.clone()).await;
        let (cluster, _) = hello.ok()?.belongs_to?;
        (cluster != raft.cluster_id()).then(|| format!("{address} belongs to cluster {cluster}"))
    };
    let reasons = join_all(config.begin.nodes().iter().map(ask)).await;
    reasons.into_iter().flatten().next()
}

fn refusal(config: &Config, reason: &str) -> ServeError {
    ServeError::new(format!(
        "--join was refused: {reason}, and data directory {} has a database of its own, which is \
         unchanged; to join the other nodes, start with an empty --data-dir; to serve this \
         database, start without --join, and let other nodes join this one with empty directories",
        config.data_dir.display()
    ))
}
