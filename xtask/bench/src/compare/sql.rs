//! Measures statements on many rows: COPY, GROUP BY, SELECT, and CREATE INDEX while a client
//! inserts more rows. Some statements also run on few rows, to show whether they depend on the size
//! of the table. Duet and PostgreSQL get the same statements over PostgreSQL's protocol.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::SinkExt;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error};

use super::results::{Results, SqlTimes, TableTimes};
use super::session::{Server, Session};
use crate::bodies::{self, Numbers, Row};
use crate::error::BenchError;
use crate::recorder::{Failure, Latency, Recorder};
use crate::step::{self, Caller, Length};

/// Name of the client in errors.
const NAME: &str = "SQL client";
/// Number of rows for COPY, GROUP BY and SELECT. The index can be built on more rows.
pub const ROWS: u32 = 1_000_000;
/// Number of rows in the small table.
const FEW_ROWS: u32 = 1_000;
/// Number of clients that insert and select rows in tables of both sizes.
pub const CLIENTS: u32 = 16;
/// Number of different values in the column `amount`.
const AMOUNTS: i64 = 1_000_003;
/// Number of rows that a SELECT by a range of amounts returns on average.
const ROWS_IN_RANGE: i64 = 10;
/// Number of rows that the client sends at once.
const ROWS_PER_PIECE: u32 = 500;
/// Length of the text in a row. The whole row has about 100 bytes.
const NOTE_BYTES: usize = 80;

const TABLE: &str = "CREATE TABLE payments (id BIGINT PRIMARY KEY, category BIGINT NOT NULL, \
                     amount BIGINT NOT NULL, note TEXT NOT NULL)";
/// Lets Duet commit the rows of COPY in parts, because it limits the size of a transaction. The
/// setting has no effect in PostgreSQL.
const IN_PARTS: &str = "SET duet.copy_in_parts = on";
const COPY: &str = "COPY payments FROM STDIN";
const GROUP: &str = "SELECT category, count(*), sum(amount) FROM payments GROUP BY category";
const SELECT: &str = "SELECT id, category, amount, note FROM payments WHERE id = $1";
const INSERT: &str = "INSERT INTO payments (id, category, amount, note) VALUES ($1, $2, $3, $4)";
const INDEX: &str = "CREATE INDEX CONCURRENTLY IF NOT EXISTS payments_amount ON payments (amount)";
const RANGE: &str = "SELECT id, amount FROM payments WHERE amount >= $1 AND amount < $2";
const SMALLEST: &str = "SELECT id, amount FROM payments ORDER BY amount LIMIT 10";
/// PostgreSQL needs statistics to choose good plans. In Duet, the statement has no effect.
const ANALYZE: &str = "ANALYZE payments";

/// Runs all statements on a server. The index is built on `rows_millions` million rows.
pub async fn measure(
    server: &Server,
    subject: &'static str,
    rows_millions: u32,
    results: &mut Results,
) -> Result<(), BenchError> {
    let length = results.steps.length();
    let step = length.counted;
    let payments = Arc::new(Payments(bodies::rows()));
    let client = server.connect().await?;
    run(&client, TABLE).await?;
    load(&client, &payments, 0..FEW_ROWS).await?;
    build_index(&client).await.map_err(BenchError::of(NAME))?;
    let few = measure_table(server, &payments, FEW_ROWS, FEW_ROWS, length).await?;
    run(&client, "DROP TABLE payments").await?;

    run(&client, TABLE).await?;
    let load_rows_per_second = load(&client, &payments, 0..ROWS).await?;

    check_groups(&client).await?;
    let group = async || client.query(GROUP, &[]).await.map(drop);
    let group = repeat("GROUP BY", lasting(step), group).await?;
    let session = Session::open(server, SELECT).await?;
    let mut numbers = Numbers::new(0);
    let select = async || {
        let id = numbers.below(ROWS as usize) as i64;
        let row = session.client.query_one(&session.statement, &[&id]).await;
        row.map(drop)
    };
    let select = repeat("SELECT by key", lasting(step), select).await?;

    let indexed_rows = rows_millions * 1_000_000;
    if indexed_rows > ROWS {
        load(&client, &payments, ROWS..indexed_rows).await?;
    }
    let session = Session::open(server, INSERT).await?;
    let mut next_id = indexed_rows;
    let mut insert = async || {
        let id = next_id;
        next_id += 1;
        payments.insert(&session, id).await
    };
    let insert_before_index = repeat("INSERT", lasting(step), &mut insert).await?;
    let begin = Instant::now();
    let build = tokio::spawn(async move {
        build_index(&client).await?;
        Ok::<Duration, Error>(begin.elapsed())
    });
    let is_building = || !build.is_finished();
    let insert_during_index = repeat("INSERT beside CREATE INDEX", is_building, &mut insert);
    let insert_during_index = insert_during_index.await?;
    let index_time = build.await?.map_err(BenchError::of(NAME))?;
    let many = measure_table(server, &payments, indexed_rows, next_id, length).await?;
    let times = SqlTimes {
        subject,
        load_rows_per_second,
        group,
        select,
        indexed_rows,
        index_seconds: index_time.as_secs_f64(),
        insert_before_index,
        insert_during_index,
        few,
        many,
    };
    println!("{times:.2?}");
    results.sql.push(times);
    Ok(())
}

