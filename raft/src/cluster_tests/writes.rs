//! Tests of writes: replication, changes of the leader, queue limits and load.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use storage::keys::catalog;
use types::command::Expectation;
use types::outcome::{Outcome, Rejection};

use super::harness::{Node, TEST_TIMEOUT, in_time, is_applied, put, three};
use crate::ProposeError;
use crate::limits::{BATCHER_QUEUE_MAX, BATCHER_QUEUE_MAX_BYTES};

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_applied_on_all_nodes() {
    let nodes = three().await;
    let mut last = 0;
    for i in 0..20 {
        let proposed = nodes[0]
            .set(&format!("key {i}"), &format!("value {i}"))
            .await
            .unwrap();
        assert!(is_applied(&proposed), "{proposed:?}");
        assert!(proposed.index > last);
        last = proposed.index;
    }
    for node in &nodes {
        in_time(node.raft.wait_applied(last)).await.unwrap();
        for i in 0..20 {
            let (version, value) = node.read(&format!("key {i}")).unwrap();
            assert_eq!(value, format!("value {i}").as_bytes());
            assert_eq!(
                Some(version),
                nodes[0].read(&format!("key {i}")).map(|read| read.0)
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_a_follower_or_in_another_term_is_not_appended() {
    let nodes = three().await;
    let before = nodes[0].set("a", "1").await.unwrap().index;
    in_time(nodes[1].raft.wait_applied(before)).await.unwrap();
    let refused = nodes[1].set("a", "2").await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(1) }));
    let term = nodes[0].raft.leadership().term;
    for wrong in [term - 1, term + 1] {
        let refused = nodes[0]
            .raft
            .propose(put(wrong, "a", "3", Vec::new()))
            .await;
        assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(1) }));
    }
    assert_eq!(nodes[0].set("b", "1").await.unwrap().index, before + 1);
}

/// Remembers that it was woken.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_does_not_wake_a_task_that_waits_for_the_end() {
    let node = Node::first().await;
    let woken = Arc::<Woken>::default();
    let waker = Waker::from(woken.clone());
    let mut ended = pin!(node.raft.fatal());
    let polled = ended.as_mut().poll(&mut Context::from_waker(&waker));
    assert!(polled.is_pending());
    node.set("key", "value").await.unwrap();
    assert!(!woken.0.load(Ordering::SeqCst));
}

