//! W2 over HTTP: members of a consumer group lease messages on any node. They then acknowledge or
//! release them, extend the lease, forget it, or act after it has expired. Other clients, the
//! watchers, read the positions of the group on every node.
//!
//! The cluster applied a request at some time between its start and its response. The checks report
//! a violation only if no possible time explains the results.

mod late;

use std::collections::BTreeMap;
use std::time::Duration;

use client::RequestOptions;
use client::api::topics::{AckRequest, ConsumeRequest, ExtendRequest, NackRequest, StartPosition};
use rand::RngExt;
use serde_json::{Value, json};
use tokio::sync::watch;

use self::late::{Got, Poll};
use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, Outcome, RecordingClient};
use crate::{Cluster, User, wait};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W2-leases",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Leases::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const TOPIC: &str = "chaos_leases.work";
const PARTITIONS: u32 = 3;
const GROUP: &str = "members";
const MEMBERS: usize = 4;
/// Default duration of a lease.
const LEASE: Duration = Duration::from_secs(2);
/// Duration to which some members extend their lease.
const LONGER: Duration = Duration::from_secs(4);
/// Delay after which a released message may be delivered again, if the member asks for one.
const DELAY: Duration = Duration::from_secs(1);
/// Time that a slow member needs. It exceeds the default lease.
const SLOW: Duration = Duration::from_millis(2_500);
/// Pause of the producer after each message.
const PRODUCER_PAUSE: Duration = Duration::from_millis(50);
/// Interval between two reads of a watcher.
const WATCH_PAUSE: Duration = Duration::from_millis(200);
/// Longest time for the members to process the remaining messages after all faults are repaired.
const DRAIN_MAX: Duration = Duration::from_secs(60);
const POSITIONS: &str = "SELECT partition_id, last_acked_offset FROM system.topic_offsets \
                         WHERE topic_id = 'chaos_leases.work' AND group_id = 'members'";

/// Messages of one partition that a member received.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Delivery {
    lease: String,
    partition: u32,
    /// Offsets, each with its number of deliveries, including this one.
    offsets: Vec<(u64, u32)>,
    invoke_ns: u64,
    return_ns: u64,
}

/// A request that a member of a consumer group sends about its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseAction {
    Ack,
    Nack { delay: Duration },
    Extend,
}

/// A request about all messages of a lease, with its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Done {
    lease: String,
    deed: LeaseAction,
    outcome: Outcome,
    invoke_ns: u64,
}

/// A position that a watcher read.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Position {
    watcher: usize,
    partition: u32,
    committed: i64,
}

/// The records of all members and watchers.
#[derive(Clone, Debug, Default)]
struct Records {
    polls: Notes<Poll>,
    deliveries: Notes<Delivery>,
    done: Notes<Done>,
    positions: Notes<Position>,
}

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Leases {
    producers: Tasks,
    members: Tasks,
    watchers: Tasks,
    book: Records,
}

impl Leases {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Leases {
        for sql in [
            "CREATE NAMESPACE chaos_leases",
            "CREATE TABLE chaos_leases.jobs (id TEXT PRIMARY KEY DEFAULT ULID(), n BIGINT)",
            &format!("CREATE TOPIC {TOPIC} PARTITIONS {PARTITIONS}"),
            &format!("ALTER TOPIC {TOPIC} ADD SOURCE chaos_leases.jobs ON INSERT"),
        ] {
            root.ok(sql).await;
        }
        let book = Records::default();
        let (mut producers, mut members, mut watchers) = (Tasks::new(), Tasks::new(), Tasks::new());
        let recorder = |name: String| history.recorder(name, cluster.client_via_proxies());
        producers.add(produce(
            recorder("leases-producer".into()),
            producers.stopped(),
        ));
        for member in 0..MEMBERS {
            let recorder = recorder(format!("leases-{member}"));
            members.add(work(recorder, member, book.clone(), members.stopped()));
        }
        for watcher in 0..2 {
            let recorder = recorder(format!("leases-watcher-{watcher}"));
            watchers.add(look(recorder, watcher, book.clone(), watchers.stopped()));
        }
        Leases {
            producers,
            members,
            watchers,
            book,
        }
    }

