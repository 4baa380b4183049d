//! Assigns node ids. An id is never assigned twice, even if its node was removed: other
//! nodes would expect the second node to have the log of the first.

use std::collections::BTreeSet;

use storage::keys::{Kind, catalog};
use storage::{Batch, Direction, Error, KeyRange, Read};
use types::command::RegisterNode;
use types::ids::NodeId;
use types::limits::NODE_ID_MAX;
use types::outcome::CommandResult;
use types::{Error as Refusal, ErrorCode};

/// Assigns an id up to [`NODE_ID_MAX`] to the node with this nonce. If the nonce already has an
/// id, the result is that id. Otherwise it is the requested one, if it was never assigned,
/// or the next free one if none was requested.
pub(super) fn register(
    batch: &mut Batch,
    command: &RegisterNode,
    members: &BTreeSet<NodeId>,
) -> storage::Result<types::Result<CommandResult>> {
    if let Some(id) = number_of(batch, &command.nonce)? {
        return Ok(Ok(CommandResult::NodeRegistered(id)));
    }
    let highest = highest_assigned(batch)?;
    let refused = |message: String| Ok(Err(Refusal::new(ErrorCode::Conflict, message)));
    let id = match command.requested_id {
        0 => {
            let taken = highest.into_iter().chain(members.last().copied()).max();
            match taken.unwrap_or(0).checked_add(1) {
                Some(next) if next <= NODE_ID_MAX => next,
                _ => {
                    return refused(format!(
                        "all node ids up to {NODE_ID_MAX} were assigned before"
                    ));
                }
            }
        }
        requested if requested > NODE_ID_MAX => {
            return refused(format!(
                "node id {requested} is above the maximum of {NODE_ID_MAX}"
            ));
        }
        requested => {
            // The first node of a cluster becomes a member before it registers its id.
            let member = highest.is_some() && members.contains(&requested);
            if member || batch.get(&catalog::node(requested))?.is_some() {
                return refused(format!("node id {requested} was assigned before"));
            }
            requested
        }
    };
    assign(batch, id, &command.nonce);
    Ok(Ok(CommandResult::NodeRegistered(id)))
}

/// Assigns an unused id to the node with this nonce.
pub fn assign(batch: &mut Batch, id: NodeId, nonce: &[u8]) {
    batch.put(catalog::node(id), nonce.to_vec());
    batch.put(catalog::node_nonce(nonce), id.to_be_bytes());
}

fn number_of(read: &dyn Read, nonce: &[u8]) -> storage::Result<Option<NodeId>> {
    let Some(value) = read.get(&catalog::node_nonce(nonce))? else {
        return Ok(None);
    };
    let bytes = <[u8; 8]>::try_from(value.as_slice())
        .map_err(|_length| corrupt(format!("a nonce's node id has {} bytes", value.len())))?;
    Ok(Some(NodeId::from_be_bytes(bytes)))
}

fn highest_assigned(read: &dyn Read) -> storage::Result<Option<NodeId>> {
    let prefix = Kind::Node.prefix();
    let mut numbers = read.scan(&KeyRange::prefix(&prefix), Direction::Reverse);
    let Some((key, _)) = numbers.next().transpose()? else {
        return Ok(None);
    };
    let bytes = key
        .strip_prefix(prefix.as_slice())
        .and_then(|number| <[u8; 8]>::try_from(number).ok())
        .ok_or_else(|| corrupt(format!("a node's key has {} bytes", key.len())))?;
    Ok(Some(NodeId::from_be_bytes(bytes)))
}

fn corrupt(what: String) -> Error {
    Error::Corrupt { what }
}
