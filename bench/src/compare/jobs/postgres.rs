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
}

const PGMQ: Queue = Queue {
    subject: "PGMQ",
    schema: "with_pgmq",
    create: "SELECT pgmq.create('work')",
    table: "pgmq.q_work",
    send: "SELECT pgmq.send('work', to_jsonb(question)) FROM question",
    lease: "SELECT msg_id, message::text FROM pgmq.read('work', $1, 1)",
    remove: "SELECT WHERE pgmq.delete('work', $3::bigint)",
};

const TABLE: Queue = Queue {
    subject: "PostgreSQL, SKIP LOCKED",
    schema: "with_table",
    create: "CREATE TABLE work (id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, \
             visible TIMESTAMPTZ NOT NULL DEFAULT '-infinity', message JSONB NOT NULL)",
    table: "work",
    send: "INSERT INTO work (message) SELECT to_jsonb(question) FROM question",
    lease: "UPDATE work SET visible = now() + $1::int * interval '1 s' WHERE id = (SELECT id FROM \
            work WHERE visible <= now() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) \
            RETURNING id, message::text",
    remove: "DELETE FROM work WHERE id = $3 RETURNING id",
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
    for queue in pgmq.map(|_| &PGMQ).into_iter().chain([&TABLE]) {
        run(&tables(queue.schema, "BIGINT GENERATED ALWAYS AS IDENTITY")).await?;
        run(queue.create).await?;
        for clients in results.steps.clients.clone() {
            let callers = (0..clients).map(|number| Client::open(&primary, queue, number, &rows));
            let callers = try_join_all(callers).await?;
            let measured = step::run(callers, results.steps.length(), &processes).await?;
            results.add(Operation::Job, queue.subject, clients, &measured)?;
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
        let answer = format!(
            "WITH done AS ({remove}) \
             INSERT INTO {schema}.answers (question, body) SELECT $1, $2 FROM done"
        );
        let session = Session::open(server, &ask).await?;
        let client = &session.client;
        let prepared = tokio::try_join!(client.prepare(queue.lease), client.prepare(&answer));
        let (lease, answer) = prepared.map_err(BenchError::of(NAME))?;
        Ok(Client {
            session,
            lease,
            answer,
            number: number.cast_signed(),
            rows: Arc::clone(rows),
            numbers: Numbers::new(number.into()),
        })
    }

    /// Returns the number of answers that were inserted.
    async fn job(&mut self) -> Result<u64, Error> {
        let Session { client, statement } = &self.session;
        let body = &self.rows[self.numbers.below(self.rows.len())].msg;
        client.execute(statement, &[&self.number, body]).await?;
        // Others may lock all messages in the snapshot of the statement.
        let leased = loop {
            if let Some(row) = client
                .query_opt(&self.lease, &[&(LEASE_SECONDS as i32)])
                .await?
            {
                break row;
            }
        };
        let id: i64 = leased.get(0);
        let question: serde_json::Value = serde_json::from_str(leased.get(1)).unwrap_or_default();
        let (key, body) = (question["id"].to_string(), question["body"].as_str());
        client.execute(&self.answer, &[&key, &body, &id]).await
    }
}

impl Caller for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        match self.job().await {
            Ok(1) => Ok(()),
            Ok(_) => Err(Failure::WRONG_ANSWER),
            Err(error) => Err(self.session.failure(&error)),
        }
    }
}
