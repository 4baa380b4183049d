//! Inserts single rows into a table that is the source of a topic, and verifies that each
//! acknowledged row created exactly one message.

use api::paths;
use bytes::Bytes;
use serde_json::json;

use super::{Bench, TABLE, TOPIC, schema, sql_success};
use crate::args::InsertArgs;
use crate::bodies::{self, Bodies};
use crate::connection::Reply;
use crate::error::{BenchError, Discrepancy};
use crate::recorder::Failure;
use crate::report::{Amount, Report};
use crate::requests::{self, Endpoint, Requests, Work};
use crate::step::{self, Length, Measured};

/// Creates the table and runs a step for each number of clients.
pub async fn run(bench: &Bench, args: &InsertArgs) -> Result<(), BenchError> {
    schema::create(bench).await?;
    let bodies = bodies::inserts(TABLE);
    let endpoints = bench.endpoints(paths::SQL)?;
    for &clients in &args.steps.clients {
        let length = args.steps.length();
        let inserted = insert(bench, &bodies, &endpoints, clients, length).await?;
        let Inserted { measured, verified } = inserted;
        let report = Report {
            workload: "insert",
            settings: vec![("clients", json!(clients))],
            elapsed: measured.elapsed,
            amounts: vec![Amount {
                unit: "inserts",
                amount: measured.recorder.successes() as f64,
            }],
            recorder: measured.recorder,
            cores: measured.cores,
            verified: verified.as_ref().ok().map(Verified::text),
        };
        bench.printer.report(&report);
        verified?;
    }
    Ok(())
}

/// Result of a step.
pub struct Inserted {
    pub measured: Measured<Requests<Inserts>>,
    /// Result of the comparison of rows and messages.
    pub verified: Result<Verified, Discrepancy>,
}

/// Runs a step. The table must exist.
pub async fn insert(
    bench: &Bench,
    bodies: &Bodies,
    endpoints: &[Endpoint],
    clients: u32,
    length: Length,
) -> Result<Inserted, BenchError> {
    let work = (0..clients as usize)
        .map(|client| Inserts::new(bodies.clone(), client))
        .collect();
    let callers = requests::connect(endpoints, work).await?;
    let before = bench.next_offset().await?;
    let measured = step::run(callers, length, &bench.processes).await?;
    let after = bench.next_offset().await?;
    let (offsets, unknown) = outcomes(&measured);
    let verified = verify(before, after, offsets, unknown);
    Ok(Inserted { measured, verified })
}

/// The inserts of one client.
pub struct Inserts {
    bodies: Bodies,
    next: usize,
    /// Offsets of the messages of all acknowledged rows, including the warm-up.
    offsets: Vec<u64>,
    /// Number of inserts with an unknown outcome.
    unknown: u64,
}

impl Inserts {
    fn new(bodies: Bodies, client: usize) -> Inserts {
        // Start each client with another row, so that they do not send the same one at the same
        // time.
        let next = client.wrapping_mul(37) % bodies.len();
        Inserts {
            bodies,
            next,
            offsets: Vec::new(),
            unknown: 0,
        }
    }
}

impl Work for Inserts {
    fn next(&mut self) -> Bytes {
        let body = self.bodies[self.next].clone();
        self.next = (self.next + 1) % self.bodies.len();
        body
    }

    fn check(&mut self, reply: &Reply) -> Result<(), Failure> {
        self.offsets.push(message_offset(reply)?);
        Ok(())
    }

    fn failed(&mut self, failure: &Failure) {
        self.unknown += u64::from(failure.maybe_applied);
    }
}

/// Returns the offset of the row's message, from the receipt.
pub fn message_offset(reply: &Reply) -> Result<u64, Failure> {
    let response = sql_success(reply)?;
    let [result] = &response.results[..] else {
        return Err(Failure::WRONG_ANSWER);
    };
    match result.receipt.as_ref().map(|receipt| &receipt.messages[..]) {
        Some([range]) if range.count == 1 && range.topic_id == TOPIC && result.row_count == 1 => {
            Ok(range.first_offset)
        }
        _ => Err(Failure::WRONG_ANSWER),
    }
}

fn outcomes(measured: &Measured<Requests<Inserts>>) -> (Vec<u64>, u64) {
    let work = measured.callers.iter().map(|caller| &caller.work);
    let unknown = work.clone().map(|work| work.unknown).sum();
    let offsets = work.flat_map(|work| &work.offsets).copied();
    (offsets.collect(), unknown)
}

