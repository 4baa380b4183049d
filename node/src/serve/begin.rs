//! The first start of a node, with an empty data directory: it bootstraps a cluster or joins one.
//! Later starts refuse the copy of a member.

use std::time::Duration;

use raft::join::{Hello, JoinError, JoinOptions, Joined, hello_from, join};
use raft::{Invitation, Member, Raft, RpcService, Secret};
use rand::RngExt;
use tokio::runtime::Handle;
use tokio::sync::watch;
use types::ids::NodeId;

use super::ServeError;
use super::root_password::RootPassword;
use crate::config::{Begin, Config};
use crate::data_dir::{DataDir, Identity, Origin};

/// Longest wait for the other nodes during a bootstrap, and for a cluster with a leader during a
/// join. Nodes that start together need some time to find each other.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Time after which a log line reports that no member has accepted this node.
const LOG_AFTER: Duration = Duration::from_secs(3);
/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns the identity from the data directory. If the directory is empty, the node bootstraps or
/// joins a cluster first.
pub async fn identity(
    config: &Config,
    dir: &DataDir,
    member: &Member,
    rpc: &RpcService,
    runtime: &Handle,
) -> Result<Identity, ServeError> {
    if let Some(identity) = dir.identity()? {
        return match config.node_id {
            Some(asked) if asked != identity.node_id => Err(ServeError::new(format!(
                "data directory {} belongs to node {} of cluster {}, not to node {asked}",
                config.data_dir.display(),
                identity.node_id,
                identity.cluster_id
            ))),
            _ => Ok(identity),
        };
    }
    let secret = config.secret();
    if matches!(config.begin, Begin::Bootstrap { .. }) {
        // Check this before anything is written, so that the directory stays empty on an error.
        RootPassword::of(config).require()?;
    }
    let identity = match &config.begin {
        Begin::Refuse => {
            return Err(ServeError::new(format!(
                "data directory {} is empty: start the first node of a new cluster with \
                 --bootstrap, and every other node with --join HOST:PORT of a member",
                config.data_dir.display()
            )));
        }
        Begin::Bootstrap { unless_clustered } => {
            ensure_no_cluster(unless_clustered, &member.rpc, &secret, runtime).await?;
            let cluster_id = ulid::Ulid::generate().to_string();
            Identity::new(cluster_id, config.node_id.unwrap_or(1), Origin::Founder)
        }
        Begin::Join(members) => {
            let options = JoinOptions {
                seeds: members.clone(),
                secret: secret.clone(),
                nonce: dir.join_nonce(|| rand::rng().random())?,
                requested_id: config.node_id,
                member: member.clone(),
                runtime: runtime.clone(),
            };
            let invitations = rpc.wait_to_join(&member.rpc);
            let (joined, options) = join_with_retries(options, invitations).await?;
            let origin = Origin::Joiner {
                members: options.seeds,
                voter: options.member.voter_wanted,
            };
            Identity::new(joined.cluster_id, joined.node_id, origin)
        }
    };
    dir.set_identity(&identity)?;
    Ok(identity)
}

/// Refuses `--no-background-work` for a member of a larger cluster that has a new RPC address. Its
/// directory is probably a copy, which would take the place of the original.
pub async fn refuse_copy_of_member(
    config: &Config,
    raft: &Raft,
    address: &str,
) -> Result<(), ServeError> {
    // If consensus has already ended, the caller reports the reason.
    let mut members = raft.stored_addresses().await.unwrap_or_default();
    match members.remove(&raft.node_id()) {
        Some(known) if !config.has_background_work && known != address && !members.is_empty() => {
            Err(ServeError::new(format!(
                "this directory belongs to the member at {known}, whose place this node would \
                 take; run `duet cluster recover` on a copy first, or move the member without \
                 --no-background-work"
            )))
        }
        _ => Ok(()),
    }
}

