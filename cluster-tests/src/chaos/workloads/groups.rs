//! W2: members of a consumer group process jobs. They use any node, are sometimes slow and
//! sometimes disappear. They write the result of a job and acknowledge its message in one
//! transaction, so each job must have exactly one result. Half of the members commit each job of a
//! batch on its own, in one [`shared`] request.

mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::RequestOptions;
use client::api::topics::{ConsumeRequest, ConsumeResponse, Message, StartPosition};
use rand::RngExt;
use serde_json::Value;
use tokio::sync::watch;

use self::shared::{Fate, SharedCommits};
use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, Outcome, RecordingClient};
use crate::check::Expected;
use crate::{Cluster, User, wait};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W2-groups",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Groups::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const PRODUCERS: u32 = 2;
const MEMBERS: u32 = 4;
/// Duration of a lease. It is so short that slow members exceed it.
const LEASE_SECONDS: u64 = 2;
/// Pause of a producer after each job, so that producers do not create jobs faster than the members
/// can process them.
const PRODUCER_PAUSE: Duration = Duration::from_millis(40);
/// Time that a slow member needs for a batch.
const SLOW: Duration = Duration::from_millis(2_500);
/// Longest time for the members to process the remaining jobs after all faults are repaired.
const DRAIN_MAX: Duration = Duration::from_secs(60);

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Groups {
    producers: Tasks,
    members: Tasks,
    produced: Notes<(String, Expected)>,
    fates: Notes<(String, Fate)>,
}

impl Groups {
    /// Creates tables and a topic, and starts producers and members.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Groups {
        for sql in [
            "CREATE NAMESPACE chaos_groups",
            "CREATE TABLE chaos_groups.jobs (id TEXT PRIMARY KEY)",
            "CREATE TABLE chaos_groups.done \
             (id TEXT PRIMARY KEY DEFAULT ULID(), job TEXT NOT NULL, member INT NOT NULL)",
            "CREATE TOPIC chaos_groups.work PARTITIONS 4",
            "ALTER TOPIC chaos_groups.work ADD SOURCE chaos_groups.jobs ON INSERT",
        ] {
            root.ok(sql).await;
        }
        let (produced, fates) = (Notes::default(), Notes::default());
        let (mut producers, mut members) = (Tasks::new(), Tasks::new());
        for producer in 0..PRODUCERS {
            let stopped = producers.stopped();
            producers.add(produce(
                history.recorder(format!("groups-producer-{producer}"), cluster.client()),
                producer,
                produced.clone(),
                stopped,
            ));
        }
        for member in 0..MEMBERS {
            let stopped = members.stopped();
            let sharing = (member < MEMBERS / 2).then(|| SharedCommits::new(fates.clone()));
            let client = match sharing {
                Some(_) => cluster.client_via_proxies(),
                None => cluster.client(),
            };
            let recorder = history.recorder(format!("groups-{member}"), client);
            members.add(work(recorder, member, sharing, stopped));
        }
        Groups {
            producers,
            members,
            produced,
            fates,
        }
    }

    /// Lets the members process the remaining jobs, and compares the results with the jobs.
    async fn verdict(self, root: &User) -> Verdict {
        self.producers.finish().await;
        let count = "SELECT (SELECT COUNT(*) FROM chaos_groups.jobs) - \
                     (SELECT COUNT(DISTINCT job) FROM chaos_groups.done)";
        wait::until("all jobs are done", DRAIN_MAX, async || {
            let left = root.cells(count).await;
            (whole(&left[0][0]) == Some(0)).then_some(())
        })
        .await;
        self.members.finish().await;
        let jobs = column(root, "SELECT id FROM chaos_groups.jobs").await;
        let done = column(root, "SELECT job FROM chaos_groups.done").await;
        let ids = column(root, "SELECT id FROM chaos_groups.done").await;
        let (produced, fates) = (self.produced.take(), self.fates.take());
        let mut wrong = violations(&produced, &jobs, &done);
        wrong.extend(shared::violations(&fates, &ids));
        let commits = |fate: Fate| shared::count(&fates, fate);
        Verdict {
            checked: vec![
                ("jobs", jobs.len() as u64),
                ("results of jobs", done.len() as u64),
                ("shared commits applied", commits(Fate::Applied)),
                ("shared commits refused", commits(Fate::Refused)),
                ("shared commits repeated singly", commits(Fate::Repeated)),
            ],
            violations: wrong,
        }
    }
}

impl Running for Groups {
    fn stop(&self) {
        self.producers.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(root))
    }
}

async fn column(root: &User, sql: &str) -> Vec<String> {
    let cells = root.cells(sql).await;
    let rows = cells.as_array().into_iter().flatten();
    rows.filter_map(|row| Some(row[0].as_str()?.to_owned()))
        .collect()
}

/// Checks that each acknowledged job exists, that refused ones do not, and that each job has
/// exactly one result.
fn violations(produced: &[(String, Expected)], jobs: &[String], done: &[String]) -> Vec<String> {
    let mut wrong = Vec::new();
    let jobs: BTreeSet<&String> = jobs.iter().collect();
    for (job, fate) in produced {
        match (fate, jobs.contains(job)) {
            (Expected::Present, false) => wrong.push(format!("groups: job {job} is lost")),
            (Expected::Absent, true) => {
                wrong.push(format!("groups: job {job} was refused, but exists"));
            }
            _ => {}
        }
    }
    let mut effects: BTreeMap<&String, u32> = BTreeMap::new();
    for job in done {
        *effects.entry(job).or_default() += 1;
    }
    for job in &jobs {
        let times = effects.remove(job).unwrap_or(0);
        if times != 1 {
            wrong.push(format!("groups: job {job} has {times} effects"));
        }
    }
    for job in effects.keys() {
        wrong.push(format!("groups: an effect without a job: {job}"));
    }
    wrong
}

