//! Measures Duet's main job: a client inserts a question, a worker leases its message, and commits
//! an answer together with the acknowledgement. Each client has one question at a time.

pub mod duet;
pub mod postgres;

use super::session::Server;
use crate::error::BenchError;

/// Duration of a lease, in seconds.
const LEASE_SECONDS: u64 = 60;

/// Returns the statements that create the tables of one way to work, in a schema of its own. `id`
/// defines the primary key.
fn tables(schema: &str, id: &str) -> String {
    format!(
        "CREATE SCHEMA {schema};
CREATE TABLE {schema}.questions (id {id} PRIMARY KEY, client INT NOT NULL, body TEXT NOT NULL);
CREATE TABLE {schema}.answers (id {id} PRIMARY KEY, question TEXT NOT NULL, body TEXT NOT NULL);"
    )
}

/// Checks that each question has exactly one answer.
async fn check_answers(server: &Server, schema: &str) -> Result<(), BenchError> {
    let sql = format!(
        "SELECT (SELECT count(*) FROM {schema}.questions), count(*), count(DISTINCT question) \
         FROM {schema}.answers"
    );
    let counts = server.connect().await?.query_one(&sql, &[]).await;
    let counts = counts.map_err(BenchError::of("the count of answers"))?;
    let [questions, answers, answered]: [i64; 3] = [0, 1, 2].map(|at| counts.get(at));
    if [answers, answered] == [questions; 2] {
        return Ok(());
    }
    Err(BenchError::Answers {
        questions,
        answers,
        answered,
    })
}