/// Asks the members until one accepts this node, one refuses it for good, or [`WAIT_MAX`] is over.
/// If a cluster invites the node meanwhile, it asks the members of that cluster. Returns the result
/// and the options that led to it.
async fn join_with_retries(
    mut options: JoinOptions,
    mut invitations: watch::Receiver<Option<Invitation>>,
) -> Result<(Joined, JoinOptions), ServeError> {
    let until = tokio::time::Instant::now() + WAIT_MAX;
    loop {
        let asked = tokio::select! {
            asked = join(options.clone(), LOG_AFTER) => asked,
            Ok(()) = invitations.changed() => {
                if let Some(invitation) = invitations.borrow_and_update().clone() {
                    accept(&mut options, invitation);
                }
                continue;
            }
        };
        let error = match asked {
            Ok(joined) => return Ok((joined, options)),
            Err(error) => error,
        };
        let refused = matches!(error, JoinError::Refused(_));
        if refused || tokio::time::Instant::now() >= until {
            let hint = match options.requested_id.filter(|_| refused) {
                Some(id) => format!("; {}", replace_hint(id, "without --node-id")),
                None => String::new(),
            };
            return Err(ServeError::new(format!(
                "could not join the cluster: {error}{hint}"
            )));
        }
        tracing::warn!(%error, "waiting to join a cluster");
    }
}

fn accept(options: &mut JoinOptions, invitation: Invitation) {
    tracing::info!(members = ?invitation.members, "received an invitation from a cluster");
    options.seeds = invitation.members;
    options.requested_id = options.requested_id.or(invitation.requested_id);
    options.member.voter_wanted &= !invitation.learner;
}

/// Returns advice for a node that has lost its data. It must join under a new node id, because ids
/// are never used again.
fn replace_hint(node_id: NodeId, start: &str) -> String {
    format!(
        "if node {node_id} lost its data, start this one {start}, so that it joins as a new node, \
         then run `duet cluster replace {node_id}`; both steps need a quorum of the other members"
    )
}

/// Asks every named node whether it belongs to a cluster. Returns an error if one does, or if one
/// does not respond and therefore might.
async fn ensure_no_cluster(
    nodes: &[String],
    own_rpc: &str,
    secret: &Secret,
    runtime: &Handle,
) -> Result<(), ServeError> {
    for address in nodes {
        let heard = async {
            loop {
                let from = own_rpc.to_owned();
                match hello_from(from, address, secret, runtime.clone()).await {
                    Ok(hello) => return Ok(hello),
                    Err(JoinError::Refused(reason)) => return Err(reason),
                    Err(error) => {
                        tracing::info!(address, %error, "waiting for a response from the node");
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        };
        let reason = match tokio::time::timeout(WAIT_MAX, heard).await {
            Ok(Ok(hello)) => match reason_against_bootstrap(address, &hello) {
                None => continue,
                Some(reason) => reason,
            },
            Ok(Err(reason)) => format!("{address}: {reason}"),
            Err(_) => format!("{address} did not respond; it may already belong to a cluster"),
        };
        return Err(ServeError::new(format!(
            "--bootstrap was refused: {reason}"
        )));
    }
    Ok(())
}

/// Returns why this node must not bootstrap another cluster, or none if the node at `address`
/// belongs to no cluster.
fn reason_against_bootstrap(address: &str, hello: &Hello) -> Option<String> {
    let (cluster_id, _) = hello.belongs_to.as_ref()?;
    let what_now = match hello.member_there {
        Some(node_id) => format!(
            "which has node {node_id} at this node's address; {}",
            replace_hint(node_id, "without --bootstrap")
        ),
        None => "to join it, start this node without --bootstrap".to_owned(),
    };
    Some(format!(
        "{address} belongs to cluster {cluster_id}; {what_now}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(is_member: bool, member_there: Option<NodeId>) -> Hello {
        Hello {
            belongs_to: is_member.then(|| ("C".to_owned(), 2)),
            member_there,
        }
    }

    #[test]
    fn a_second_cluster_is_refused_with_advice() {
        assert_eq!(reason_against_bootstrap("h:1", &hello(false, None)), None);
        let stranger = reason_against_bootstrap("h:1", &hello(true, None)).unwrap();
        assert!(stranger.contains("without --bootstrap"), "{stranger}");
        let lost = reason_against_bootstrap("h:1", &hello(true, Some(1))).unwrap();
        assert!(lost.contains("`duet cluster replace 1`"), "{lost}");
    }
}
