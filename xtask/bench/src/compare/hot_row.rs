//! Measures how fast clients change the same row of Duet.

use std::slice;

use api::SqlRequest;
use bytes::Bytes;

use super::results::{DUET, Operation, Results};
use crate::connection::Reply;
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::requests::{self, Endpoint, Work};
use crate::step;
use crate::workload::{Bench, sql_success};

/// Numbers of clients to compare.
const CLIENTS: [u32; 2] = [8, 64];
const CREATE: &str =
    "CREATE SHARED TABLE bench.counters (id BIGINT PRIMARY KEY, n BIGINT NOT NULL)";
const INSERT: &str = "INSERT INTO bench.counters (id, n) VALUES (1, 0)";
const UPDATE: &str = "UPDATE bench.counters SET n = n + 1 WHERE id = 1";

/// Creates the row and runs a step for each number of clients, at the leader.
pub async fn measure(
    bench: &Bench,
    leader: &Endpoint,
    results: &mut Results,
) -> Result<(), BenchError> {
    for sql in [CREATE, INSERT] {
        bench.client.sql(sql).await?;
    }
    let body = serde_json::to_vec(&SqlRequest::new(UPDATE)).expect("strings are JSON");
    let body = Bytes::from(body);
    for clients in CLIENTS {
        let work = (0..clients).map(|_| Increments(body.clone())).collect();
        let callers = requests::connect(slice::from_ref(leader), work).await?;
        let measured = step::run(callers, results.steps.length(), &bench.processes).await?;
        results.add(Operation::HotRow, DUET, clients, &measured)?;
    }
    Ok(())
}

/// The updates of one client.
struct Increments(Bytes);

impl Work for Increments {
    fn next(&mut self) -> Bytes {
        self.0.clone()
    }

    fn check(&mut self, reply: &Reply) -> Result<(), Failure> {
        match &sql_success(reply)?.results[..] {
            [result] if result.row_count == 1 => Ok(()),
            _ => Err(Failure::WRONG_ANSWER),
        }
    }
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_update_must_change_the_row() {
        let mut work = Increments(Bytes::from_static(b"{}"));
        let mut check = |rows: u64| {
            let results = json!([{"row_count": rows}]);
            let body = json!({"status": "success", "results": results, "took": 1.0});
            work.check(&Reply {
                status: StatusCode::OK,
                body: body.to_string().into(),
            })
        };
        assert_eq!(check(1), Ok(()));
        assert_eq!(check(0), Err(Failure::WRONG_ANSWER));
    }
}