async fn produce(
    recorder: RecordingClient,
    producer: u32,
    produced: Notes<(String, Expected)>,
    stopped: watch::Receiver<bool>,
) {
    let mut number = 0;
    while !*stopped.borrow() {
        number += 1;
        let job = format!("p{producer}-{number}");
        let sql = format!("INSERT INTO chaos_groups.jobs (id) VALUES ('{job}')");
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let fate = match recorder.sql("produce", &job, sql, &options).await.outcome() {
            Outcome::Ok => Expected::Present,
            Outcome::Unknown => Expected::AllOrNothing,
            Outcome::Fail => Expected::Absent,
        };
        produced.add((job, fate));
        // sleep: determines the rate of a producer
        tokio::time::sleep(PRODUCER_PAUSE).await;
    }
}

async fn work(
    recorder: RecordingClient,
    member: u32,
    mut sharing: Option<SharedCommits>,
    stopped: watch::Receiver<bool>,
) {
    let request = ConsumeRequest {
        topic_id: "chaos_groups.work".into(),
        group_id: Some("members".into()),
        start: Some(StartPosition::Earliest),
        limit: Some(5),
        timeout_seconds: Some(1),
        consumer_id: Some(format!("member-{member}")),
        lease_seconds: Some(LEASE_SECONDS),
        ..ConsumeRequest::default()
    };
    let options = RequestOptions::read().timeout(REQUEST_MAX);
    while !*stopped.borrow() {
        let client = recorder.anywhere();
        let asked = client.consume_with(&request, &options);
        match recorder.tell("consume", "", asked).await.answer {
            Ok(batch) if batch.messages.is_empty() => {}
            Ok(batch) => handle(&recorder, member, sharing.as_mut(), &batch.body).await,
            Err(_) => pause().await,
        }
    }
}

/// Processes a batch of messages. Most batches are completed immediately, some are forgotten, and
/// some are completed after their lease has expired.
async fn handle(
    recorder: &RecordingClient,
    member: u32,
    sharing: Option<&mut SharedCommits>,
    batch: &ConsumeResponse,
) {
    let fate = rand::rng().random_range(0..100);
    if fate < 5 {
        return;
    }
    if fate < 15 {
        // sleep: this member exceeds its lease
        tokio::time::sleep(SLOW).await;
    }
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    if let Some(sharing) = sharing
        && let Some(commits) = commits(member, batch)
    {
        sharing.send(recorder, &commits).await;
    } else if let Some(sql) = transaction(member, batch) {
        // If this fails or its outcome is unknown, the messages are either done or delivered again.
        let told = recorder.sql("done", &sql, sql.clone(), &options).await;
        if told.answer.is_err() {
            pause().await;
        }
    }
}

/// Returns a transaction that writes the results and acknowledges the messages.
fn transaction(member: u32, batch: &ConsumeResponse) -> Option<String> {
    let lease = batch.lease_id.as_ref()?;
    let partition = batch.messages.first()?.partition_id;
    let mut values = Vec::new();
    for message in &batch.messages {
        values.push(format!("('{}', {member})", job_of(message)?));
    }
    Some(format!(
        "BEGIN; INSERT INTO chaos_groups.done (job, member) VALUES {}; \
         ACK chaos_groups.work GROUP 'members' PARTITION {partition} LEASE '{lease}'; COMMIT",
        values.join(", ")
    ))
}

/// Returns a key and a transaction for each message. The first gets two, of which one must fail.
fn commits(member: u32, batch: &ConsumeResponse) -> Option<Vec<(String, String)>> {
    let lease = batch.lease_id.as_ref()?;
    let mut commits = Vec::new();
    for message in batch.messages.iter().chain(batch.messages.first()) {
        let (job, partition, offset) = (job_of(message)?, message.partition_id, message.offset);
        let key = format!("groups-{job}-{:016x}", rand::random::<u64>());
        let sql = format!(
            "BEGIN; INSERT INTO chaos_groups.done VALUES ('{key}', '{job}', {member}); \
             ACK chaos_groups.work GROUP 'members' PARTITION {partition} LEASE '{lease}' \
             OFFSETS ({offset}); COMMIT"
        );
        commits.push((key, sql));
    }
    Some(commits)
}

fn job_of(message: &Message) -> Option<String> {
    let payload = STANDARD.decode(message.payload.as_str()).ok()?;
    let payload: Value = serde_json::from_slice(&payload).ok()?;
    payload["id"].as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicate_and_extra_effects_are_found() {
        let own = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<Vec<_>>();
        let produced = [
            ("a".to_owned(), Expected::Present),
            ("b".to_owned(), Expected::AllOrNothing),
            ("c".to_owned(), Expected::Absent),
        ];
        let found =
            |jobs: &[&str], done: &[&str]| violations(&produced, &own(jobs), &own(done)).join("; ");
        assert_eq!(found(&["a"], &["a"]), "");
        assert_eq!(found(&["a", "b"], &["b", "a"]), "");
        assert!(found(&[], &[]).contains("job a is lost"));
        assert!(found(&["a", "c"], &["a", "c"]).contains("job c was refused"));
        assert!(found(&["a"], &[]).contains("job a has 0 effects"));
        assert!(found(&["a"], &["a", "a"]).contains("job a has 2 effects"));
        assert!(found(&["a"], &["a", "b"]).contains("an effect without a job: b"));
    }
}
