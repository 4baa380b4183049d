//! The requests of each workload, and the namespace that they use.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::SqlRequest;
use client::{Client, Consumer, ConsumerOptions, Error, RequestOptions};
use rand::RngExt;
use rand::distr::{Alphanumeric, SampleString};
use tokio::time::Instant;
use ulid::Ulid;

use super::recorder::Recorder;

/// Length of the text in each row.
const TEXT_BYTES: usize = 200;
/// Number of rows that exist before the first workload starts.
const ROWS: u64 = 5_000;
/// Number of the initial rows that one statement inserts.
const ROWS_AT_ONCE: usize = 500;
/// Pause after an error, so that it is not counted thousands of times.
const PAUSE: Duration = Duration::from_millis(50);

/// The request that a client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Insert a row of 200 bytes, which also creates a message
    Insert,
    /// Read a random row by its primary key
    Select,
    /// Consume a message in a group and acknowledge it
    Consume,
}

impl Workload {
    /// All workloads.
    pub const ALL: &[Workload] = &[Workload::Insert, Workload::Select, Workload::Consume];

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Insert => "insert",
            Workload::Select => "select",
            Workload::Consume => "consume",
        }
    }
}

/// A table and its topic, in a namespace that only this run of `duet bench` uses.
pub struct Load {
    client: Client,
    namespace: String,
    /// Id of the next row.
    next_row: AtomicU64,
    /// Number of the current consumer group. When a group has received all messages, the consumers
    /// switch to a new group, which receives all messages again.
    group: AtomicU64,
}

impl Load {
    pub fn new(client: Client) -> Load {
        Load {
            client,
            namespace: format!("bench_{}", Ulid::generate().to_string().to_lowercase()),
            next_row: AtomicU64::new(0),
            group: AtomicU64::new(0),
        }
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    pub async fn create_namespace(&self) -> Result<(), Error> {
        let sql = format!("CREATE NAMESPACE {}", self.namespace);
        self.once(sql).await
    }

    /// Drops the namespace, if it exists, with everything in it.
    pub async fn drop_namespace(&self) -> Result<(), Error> {
        let sql = format!("DROP NAMESPACE IF EXISTS {} CASCADE", self.namespace);
        self.once(sql).await
    }

    /// Creates the table and the topic with some rows and messages.
    pub async fn create_rows(&self) -> Result<(), Error> {
        let ns = &self.namespace;
        let statements = [
            format!("CREATE TABLE {ns}.rows (id BIGINT PRIMARY KEY, body TEXT NOT NULL)"),
            format!("CREATE TOPIC {ns}.events"),
            format!("ALTER TOPIC {ns}.events ADD SOURCE {ns}.rows ON INSERT"),
        ];
        for sql in statements {
            self.once(sql).await?;
        }
        for first in (0..ROWS).step_by(ROWS_AT_ONCE) {
            let ids = first..ROWS.min(first + ROWS_AT_ONCE as u64);
            self.once(insert(ns, ids)).await?;
        }
        self.next_row.store(ROWS, Ordering::Relaxed);
        Ok(())
    }

    /// Runs a statement with an idempotency key, so that the client can retry it.
    async fn once(&self, sql: String) -> Result<(), Error> {
        let options = RequestOptions::idempotent(Ulid::generate().to_string());
        let request = SqlRequest::new(sql);
        self.client.execute(&request, &options).await.map(drop)
    }

    /// Sends requests to a node until `end`.
    pub async fn repeat(
        self: Arc<Load>,
        workload: Workload,
        node: Client,
        end: Instant,
    ) -> Recorder {
        let mut recorder = Recorder::default();
        while Instant::now() < end {
            let begin = Instant::now();
            let done = match workload {
                Workload::Insert => self.insert(&node).await.map(|()| true),
                Workload::Select => self.select(&node).await.map(|()| true),
                Workload::Consume => self.consume(&node).await,
            };
            match done {
                Ok(true) => recorder.success(begin.elapsed()),
                Ok(false) => {}
                Err(error) => {
                    recorder.failure(error);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        recorder
    }

    async fn insert(&self, node: &Client) -> Result<(), Error> {
        let id = self.next_row.fetch_add(1, Ordering::Relaxed);
        let sql = format!(
            "INSERT INTO {}.rows (id, body) VALUES ($1, $2)",
            self.namespace
        );
        node.sql_params(sql, vec![id.into(), text().into()])
            .await
            .map(drop)
    }

    async fn select(&self, node: &Client) -> Result<(), Error> {
        let id = rand::rng().random_range(0..ROWS);
        let sql = format!("SELECT id, body FROM {}.rows WHERE id = $1", self.namespace);
        let request = SqlRequest::with_params(sql, vec![id.into()]);
        node.execute(&request, &RequestOptions::read())
            .await
            .map(drop)
    }

    /// Consumes and acknowledges one message. Returns false if there was none.
    async fn consume(&self, node: &Client) -> Result<bool, Error> {
        let group = self.group.load(Ordering::Relaxed);
        let mut options = ConsumerOptions::default();
        options.limit = Some(1);
        options.timeout_seconds = 0;
        let topic = format!("{}.events", self.namespace);
        let consumer = Consumer::new(node.clone(), topic, format!("group-{group}"), options);
        let Some(batch) = consumer.next_batch().await? else {
            self.group.fetch_max(group + 1, Ordering::Relaxed);
            return Ok(false);
        };
        consumer.ack(&batch).await.map(|()| true)
    }
}

/// Returns a statement that inserts rows with these ids.
fn insert(namespace: &str, ids: Range<u64>) -> String {
    let rows: Vec<String> = ids.map(|id| format!("({id}, '{}')", text())).collect();
    format!(
        "INSERT INTO {namespace}.rows (id, body) VALUES {}",
        rows.join(", ")
    )
}

/// Returns a random text, so that compression does not change the results much.
fn text() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), TEXT_BYTES)
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn workloads_have_the_names_of_the_command_line() {
        assert_eq!(Workload::ALL, Workload::value_variants());
        for workload in Workload::ALL {
            let value = workload.to_possible_value().unwrap();
            assert_eq!(value.get_name(), workload.name());
        }
    }

    #[test]
    fn a_statement_for_many_rows_is_valid() {
        let sql = insert("n", 0..ROWS_AT_ONCE as u64);
        assert!(sql.len() < types::limits::SQL_MAX_BYTES);
        assert!(sql::parse(&sql).is_ok());
    }
}