/// Measures statements on a table with an index and this number of rows. `next_id` is the id of the
/// next new row.
async fn measure_table(
    server: &Server,
    payments: &Arc<Payments>,
    rows: u32,
    next_id: u32,
    length: Length,
) -> Result<TableTimes, BenchError> {
    run(&server.connect().await?, ANALYZE).await?;
    let session = Session::open(server, RANGE).await?;
    let width = (AMOUNTS * ROWS_IN_RANGE / i64::from(rows)).max(1);
    let mut numbers = Numbers::new(0);
    let select = async || {
        let low = numbers.below((AMOUNTS - width) as usize) as i64;
        let high = low + width;
        let Session { client, statement } = &session;
        let found = client.query(statement, &[&low, &high]).await;
        found.map(drop)
    };
    let range = repeat("SELECT by a range", lasting(length.counted), select).await?;
    let session = Session::open(server, SMALLEST).await?;
    let select = async || {
        let found = session.client.query(&session.statement, &[]).await;
        found.map(drop)
    };
    let smallest = repeat("ORDER BY and LIMIT", lasting(length.counted), select).await?;

    let mut selects = Vec::new();
    let mut inserts = Vec::new();
    let next_id = Arc::new(AtomicU32::new(next_id));
    for client in 0..CLIENTS {
        selects.push(Selects {
            session: Session::open(server, SELECT).await?,
            rows,
            numbers: Numbers::new(u64::from(client)),
        });
        inserts.push(Inserts {
            session: Session::open(server, INSERT).await?,
            payments: Arc::clone(payments),
            next_id: Arc::clone(&next_id),
        });
    }
    Ok(TableTimes {
        rows,
        // The INSERTs follow at the end, because they enlarge the table.
        select_per_second: rate("SELECT by key", selects, length).await?,
        insert_per_second: rate("INSERT", inserts, length).await?,
        range,
        smallest,
    })
}

/// Runs a step and returns the number of statements per second. Returns an error if one failed.
async fn rate<C: Caller>(
    name: &'static str,
    callers: Vec<C>,
    length: Length,
) -> Result<f64, BenchError> {
    let measured = step::run(callers, length, &[]).await?;
    let recorder = &measured.recorder;
    if !recorder.errors().is_empty() {
        return Err(BenchError::Refused {
            request: name,
            code: recorder.errors_text(),
        });
    }
    let rate = recorder.successes() as f64 / measured.elapsed.as_secs_f64();
    println!("{name}, {CLIENTS} clients: {rate:.0}/s");
    Ok(rate)
}

/// A client that selects random rows by their key.
struct Selects {
    session: Session,
    /// Number of rows with consecutive ids from 0.
    rows: u32,
    numbers: Numbers,
}

impl Caller for Selects {
    async fn call(&mut self) -> Result<(), Failure> {
        let id = self.numbers.below(self.rows as usize) as i64;
        let Session { client, statement } = &self.session;
        let row = client.query_one(statement, &[&id]).await;
        row.map(drop).map_err(|error| self.session.failure(&error))
    }
}

/// A client that inserts new rows.
struct Inserts {
    session: Session,
    payments: Arc<Payments>,
    /// Id of the next row of any client.
    next_id: Arc<AtomicU32>,
}

impl Caller for Inserts {
    async fn call(&mut self) -> Result<(), Failure> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let inserted = self.payments.insert(&self.session, id).await;
        inserted.map_err(|error| self.session.failure(&error))
    }
}

/// Runs a statement without a result.
async fn run(client: &Client, sql: &str) -> Result<(), BenchError> {
    let finished = client.batch_execute(sql).await;
    finished.map_err(BenchError::of(NAME))
}

/// Loads rows and returns their number per second.
async fn load(client: &Client, payments: &Payments, ids: Range<u32>) -> Result<f64, BenchError> {
    let begin = Instant::now();
    let copied = copy(client, payments, ids).await;
    let rows = copied.map_err(BenchError::of(NAME))?;
    let rate = rows as f64 / begin.elapsed().as_secs_f64();
    println!("COPY: {rows} rows, {rate:.0}/s");
    Ok(rate)
}

