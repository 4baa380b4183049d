//! A program for the Rust client of 5024a059. It must keep working, so never change it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::api::cluster::MemberRole;
use client::api::headers::Consistency;
use client::api::sql::{DataType, Status};
use client::api::topics::{AckRequest, ExtendRequest, NackRequest, Op, TopicPartition};
use client::api::{ConsumeRequest, Param, ResultSet, SqlRequest, SqlResponse, StartPosition};
use client::{
    Answer, Batch, Body, Client, Consumer, ConsumerOptions, Error, Failure, FileReference, Job,
    RequestOptions, Safety, UnknownCause, Upload, WorkerOptions,
};
use serde_json::{Value, json};

type Done<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PASSWORD: &str = "correct horse 9";
const ASK: &str =
    "INSERT INTO chat.messages (id, chat_id, author, body) VALUES ($1, 'a', 'user', $1)";
const REPLY: &str =
    "INSERT INTO chat.messages (chat_id, author, reply_to, body) VALUES ('a', 'agent', $1, $2)";

pub async fn run(urls: &[String], root_password: &str) -> Done {
    let db = Client::builder()
        .urls(urls)
        .credentials("root", root_password)
        .connect_timeout(Duration::from_secs(5))
        .request_timeout(Duration::from_secs(30))
        .rounds(4)
        .build()?;
    db.sql(include_str!("schema.sql")).await?;
    let alice = Client::builder().url(&urls[1]).build()?;
    alice.login("alice", PASSWORD).await?;
    let token = alice.refresh().await?.body.access_token;
    let alice = Client::builder().urls(db.urls()).token(token).build()?;
    assert_eq!(alice.me().await?.user.id, "alice");

    statements(&db).await?;
    transactions(&db).await?;
    errors(&db).await?;
    streams(&db).await?;
    files(&db, &alice).await?;
    workers(&db, &alice).await?;
    consumers(&db).await?;
    cluster(&db).await
}

fn cells(answer: &Answer<SqlResponse>) -> Value {
    json!(answer.results[0].rows)
}

async fn statements(db: &Client) -> Done {
    let insert = SqlRequest {
        sql: "INSERT INTO accounts VALUES ($1, $2, $3)".into(),
        params: Some(
            [json!(1), json!("ann"), json!("100")]
                .map(Param::from)
                .into(),
        ),
        param_types: vec![None, None, Some("BIGINT".into())],
        namespace_id: Some("chat".into()),
    };
    let once = RequestOptions::idempotent("first").timeout(Duration::from_secs(20));
    let first = db.execute(&insert, &once).await?;
    let again = db.execute(&insert, &once).await?;
    assert_eq!(first.results, again.results);
    let Answer {
        body,
        index,
        node,
        url,
    } = first;
    assert!(node.is_some() && db.urls().contains(&url));
    let SqlResponse {
        status,
        results,
        took,
        error,
    } = body;
    assert!(status == Status::Success && took >= 0.0 && error.is_none());
    let receipt = results[0].receipt.as_ref().ok_or("no receipt")?;
    assert!(index >= Some(receipt.index) && receipt.messages.is_empty());

    let query =
        SqlRequest::with_params("SELECT * FROM chat.accounts WHERE id = $1", vec![1.into()]);
    let local = RequestOptions::local_from(receipt.index);
    let read = db.pinned_to(2).execute(&query, &local).await?;
    assert_eq!(cells(&read), json!([[1, "ann", "100"]]));
    let ResultSet {
        schema, row_count, ..
    } = &read.results[0];
    assert_eq!((schema[2].data_type, *row_count), (DataType::BigInt, 1));
    let raw: Answer<Value> = db.execute_as(&query, &RequestOptions::read()).await?;
    assert_eq!(raw.map(|body| body["status"].clone()).body, "success");
    Ok(())
}

async fn transactions(db: &Client) -> Done {
    for (end, cents) in [("ROLLBACK", "100"), ("COMMIT", "70")] {
        let inside = RequestOptions {
            idempotency_key: None,
            min_index: None,
            consistency: Some(Consistency::Linearizable),
            timeout: None,
            safety: Safety::Once,
            transaction: Some(db.begin().await?.body.transaction_id),
        };
        for sql in ["UPDATE chat.accounts SET cents = cents - 30", end] {
            db.execute(&SqlRequest::new(sql), &inside).await?;
        }
        let read = db.query("SELECT cents FROM chat.accounts").await?;
        assert_eq!(cells(&read), json!([[cents]]));
    }
    Ok(())
}

