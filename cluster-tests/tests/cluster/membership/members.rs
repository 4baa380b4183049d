//! Members are added and removed under load, and no acknowledged write is lost.

use std::time::Duration;

use client::api::cluster::{AddMemberRequest, ClusterStatus, MemberRole};
use cluster_tests::load::{Load, Table};
use cluster_tests::node::Node;
use cluster_tests::{Cluster, wait};

use crate::support::history::assert_history;

const WRITERS: u32 = 6;
/// Number of acknowledged writes between two steps.
const BETWEEN_STEPS: u64 = 100;
/// Longest time until a membership change is complete.
const SETTLE_MAX: Duration = Duration::from_secs(60);

fn numbers(status: &ClusterStatus) -> Vec<u64> {
    status.members.iter().map(|member| member.node_id).collect()
}

#[tokio::test]
async fn from_three_to_five_and_back_under_load() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let client = cluster.client();
    let mut load = Load::start(&client, &table, WRITERS);
    for voters in [4, 5] {
        load.progress(BETWEEN_STEPS).await;
        cluster.grow(0).await;
        cluster.wait_for_voters(voters).await;
    }
    for voters in [4, 3] {
        load.progress(BETWEEN_STEPS).await;
        // Each time, remove the current leader, and send the request to this leader itself.
        let leader = cluster.leader().await;
        let id = cluster.ids().await[leader];
        let asked = cluster.client_from(leader);
        let status = asked.remove_member(id).await.unwrap();
        assert!(!numbers(&status).contains(&id), "{:?}", *status);
        let node = cluster.forget(leader);
        let ended = node.ends(SETTLE_MAX).await;
        assert!(ended.success(), "a removed node stops by itself: {ended}");
        // Repeating the removal succeeds. Removing an id that never existed fails.
        let again = cluster.client().remove_member(id).await.unwrap();
        assert!(!numbers(&again).contains(&id), "{:?}", *again);
        let never = cluster.client().remove_member(99).await.unwrap_err();
        assert!(never.to_string().contains("99"), "{never}");
        cluster.wait_for_voters(voters).await;
    }
    load.progress(BETWEEN_STEPS).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

#[tokio::test]
async fn a_killed_node_is_replaced_under_load_with_one_command() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let client = cluster.client();
    let mut load = Load::start(&client, &table, WRITERS);
    load.progress(BETWEEN_STEPS).await;
    let lost = (cluster.leader().await + 1) % 3;
    let old = cluster.ids().await[lost];
    cluster.nodes_mut()[lost].kill9();
    load.progress(BETWEEN_STEPS).await;

    // Without its data, the node cannot start under its old id. The error names the command that
    // replaces it.
    cluster.nodes_mut()[lost].lose_data();
    let through = cluster.nodes()[(lost + 1) % 3].rpc.to_string();
    let mut wiped = cluster.nodes()[lost].command();
    wiped.args(["--node-id", &old.to_string(), "--join", &through]);
    let refused = tokio::task::spawn_blocking(move || wiped.output());
    let refused = refused.await.unwrap().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    let command = format!("duet cluster replace {old}");
    assert!(said.contains(&command), "{said}");

    // The machine joins as a new node. The command may run before the node has joined.
    cluster.nodes_mut()[lost].spawn(&["--join".to_owned(), through]);
    let words: Vec<&str> = command.split(' ').skip(1).chain(["--yes"]).collect();
    for time in ["first", "again"] {
        let done = cluster.duet(&words).await;
        assert!(done.status.success(), "{time}: {done:?}");
        let status = cluster.client().cluster_status().await.unwrap();
        assert!(!numbers(&status).contains(&old), "{time}: {:?}", *status);
        let voters = status.members.iter().filter(|member| member.voter).count();
        assert_eq!(voters, 3, "{time}: {:?}", *status);
    }
    cluster.nodes_mut()[lost].ready().await;
    load.progress(BETWEEN_STEPS).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

#[tokio::test]
async fn a_permanent_learner_does_not_replace_a_lost_voter() {
    let mut cluster = Cluster::start(3).await;
    let through = cluster.nodes()[0].rpc.to_string();
    let environment = vec![(
        "DUET_CLUSTER_SECRET".to_owned(),
        "between us nodes".to_owned(),
    )];
    let join = ["--join".to_owned(), through];
    let mut copy = Node::new(cluster.directory(), "copy", environment.clone());
    copy.spawn(&[&join[..], &["--learner".to_owned()]].concat());
    copy.ready().await;
    let lost = (cluster.leader().await + 1) % 3;
    let old = cluster.ids().await[lost];
    cluster.nodes_mut()[lost].kill9();

    // No node has joined, so the command waits and changes nothing.
    let replace = ["cluster", "replace", &old.to_string(), "--yes", "--timeout"];
    let waits = cluster.duet(&[&replace[..], &["2"]].concat()).await;
    let said = String::from_utf8_lossy(&waits.stderr).into_owned();
    assert_eq!(waits.status.code(), Some(1), "{said}");
    assert!(said.contains("waiting for the new node"), "{said}");
    assert!(said.contains("should become a voter: 4"), "{said}");
    let status = cluster.client().cluster_status().await.unwrap();
    assert_eq!(numbers(&status), [1, 2, 3, 4]);
    let learner = &status.members[3];
    assert!(!learner.voter && !learner.voter_wanted, "{learner:?}");
    assert!(
        learner.disk_free_bytes > learner.disk_reserve_bytes,
        "{learner:?}"
    );

    // The new node replaces the lost one, although the permanent learner joined earlier.
    let mut new = Node::new(cluster.directory(), "new", environment);
    new.spawn(&join);
    let done = cluster.duet(&[&replace[..], &["60"]].concat()).await;
    assert!(done.status.success(), "{done:?}");
    let status = cluster.client().cluster_status().await.unwrap();
    let voters = status.members.iter().filter(|member| member.voter);
    let voters: Vec<u64> = voters.map(|member| member.node_id).collect();
    assert_eq!(numbers(&status).len(), 4, "{status:?}");
    assert!(!voters.contains(&old) && voters.contains(&5), "{status:?}");
    assert!(
        numbers(&status).contains(&4) && !voters.contains(&4),
        "{status:?}"
    );
}

