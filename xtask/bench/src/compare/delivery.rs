//! Measures how long a message takes from the commit of its row to a consumer, while clients insert
//! rows into Duet at a constant rate.

use std::collections::BTreeMap;
use std::time::Duration;

use api::topics::StartPosition;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, timeout};

use super::results::{BATCH, Delivery, Results};
use crate::bodies::{self, Bodies};
use crate::error::BenchError;
use crate::recorder::{Failure, Recorder};
use crate::requests::Endpoint;
use crate::workload::consume_group::{Member, members};
use crate::workload::insert::message_offset;
use crate::workload::{Bench, TABLE};

/// Number of clients that insert rows.
const CLIENTS: u64 = 50;
/// Interval between two INSERTs of a client. All clients together insert 1,000 rows per second.
const INTERVAL: Duration = Duration::from_millis(50);
/// Number of INSERTs of a client per second.
const INSERTS_PER_SECOND: u64 = 20;
/// Longest time from the last INSERT until all messages have arrived.
const ARRIVAL_MAX: Duration = Duration::from_secs(30);

/// Inserts rows at the leader while one consumer of a new group receives and acknowledges their
/// messages.
pub async fn measure(
    bench: &Bench,
    leader: &Endpoint,
    results: &mut Results,
) -> Result<(), BenchError> {
    let first_offset = bench.next_offset().await?;
    let warm_up = results.steps.warm_up_seconds * INSERTS_PER_SECOND;
    let inserts = warm_up + results.steps.seconds * INSERTS_PER_SECOND;
    let start = StartPosition::Offset(first_offset);
    let mut consumers = JoinSet::new();
    for member in members(bench, 1, BATCH, &start).await? {
        consumers.spawn(receive(member, CLIENTS * inserts));
    }

    let bodies = bodies::inserts(TABLE);
    let begin = Instant::now() + INTERVAL;
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        // Distribute the requests of the clients evenly over the interval.
        let begin = begin + INTERVAL * client as u32 / CLIENTS as u32;
        clients.spawn(insert(leader.clone(), bodies.clone(), begin, inserts));
    }
    let mut inserted = Vec::new();
    while let Some(client) = clients.join_next().await {
        inserted.extend(client??);
    }
    // After the last INSERTs, the interval of their clients has not ended yet.
    let elapsed = begin.elapsed().max(INTERVAL * inserts as u32);
    let arrived = timeout(ARRIVAL_MAX, consumers.join_next()).await;
    let Ok(Some(arrivals)) = arrived else {
        return Err(refused("messages", "some have not arrived"));
    };
    let rate = inserted.len() as f64 / elapsed.as_secs_f64();
    let counted = first_offset + CLIENTS * warm_up..;
    inserted.retain(|row| counted.contains(&row.offset));
    let delivery = summarise(rate, &inserted, &arrivals??)?;
    println!("round {}  {delivery:.2?}", results.rounds);
    results.deliveries.push(delivery);
    Ok(())
}

/// An inserted row.
struct Inserted {
    /// Offset of its message.
    offset: u64,
    /// Times of the request and of the response.
    requested: Instant,
    answered: Instant,
}

/// Inserts rows at a constant rate. If a response takes longer than the interval, the next requests
/// follow without a pause.
async fn insert(
    leader: Endpoint,
    bodies: Bodies,
    begin: Instant,
    inserts: u64,
) -> Result<Vec<Inserted>, BenchError> {
    let mut connection = leader.connect().await?;
    let mut ticks = interval_at(begin, INTERVAL);
    let mut inserted = Vec::new();
    for body in bodies.iter().cycle().take(inserts as usize) {
        ticks.tick().await;
        let requested = Instant::now();
        let reply = connection.send(leader.template.with(body.clone())).await;
        let reply = reply.map_err(|source| leader.failed(source))?;
        let answered = Instant::now();
        let offset = message_offset(&reply);
        inserted.push(Inserted {
            offset: offset.map_err(|failure| refused("INSERT", &failure.code))?,
            requested,
            answered,
        });
    }
    Ok(inserted)
}

/// Receives and acknowledges messages until there were `total`. Returns the time at which each
/// arrived, by its offset.
async fn receive(mut member: Member, total: u64) -> Result<BTreeMap<u64, Instant>, BenchError> {
    let failed = |failure: Failure| refused("consuming", &failure.code);
    let mut arrivals = BTreeMap::new();
    while (arrivals.len() as u64) < total {
        let claimed = member.claim().await.map_err(failed)?;
        let now = Instant::now();
        for message in &claimed.0.messages {
            arrivals.entry(message.offset).or_insert(now);
        }
        member.acknowledge(&claimed).await.map_err(failed)?;
    }
    Ok(arrivals)
}

/// Compares the times of the INSERTs with those at which their messages arrived.
fn summarise(
    inserts_per_second: f64,
    inserted: &[Inserted],
    arrivals: &BTreeMap<u64, Instant>,
) -> Result<Delivery, BenchError> {
    let (mut since_request, mut since_response) = (Recorder::default(), Recorder::default());
    for row in inserted {
        let missing = || refused("messages", "a row has none");
        let arrived = arrivals.get(&row.offset).ok_or_else(missing)?;
        since_request.success(arrived.saturating_duration_since(row.requested));
        since_response.success(arrived.saturating_duration_since(row.answered));
    }
    let latency = |recorder: Recorder| {
        let latency = recorder.latency();
        latency.ok_or_else(|| refused("INSERT", "there are no rows"))
    };
    Ok(Delivery {
        inserts_per_second,
        since_request: latency(since_request)?,
        since_response: latency(since_response)?,
    })
}

fn refused(request: &'static str, code: &str) -> BenchError {
    BenchError::Refused {
        request,
        code: code.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_starts_with_the_request_or_the_response() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let row = |offset, requested, answered| Inserted {
            offset,
            requested: at(requested),
            answered: at(answered),
        };
        // The second message arrives before the response to its INSERT.
        let rows = [row(7, 0, 10), row(8, 0, 30)];
        let arrivals = BTreeMap::from([(7, at(20)), (8, at(20))]);
        let found = summarise(1_000.0, &rows, &arrivals).unwrap();
        assert!((found.since_request.p50_ms - 20.0).abs() < 0.1);
        assert!((found.since_response.max_ms - 10.0).abs() < 0.1);
        assert!(found.since_response.p50_ms < 0.1);

        let rows = [row(9, 0, 10)];
        assert!(summarise(1_000.0, &rows, &arrivals).is_err());
        assert!(summarise(1_000.0, &[], &arrivals).is_err());
    }
}