/// Verified rows and messages of a step, including the warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    acknowledged: u64,
    /// Number of inserts with an unknown outcome that took effect.
    found: u64,
}

impl Verified {
    fn text(&self) -> String {
        let mut text = format!("{} rows acknowledged, one message each", self.acknowledged);
        if self.found > 0 {
            text += &format!(" (and {} with an unknown outcome)", self.found);
        }
        text
    }
}

/// Checks that the offsets in `before..after` belong to the acknowledged rows, one each, and to at
/// most `unknown` others. No other program may write to the topic meanwhile.
fn verify(
    before: u64,
    after: u64,
    mut offsets: Vec<u64>,
    unknown: u64,
) -> Result<Verified, Discrepancy> {
    offsets.sort_unstable();
    if let Some(pair) = offsets.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(Discrepancy::Twice(pair[0]));
    }
    let outside = |offset: &&u64| !(before..after).contains(*offset);
    if let Some(offset) = offsets.iter().find(outside) {
        return Err(Discrepancy::Outside(*offset));
    }
    let rows = offsets.len() as u64;
    let messages = after - before;
    let found = messages - rows;
    if found > unknown {
        return Err(Discrepancy::Surplus {
            messages,
            rows,
            unknown,
        });
    }
    Ok(Verified {
        acknowledged: rows,
        found,
    })
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;
    use serde_json::Value;

    use super::*;

    #[test]
    fn acknowledged_rows_fill_the_offsets() {
        let verified = verify(10, 13, vec![12, 10, 11], 0).unwrap();
        assert_eq!(verified.text(), "3 rows acknowledged, one message each");
        assert_eq!(verify(10, 10, vec![], 5).unwrap().found, 0);
    }

    #[test]
    fn inserts_with_an_unknown_outcome_may_exist() {
        let verified = verify(0, 3, vec![0, 2], 1).unwrap();
        assert_eq!(
            verified.text(),
            "2 rows acknowledged, one message each (and 1 with an unknown outcome)"
        );
        assert_eq!(verify(0, 2, vec![0, 1], 1).unwrap().found, 0);
    }

    #[test]
    fn lost_duplicate_and_extra_messages_are_found() {
        assert_eq!(verify(0, 2, vec![0, 1, 2], 0), Err(Discrepancy::Outside(2)));
        assert_eq!(verify(5, 6, vec![4], 0), Err(Discrepancy::Outside(4)));
        assert_eq!(verify(0, 2, vec![1, 1], 0), Err(Discrepancy::Twice(1)));
        let surplus = Discrepancy::Surplus {
            messages: 3,
            rows: 1,
            unknown: 1,
        };
        assert_eq!(verify(0, 3, vec![0], 1), Err(surplus));
    }

    fn reply(result: &Value) -> Reply {
        let body = json!({"status": "success", "results": [result], "took": 1.0});
        Reply {
            status: StatusCode::OK,
            body: body.to_string().into(),
        }
    }

    #[test]
    fn an_insert_must_return_one_row_with_one_message() {
        let range = |count: u64, topic: &str| {
            let place = json!({"topic_id": topic, "partition_id": 0, "first_offset": 7});
            let mut range = place.as_object().unwrap().clone();
            range.insert("count".into(), json!(count));
            range
        };
        let result = |rows: u64, ranges: Value| {
            let receipt = json!({"index": 3, "messages": ranges});
            reply(&json!({"row_count": rows, "receipt": receipt}))
        };
        assert_eq!(message_offset(&result(1, json!([range(1, TOPIC)]))), Ok(7));
        for wrong in [
            result(0, json!([range(1, TOPIC)])),
            result(1, json!([range(2, TOPIC)])),
            result(1, json!([range(1, "bench.other")])),
            result(1, json!([])),
            reply(&json!({"row_count": 1})),
        ] {
            assert_eq!(message_offset(&wrong), Err(Failure::WRONG_ANSWER));
        }
    }

    #[test]
    fn clients_use_all_bodies_from_different_starts() {
        let bodies = bodies::inserts(TABLE);
        let mut first = Inserts::new(bodies.clone(), 0);
        let mut second = Inserts::new(bodies.clone(), 1);
        assert_ne!(first.next(), second.next());
        for _ in 1..bodies.len() {
            first.next();
        }
        assert_eq!(first.next(), bodies[0]);
    }
}
