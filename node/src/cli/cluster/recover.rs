//! `duet cluster recover`: starts a new cluster from one node after a quorum is lost for good, or
//! after an entry has stopped every node.
//!
//! This command changes the files of a stopped node and sends no requests. The new cluster has its
//! own id, so members of the old cluster and of the new one refuse each other. If the old cluster
//! regains its quorum, two independent clusters exist. As after a restore, the tokens, leases and
//! event ids of the old cluster are not valid in the new one.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use raft::recover::{Remains, Replayed, StoppedNode};
use raft::{Fatal, StartError};
use types::ids::LogIndex;

use crate::backup::load::failed;
use crate::cli::ask::confirm;
use crate::cli::error::CliError;
use crate::cli::new_cluster;
use crate::data_dir::{DataDir, DataDirError, Identity};

#[derive(Args, Debug)]
pub struct RecoverArgs {
    /// Data directory of the node, which must be stopped
    #[arg(
        long,
        env = "DUET_DATA_DIR",
        value_name = "DIR",
        default_value = "./duet-data"
    )]
    data_dir: PathBuf,

    /// Leave out the write that cannot be applied in the log entry with this index; can be repeated
    #[arg(long, value_name = "N")]
    skip_entry: Vec<LogIndex>,

    /// Go on although the check after --skip-entry finds violations
    #[arg(long, requires = "skip_entry")]
    accept_violations: bool,
}

/// Turns the node of a data directory into the only member of a new cluster.
pub async fn run(args: &RecoverArgs, yes: bool) -> Result<(), CliError> {
    let files = |error: DataDirError| CliError::Files(error.to_string());
    let dir = args.data_dir.display();
    if !args.data_dir.is_dir() {
        return Err(CliError::Files(format!(
            "data directory {dir} does not exist"
        )));
    }
    let data = DataDir::open(&args.data_dir).map_err(files)?;
    let identity = data.identity().map_err(files)?;
    let identity = identity.ok_or_else(|| {
        CliError::Files(format!(
            "{dir} belongs to no cluster, so there is nothing to recover"
        ))
    })?;
    let unusable = |error: StartError| CliError::Files(format!("{dir}: {error}"));
    let node = StoppedNode::open(&data.raft()).await.map_err(unusable)?;
    eprintln!("{}", warning(&identity, node.remains()));
    let node = node.replay(identity.node_id, &args.skip_entry).await;
    let node = node.map_err(|error| match error {
        StartError::Core(Fatal::Poisoned { index, message }) => CliError::Files(format!(
            "{message}. Nothing was changed; to go on without this write, add --skip-entry {index}"
        )),
        other => unusable(other),
    })?;
    if !args.skip_entry.is_empty() {
        review(&node, args.accept_violations).await?;
    }
    let (_, files_to) = storage::file_copies::setting(&*node.state()).map_err(failed)?;
    if !files_to.places.is_empty() {
        let place = files_to.place(files_to.current);
        eprintln!(
            "- On this node, files_to is {}. If this is a removed node or an old copy of one, and \
             the files have moved since, they are lost. In that case, restore a backup instead.",
            place.map_or("not set", |place| place.url.as_str())
        );
    }
    confirm("Start a new cluster from this node?", yes)?;

    // Change the identity first. If the command is interrupted after that, the members of the old
    // cluster already refuse this node.
    let (cluster, new) = new_cluster::choose(identity.node_id)?;
    data.set_identity(&new).map_err(files)?;
    node.force_new_cluster(cluster).await.map_err(unusable)?;
    writeln!(
        std::io::stdout(),
        "node {} is the only member of the new cluster {}. Start it as before. Then start the \
         others with empty data directories and with --join and its RPC address.",
        new.node_id,
        new.cluster_id
    )?;
    if !files_to.places.is_empty() {
        writeln!(
            std::io::stdout(),
            "The new cluster deletes none of the old cluster's objects in the bucket. If the old \
             cluster will never run again, allow that with `ALTER SYSTEM ADOPT FILES`."
        )?;
    }
    Ok(())
}

/// Lists the lost writes, and checks the state without them.
async fn review(node: &Replayed, accepts_violations: bool) -> Result<(), CliError> {
    for (index, write) in &node.lost.skipped {
        eprintln!("lost: entry {index}, {write}");
    }
    for (index, write) in &node.lost.rejected {
        eprintln!("rejected afterwards: entry {index}, {write}");
    }
    let state = node.state();
    let checked = tokio::task::spawn_blocking(|| {
        sql::ZoneData::follow(&*state)?;
        service::state::check::state(state)
    })
    .await;
    let violations = checked.map_err(failed)?.map_err(failed)?;
    for violation in &violations {
        eprintln!("violation: {}", violation.replace(char::is_control, "?"));
    }
    eprintln!("The check found {} violation(s).", violations.len());
    if violations.is_empty() || accepts_violations {
        return Ok(());
    }
    let advice = "nothing was changed; try another node or a backup, or add --accept-violations";
    Err(CliError::Files(advice.to_owned()))
}

fn warning(identity: &Identity, remains: &Remains) -> String {
    let others: Vec<String> = remains
        .members
        .iter()
        .filter(|(id, _)| *id != identity.node_id)
        .map(|(id, member)| format!("{id} ({})", member.rpc))
        .collect();
    let open = remains.last.saturating_sub(remains.committed);
    format!(
        "This is node {} of cluster {}, with a log up to index {}.\n\
         - Writes after that index are lost. Use the node with the longest log.\n\
         - The last {open} entries may not have been committed. They now take effect, even if \
         clients were told that the outcome is unknown.\n\
         - Files that this node lacks are lost. `duet cluster doctor` names them after the start.\n\
         - All leases end, and clients have to log in again.\n\
         - Never start the other members {} again with their old data.\n\
         - If this is the last copy, back up the data directory first.",
        identity.node_id,
        identity.cluster_id,
        remains.last,
        if others.is_empty() {
            "(none)".to_owned()
        } else {
            others.join(", ")
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::Origin;

    #[test]
    fn the_warning_names_lost_writes_and_other_members() {
        let member = |id: u64| {
            let member = raft::Member {
                rpc: format!("h{id}:2"),
                ..raft::Member::default()
            };
            (id, member)
        };
        let identity = Identity::new("C".into(), 1, Origin::Founder);
        let remains = Remains {
            last: 20,
            committed: 17,
            members: vec![member(1), member(2), member(3)],
        };
        let text = warning(&identity, &remains);
        for part in ["up to index 20", "The last 3 entries", "2 (h2:2), 3 (h3:2)"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
