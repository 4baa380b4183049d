//! Checks that all members can use a place, before it becomes the setting.

use futures::TryStreamExt;
use raft::Raft;
use raft::network::peers::Lane;
use storage::check::under;
use storage::keys::{Kind, meta};
use storage::{Read, file_copies};
use types::command::{Command, CommandKind};
use types::files_to::{FilesTo, Place};
use types::ids::NodeId;
use types::{Error, ErrorCode, Result};

use super::{BUCKET_TIMEOUT, Buckets, PROBE_PREFIX, SIGN, unavailable};
use crate::files::NODE;
use crate::files::wire::{ProbeRequest, ProbeResponse};
use crate::state::consensus::Consensus;

/// gRPC path of [`Buckets::probe`].
const PROBE: &str = "/duet.node.v1.Files/Probe";
const CONTENT: &[u8] = b"A Duet cluster stores its files here.\n";

/// Returns the place to which these commands set `files_to`, if they do.
pub fn place_in(commands: &[Command]) -> Option<Place> {
    let mut changes = commands.iter().flat_map(|command| match &command.kind {
        Some(CommandKind::Write(write)) => write.changes.as_slice(),
        _ => &[],
    });
    let last =
        changes.rfind(|of| Kind::of(&of.key) == Some(Kind::Meta) && of.key == meta::files_to())?;
    let setting = FilesTo::from_bytes(last.after.as_ref()?)?;
    setting.place(setting.current).cloned()
}

impl Buckets {
    /// Lets each member probe a place, and then creates it.
    ///
    /// # Errors
    /// `INVALID_INPUT` with the first member that fails.
    pub(crate) async fn prepare(&self, consensus: &Consensus, place: &Place) -> Result<()> {
        let raft = consensus.raft();
        let refused = |node: NodeId, error: Error| {
            let message = format!("node {node} cannot use {}: {}", place.url, error.message);
            Error::new(ErrorCode::InvalidInput, message)
        };
        let own = raft.node_id();
        let here = |error| refused(own, error);
        let objects = self.connect(place).map_err(here)?;
        let is_in_use = may_have_files(&*consensus.local_view().state, place);
        if consensus.stored(is_in_use)? {
            // An empty mount point must not replace the store that has them.
            let advice = "if the location was emptied on purpose, create that object by hand";
            if objects
                .get(NODE, SIGN.to_owned())
                .await
                .map_err(here)?
                .is_none()
            {
                let reason = format!("{}/{SIGN} does not exist any more; {advice}", objects.url);
                return Err(here(unavailable(reason)));
            }
        }
        let request = &ProbeRequest {
            place: place.clone(),
            object: format!("{PROBE_PREFIX}{}", rand::random::<u64>()),
        };
        let written = objects.put(request.object.clone(), CONTENT.into()).await;
        written.map_err(here)?;
        let probe = |(node, rpc): (NodeId, String)| async move {
            let probed = match node == own {
                true => self.probe(node, request).await,
                false => ask(raft, node, &rpc, request.clone()).await,
            };
            probed.map_err(|error| refused(node, error))
        };
        let probes = futures::future::join_all(raft.member_addresses().into_iter().map(probe));
        let probed: Result<()> = probes.await.into_iter().collect();
        probed.and(objects.delete(request.object.clone()).await.map_err(here))?;
        // This comes last, because it allows this node to move files to the store that it sees.
        let signed = objects.put(SIGN.to_owned(), CONTENT.into()).await;
        signed.map_err(here)
    }

    /// Checks that this node sees what the leader has written, and can list, write and delete.
    pub(in crate::files) async fn probe(&self, own: NodeId, request: &ProbeRequest) -> Result<()> {
        let objects = self.connect(&request.place)?;
        objects.require(&request.object).await?;
        let mut names = objects.bucket.list();
        let first = Box::pin(async move { names.try_next().await });
        objects.run(NODE, first).await?;
        let name = format!("{}.{own}", request.object);
        objects.put(name.clone(), CONTENT.into()).await?;
        objects.delete(name).await
    }
}

fn may_have_files(state: &dyn Read, place: &Place) -> storage::Result<bool> {
    let copies = under(state, &Kind::FileCopy.prefix());
    let first = copies
        .chain(under(state, &Kind::FileGarbage.prefix()))
        .next();
    Ok(first.transpose()?.is_some() && file_copies::setting(state)?.1.places.contains(place))
}

async fn ask(raft: &Raft, node: NodeId, rpc: &str, request: ProbeRequest) -> Result<()> {
    let answer = match raft.peers().peer(node, rpc, Lane::Files) {
        Ok(peer) => peer.unary(PROBE, request, BUCKET_TIMEOUT * 3 / 2).await,
        Err(status) => Err(status),
    };
    match answer {
        Ok(ProbeResponse { failure }) => failure.map_or(Ok(()), |of| Err(unavailable(of))),
        Err(status) => Err(unavailable(format_args!(
            "the node does not respond ({}); start it, or remove it from the cluster",
            status.message()
        ))),
    }
}