    async fn verdict(self, root: &User) -> Verdict {
        self.producers.finish().await;
        let produced = ends(root).await;
        wait::until("all messages are acknowledged", DRAIN_MAX, async || {
            let positions = positions(&root.cells(POSITIONS).await);
            let done = |(partition, end): (&u32, &i64)| {
                *end == 0 || positions.get(partition).is_some_and(|at| at + 1 >= *end)
            };
            produced.iter().all(done).then_some(())
        })
        .await;
        self.members.finish().await;
        self.watchers.finish().await;
        // Read the ends again, because inserts with an unknown outcome may have added messages
        // meanwhile.
        let ends = ends(root).await;
        let (deliveries, done) = (self.book.deliveries.take(), self.book.done.take());
        let positions = self.book.positions.take();
        let mut wrong = violations(&deliveries, &done, &produced);
        let (bounded, came_late) = late::late(&deliveries, &done, &self.book.polls.take());
        wrong.extend(came_late);
        wrong.extend(backwards(&positions, &ends));
        let given = deliveries.iter().map(|given| given.offsets.len() as u64);
        Verdict {
            checked: vec![
                ("deliveries", given.sum()),
                ("redeliveries whose time was checked", bounded),
                ("acks, nacks and extensions", done.len() as u64),
                ("positions of groups read", positions.len() as u64),
            ],
            violations: wrong,
        }
    }
}

impl Running for Leases {
    fn stop(&self) {
        self.producers.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(root))
    }
}

/// Returns the offset after the last message of each partition.
async fn ends(root: &User) -> BTreeMap<u32, i64> {
    let of = |partition| json!({"topic_id": TOPIC, "partition_id": partition});
    let asked: Vec<Value> = (0..PARTITIONS).map(of).collect();
    let body = json!({ "partitions": asked });
    let reply = root.post("/v1/api/topics/latest-offsets", &body).await;
    let answered = reply.body["offsets"].as_array();
    let answered = answered.unwrap_or_else(|| panic!("no ends: {reply:?}"));
    let next = |end: &Value| {
        end["next_offset"]
            .as_i64()
            .expect("a partition has a next offset")
    };
    (0..PARTITIONS).zip(answered.iter().map(next)).collect()
}

fn positions(cells: &Value) -> BTreeMap<u32, i64> {
    let rows = cells.as_array().into_iter().flatten();
    rows.filter_map(|row| {
        let partition = u32::try_from(whole(&row[0])?).ok()?;
        // The position is null until the first ack.
        Some((partition, whole(&row[1]).unwrap_or(-1)))
    })
    .collect()
}

async fn produce(recorder: RecordingClient, stopped: watch::Receiver<bool>) {
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    while !*stopped.borrow() {
        let sql = "INSERT INTO chaos_leases.jobs (n) VALUES (1), (2)";
        drop(recorder.sql("produce", "", sql, &options).await);
        // sleep: determines the rate of the producer
        tokio::time::sleep(PRODUCER_PAUSE).await;
    }
}

async fn work(
    recorder: RecordingClient,
    member: usize,
    book: Records,
    stopped: watch::Receiver<bool>,
) {
    let request = ConsumeRequest {
        topic_id: TOPIC.into(),
        group_id: Some(GROUP.into()),
        start: Some(StartPosition::Earliest),
        limit: Some(6),
        // Do not wait for messages, so that the start of the lease is known more exactly.
        timeout_seconds: Some(0),
        consumer_id: Some(format!("member-{member}")),
        lease_seconds: Some(LEASE.as_secs()),
        ..ConsumeRequest::default()
    };
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    while !*stopped.borrow() {
        let client = recorder.anywhere();
        let asked = client.consume_with(&request, &options);
        let told = recorder.tell("consume", &member.to_string(), asked).await;
        let given = told.answer.as_ref().ok().and_then(|batch| {
            let lease = batch.lease_id.clone()?;
            let partition = batch.messages.first()?.partition_id;
            let offsets = batch
                .messages
                .iter()
                .map(|message| (message.offset, message.deliveries.unwrap_or(0)));
            Some(Delivery {
                lease,
                partition,
                offsets: offsets.collect(),
                invoke_ns: told.invoke_ns,
                return_ns: told.return_ns,
            })
        });
        book.polls.add(Poll {
            told: match (&told.answer, &given) {
                (Err(_), _) => Got::Unknown,
                (Ok(_), None) => Got::Nothing,
                (Ok(_), Some(given)) => Got::Some {
                    partition: given.partition,
                    fresh: given.offsets.iter().any(|(_, times)| *times == 1),
                },
            },
            invoke_ns: told.invoke_ns,
            return_ns: told.return_ns,
        });
        let Some(given) = given else {
            pause().await;
            continue;
        };
        book.deliveries.add(given.clone());
        handle(&recorder, &book, &given).await;
    }
}