async fn errors(db: &Client) -> Done {
    let refused = db.sql("INSERT INTO chat.accounts VALUES (2, 'ann')").await;
    let error = refused.err().ok_or("a duplicate was stored")?;
    assert!(!error.maybe_applied() && error.received().is_some());
    let code = error.code().ok_or("unknown code")?;
    assert_eq!(
        (code.as_str(), code.retryable()),
        ("UNIQUE_VIOLATION", false)
    );
    let received = match error {
        Error::Refused(received) | Error::Unknown(UnknownCause::Server(received)) => received,
        Error::Unknown(
            UnknownCause::Connection { url, reason } | UnknownCause::Unreadable { url, reason },
        ) => return Err(format!("{url}: {reason}").into()),
        Error::Unreachable { tried } => return Err(tried.concat().into()),
        Error::Configuration(reason) => return Err(reason.into()),
    };
    assert_eq!(
        (received.status, received.sqlstate.as_deref()),
        (400, Some("23505"))
    );
    assert_eq!(received.subject.table.as_deref(), Some("accounts"));
    assert!(matches!(
        Client::builder().build(),
        Err(Error::Configuration(_))
    ));
    Ok(())
}

async fn streams(db: &Client) -> Done {
    let query = SqlRequest::new("SELECT n::int AS n FROM generate_series(1, 100) n");
    let mut lines = db.row_lines(&query, &RequestOptions::read()).await?;
    let mut sum = 0;
    while let Some(line) = lines.next().await? {
        let row: Value = serde_json::from_slice(line)?;
        sum += row["n"].as_u64().ok_or("no number")?;
    }
    assert_eq!(sum, 5050);
    let mut parts = db.arrow_parts(&query, &RequestOptions::read()).await?;
    let mut arrow = Vec::new();
    while let Some(part) = parts.next().await? {
        arrow.extend(part);
    }
    assert!(arrow.starts_with(&[0xff; 4]) && arrow.len() > 400);
    Ok(())
}

async fn files(db: &Client, alice: &Client) -> Done {
    let upload = Upload {
        name: "f".into(),
        file_name: "a.png".into(),
        mime: "image/png".into(),
        content: Body::from("a picture"),
    };
    let insert = "INSERT INTO chat.messages (id, chat_id, author, body, attachment)
        VALUES ('file', 'a', 'user', 'file', FILE('f')) RETURNING attachment";
    let options = RequestOptions::default();
    let cells = cells(&alice.sql_with_file(insert, upload, &options).await?);
    let file = cells[0][0].as_str().and_then(FileReference::parse);
    let file = file.ok_or("no file")?;
    assert_eq!(
        (&*file.name, file.size, &*file.mime),
        ("a.png", 9, "image/png")
    );
    let content = db
        .download("chat", "messages", &file, Some("alice"))
        .await?;
    assert_eq!(content, b"a picture");
    let mut download = alice.open_file("chat", "messages", &file, None).await?;
    assert!(download.next().await?.is_some());
    Ok(())
}

async fn answer(job: Job, has_waited: Arc<AtomicBool>) -> Result<(), Failure> {
    let origin = (
        job.user.as_deref(),
        job.table.as_deref(),
        job.key.as_deref(),
    );
    assert_eq!(origin, (Some("alice"), Some("chat.messages"), Some("a")));
    assert!(job.op == Op::Insert && job.dead_letter.is_none());
    let row: serde_json::Map<String, Value> = job.row_as()?;
    let text = match row["body"].as_str().ok_or("no body")? {
        "fails" if job.attempt == 1 => return Err(Failure::Error("no model".into())),
        "later" if !has_waited.swap(true, Ordering::Relaxed) => {
            return Err(Failure::RetryLater(Duration::from_millis(50)));
        }
        "never" => return Err(Failure::Reject("unanswerable".into())),
        "file" => {
            let file = job.row["attachment"]
                .as_str()
                .and_then(FileReference::parse);
            String::from_utf8(job.download(&file.ok_or("no file")?).await?)?
        }
        "stream" => {
            let user = job.query("SELECT current_user", vec![]).await?;
            let tokens = job.stream("chat.tokens", job.row["id"].clone());
            tokens.push("for ");
            tokens.push(json!(user.rows)[0][0].as_str().ok_or("no user")?);
            job.write_as_worker(
                "INSERT INTO chat.accounts VALUES ($1, 'bot')",
                vec![9.into()],
            );
            tokens.finish().await?
        }
        _ => format!("attempt {}", job.attempt),
    };
    job.write(REPLY, vec![job.row["id"].clone(), text.into()]);
    Ok(())
}

