//! `duet cluster replace OLD [NEW]`: replaces a lost node with a new one.
//!
//! The new node was started with `--join`, so it joins, catches up and gets a vote by itself. Then
//! this command removes the old node. In this order the cluster always keeps its quorum. The
//! command can be repeated at any point.

use std::time::Duration;

use api::cluster::{ClusterStatus, Member, MemberRole};
use clap::Args;
use client::Client;
use service::cluster::quorum;
use tokio::time::Instant;

use super::promote::{CatchUp, POLL};
use crate::cli::ask::confirm;
use crate::cli::error::CliError;

/// The progress while too few voters respond.
const NO_QUORUM: &str = "waiting for a quorum, without which the members cannot change: start the \
                         stopped nodes with their data, or see `duet cluster doctor`";

#[derive(Args, Debug)]
pub struct ReplaceArgs {
    /// Node id of the lost node
    old: u64,
    /// Node id of the new node [default: the new learner, or the next node that joins]
    new: Option<u64>,
    /// Longest wait for the new node to join and catch up, in seconds [default: no limit, but 600
    /// without progress]
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
}

/// Replaces a node. Returns the status of the cluster afterwards.
pub async fn run(
    client: &Client,
    args: &ReplaceArgs,
    yes: bool,
) -> Result<ClusterStatus, CliError> {
    let old = args.old;
    let began = Instant::now();
    let status = client.cluster_status().await?.body;
    if args.new == Some(old) {
        return Err(CliError::Usage("a node cannot replace itself".into()));
    }
    let Some(member) = find(&status, old) else {
        // The node was removed before or never existed. The server knows which.
        return Ok(client.remove_member(old).await?.body);
    };
    let new = successor(&status, args)?.map(|member| member.node_id);
    confirm(&question(member, new.or(args.new)), yes)?;
    let new = wait_for_vote(client, args, began).await?;
    eprintln!("node {new} has a vote; removing node {old}");
    Ok(client.remove_member(old).await?.body)
}

fn question(old: &Member, new: Option<u64>) -> String {
    let id = old.node_id;
    let role = old.role.as_str();
    let by = match new {
        Some(new) => format!("node {new}"),
        None => "the next node that joins".to_owned(),
    };
    format!(
        "Remove node {id} ({role}, {}) for good once {by} has a vote? Its node id can never be \
         used again.",
        old.http
    )
}

