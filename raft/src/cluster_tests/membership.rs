//! Tests of members: joining, adding, removing, draining, moving and recovery.

use openraft::async_runtime::WatchReceiver;
use tokio::runtime::Handle;
use types::command::{APPLY_VERSION, APPLY_VERSION_MIN};

use super::harness::{
    Node, TEST_TIMEOUT, ask_to_join, ask_to_join_as, in_time, member, secret, three,
};
use crate::announce;
use crate::consensus;
use crate::join::{JoinError, hello};
use crate::{AddMember, Fatal, InitializeError, Member, MembershipError};

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_join_request_gets_the_same_node_id() {
    let first = Node::first().await;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    let address = "127.0.0.1:1".parse().unwrap();
    let one = ask_to_join(&first, address, [1; 16], &runtime)
        .await
        .unwrap();
    let again = ask_to_join(&first, address, [1; 16], &runtime)
        .await
        .unwrap();
    assert_eq!(one, again);
    assert_eq!(one.node_id, 2);
    assert!(one.members.contains(&(2, member(address))), "{one:?}");
    let other = ask_to_join(&first, address, [2; 16], &runtime)
        .await
        .unwrap();
    assert_eq!(other.node_id, 3);
    runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_build_too_old_for_the_cluster_cannot_join() {
    let first = Node::first().await;
    let second = Node::joined(&first).await;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    let old = Member {
        version: "0.0.9".into(),
        apply_version: APPLY_VERSION - 1,
        ..member("127.0.0.1:1".parse().unwrap())
    };
    let nonce = [1; 16];
    // A follower refuses the old build, like the leader does.
    for seed in [&first, &second] {
        let refused = ask_to_join_as(seed, old.clone(), nonce, &runtime).await;
        let Err(JoinError::Refused(why)) = refused else {
            panic!("{refused:?}")
        };
        assert!(
            why.contains("0.0.9") && why.contains("the members have (test)"),
            "{why}"
        );
    }
    let older = Member {
        apply_version: APPLY_VERSION_MIN - 1,
        ..old.clone()
    };
    let refused = ask_to_join_as(&second, older, nonce, &runtime).await;
    assert!(
        matches!(&refused, Err(JoinError::Refused(why)) if why.contains("Stop all nodes")),
        "{refused:?}"
    );
    // The refused requests have not used up a node id.
    let new = member(old.rpc.parse().unwrap());
    let joined = ask_to_join_as(&first, new, nonce, &runtime).await.unwrap();
    assert_eq!(joined.node_id, 3);

    // It is refused even if a member has the old build, because the log has newer entries.
    let second = Node::restarted_as(second.stop().await, APPLY_VERSION - 1).await;
    let known = consensus::wait_for(&first.raft.replica().core, |metrics| {
        let mut nodes = metrics.membership_config.membership().nodes();
        nodes
            .find(|(_, member)| member.apply_version < APPLY_VERSION)
            .map(drop)
    });
    in_time(known).await.unwrap();
    let refused = ask_to_join_as(&first, old, [2; 16], &runtime).await;
    assert!(matches!(refused, Err(JoinError::Refused(_))), "{refused:?}");
    drop(second);
    runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_single_node_leads_and_refuses_to_be_initialized_again() {
    let first = Node::first().await;
    let index = first.set("key", "1").await.unwrap().index;
    assert_eq!(
        first.raft.initialize().await,
        Err(InitializeError::AlreadyInitialized)
    );
    let (id, address, dir) = first.stop().await;
    let again = Node::restarted(id, address, dir).await;
    in_time(again.raft.recovered()).await.unwrap();
    assert!(again.raft.applied() >= index);
    again.wait_ready().await;
    assert_eq!(again.read("key").unwrap().1, b"1");
    let before = again.raft.now().lease_time;
    assert!(again.set("key", "2").await.unwrap().index > index);
    assert!(again.raft.now().lease_time >= before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_would_lose_the_quorum_is_refused() {
    let [first, second, third] = three().await;
    let not_leader = second.raft.remove(3).await;
    assert_eq!(
        not_leader,
        Err(MembershipError::NotLeader { leader: Some(1) })
    );
    assert_eq!(
        first.raft.remove(9).await,
        Err(MembershipError::UnknownNode(9))
    );
    let third = third.kill();
    // Without node 2 the members are 1 and 3, and 3 is down. The leader notices that after a while.
    let mut metrics = first.raft.replica().core.metrics();
    let refused = in_time(async {
        loop {
            match first.raft.transfer_leader(9).await {
                Err(MembershipError::UnknownNode(9)) => {}
                other => panic!("{other:?}"),
            }
            let status = first.raft.status().await;
            assert_eq!(status.members.len(), 3);
            if !first.raft.replica().members.is_reachable(3) {
                break first.raft.remove(2).await;
            }
            metrics.changed().await.unwrap();
        }
    })
    .await;
    let Err(MembershipError::Refused(why)) = refused else {
        panic!("{refused:?}")
    };
    assert!(why.contains("1 can be reached"), "{why}");

    // The dead node can be removed, and then node 2.
    in_time(first.raft.remove(third.0)).await.unwrap();
    in_time(first.raft.remove(2)).await.unwrap();
    let status = first.raft.status().await;
    assert_eq!(
        status
            .members
            .iter()
            .map(|member| member.node_id)
            .collect::<Vec<_>>(),
        [1]
    );
    let Err(MembershipError::Refused(why)) = first.raft.remove(1).await else {
        panic!()
    };
    assert!(why.contains("only voter"), "{why}");
    first.set("alone", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_leader_transfers_its_leadership_and_the_cluster_keeps_working() {
    let [first, second, third] = three().await;
    first.set("key", "1").await.unwrap();
    // The leader transfers its leadership first; the removal has to be repeated at the next leader.
    let removed = in_time(first.raft.remove(1)).await;
    let Err(MembershipError::NotLeader { leader: Some(next) }) = removed else {
        panic!("{removed:?}")
    };
    let leader = if next == 2 { &second } else { &third };
    leader.wait_ready().await;
    for _again in 0..2 {
        in_time(leader.raft.remove(1)).await.unwrap();
    }
    leader.set("key", "2").await.unwrap();
    let taken = in_time(leader.raft.add_member(AddMember {
        node_id: Some(1),
        rpc: first.address.to_string(),
        http: None,
        voter: true,
    }))
    .await;
    assert_eq!(taken, Err(MembershipError::NumberTaken(1)));
    let status = leader.raft.status().await;
    assert_eq!(
        status
            .members
            .iter()
            .map(|member| member.node_id)
            .collect::<Vec<_>>(),
        [2, 3]
    );
    assert!(first.set("key", "3").await.is_err());
    // The removed node notices its removal, and ends the calls that wait for entries.
    in_time(first.raft.stay_member(&[])).await.unwrap();
    assert!(in_time(first.raft.wait_applied(u64::MAX)).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_to_a_removed_node_are_closed() {
    let [first, second, _third] = three().await;
    second.raft.status().await;
    let peers = second.raft.peers();
    assert!(peers.has_link(1) && peers.has_link(3));
    in_time(first.raft.remove(3)).await.unwrap();
    in_time(async {
        while peers.has_link(3) {
            second.raft.read_index(TEST_TIMEOUT).await.unwrap();
        }
    })
    .await;
    assert!(peers.has_link(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_that_is_made_leader_transfers_its_leadership_again() {
    let [first, second, third] = three().await;
    first.set("key", "1").await.unwrap();
    for _again in 0..2 {
        in_time(first.raft.drain()).await.unwrap();
    }
    assert!(first.raft.is_draining());
    let leader = second.wait_leader(|leader| leader != 1).await;
    let leader = if leader == 2 { &second } else { &third };
    leader.wait_ready().await;
    let term = leader.raft.leadership().term;
    leader.set("key", "2").await.unwrap();
    // A transfer can still make the drained node the leader, but that node gives the leadership
    // away again at once. `transfer_leader` may return an error, because the node leads only for a
    // moment.
    drop(in_time(leader.raft.transfer_leader(1)).await);
    let mut leadership = second.raft.leadership_watch();
    let transferred =
        leadership.wait_for(|now| now.term > term && now.leader.is_some_and(|leader| leader != 1));
    in_time(transferred).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_transfers_its_leadership_only_to_nodes_that_are_not_drained() {
    let nodes = three().await;
    nodes[0].set("key", "1").await.unwrap();
    // The next leader is drained too. It must not transfer the leadership back.
    in_time(nodes[0].raft.drain()).await.unwrap();
    let second = nodes[1].wait_leader(|leader| leader != 1).await;
    let (second, third) = (second as usize - 1, 4 - second as usize);
    nodes[second].wait_ready().await;
    in_time(nodes[second].raft.drain()).await.unwrap();
    assert_eq!(
        nodes[second]
            .wait_leader(|id| id != second as u64 + 1)
            .await,
        third as u64 + 1
    );
    nodes[third].wait_ready().await;
    let term = nodes[third].raft.leadership().term;

    // No other node may lead, so the third drain is refused and changes nothing.
    let refused = in_time(nodes[third].raft.drain()).await;
    let Err(MembershipError::Refused(why)) = refused else {
        panic!("{refused:?}")
    };
    assert!(why.contains("draining"), "{why}");
    assert!(!nodes[third].raft.is_draining());

    // A drained node that is made leader transfers the leadership back to the third node.
    drop(in_time(nodes[third].raft.transfer_leader(1)).await);
    let mut leadership = nodes[second].raft.leadership_watch();
    let given_back =
        leadership.wait_for(|now| now.term > term + 1 && now.leader == Some(third as u64 + 1));
    let term = in_time(given_back).await.unwrap().term;
    nodes[third].wait_ready().await;
    // The leadership stays there: all writes happen in the same term.
    for value in 0..20 {
        nodes[third].set("key", &value.to_string()).await.unwrap();
    }
    assert_eq!(nodes[third].raft.leadership().term, term);

    // If only drained nodes are left, one of them is elected.
    let [one, two, three] = nodes;
    let stays = if third == 1 { two } else { three };
    let (id, _, _dir) = stays.kill();
    let leader = one.wait_leader(|leader| leader != id).await;
    assert_ne!(leader, id);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_cannot_be_drained() {
    let first = Node::first().await;
    let refused = first.raft.drain().await;
    assert!(
        matches!(refused, Err(MembershipError::Refused(_))),
        "{refused:?}"
    );
    first.set("key", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_address_is_accepted_only_if_the_node_answers_there() {
    let [first, second, third] = three().await;
    let (id, _, dir) = third.kill();
    // First another node answers at the address, then none.
    let wrong =
        announce::answer_announcement(first.raft.replica(), id, Some(member(second.address))).await;
    assert!(wrong.refused.contains("is node 2 of"), "{wrong:?}");
    let nobody = "127.0.0.1:1".parse().unwrap();
    let wrong = announce::answer_announcement(first.raft.replica(), id, Some(member(nobody))).await;
    assert!(wrong.refused.contains("no node responds"), "{wrong:?}");

    let third = Node::restarted_elsewhere(id, dir).await;
    let staying = third.stays_member(Vec::new());
    in_time(consensus::wait_for(&first.raft.replica().core, |metrics| {
        let committed = metrics.committed_membership_config.membership();
        let there = committed.get_node(&3)?;
        (*there == member(third.address)).then_some(())
    }))
    .await
    .unwrap();
    let index = first.set("key", "1").await.unwrap().index;
    in_time(third.raft.wait_applied(index)).await.unwrap();
    staying.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_all_moved_find_each_other_through_one_seed() {
    let nodes = three().await;
    nodes[0].set("key", "1").await.unwrap();
    let mut dirs = Vec::new();
    // The leader ends last. Otherwise the others could elect a new one, and then the seed could not
    // win an election.
    for node in nodes.into_iter().rev() {
        let (id, _, dir) = node.kill();
        dirs.insert(0, (id, dir));
    }
    let mut moved = Vec::new();
    for (id, dir) in dirs {
        moved.push(Node::restarted_elsewhere(id, dir).await);
    }
    let seeds = vec![moved[0].address.to_string()];
    let staying: Vec<_> = moved
        .iter()
        .map(|node| node.stays_member(seeds.clone()))
        .collect();
    for node in &moved {
        let all_found = consensus::wait_for(&node.raft.replica().core, |metrics| {
            let committed = metrics.committed_membership_config.membership();
            let there = |node: &Node| {
                let id = node.raft.node_id();
                committed.get_node(&id) == Some(&member(node.address))
            };
            moved.iter().all(there).then_some(())
        });
        in_time(all_found).await.unwrap();
    }
    for task in staying {
        task.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_node_is_invited() {
    let first = Node::first().await;
    let second = Node::waiting().await;
    let request = AddMember {
        node_id: None,
        rpc: second.address.to_string(),
        http: None,
        voter: true,
    };
    let added = in_time(first.raft.add_member(request.clone()));
    let (added, second) = tokio::join!(added, second.accept());
    assert_eq!(added, Ok(2));
    second.wait_voter().await;
    // The same request succeeds again. One with another id or without a vote is refused.
    assert_eq!(in_time(first.raft.add_member(request.clone())).await, Ok(2));
    for other in [
        AddMember {
            node_id: Some(9),
            ..request.clone()
        },
        AddMember {
            voter: false,
            ..request
        },
    ] {
        let refused = in_time(first.raft.add_member(other)).await;
        assert!(
            matches!(refused, Err(MembershipError::Refused(_))),
            "{refused:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_transfers_its_leadership_before_it_shuts_down() {
    let [first, second, third] = three().await;
    first.set("key", "1").await.unwrap();
    let fatal = {
        let raft = first.raft.clone();
        tokio::spawn(async move { raft.fatal().await })
    };
    in_time(first.raft.shutdown()).await;
    assert_eq!(in_time(fatal).await.unwrap(), Fatal::Stopped);
    assert!(first.raft.wait_applied(u64::MAX).await.is_err());
    assert!(first.set("key", "2").await.is_err());
    // The next leader is known at once, without an election timeout.
    let leader = second.raft.leadership().leader.unwrap();
    assert_ne!(leader, 1);
    let leader = if leader == 2 { &second } else { &third };
    leader.wait_ready().await;
    leader.set("key", "2").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_needs_purged_entries_gets_a_snapshot() {
    let first = Node::first().await;
    for i in 0..30 {
        first
            .set(&format!("key {i}"), "in the snapshot")
            .await
            .unwrap();
    }
    let last = first.set("last", "1").await.unwrap().index;
    in_time(first.raft.trigger_snapshot()).await.unwrap();
    let covered = consensus::wait_for(&first.raft.replica().core, |metrics| {
        metrics.snapshot.filter(|log_id| log_id.index >= last)
    });
    in_time(covered).await.unwrap();
    first
        .raft
        .replica()
        .core
        .trigger()
        .purge_log(last)
        .await
        .unwrap();
    let purged = consensus::wait_for(&first.raft.replica().core, |metrics| {
        metrics.purged.filter(|log_id| log_id.index >= last)
    });
    in_time(purged).await.unwrap();

    let second = Node::joined(&first).await;
    let index = first.set("after", "1").await.unwrap().index;
    in_time(second.raft.wait_applied(index)).await.unwrap();
    for key in ["key 0", "key 29", "last", "after"] {
        assert_eq!(second.read(key), first.read(key));
    }
    let hello = hello(&second.address.to_string(), &secret(), Handle::current())
        .await
        .unwrap();
    assert_eq!(
        hello.belongs_to,
        Some((super::harness::CLUSTER.to_owned(), 2))
    );
    assert!(second.raft.read_index(TEST_TIMEOUT).await.unwrap() >= index);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_removals_all_succeed() {
    let [first, _second, _third] = three().await;
    let (one, same, other) = in_time(async {
        tokio::join!(
            first.raft.remove(3),
            first.raft.remove(3),
            first.raft.remove(2)
        )
    })
    .await;
    // The repeated removal succeeds, because the log shows that node 3 was a member.
    assert_eq!([one, same, other], [Ok(()), Ok(()), Ok(())]);
    let members = first.raft.status().await.members;
    assert_eq!(members.iter().map(|it| it.node_id).collect::<Vec<_>>(), [1]);
    first.set("key", "1").await.unwrap();
}