/// Processes a batch. Most batches are acknowledged immediately; the others are released, extended,
/// forgotten or acknowledged too late.
async fn handle(recorder: &RecordingClient, book: &Records, given: &Delivery) {
    let fate = rand::rng().random_range(0..100);
    let deed = |deed| act(recorder, book, given, deed);
    match fate {
        0..5 => {}
        5..15 => {
            // sleep: this member exceeds its lease
            tokio::time::sleep(SLOW).await;
            deed(LeaseAction::Ack).await;
        }
        15..25 => {
            deed(LeaseAction::Extend).await;
            // sleep: this member needs to extend its lease
            tokio::time::sleep(SLOW).await;
            deed(LeaseAction::Ack).await;
        }
        25..32 => deed(LeaseAction::Nack { delay: DELAY }).await,
        32..38 => {
            let delay = Duration::ZERO;
            deed(LeaseAction::Nack { delay }).await;
        }
        _ => deed(LeaseAction::Ack).await,
    }
}

async fn act(recorder: &RecordingClient, book: &Records, given: &Delivery, deed: LeaseAction) {
    let lease = given.lease.clone();
    let (topic_id, group_id) = (TOPIC.to_owned(), GROUP.to_owned());
    let partition_id = Some(given.partition);
    let offsets = Some(given.offsets.iter().map(|(offset, _)| *offset).collect());
    let key = format!("{lease} {}:{:?}", given.partition, given.offsets);
    let client = recorder.anywhere();
    let (outcome, invoke_ns) = match deed {
        LeaseAction::Ack => {
            let request = AckRequest {
                topic_id,
                group_id,
                partition_id,
                lease_id: Some(lease.clone()),
                offsets,
                ..AckRequest::default()
            };
            let told = recorder.tell("ack", &key, client.ack(&request)).await;
            (told.outcome(), told.invoke_ns)
        }
        LeaseAction::Nack { delay } => {
            let request = NackRequest {
                topic_id,
                group_id,
                partition_id,
                lease_id: lease.clone(),
                offsets,
                delay_ms: u64::try_from(delay.as_millis()).ok(),
                ..NackRequest::default()
            };
            let told = recorder.tell("nack", &key, client.nack(&request)).await;
            (told.outcome(), told.invoke_ns)
        }
        LeaseAction::Extend => {
            let request = ExtendRequest {
                topic_id,
                group_id,
                partition_id,
                lease_id: lease.clone(),
                lease_seconds: LONGER.as_secs(),
            };
            let told = recorder.tell("extend", &key, client.extend(&request)).await;
            (told.outcome(), told.invoke_ns)
        }
    };
    book.done.add(Done {
        lease,
        deed,
        outcome,
        invoke_ns,
    });
}