/// Waits until the new node is a voter, and returns its id.
async fn wait_for_vote(
    client: &Client,
    args: &ReplaceArgs,
    began: Instant,
) -> Result<u64, CliError> {
    let (mut said, mut catch_up) = (String::new(), CatchUp::begin());
    loop {
        let status = client.cluster_status().await?.body;
        let has_quorum = quorum::of_report(&status).reached;
        let progress = match successor(&status, args)? {
            _ if !has_quorum => NO_QUORUM.to_owned(),
            Some(member) if votes(member) => return Ok(member.node_id),
            Some(member) => match member.lag.filter(|lag| *lag > 0) {
                Some(_) => format!("node {} is catching up", member.node_id),
                None => format!(
                    "node {} has caught up and is becoming a voter",
                    member.node_id
                ),
            },
            None => waiting(&status, args.old),
        };
        if progress != said {
            eprintln!("{progress}");
            said = progress;
        }
        if let Some(learner) = successor(&status, args)?.filter(|it| has_quorum && !votes(it)) {
            // A permanent learner never becomes a voter by itself. The server refuses a learner
            // that lags, and the next iteration tries again.
            promote(client, learner).await?;
        }
        let is_late = match args.timeout {
            Some(seconds) => began.elapsed() >= Duration::from_secs(seconds),
            None => catch_up.has_stalled(successor(&status, args)?, Instant::now()),
        };
        if is_late {
            return Err(CliError::Answer(format!(
                "{said}: timed out after {} s; nothing was removed, and you can repeat the command",
                args.timeout.unwrap_or(began.elapsed().as_secs())
            )));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns what the command is waiting for. A permanent learner replaces a voter only if the user
/// names it, because it may serve reads.
fn waiting(status: &ClusterStatus, old: u64) -> String {
    let copies = status
        .members
        .iter()
        .filter(|it| is_permanent_learner(it) && it.node_id != old);
    let copies: Vec<String> = copies.map(|it| it.node_id.to_string()).collect();
    let mut text =
        "waiting for the new node: start it with --join and an empty data directory".to_owned();
    if !copies.is_empty() {
        text = format!(
            "{text} (or name a permanent learner that should become a voter: {})",
            copies.join(", ")
        );
    }
    text
}

async fn promote(client: &Client, learner: &Member) -> Result<(), CliError> {
    if learner.role == MemberRole::Unreachable {
        return Ok(());
    }
    match client.promote_member(learner.node_id).await {
        Ok(_) => Ok(()),
        Err(error) if error.code() == Some(client::ErrorCode::Conflict) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the member that replaces the old one, if it has joined. This is the member that the user
/// named, or else the only learner that will become a voter. Without such a learner, the new node
/// may already be a voter. An even number of voters shows that, because clusters normally have an
/// odd number. The new node is then the voter that joined last.
fn successor<'a>(
    status: &'a ClusterStatus,
    args: &ReplaceArgs,
) -> Result<Option<&'a Member>, CliError> {
    if let Some(new) = args.new {
        return Ok(find(status, new));
    }
    let others = || members(status).filter(|it| it.node_id != args.old);
    let joins = |member: &&Member| !member.voter && !is_permanent_learner(member);
    let learners: Vec<&Member> = others().filter(joins).collect();
    match learners.as_slice() {
        [one] => return Ok(Some(one)),
        [] => {}
        several => {
            let numbers: Vec<String> = several.iter().map(|it| it.node_id.to_string()).collect();
            return Err(CliError::Usage(format!(
                "several learners could replace the node: {}; name one of them",
                numbers.join(", ")
            )));
        }
    }
    let voters = status.members.iter().filter(|member| member.voter).count();
    let last = others()
        .filter(|it| it.voter)
        .max_by_key(|member| member.node_id);
    Ok(last.filter(|last| voters.is_multiple_of(2) && last.node_id > args.old))
}

fn find(status: &ClusterStatus, node_id: u64) -> Option<&Member> {
    members(status).find(|member| member.node_id == node_id)
}

fn members(status: &ClusterStatus) -> impl Iterator<Item = &Member> {
    status.members.iter()
}

fn is_permanent_learner(member: &Member) -> bool {
    !member.voter && !member.voter_wanted
}

fn votes(member: &Member) -> bool {
    member.voter && member.role != MemberRole::Unreachable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::cluster::fixture::{cluster, gone, learner, permanent_learner, voter};

    fn successor_id(members: Vec<Member>, old: u64, new: Option<u64>) -> Option<u64> {
        let args = ReplaceArgs {
            old,
            new,
            timeout: None,
        };
        let status = cluster(members);
        successor(&status, &args)
            .unwrap()
            .map(|member| member.node_id)
    }

    #[test]
    fn the_named_node_replaces_the_lost_one() {
        let three = || vec![voter(1), gone(2), voter(3)];
        assert_eq!(successor_id(three(), 2, Some(3)), Some(3));
        assert_eq!(successor_id(three(), 2, Some(4)), None);
    }

    #[test]
    fn the_only_learner_replaces_the_lost_node() {
        let members = vec![voter(1), gone(2), voter(3), learner(4)];
        assert_eq!(successor_id(members, 2, None), Some(4));
    }

    #[test]
    fn the_newest_voter_replaces_the_lost_node() {
        let members = vec![voter(1), gone(2), voter(3), voter(4)];
        assert_eq!(successor_id(members, 2, None), Some(4));
        // No node has joined, so no voter counts as the new one.
        assert_eq!(
            successor_id(vec![voter(1), gone(2), voter(3)], 2, None),
            None
        );
        // The member that joined last is the one to remove.
        let members = vec![voter(1), voter(2), voter(3), gone(4)];
        assert_eq!(successor_id(members, 4, None), None);
    }

    #[test]
    fn a_permanent_learner_must_be_named() {
        let members = || vec![voter(1), gone(2), voter(3), permanent_learner(4)];
        assert_eq!(successor_id(members(), 2, None), None);
        assert_eq!(successor_id(members(), 2, Some(4)), Some(4));
        let said = waiting(&cluster(members()), 2);
        assert!(said.contains("should become a voter: 4"), "{said}");
        // The node that joined is chosen although there is a permanent learner.
        let with = |new| [members(), vec![new]].concat();
        assert_eq!(successor_id(with(learner(5)), 2, None), Some(5));
        assert_eq!(successor_id(with(voter(5)), 2, None), Some(5));
        // The permanent learner has a higher node id than the new voter.
        let members = vec![voter(1), gone(2), voter(3), voter(4), permanent_learner(5)];
        assert_eq!(successor_id(members, 2, None), Some(4));
    }

    #[test]
    fn several_learners_are_ambiguous() {
        let args = ReplaceArgs {
            old: 2,
            new: None,
            timeout: None,
        };
        let status = cluster(vec![voter(1), gone(2), learner(4), learner(5)]);
        let error = successor(&status, &args).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("4, 5"), "{error}");
    }
}