#[tokio::test]
async fn a_waiting_node_is_added_by_address_with_an_unused_id() {
    let mut cluster = Cluster::start(1).await;
    let secret = vec![(
        "DUET_CLUSTER_SECRET".to_owned(),
        "between us nodes".to_owned(),
    )];
    // This node is told to join through an address where no node is running, so it waits.
    let mut waiting = Node::new(cluster.directory(), "waiting", secret.clone());
    let nobody = Node::new(cluster.directory(), "nobody", Vec::new());
    waiting.spawn(&["--join".to_owned(), nobody.rpc.to_string()]);
    let rpc = waiting.rpc.to_string();
    let add = ["cluster", "add", "--rpc", &rpc, "--learner", "--json"];
    let added = wait::until("the node is waiting", SETTLE_MAX, async || {
        let added = cluster.duet(&add).await;
        added.status.success().then_some(added.stdout)
    })
    .await;
    let status: ClusterStatus = serde_json::from_slice(&added).unwrap();
    assert_eq!(numbers(&status), [1, 2]);
    waiting.ready().await;
    // Repeating the command succeeds.
    let again = cluster.duet(&add).await;
    let status: ClusterStatus = serde_json::from_slice(&again.stdout).unwrap();
    assert_eq!(status.members[1].role, MemberRole::Learner, "{status:?}");

    // Without `--learner` the node is made a voter automatically.
    let client = cluster.client();
    let mut wish = AddMemberRequest {
        node_id: Some(2),
        rpc: rpc.clone(),
        http: None,
        voter: true,
    };
    client.add_member(&wish).await.unwrap();
    cluster.wait_for_voters(2).await;

    // Change the URL for clients.
    wish.http = Some("http://elsewhere.test:8080".into());
    for _again in 0..2 {
        let status = client.add_member(&wish).await.unwrap();
        assert_eq!(Some(&status.members[1].http), wish.http.as_ref());
    }
    wish.http = None;

    // Adding a member must fail if the node at the address has another id, or if there is none.
    wish.node_id = Some(1);
    let other = client.add_member(&wish).await.unwrap_err().to_string();
    assert!(other.contains("is node 2 of cluster"), "{other}");
    wish.rpc = nobody.rpc.to_string();
    let none = client.add_member(&wish).await.unwrap_err().to_string();
    assert!(none.contains("no node responds at"), "{none}");

    // The id of a removed node cannot be used again.
    client.remove_member(2).await.unwrap();
    waiting.ends(SETTLE_MAX).await;
    let mut fresh = Node::new(cluster.directory(), "fresh", secret);
    fresh.spawn(&["--join".to_owned(), nobody.rpc.to_string()]);
    let wish = AddMemberRequest {
        node_id: Some(2),
        rpc: fresh.rpc.to_string(),
        http: None,
        voter: true,
    };
    let taken = client.add_member(&wish).await.unwrap_err().to_string();
    assert!(taken.contains("never reused"), "{taken}");

    // With its old data, the node reports why it cannot return, and stops.
    let mut removed = waiting.command();
    let ended = tokio::task::spawn_blocking(move || removed.output());
    let ended = ended.await.unwrap().unwrap();
    assert_eq!(ended.status.code(), Some(1));
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(said.contains("node 2 was removed"), "{said}");
    cluster.expect_errors("removed");
}

#[tokio::test]
async fn a_step_that_would_lose_the_quorum_is_refused() {
    let mut cluster = Cluster::start(3).await;
    let ids = cluster.ids().await;
    let leader = cluster.leader().await;
    let (dead, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes_mut()[dead].kill9();
    let client = cluster.client_from(leader);
    // The leader needs a moment to notice that the node is down.
    let why = wait::until("the leader notices the lost node", SETTLE_MAX, async || {
        let to_dead = client.transfer_leader(ids[dead]).await.unwrap_err();
        let missed = to_dead.to_string().contains("does not respond");
        missed.then_some(to_dead)
    })
    .await;
    let code = why.received().unwrap().code.clone();
    assert_eq!(code, "CONFLICT", "{why}");
    let doctor = cluster.duet(&["cluster", "doctor"]).await;
    let said = String::from_utf8_lossy(&doctor.stdout).into_owned();
    assert_eq!(doctor.status.code(), Some(1), "{said}");
    assert!(said.contains("one more lost node stops writes"), "{said}");

    let why = client
        .remove_member(ids[other])
        .await
        .unwrap_err()
        .to_string();
    assert!(
        why.contains("there are 2 voters; 2 of them have to agree") && why.contains("only 1"),
        "{why}"
    );
}
