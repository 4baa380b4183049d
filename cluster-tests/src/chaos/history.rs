//! Records all requests and responses of a run, one JSON line each.
//!
//! The file is only for people who analyse a failed run; the checks keep their own data in memory.
//! Its lines are in the order of the responses.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use client::api::SqlRequest;
use client::api::sql::SqlResponse;
use client::{Answer, Client, Error, RequestOptions};
use rand::RngExt;
use serde_json::json;

/// Outcome of a request as known to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request succeeded.
    Ok,
    /// The request certainly had no effect.
    Fail,
    /// The request may have taken effect, or may still do so.
    Unknown,
}

impl Outcome {
    /// Returns the outcome of a request.
    pub fn of<T>(answer: &Result<T, Error>) -> Outcome {
        match answer {
            Ok(_) => Outcome::Ok,
            Err(Error::Unknown(_)) => Outcome::Unknown,
            Err(_) => Outcome::Fail,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Unknown => "unknown",
        }
    }
}

/// A request with its response.
#[derive(Debug)]
pub struct RecordedRequest<T> {
    /// Time of the request, in ns since the start of the run.
    pub invoke_ns: u64,
    /// Time of the response or the error, in ns since the start of the run.
    pub return_ns: u64,
    /// The response.
    pub answer: Result<Answer<T>, Error>,
}

impl<T> RecordedRequest<T> {
    /// Returns the outcome as known to the client.
    pub fn outcome(&self) -> Outcome {
        Outcome::of(&self.answer)
    }
}

impl RecordedRequest<SqlResponse> {
    /// Returns the log index at which a write was committed, from the receipt in its response.
    pub fn receipt(&self) -> Option<u64> {
        let answer = self.answer.as_ref().ok()?;
        let mut results = answer.results.iter().rev();
        results.find_map(|result| Some(result.receipt.as_ref()?.index))
    }
}

/// The history of a run. Clones write to the same file.
#[derive(Clone, Debug)]
pub struct History {
    started: Instant,
    file: Arc<Mutex<BufWriter<File>>>,
    path: Arc<PathBuf>,
}

impl History {
    /// Creates a history in a new file.
    pub fn create(path: &Path) -> io::Result<History> {
        let file = File::create(path)?;
        Ok(History {
            started: Instant::now(),
            file: Arc::new(Mutex::new(BufWriter::new(file))),
            path: Arc::new(path.to_owned()),
        })
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the time since the start of the run, in ns.
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Returns a client whose requests are recorded under this name.
    pub fn recorder(&self, name: impl Into<String>, client: Client) -> RecordingClient {
        RecordingClient {
            name: name.into(),
            client,
            history: self.clone(),
        }
    }

    /// Records a request. `client`, `op` and `key` are names that the workload chooses for the
    /// client, the operation and the row or message.
    pub fn note<T>(
        &self,
        client: &str,
        op: &str,
        key: &str,
        told: &RecordedRequest<T>,
        index: Option<u64>,
    ) {
        let answer = told.answer.as_ref();
        let line = json!({
            "client": client, "op": op, "key": key,
            "invoke_ns": told.invoke_ns, "return_ns": told.return_ns,
            "outcome": told.outcome().name(),
            "commit_index": index.or(answer.ok().and_then(|answer| answer.index)),
            "node": answer.ok().and_then(|answer| answer.node),
            "error": answer.err().map(ToString::to_string),
        });
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(file, "{line}").expect("the history file is writable");
    }

    /// Writes buffered lines to the file.
    pub fn flush(&self) {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.flush().expect("the history file is writable");
    }
}

/// A client whose requests are recorded.
#[derive(Clone, Debug)]
pub struct RecordingClient {
    name: String,
    client: Client,
    history: History,
}

impl RecordingClient {
    /// Returns the underlying client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the time since the start of the run, in ns.
    pub fn now_ns(&self) -> u64 {
        self.history.now_ns()
    }

    /// Returns a client for a random node.
    pub fn anywhere(&self) -> Client {
        let nodes = self.client.urls().len();
        self.client.pinned_to(rand::rng().random_range(0..nodes))
    }

    /// Runs statements on a random node.
    pub async fn sql(
        &self,
        op: &str,
        key: &str,
        sql: impl Into<String>,
        options: &RequestOptions,
    ) -> RecordedRequest<SqlResponse> {
        let request = SqlRequest::new(sql);
        let client = self.anywhere();
        let told = self.time(client.execute(&request, options)).await;
        let index = told.receipt();
        self.history.note(&self.name, op, key, &told, index);
        told
    }

    /// Sends `request` and records its response.
    pub async fn tell<T>(
        &self,
        op: &str,
        key: &str,
        request: impl Future<Output = Result<Answer<T>, Error>>,
    ) -> RecordedRequest<T> {
        let told = self.time(request).await;
        self.history.note(&self.name, op, key, &told, None);
        told
    }

    async fn time<T>(
        &self,
        request: impl Future<Output = Result<Answer<T>, Error>>,
    ) -> RecordedRequest<T> {
        let invoke_ns = self.history.now_ns();
        let answer = request.await;
        RecordedRequest {
            invoke_ns,
            return_ns: self.history.now_ns(),
            answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn each_request_is_one_line() {
        let directory = tempfile::tempdir().unwrap();
        let history = History::create(&directory.path().join("h")).unwrap();
        let answer = |answer| RecordedRequest {
            invoke_ns: 1,
            return_ns: 2,
            answer,
        };
        let mut body = Answer::new((), String::new());
        (body.index, body.node) = (Some(7), Some(3));
        history.note("a-1", "append", "k", &answer(Ok(body)), Some(6));
        let refused = Error::Unreachable { tried: Vec::new() };
        history.note::<()>("a-1", "read", "k", &answer(Err(refused)), None);
        history.flush();
        let text = std::fs::read_to_string(history.path()).unwrap();
        let lines: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(lines.len(), 2);
        assert_eq!(lines[0]["outcome"], "ok");
        assert_eq!(
            (&lines[0]["commit_index"], &lines[0]["node"]),
            (&json!(6), &json!(3))
        );
        assert_eq!(lines[1]["outcome"], "fail");
    }
}