/// Reads the positions of the group on one node after the other. Each read requires at least the
/// state that the last one saw, so positions must never decrease.
async fn look(
    recorder: RecordingClient,
    watcher: usize,
    book: Records,
    stopped: watch::Receiver<bool>,
) {
    let mut seen = 0;
    while !*stopped.borrow() {
        let options = RequestOptions::local_from(seen).timeout(REQUEST_MAX);
        let told = recorder.sql("look", "", POSITIONS, &options).await;
        if let Ok(answer) = &told.answer {
            seen = seen.max(answer.index.unwrap_or(0));
            let rows = answer
                .results
                .first()
                .and_then(|result| result.rows.clone());
            let cells = serde_json::to_value(rows).unwrap_or_default();
            for (partition, committed) in positions(&cells) {
                book.positions.add(Position {
                    watcher,
                    partition,
                    committed,
                });
            }
        }
        // sleep: determines the rate of a watcher
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// Checks that positions never decrease or exceed the last message.
fn backwards(positions: &[Position], ends: &BTreeMap<u32, i64>) -> Vec<String> {
    let mut last: BTreeMap<(usize, u32), i64> = BTreeMap::new();
    let mut wrong = Vec::new();
    for position in positions {
        let key = (position.watcher, position.partition);
        let before = last.insert(key, position.committed).unwrap_or(-1);
        let end = ends.get(&position.partition).copied().unwrap_or(0);
        if position.committed < before || position.committed >= end {
            wrong.push(format!(
                "leases: read {position:?} after {before}, but there are {end} messages"
            ));
        }
    }
    wrong
}

/// One delivery of one offset, with its number of deliveries so far.
struct Hold<'a> {
    times: u32,
    delivery: &'a Delivery,
}

/// Checks that no message has two valid leases, that acknowledged messages are not delivered again,
/// that delays are respected, and that a member with a lease acknowledged each message.
fn violations(deliveries: &[Delivery], done: &[Done], ends: &BTreeMap<u32, i64>) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut holds: BTreeMap<(u32, u64), Vec<Hold<'_>>> = BTreeMap::new();
    for delivery in deliveries {
        for (offset, times) in &delivery.offsets {
            let key = (delivery.partition, *offset);
            holds.entry(key).or_default().push(Hold {
                times: *times,
                delivery,
            });
        }
    }
    let mut deeds: BTreeMap<&str, Vec<&Done>> = BTreeMap::new();
    for done in done {
        deeds.entry(&done.lease).or_default().push(done);
    }
    let none = Vec::new();
    for ((partition, offset), holds) in &mut holds {
        let is_done = ends
            .get(partition)
            .is_some_and(|end| i64::try_from(*offset).is_ok_and(|offset| offset < *end));
        let name = format!("leases: {partition}:{offset}");
        holds.sort_by_key(|hold| hold.times);
        for pair in holds.windows(2) {
            let [first, next] = pair else { continue };
            let deeds = deeds.get(first.delivery.lease.as_str()).unwrap_or(&none);
            wrong.extend(between(&name, first, next, deeds));
        }
        let acked = holds.iter().any(|hold| {
            let deeds = deeds.get(hold.delivery.lease.as_str()).unwrap_or(&none);
            deeds
                .iter()
                .any(|done| done.deed == LeaseAction::Ack && done.outcome != Outcome::Fail)
        });
        if is_done && !acked {
            wrong.push(format!(
                "{name} is acknowledged, but no consumer with its lease did so"
            ));
        }
    }
    for (partition, end) in ends {
        let missing = (0..u64::try_from(*end).unwrap_or(0))
            .find(|offset| !holds.contains_key(&(*partition, *offset)));
        if let Some(offset) = missing {
            wrong.push(format!("leases: {partition}:{offset} was never delivered"));
        }
    }
    wrong
}

/// Checks two consecutive deliveries of the same offset. `deeds` are the requests about the first
/// lease.
fn between(name: &str, first: &Hold<'_>, next: &Hold<'_>, deeds: &[&Done]) -> Vec<String> {
    let mut wrong = Vec::new();
    let (one, other) = (first.delivery, next.delivery);
    let tell = |what: &str| {
        format!(
            "{name} {what}: delivery {} with lease {} from {} ns, delivery {} with {} by {} ns: \
             {deeds:?}",
            first.times, one.lease, one.invoke_ns, next.times, other.lease, other.return_ns
        )
    };
    if first.times == next.times {
        wrong.push(tell("was delivered twice with the same number"));
    }
    // The earliest time at which the message may have been delivered again.
    let mut earliest = one.invoke_ns.saturating_add(ns(LEASE));
    for done in deeds {
        match (done.deed, done.outcome) {
            (_, Outcome::Fail) => {}
            (LeaseAction::Ack, Outcome::Ok) => {
                wrong.push(tell("was delivered again after its ack"));
            }
            (LeaseAction::Ack, _) => {}
            (LeaseAction::Extend, Outcome::Ok) => {
                earliest = earliest.max(done.invoke_ns.saturating_add(ns(LONGER)));
            }
            (LeaseAction::Extend, _) => {}
            (LeaseAction::Nack { delay }, Outcome::Ok) => {
                earliest = done.invoke_ns.saturating_add(ns(delay));
            }
            (LeaseAction::Nack { .. }, _) => earliest = 0,
        }
    }
    if other.return_ns < earliest {
        wrong.push(tell("had two valid leases, or was delivered too early"));
    }
    wrong
}

fn ns(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "leases_tests.rs"]
mod tests;
