//! Jobs in PostgreSQL, with PGMQ and with a plain table. Each commit is one prepared statement, and
//! a client is its own worker, so it never has to wait for a notification.

use std::path::Path;
use std::sync::Arc;

use futures::future::try_join_all;
use tokio_postgres::{Error, Statement};

use super::{LEASE_SECONDS, check_answers, tables};
use crate::bodies::{self, Numbers, Row};
use crate::compare::postgres::{NAME, start};
use crate::compare::results::{Operation, Results};
use crate::compare::session::{Server, Session};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::servers::Servers;
use crate::step::{self, Caller};
use crate::usage::Process;

/// The SQL of a queue.
struct Queue {
    subject: &'static str,
    schema: &'static str,
    create: &'static str,
    /// The table with the messages.
    table: &'static str,
    /// Adds a message for the row in `question`.
    send: &'static str,
    /// Leases a message for `$1` seconds, and returns its id and its JSON.
    lease: &'static str,
    /// Removes the message `$3`, and returns a row if it existed.
    remove: &'static str,
    /// True if the commit of an answer also leases the next message, as Duet's workers do.
    leases_next: bool,
}

const PGMQ: Queue = Queue {
    subject: "PGMQ",
    schema: "with_pgmq",
    create: "SELECT pgmq.create('work')",
    table: "pgmq.q_work",
    send: "SELECT pgmq.send('work', to_jsonb(question)) FROM question",
    lease: "SELECT msg_id, message::text FROM pgmq.read('work', $1, 1)",
    remove: "SELECT WHERE pgmq.delete('work', $3::bigint)",
    leases_next: false,
};

const TABLE: Queue = Queue {
    subject: "PostgreSQL, SKIP LOCKED",
    schema: "with_table",
    create: "CREATE TABLE IF NOT EXISTS work (\
             id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, \
             visible TIMESTAMPTZ NOT NULL DEFAULT '-infinity', message JSONB NOT NULL)",
    table: "work",
    send: "INSERT INTO work (message) SELECT to_jsonb(question) FROM question",
    lease: "UPDATE work SET visible = now() + $1::int * interval '1 s' WHERE id = (SELECT id FROM \
            work WHERE visible <= now() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) \
            RETURNING id, message::text",
    remove: "DELETE FROM work WHERE id = $3 RETURNING id",
    leases_next: false,
};

const TWO_COMMITS: Queue = Queue {
    subject: "PostgreSQL, two commits",
    schema: "with_two_commits",
    leases_next: true,
    ..TABLE
};

/// Starts a primary with its standbys, and measures the table and, given its SQL, PGMQ.
pub async fn measure(
    servers: &mut Servers,
    pgmq: Option<&Path>,
    results: &mut Results,
) -> Result<(), BenchError> {
    let primary = start(servers, results).await?;
    let processes = [vec![Process::own()], servers.processes()].concat();
    let admin = primary.connect().await?;
    let run = async |sql: &str| admin.batch_execute(sql).await.map_err(BenchError::of(NAME));
    if let Some(path) = pgmq {
        run(&std::fs::read_to_string(path).map_err(BenchError::at(path))?).await?;
    }
    let rows: Arc<[Row]> = bodies::rows().into();
    for queue in pgmq
        .map(|_| &PGMQ)
        .into_iter()
        .chain([&TABLE, &TWO_COMMITS])
    {
        run(&tables(queue.schema, "BIGINT GENERATED ALWAYS AS IDENTITY")).await?;
        run(queue.create).await?;
        for clients in results.steps.clients.clone() {
            let callers = (0..clients).map(|number| Client::open(&primary, queue, number, &rows));
            let callers = try_join_all(callers).await?;
            let mut measured = step::run(callers, results.steps.length(), &processes).await?;
            results.add(Operation::Job, queue.subject, clients, &measured)?;
            if queue.leases_next {
                for caller in &mut measured.callers {
                    caller.answer_and_lease = None;
                    caller.answer().await.map_err(BenchError::of(NAME))?;
                }
            }
            // Dead rows would slow the next step down. After VACUUM, the planner would take the
            // queue for empty, and scan it.
            run(&format!("TRUNCATE {}", queue.table)).await?;
        }
        check_answers(&primary, queue.schema).await?;
    }
    Ok(())
}

/// A client that asks a question, and then answers any.
struct Client {
    /// Its statement inserts the question.
    session: Session,
    lease: Statement,
    answer: Statement,
    /// The statement that answers and leases the next message, if the queue has one.
    answer_and_lease: Option<Statement>,
    next: Option<tokio_postgres::Row>,
    number: i32,
    rows: Arc<[Row]>,
    numbers: Numbers,
}

impl Client {
    async fn open(
        server: &Server,
        queue: &Queue,
        number: u32,
        rows: &Arc<[Row]>,
    ) -> Result<Client, BenchError> {
        let Queue {
            schema,
            send,
            remove,
            ..
        } = queue;
        let ask = format!(
            "WITH question AS (INSERT INTO {schema}.questions (client, body) VALUES ($1, $2) \
             RETURNING *) {send}"
        );
        let insert =
            format!("INSERT INTO {schema}.answers (question, body) SELECT $1, $2 FROM done");
        let answer = format!("WITH done AS ({remove}) {insert}");
        let session = Session::open(server, &ask).await?;
        let client = &session.client;
        let prepared = tokio::try_join!(client.prepare(queue.lease), client.prepare(&answer));
        let (lease, answer) = prepared.map_err(BenchError::of(NAME))?;
        let mut caller = Client {
            session,
            lease,
            answer,
            answer_and_lease: None,
            next: None,
            number: number.cast_signed(),
            rows: Arc::clone(rows),
            numbers: Numbers::new(number.into()),
        };
        if queue.leases_next {
            let lease = queue.lease.replace("$1", &LEASE_SECONDS.to_string());
            let sql = format!("WITH done AS ({remove}), answer AS ({insert}) {lease}");
            let prepared = caller.session.client.prepare(&sql).await;
            caller.answer_and_lease = Some(prepared.map_err(BenchError::of(NAME))?);
            // The client stays one question ahead, so that there is a next message.
            caller.ask().await.map_err(BenchError::of(NAME))?;
        }
        Ok(caller)
    }

    async fn ask(&mut self) -> Result<u64, Error> {
        let Session { client, statement } = &self.session;
        let body = &self.rows[self.numbers.below(self.rows.len())].msg;
        client.execute(statement, &[&self.number, body]).await
    }

    /// Answers any question. `check_answers` notices if no row was inserted.
    async fn answer(&mut self) -> Result<(), Error> {
        let client = &self.session.client;
        // Others may lock all messages in the snapshot of the statement.
        let leased = loop {
            if let Some(row) = self.next.take() {
                break row;
            }
            self.next = client
                .query_opt(&self.lease, &[&(LEASE_SECONDS as i32)])
                .await?;
        };
        let id: i64 = leased.get(0);
        let question: serde_json::Value = serde_json::from_str(leased.get(1)).unwrap_or_default();
        let (key, body) = (question["id"].to_string(), question["body"].as_str());
        let statement = self.answer_and_lease.as_ref().unwrap_or(&self.answer);
        self.next = client.query_opt(statement, &[&key, &body, &id]).await?;
        Ok(())
    }

    async fn job(&mut self) -> Result<(), Error> {
        self.ask().await?;
        self.answer().await
    }
}

impl Caller for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        let done = self.job().await;
        done.map_err(|error| self.session.failure(&error))
    }
}
