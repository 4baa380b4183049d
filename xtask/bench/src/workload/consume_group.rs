//! Consumers of one group read and acknowledge messages until the topic is drained.

use std::time::{SystemTime, UNIX_EPOCH};

use api::paths;
use api::topics::{AckRequest, ConsumeRequest, ConsumeResponse, EarlierAck, StartPosition};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use serde_json::json;

use super::{Bench, TOPIC};
use crate::args::ConsumeGroupArgs;
use crate::connection::{Connection, Reply};
use crate::drain::{Consumer, drain};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::report::{Amount, Report};
use crate::requests::Endpoint;

/// Longest time that a request waits for a message. It is short, so that the run ends soon after
/// the last message.
const WAIT_SECONDS: u64 = 1;

/// Drains the topic with a new group for each number of consumers.
pub async fn run(bench: &Bench, args: &ConsumeGroupArgs) -> Result<(), BenchError> {
    for &consumers in &args.consumers {
        let total = bench.retained().await?;
        let members = members(bench, consumers, args.limit, &StartPosition::Earliest).await?;
        let drained = drain(members, total, &bench.processes).await?;
        let again: u64 = drained.consumers.iter().map(|member| member.again).sum();
        let report = Report {
            workload: "consume-group",
            settings: vec![
                ("consumers", json!(consumers)),
                ("limit", json!(args.limit)),
            ],
            elapsed: drained.elapsed,
            amounts: vec![Amount {
                unit: "messages",
                amount: drained.acked as f64,
            }],
            recorder: drained.recorder,
            cores: drained.cores,
            verified: Some(format!(
                "{} of {total} acknowledged, {again} delivered again",
                drained.acked
            )),
        };
        bench.printer.report(&report);
    }
    Ok(())
}

impl Bench {
    /// Returns the number of messages in the topic.
    async fn retained(&self) -> Result<u64, BenchError> {
        let end = self.next_offset().await?;
        let request = ConsumeRequest {
            topic_id: TOPIC.into(),
            start: Some(StartPosition::Earliest),
            limit: Some(1),
            timeout_seconds: Some(0),
            ..ConsumeRequest::default()
        };
        let first = self.client.consume(&request).await?.body;
        match first.messages.first() {
            Some(first) => Ok(end - first.offset),
            None => Err(BenchError::Empty(TOPIC.into())),
        }
    }
}

/// Returns a group name that no earlier run used.
fn new_group(consumers: u32) -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let ms = since.unwrap_or_default().as_millis();
    format!("bench-{ms}-{consumers}")
}

/// Connects the members of a new group, distributed over the nodes.
pub async fn members(
    bench: &Bench,
    consumers: u32,
    limit: u32,
    start: &StartPosition,
) -> Result<Vec<Member>, BenchError> {
    let claims = bench.endpoints(paths::TOPICS_CONSUME)?;
    let acks = bench.endpoints(paths::TOPICS_ACK)?;
    let group = new_group(consumers);
    let mut members = Vec::new();
    let nodes = claims.iter().zip(&acks).cycle();
    for (number, (claim, ack)) in (0..consumers).zip(nodes) {
        members.push(Member {
            connection: Some(claim.connect().await?),
            claim: claim.clone(),
            ack: ack.clone(),
            claim_body: claim_body(&group, number, limit, start),
            group: group.clone(),
            number,
            again: 0,
        });
    }
    Ok(members)
}

fn claim_body(group: &str, number: u32, limit: u32, start: &StartPosition) -> Bytes {
    let request = ConsumeRequest {
        topic_id: TOPIC.into(),
        group_id: Some(group.to_owned()),
        start: Some(start.clone()),
        limit: Some(limit),
        timeout_seconds: Some(WAIT_SECONDS),
        consumer_id: Some(consumer_id(number)),
        ..ConsumeRequest::default()
    };
    let text = serde_json::to_vec(&request).expect("strings and numbers are JSON");
    text.into()
}

fn consumer_id(number: u32) -> String {
    format!("consumer-{number}")
}

/// A member of the group with one connection.
pub struct Member {
    connection: Option<Connection>,
    claim: Endpoint,
    ack: Endpoint,
    claim_body: Bytes,
    group: String,
    number: u32,
    /// Number of messages that were delivered more than once.
    again: u64,
}

impl Consumer for Member {
    async fn consume(&mut self) -> Result<u64, Failure> {
        let claimed = self.claim().await?;
        self.acknowledge(&claimed).await?;
        Ok(claimed.0.messages.len() as u64)
    }
}

/// A member that acknowledges each batch in its request for the next one.
pub struct Chained {
    member: Member,
    held: Option<Claimed>,
}

impl Chained {
    pub fn new(member: Member) -> Chained {
        Chained { member, held: None }
    }
}

