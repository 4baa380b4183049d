//! Writes the first entry of a new cluster: its id, the key that signs tokens, the user `root`,
//! the namespace `public` and the first node.

use std::time::{Duration, Instant};

use rand::RngExt;
use service::auth::founding::{self, ROOT};
use service::auth::{change, write};
use service::requests::call::CallFailure;
use service::state::consensus::Consensus;
use storage::keys;
use types::command::{Change, CommandKind, Envelope, Expectation, RegisterNode};
use types::outcome::{Outcome, Rejection};
use types::schema::{ClusterRecord, Namespace, PUBLIC_NAMESPACE, Role, User};
use types::{Error, ErrorCode, Result};

use super::root_password::RootPassword;
use crate::data_dir::{DataDir, Identity};

/// Bootstraps the cluster: initializes the Raft log if it is empty, and proposes the first entry
/// unless it exists. `root` gets a SCRAM verifier if `has_scram` is true. Repeating this after a
/// crash is safe.
pub async fn ensure(
    consensus: &Consensus,
    identity: &Identity,
    root_password: &RootPassword,
    has_scram: bool,
    dir: &DataDir,
) -> Result<()> {
    match consensus.raft().initialize().await {
        Ok(()) | Err(raft::InitializeError::AlreadyInitialized) => {}
        Err(error) => return Err(Error::new(ErrorCode::ClusterUnavailable, error.to_string())),
    }
    loop {
        let deadline = Instant::now() + Duration::from_secs(10);
        if is_founded(consensus)? {
            return Ok(());
        }
        let proposed = propose(consensus, identity, root_password, has_scram, dir, deadline);
        let failure = match proposed.await {
            Ok(()) => return Ok(()),
            Err(failure) => failure,
        };
        match failure {
            // This node is not elected yet. If another node leads, the cluster already has members,
            // so the first entry exists.
            CallFailure::NotLeader => {
                let mut leadership = consensus.leadership_watch();
                let changed = tokio::time::timeout_at(deadline.into(), leadership.changed()).await;
                if matches!(changed, Ok(Err(_))) {
                    return Err(service::state::consensus::stopping());
                }
            }
            // The next iteration reads the state to find out whether the entry was written.
            CallFailure::Lost(error) => tracing::info!(%error, "retrying to bootstrap the cluster"),
            CallFailure::Error(error) if error.retryable() => {
                tracing::info!(%error, "retrying to bootstrap the cluster");
            }
            CallFailure::Error(error) => return Err(error),
        }
    }
}

fn is_founded(consensus: &Consensus) -> Result<bool> {
    let view = consensus.local_view();
    Ok(consensus
        .checked(founding::cluster(&*view.state))?
        .is_some())
}

async fn propose(
    consensus: &Consensus,
    identity: &Identity,
    root_password: &RootPassword,
    has_scram: bool,
    dir: &DataDir,
    deadline: Instant,
) -> Result<(), CallFailure> {
    let (view, term) = consensus.planning_view(deadline).await?;
    // Just after a start, the state may lag behind the log. A leader that can plan has caught up.
    if consensus
        .checked(founding::cluster(&*view.state))?
        .is_some()
    {
        return Ok(());
    }
    let hashes = root_password.hashes(dir, has_scram).await?;
    let now = consensus.raft().now().wall_time;
    let record = ClusterRecord {
        cluster_id: identity.cluster_id.clone(),
        token_key: rand::rng().random::<[u8; 32]>().to_vec(),
        created_at: now,
    };
    let root = User {
        name: ROOT.into(),
        role: Role::System,
        email: None,
        password_hash: hashes.argon2id,
        scram: hashes.scram,
        tokens_valid_from: 0,
        api_keys: Vec::new(),
        created_at: now,
        updated_at: now,
    };
    let register = RegisterNode {
        nonce: identity.cluster_id.clone().into_bytes().into(),
        requested_id: identity.node_id,
    };
    let public = Namespace {
        id: 1,
        name: PUBLIC_NAMESPACE.into(),
        created_at: now,
        session: None,
        has_private_default: false,
        has_public_default: false,
        functions: Vec::new(),
        comment: None,
    };
    let cluster_key = keys::meta::cluster();
    let changes = vec![
        change(cluster_key.to_vec(), &record)?,
        change(keys::catalog::user(ROOT).into(), &root)?,
        change(keys::catalog::namespace(PUBLIC_NAMESPACE).into(), &public)?,
        Change {
            key: keys::catalog::counter(keys::catalog::COUNTER_NAMESPACE).into(),
            after: Some(u64::from(public.id).to_be_bytes().to_vec().into()),
            event: None,
        },
        Change {
            key: keys::meta::time_zones().into(),
            after: Some(sql::ZoneData::Current.name().into()),
            event: None,
        },
        Change {
            key: keys::meta::repaired().into(),
            after: Some(keys::meta::ALL_REPAIRED.into()),
            event: None,
        },
    ];
    let envelope = Envelope {
        term,
        expectations: vec![Expectation::absent(cluster_key)],
        commands: vec![CommandKind::RegisterNode(register).into(), write(changes)],
        ..Envelope::default()
    };
    match consensus.propose(envelope, deadline).await? {
        (_, Outcome::Applied(_) | Outcome::Rejected(Rejection::Stale { .. })) => Ok(()),
        (_, outcome) => Err(CallFailure::new(
            ErrorCode::InternalError,
            format!("unexpected outcome of the bootstrap: {outcome:?}"),
        )),
    }
}