#[tokio::test(flavor = "multi_thread")]
async fn answered_writes_survive_a_killed_leader() {
    let [first, second, third] = three().await;
    let old_term = first.raft.leadership().term;
    for i in 0..50 {
        first.set(&format!("key {i}"), "before").await.unwrap();
    }
    let dead = first.kill();

    let leader = second.wait_leader(|leader| leader != 1).await;
    let leader = if leader == second.raft.node_id() {
        &second
    } else {
        &third
    };
    leader.wait_ready().await;
    assert!(leader.raft.leadership().term > old_term);
    for i in 0..50 {
        assert_eq!(leader.read(&format!("key {i}")).unwrap().1, b"before");
    }
    let index = leader.set("after", "the crash").await.unwrap().index;

    let restarted = Node::restarted(dead.0, dead.1, dead.2).await;
    in_time(restarted.raft.recovered()).await.unwrap();
    in_time(restarted.raft.wait_applied(index)).await.unwrap();
    assert_eq!(restarted.read("after").unwrap().1, b"the crash");
    assert_eq!(restarted.read("key 49"), leader.read("key 49"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_envelope_of_a_batch_gets_its_own_outcome() {
    let node = Arc::new(Node::first().await);
    node.set("taken", "by the first").await.unwrap();
    let term = node.raft.leadership().term;
    let stale = |i: usize| i % 10 == 3;
    let proposals = (0..500).map(|i| {
        let node = node.clone();
        let expect = match stale(i) {
            true => vec![Expectation::absent(catalog::counter("taken"))],
            false => Vec::new(),
        };
        let envelope = put(term, &format!("key {i}"), &i.to_string(), expect);
        tokio::spawn(async move { (i, in_time(node.raft.propose(envelope)).await.unwrap()) })
    });
    let mut sizes: BTreeMap<u64, usize> = BTreeMap::new();
    let mut versions = BTreeSet::new();
    for proposal in proposals.collect::<Vec<_>>() {
        let (i, proposed) = proposal.await.unwrap();
        *sizes.entry(proposed.index).or_default() += 1;
        if stale(i) {
            let key = catalog::counter("taken").into();
            assert_eq!(
                proposed.outcome,
                Outcome::Rejected(Rejection::Stale { key })
            );
            assert_eq!(node.read(&format!("key {i}")), None);
        } else {
            assert!(is_applied(&proposed), "{i}: {proposed:?}");
            let (version, value) = node.read(&format!("key {i}")).unwrap();
            assert_eq!(
                (version.index, value),
                (proposed.index, i.to_string().into_bytes())
            );
            assert!(
                versions.insert(version),
                "two changes have version {version:?}"
            );
        }
    }
    let largest = sizes.values().max().unwrap();
    assert!(
        *largest > 1,
        "no entry holds more than one envelope: {} entries",
        sizes.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_refuses_writes_and_completes_the_others() {
    let node = Node::first().await;
    let term = node.raft.leadership().term;
    let frozen = node.freeze();
    let mut refused = 0;
    let mut waiting = FuturesUnordered::new();
    for i in 0..BATCHER_QUEUE_MAX + 10 {
        let envelope = put(term, &format!("key {}", i % 100), "1", Vec::new());
        let mut proposal = Box::pin(node.raft.propose(envelope));
        match futures::poll!(&mut proposal) {
            Poll::Ready(Err(ProposeError::Overloaded)) => refused += 1,
            Poll::Ready(other) => panic!("{other:?}"),
            Poll::Pending => waiting.push(proposal),
        }
    }
    // One write may have left the queue before the node froze.
    assert!((9..=10).contains(&refused), "{refused}");
    let large = put(
        term,
        "large",
        &"x".repeat(BATCHER_QUEUE_MAX_BYTES),
        Vec::new(),
    );
    assert_eq!(
        node.raft.propose(large).await,
        Err(ProposeError::Overloaded)
    );
    drop(frozen);
    while let Some(proposed) = in_time(waiting.next()).await {
        assert!(is_applied(&proposed.unwrap()));
    }
    node.set("again", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_cancelled_in_the_queue_is_not_proposed() {
    let node = Node::first().await;
    let term = node.raft.leadership().term;
    let frozen = node.freeze();
    let mut given_up = Box::pin(node.raft.propose(put(term, "given up", "1", Vec::new())));
    assert!(futures::poll!(&mut given_up).is_pending());
    let mut kept = Box::pin(node.raft.propose(put(term, "kept", "1", Vec::new())));
    assert!(futures::poll!(&mut kept).is_pending());
    drop(given_up);
    drop(frozen);
    assert!(is_applied(&in_time(kept).await.unwrap()));
    assert!(node.read("kept").is_some());
    assert_eq!(node.read("given up"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_still_queued_at_its_deadline_is_withdrawn() {
    let node = Node::first().await;
    let term = node.raft.leadership().term;
    let frozen = node.freeze();
    let soon = Instant::now() + Duration::from_millis(10);
    let late = put(term, "late", "1", Vec::new());
    let outcome = in_time(node.raft.propose_before(late, soon)).await;
    assert_eq!(outcome, Err(ProposeError::Withdrawn));
    drop(frozen);
    node.set("kept", "1").await.unwrap();
    assert_eq!(node.read("late"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proposed_write_gets_its_outcome_when_the_quorum_is_back() {
    let nodes = three().await;
    let term = nodes[0].raft.leadership().term;
    let frozen = [nodes[1].freeze(), nodes[2].freeze()];
    let soon = Instant::now() + Duration::from_millis(200);
    let envelope = put(term, "key", "1", Vec::new());
    let proposed = nodes[0].raft.propose_or_withdraw(envelope, soon);
    let mut proposed = Box::pin(proposed);
    let later = soon + Duration::from_millis(10);
    let waits = tokio::time::timeout_at(later.into(), &mut proposed).await;
    assert!(waits.is_err(), "there is no quorum: {waits:?}");
    drop(frozen);
    match in_time(proposed).await {
        Ok(proposed) => assert!(is_applied(&proposed)),
        // The pause was too long, so another node was elected.
        Err(ProposeError::Unknown) => {
            let mut leadership = nodes[0].raft.leadership_watch();
            in_time(leadership.wait_for(|now| now.term > term))
                .await
                .unwrap();
        }
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_transfer_leaves_no_write_in_doubt() {
    let nodes = Arc::new(three().await);
    let term = nodes[0].raft.leadership().term;
    let writers = (0..20).map(|writer| {
        let nodes = nodes.clone();
        tokio::spawn(async move {
            let mut answered = Vec::new();
            for i in 0.. {
                let envelope = put(term, &format!("{writer}/{i}"), "x", Vec::new());
                match in_time(nodes[0].raft.propose(envelope)).await {
                    Ok(proposed) => answered.push((format!("{writer}/{i}"), proposed.index)),
                    // Any other error would leave the outcome of the write open.
                    Err(ProposeError::NotLeader { .. }) => break,
                    Err(error) => panic!("{error}"),
                }
            }
            answered
        })
    });
    let writers: Vec<_> = writers.collect();
    in_time(nodes[0].raft.transfer_leader(3)).await.unwrap();
    nodes[2].wait_ready().await;
    assert_eq!(nodes[2].raft.leadership().leader, Some(3));
    for writer in writers {
        for (key, index) in writer.await.unwrap() {
            assert_eq!(
                nodes[2].read(&key).map(|read| read.0.index),
                Some(index),
                "{key}"
            );
        }
    }
    nodes[2].set("after the transfer", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_follower_delays_no_write_and_catches_up() {
    let nodes = three().await;
    let frozen = nodes[2].freeze();
    let mut last = 0;
    for i in 0..200 {
        last = nodes[0].set(&format!("key {i}"), "1").await.unwrap().index;
    }
    assert!(nodes[0].raft.read_index(TEST_TIMEOUT).await.unwrap() >= last);
    drop(frozen);
    in_time(nodes[2].raft.wait_applied(last)).await.unwrap();
    assert_eq!(nodes[2].read("key 199"), nodes[0].read("key 199"));
}

/// Also prints latency and throughput, to compare builds by hand.
#[tokio::test(flavor = "multi_thread")]
async fn writes_of_three_hundred_clients_all_succeed() {
    const CLIENTS: usize = 300;
    const WRITES: usize = 20;
    let nodes = Arc::new(three().await);
    let term = nodes[0].raft.leadership().term;
    let mut alone = Vec::new();
    for _ in 0..200 {
        let started = Instant::now();
        nodes[0].set("alone", "1").await.unwrap();
        alone.push(started.elapsed());
    }
    alone.sort();
    println!("one client: p50 {:?}, p90 {:?}", alone[100], alone[180]);
    let started = Instant::now();
    let clients = (0..CLIENTS).map(|client| {
        let nodes = nodes.clone();
        tokio::spawn(async move {
            for i in 0..WRITES {
                let envelope = put(term, &format!("{client}/{i}"), &"x".repeat(200), Vec::new());
                let proposed = in_time(nodes[0].raft.propose(envelope)).await.unwrap();
                assert!(is_applied(&proposed));
            }
        })
    });
    for client in clients.collect::<Vec<_>>() {
        client.await.unwrap();
    }
    let seconds = started.elapsed().as_secs_f64();
    let log = nodes[0].raft.log().counters();
    println!(
        "{CLIENTS} clients: {:.0} writes/s, {} entries in {} fsyncs",
        (CLIENTS * WRITES) as f64 / seconds,
        log.entries,
        log.writes,
    );
}