async fn workers(db: &Client, alice: &Client) -> Done {
    for question in ["fails", "later", "never", "stream"] {
        alice.sql_params(ASK, vec![question.into()]).await?;
    }
    db.sql(
        "CREATE TOPIC chat.answers;
        ALTER TOPIC chat.answers ADD SOURCE chat.messages ON INSERT WHERE author = 'agent'",
    )
    .await?;
    let fourth = ConsumeRequest {
        topic_id: "chat.answers".into(),
        start: Some(StartPosition::Earliest),
        timeout_seconds: Some(1),
        ..ConsumeRequest::default()
    };
    let answered = async {
        while db
            .consume(&fourth)
            .await
            .is_ok_and(|read| read.messages.len() < 4)
        {}
    };
    let mut options = WorkerOptions::default();
    (options.concurrency, options.lease_seconds) = (2, 60);
    options.grace = Duration::from_secs(30);
    let service = Client::builder().urls(db.urls());
    let service = service.credentials("worker", PASSWORD).build()?;
    let has_waited = Arc::new(AtomicBool::new(false));
    let handler = move |job| answer(job, Arc::clone(&has_waited));
    let worker = service.worker("chat.questions", "agent", options);
    worker.run_until(handler, answered).await?;

    let query = "SELECT reply_to, body FROM chat.messages WHERE author = 'agent' ORDER BY 1";
    let expected = json!([
        ["fails", "attempt 2"],
        ["file", "a picture"],
        ["later", "attempt 1"],
        ["stream", "for alice"]
    ]);
    assert_eq!(cells(&alice.query(query).await?), expected);
    Ok(())
}

async fn consumers(db: &Client) -> Done {
    let options = ConsumerOptions {
        start: StartPosition::Earliest,
        limit: Some(10),
        partition_id: Some(0),
        timeout_seconds: 5,
        lease_seconds: Some(60),
        consumer_id: Some("one".into()),
    };
    let consumer = Consumer::new(db.clone(), "chat.dead", "readers", options);
    let batch: Batch = consumer.next_batch().await?.ok_or("no dead letter")?;
    let row: Value = serde_json::from_slice(&batch.records[0].payload)?;
    assert_eq!(
        (&row["id"], batch.records[0].deliveries),
        (&json!("never"), 1)
    );
    consumer.nack(&batch, 0).await?;
    consumer
        .ack(&consumer.next_batch().await?.ok_or("not returned")?)
        .await?;

    let (topic_id, group_id) = ("chat.answers".to_owned(), "readers".to_owned());
    let request = ConsumeRequest {
        topic_id: topic_id.clone(),
        group_id: Some(group_id.clone()),
        start: Some(StartPosition::Offset(2)),
        limit: Some(2),
        partition_id: None,
        timeout_seconds: Some(5),
        consumer_id: None,
        lease_seconds: Some(60),
        max_bytes: None,
    };
    let read = db.consume_with(&request, &RequestOptions::read()).await?;
    let lease_id = read.body.lease_id.ok_or("no lease")?;
    let extend = ExtendRequest {
        topic_id: topic_id.clone(),
        group_id: group_id.clone(),
        partition_id: None,
        lease_id: lease_id.clone(),
        lease_seconds: 120,
    };
    assert!(db.extend(&extend).await?.success);
    let ack = AckRequest {
        topic_id: topic_id.clone(),
        group_id: group_id.clone(),
        partition_id: None,
        upto_offset: None,
        consumer_id: None,
        lease_id: Some(lease_id.clone()),
        offsets: Some(vec![2]),
    };
    assert_eq!(db.ack(&ack).await?.acknowledged_offset, Some(2));
    let nack = NackRequest {
        topic_id: topic_id.clone(),
        group_id,
        partition_id: None,
        lease_id,
        offsets: Some(vec![3]),
        delay_ms: Some(1),
    };
    assert!(db.nack(&nack).await?.success);
    let partition = TopicPartition {
        topic_id,
        partition_id: 0,
    };
    assert_eq!(
        db.latest_offsets(vec![partition]).await?.offsets[0].next_offset,
        4
    );
    Ok(())
}

async fn cluster(db: &Client) -> Done {
    assert!(db.ready().await?.ready);
    let status = db.cluster_status().await?;
    assert_eq!(status.leader().map(|it| it.role), Some(MemberRole::Leader));
    assert_eq!(db.cluster_health().await?.nodes.len(), 3);
    let mut backup = db.backup().await?;
    assert_eq!(backup.start().cluster_id, status.cluster_id);
    while let Some(part) = backup.next().await? {
        assert_eq!(part.about.bytes, part.bytes.len() as u64);
    }
    Ok(())
}