async fn copy(client: &Client, payments: &Payments, ids: Range<u32>) -> Result<u64, Error> {
    client.batch_execute(IN_PARTS).await?;
    let mut sink = pin!(client.copy_in::<str, Bytes>(COPY).await?);
    for lines in payments.lines(ids) {
        if sink.feed(lines).await.is_err() {
            // A failed copy closes the sink. Its error comes from `finish`.
            break;
        }
    }
    sink.finish().await
}

/// Returns an error unless the counts of all groups add up to the number of rows.
async fn check_groups(client: &Client) -> Result<(), BenchError> {
    let groups = client.query(GROUP, &[]).await;
    let groups = groups.map_err(BenchError::of(NAME))?;
    let rows: i64 = groups.iter().map(|group| group.get::<_, i64>(1)).sum();
    if rows == i64::from(ROWS) {
        return Ok(());
    }
    Err(BenchError::Refused {
        request: GROUP,
        code: format!("the groups have {rows} rows"),
    })
}

/// Creates the index and waits until it is complete.
async fn build_index(client: &Client) -> Result<(), Error> {
    loop {
        match client.batch_execute(INDEX).await {
            // After 30 s, Duet returns this error and continues in the background. Sending the same
            // statement again waits for the same index.
            Err(error) if error.code() == Some(&SqlState::TRANSACTION_RESOLUTION_UNKNOWN) => {}
            result => return result,
        }
    }
}

/// Returns a function that returns true until this time has passed.
fn lasting(duration: Duration) -> impl FnMut() -> bool {
    let begin = Instant::now();
    move || begin.elapsed() < duration
}

/// Runs a statement at least once, and again while the condition is true. Returns its latencies.
async fn repeat(
    name: &str,
    mut condition: impl FnMut() -> bool,
    mut run: impl AsyncFnMut() -> Result<(), Error>,
) -> Result<Latency, BenchError> {
    let mut recorder = Recorder::default();
    loop {
        let begin = Instant::now();
        run().await.map_err(BenchError::of(NAME))?;
        recorder.success(begin.elapsed());
        if !condition() {
            break;
        }
    }
    let latency = recorder.latency().expect("the statement has succeeded");
    println!("{name}: {} times, {latency:.2?}", recorder.successes());
    Ok(latency)
}

/// The rows of the table. Their values depend only on their ids.
struct Payments(Vec<Row>);

/// A row of the table.
struct Payment<'a> {
    id: i64,
    category: i64,
    amount: i64,
    note: &'a str,
}

impl Payments {
    fn payment(&self, id: u32) -> Payment<'_> {
        let text = &self.0[id as usize % self.0.len()].msg;
        let id = i64::from(id);
        Payment {
            id,
            category: id % 100,
            // These values are not in the order of the ids, so the index must sort them.
            amount: id * 7_919 % AMOUNTS,
            note: &text[..NOTE_BYTES],
        }
    }

    /// Returns the lines of COPY for some rows, in pieces.
    fn lines(&self, ids: Range<u32>) -> impl Iterator<Item = Bytes> {
        let pieces = ids.clone().step_by(ROWS_PER_PIECE as usize);
        pieces.map(move |first| {
            let mut lines = String::new();
            for id in first..ids.end.min(first + ROWS_PER_PIECE) {
                let Payment {
                    id,
                    category,
                    amount,
                    note,
                } = self.payment(id);
                lines += &format!("{id}\t{category}\t{amount}\t{note}\n");
            }
            Bytes::from(lines)
        })
    }

    async fn insert(&self, session: &Session, id: u32) -> Result<(), Error> {
        let Payment {
            id,
            category,
            amount,
            note,
        } = self.payment(id);
        let Session { client, statement } = session;
        let values: [&(dyn ToSql + Sync); 4] = [&id, &category, &amount, &note];
        client.execute(statement, &values).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_has_a_line_of_about_100_bytes() {
        let payments = Payments(bodies::rows());
        let pieces: Vec<Bytes> = payments.lines(0..1_201).collect();
        assert_eq!(pieces.len(), 3);
        let text = String::from_utf8(pieces.concat()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 1_201);
        assert!(
            lines[1_200].starts_with("1200\t0\t502773\t"),
            "{}",
            lines[1_200]
        );
        for line in &lines {
            assert_eq!(line.split('\t').count(), 4);
            assert!((85..=110).contains(&line.len()), "{line}");
        }
        assert_eq!(payments.lines(5..5).count(), 0);
    }
}