impl Consumer for Chained {
    async fn consume(&mut self) -> Result<u64, Failure> {
        let member = &mut self.member;
        let Claimed(held) = match self.held.take().filter(|held| held.lease().is_some()) {
            Some(held) => held,
            None => member.claim().await?,
        };
        if held.messages.is_empty() {
            return Ok(0);
        }
        let mut body: ConsumeRequest =
            serde_json::from_slice(&member.claim_body).expect("is a request");
        // A wait after the last batch would count as the time of its ack.
        body.timeout_seconds = Some(0);
        body.ack = Some(EarlierAck {
            lease_id: held.lease_id,
            ..EarlierAck::default()
        });
        let body = serde_json::to_vec(&body).expect("strings and numbers are JSON");
        let request = member.claim.template.with(body.into());
        self.held = Some(claimed(&member.send(request).await?)?);
        Ok(held.messages.len() as u64)
    }
}

impl Member {
    /// Waits for messages and returns them. There are none if no message arrives for a second.
    pub async fn claim(&mut self) -> Result<Claimed, Failure> {
        let claim = self.claim.template.with(self.claim_body.clone());
        claimed(&self.send(claim).await?)
    }

    /// Acknowledges the messages of a response, if it has any.
    pub async fn acknowledge(&mut self, claimed: &Claimed) -> Result<(), Failure> {
        let Some((lease_id, partition_id)) = claimed.lease() else {
            return Ok(());
        };
        let body = self.ack_body(lease_id, partition_id);
        let ack = self.ack.template.with(body);
        let reply = self.send(ack).await?;
        if reply.status != 200 {
            return Err(Failure::received(&reply));
        }
        self.again += claimed.redelivered();
        Ok(())
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Reply, Failure> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.claim.address)
                .await
                .map_err(|_| Failure::CONNECT)?,
        };
        let reply = connection
            .send(request)
            .await
            .map_err(|_| Failure::BROKEN)?;
        self.connection = Some(connection);
        Ok(reply)
    }

    fn ack_body(&self, lease_id: String, partition_id: u32) -> Bytes {
        let request = AckRequest {
            topic_id: TOPIC.into(),
            group_id: self.group.clone(),
            partition_id: Some(partition_id),
            consumer_id: Some(consumer_id(self.number)),
            lease_id: Some(lease_id),
            ..AckRequest::default()
        };
        let text = serde_json::to_vec(&request).expect("strings and numbers are JSON");
        text.into()
    }
}

/// The response to a consume request.
#[derive(Debug)]
pub struct Claimed(pub ConsumeResponse);

fn claimed(reply: &Reply) -> Result<Claimed, Failure> {
    if reply.status != 200 {
        return Err(Failure::received(reply));
    }
    let answer: ConsumeResponse =
        serde_json::from_slice(&reply.body).map_err(|_| Failure::WRONG_ANSWER)?;
    if !answer.messages.is_empty() && answer.lease_id.is_none() {
        return Err(Failure::WRONG_ANSWER);
    }
    Ok(Claimed(answer))
}

impl Claimed {
    /// Returns the lease and the partition, or none if there were no messages.
    fn lease(&self) -> Option<(String, u32)> {
        let first = self.0.messages.first()?;
        Some((self.0.lease_id.clone()?, first.partition_id))
    }

    fn redelivered(&self) -> u64 {
        let again = |message: &&api::topics::Message| message.deliveries.is_some_and(|n| n > 1);
        self.0.messages.iter().filter(again).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;

    fn reply(status: u16, body: &serde_json::Value) -> Reply {
        Reply {
            status: StatusCode::from_u16(status).unwrap(),
            body: body.to_string().into(),
        }
    }

    #[test]
    fn messages_without_a_lease_are_an_error() {
        let message = |deliveries: u32| {
            json!({"topic_id": TOPIC, "partition_id": 2, "offset": 1, "payload": "",
                   "timestamp_ms": 1, "op": "Insert", "deliveries": deliveries})
        };
        let leased = reply(
            200,
            &json!({"messages": [message(1), message(2)], "lease_id": "l"}),
        );
        let leased = claimed(&leased).unwrap();
        assert_eq!(leased.lease(), Some(("l".into(), 2)));
        assert_eq!(leased.redelivered(), 1);
        let bare = reply(200, &json!({"messages": [message(1)]}));
        assert_eq!(claimed(&bare).unwrap_err(), Failure::WRONG_ANSWER);
        let empty = claimed(&reply(200, &json!({"messages": []}))).unwrap();
        assert_eq!(empty.lease(), None);
        let refused = reply(503, &json!({"error": "e", "code": "OVERLOADED"}));
        assert_eq!(claimed(&refused).unwrap_err().code, "OVERLOADED");
    }
}
