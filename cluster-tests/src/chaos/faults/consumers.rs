//! F18: a consumer sends nothing until its lease has expired, while the leader changes, and then
//! continues. By then another consumer has received the same message, so no request of the first
//! one may take effect.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::api::SqlRequest;
use client::api::topics::{AckRequest, ConsumeRequest, ExtendRequest, NackRequest, StartPosition};
use client::{Client, Error, RequestOptions};
use serde_json::Value;

use super::{Kind, Seen, hold};
use crate::chaos::Step;
use crate::{Cluster, wait};

/// The faults in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "F18-zombie-consumer",
    changes_leader: false,
    repair_time: Duration::from_secs(5),
    play: |cluster, step| Box::pin(zombie(cluster, step)),
}];

const TOPIC: &str = "chaos_zombies.work";
const GROUP: &str = "g";
/// Duration of the consumer's lease, in seconds.
const LEASE_SECONDS: u64 = 1;
/// Time limit for each step, including elections and restarts.
const STEP_MAX: Duration = Duration::from_secs(60);

/// The message that a consumer received, and its lease.
struct Given {
    lease: String,
    partition: u32,
    offset: u64,
    job: String,
}

async fn zombie(cluster: &mut Cluster, step: &Step) -> Seen {
    let client = cluster.client();
    for sql in [
        "CREATE NAMESPACE IF NOT EXISTS chaos_zombies",
        "CREATE TABLE IF NOT EXISTS chaos_zombies.jobs (id TEXT PRIMARY KEY)",
        "CREATE TABLE IF NOT EXISTS chaos_zombies.done (job TEXT PRIMARY KEY, who TEXT)",
        "CREATE TOPIC IF NOT EXISTS chaos_zombies.work",
    ] {
        must(&client, sql).await;
    }
    let route = format!("ALTER TOPIC {TOPIC} ADD SOURCE chaos_zombies.jobs ON INSERT");
    if let Err(error) = persist(&client, &route).await {
        // An earlier run of this fault may have added the source already.
        let is_there = error.received().is_some_and(|said| !said.retryable);
        assert!(is_there, "{route}: {error}");
    }
    let job = format!("{}-{}", step.choice, rand::random::<u32>());
    let sql = format!("INSERT INTO chaos_zombies.jobs VALUES ('{job}')");
    must(&client, &sql).await;

    let lost = take(&client, "away").await;
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    hold(step).await;
    let next = take(&client, "here").await;
    let mut violations = Vec::new();
    if (next.partition, next.offset) != (lost.partition, lost.offset) {
        let text = format!(
            "zombies: the other consumer received offset {} instead of {}",
            next.offset, lost.offset
        );
        violations.push(text);
    }
    violations.extend(use_expired_lease(&client, &lost).await);
    let sql = done_sql(&next, "here");
    if let Err(error) = client.sql(&sql).await {
        violations.push(format!(
            "zombies: the consumer with the lease was refused: {error}"
        ));
    }
    cluster.restart(&[leader]).await;
    let sql = format!(
        "SELECT who FROM chaos_zombies.done WHERE job = '{}'",
        lost.job
    );
    let answer = wait::until("the job is readable", STEP_MAX, async || {
        client.query(&sql).await.ok()
    })
    .await;
    let who = answer
        .results
        .first()
        .and_then(|result| result.rows.clone());
    if who != Some(vec![vec![Value::from("here")]]) {
        violations.push(format!("zombies: job {} was done by {who:?}", lost.job));
    }
    Seen {
        counted: vec![("consumers that continued after their lease had expired", 1)],
        violations,
    }
}

async fn must(client: &Client, sql: &str) {
    let done = persist(client, sql).await;
    done.unwrap_or_else(|error| panic!("{sql}: {error}"));
}

/// Sends a statement. The client retries it until there is a response, which is safe with an
/// idempotency key.
async fn persist(client: &Client, sql: &str) -> Result<(), Error> {
    let key = format!("zombies-{}", rand::random::<u64>());
    let options = RequestOptions::idempotent(key).timeout(STEP_MAX);
    let answer = client.execute(&SqlRequest::new(sql), &options).await;
    answer.map(drop)
}

/// Waits until the consumer receives a message.
async fn take(client: &Client, consumer: &str) -> Given {
    let request = ConsumeRequest {
        topic_id: TOPIC.into(),
        group_id: Some(GROUP.into()),
        start: Some(StartPosition::Earliest),
        limit: Some(1),
        timeout_seconds: Some(1),
        consumer_id: Some(consumer.into()),
        lease_seconds: Some(LEASE_SECONDS),
        ..ConsumeRequest::default()
    };
    wait::until("the consumer receives a message", STEP_MAX, async || {
        let batch = client.consume(&request).await.ok()?;
        let message = batch.messages.first()?;
        let payload = STANDARD.decode(message.payload.as_str()).ok()?;
        let payload: Value = serde_json::from_slice(&payload).ok()?;
        Some(Given {
            lease: batch.lease_id.clone()?,
            partition: message.partition_id,
            offset: message.offset,
            job: payload["id"].as_str()?.to_owned(),
        })
    })
    .await
}

fn done_sql(given: &Given, who: &str) -> String {
    format!(
        "BEGIN; INSERT INTO chaos_zombies.done VALUES ('{}', '{who}'); \
         ACK {TOPIC} GROUP '{GROUP}' PARTITION {} LEASE '{}'; COMMIT",
        given.job, given.partition, given.lease
    )
}

/// Sends every kind of request with the expired lease. Returns a violation for each request that
/// was not refused.
async fn use_expired_lease(client: &Client, lost: &Given) -> Vec<String> {
    let (topic_id, group_id) = (TOPIC.to_owned(), GROUP.to_owned());
    let (lease_id, offsets) = (lost.lease.clone(), Some(vec![lost.offset]));
    let partition_id = Some(lost.partition);
    let nack = NackRequest {
        topic_id: topic_id.clone(),
        group_id: group_id.clone(),
        partition_id,
        lease_id: lease_id.clone(),
        offsets: offsets.clone(),
        ..NackRequest::default()
    };
    let extend = ExtendRequest {
        topic_id: topic_id.clone(),
        group_id: group_id.clone(),
        partition_id,
        lease_id: lease_id.clone(),
        lease_seconds: LEASE_SECONDS,
    };
    let ack = AckRequest {
        topic_id,
        group_id,
        partition_id,
        lease_id: Some(lease_id),
        offsets,
        ..AckRequest::default()
    };
    let sql = done_sql(lost, "away");
    let said = [
        ("extension", client.extend(&extend).await.err()),
        ("nack", client.nack(&nack).await.err()),
        ("ack", client.ack(&ack).await.err()),
        ("transaction", client.sql(&sql).await.err()),
    ];
    said.into_iter()
        .filter(|(_, error)| counts(error.as_ref()))
        .map(|(what, error)| {
            format!(
                "zombies: {what} with an expired lease: {}",
                error.map_or("accepted".into(), |error| error.to_string())
            )
        })
        .collect()
}

/// Returns true if the request took effect, or was refused for a reason other than the expired
/// lease. If there was no leader or no response, nothing is proved, and the result is false.
fn counts(error: Option<&Error>) -> bool {
    let Some(error) = error else { return true };
    error
        .received()
        .is_some_and(|said| said.code != "LEASE_LOST" && !said.retryable && !said.maybe_applied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_without_a_response_do_not_count() {
        assert!(counts(None));
        assert!(!counts(Some(&Error::Unreachable { tried: Vec::new() })));
    }
}
