//! A program for the Rust client of f516a101. It must keep working, so never change it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::api::SqlRequest;
use client::{
    Body, Client, Failure, FileReference, Job, JobWrite, RequestOptions, Signal, TokenWriter,
    Upload, WaitError, Worker, WorkerOptions,
};
use serde_json::{Value, json};

type Done<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PASSWORD: &str = "correct horse 9";
const HOUR: Duration = Duration::from_secs(3600);
const QUESTIONS: &str = "desk.questions";
const ASK: &str =
    "INSERT INTO desk.messages (id, chat_id, author, body) VALUES ($1, $1, 'user', $1)";
const SAY: &str =
    "INSERT INTO desk.messages (id, chat_id, author, body) VALUES ($1, 'a', 'agent', $2)";

pub async fn run(urls: &[String], root_password: &str) -> Done {
    let connect = |user, password| {
        let builder = Client::builder().urls(urls);
        builder.credentials(user, password).build()
    };
    let db = connect("root", root_password)?;
    db.sql(include_str!("schema.sql")).await?;
    let (service, alice) = (connect("worker", PASSWORD)?, connect("alice", PASSWORD)?);

    steps_and_signals(&service, &alice).await?;
    cancels(&service, &alice).await?;
    shared_rows(&service, &alice).await?;
    results(&db).await?;
    cluster(&db).await
}

fn worker(service: &Client, topic: &str) -> Worker {
    let mut options = WorkerOptions::default();
    options.timeout_seconds = Some(60);
    service.worker(topic, "agent", options)
}

async fn rows(db: &Client, query: &str) -> Done<Value> {
    Ok(json!(db.query(query).await?.results[0].rows))
}

/// Returns the outcome and the error of each attempt at the messages of a key.
async fn attempts(service: &Client, key: &str) -> Done<Value> {
    let query = format!(
        "SELECT outcome, error FROM system.deliveries WHERE key = '{key}' ORDER BY delivery_id"
    );
    rows(service, &query).await
}

async fn said(db: &Client, id: &str) -> Done<Value> {
    let query = format!("SELECT body FROM desk.messages WHERE id = '{id}'");
    rows(db, &query).await
}

async fn book(job: Job, calls: Arc<AtomicU32>) -> Result<(), Failure> {
    let propose = async {
        calls.fetch_add(1, Ordering::Relaxed);
        job.write(SAY, vec!["proposal".into(), "Ulm?".into()]);
        Ok(("Ulm".to_owned(), 2))
    };
    let (city, nights): (String, u32) = job.step("propose", propose).await?;
    for n in 0..2 {
        assert_eq!(job.step("count", async { Ok(n) }).await?, n);
    }
    // sleep: this one ends at once, and is stored like a step.
    job.sleep(Duration::ZERO).await?;
    let never = job.wait_for::<bool>("never", Some(Duration::ZERO)).await;
    assert!(matches!(never, Err(WaitError::TimedOut(name)) if name == "never"));
    let approval: Signal<bool> = job.wait_for_signal("approval", Some(HOUR)).await?;
    let seat: u32 = job.wait_for("seat", None).await?;
    let Signal { value, sender, .. } = approval;
    let text = format!("{city} {nights} {sender} {value} {seat}");
    job.write(SAY, vec!["booking".into(), text.into()]);
    Ok(())
}

async fn steps_and_signals(service: &Client, alice: &Client) -> Done {
    let calls = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&calls);
    let handler = move |job| book(job, Arc::clone(&counted));
    alice.sql_params(ASK, vec!["trip".into()]).await?;
    let first = worker(service, QUESTIONS);
    first.run_until_idle(handler.clone()).await?;
    assert_eq!(said(alice, "proposal").await?, json!([["Ulm?"]]));

    for (user, reached) in [(None, 0), (Some("alice"), 1)] {
        let seat = service.signal(QUESTIONS, "trip", "seat", 7, user);
        assert_eq!(seat.await?, reached);
    }
    let approval = alice.signal(QUESTIONS, "trip", "approval", true, None);
    assert_eq!(approval.await?, 1);
    worker(service, QUESTIONS).run_until_idle(handler).await?;
    let expected = json!([["waiting", null], ["done", null]]);
    assert_eq!(attempts(service, "trip").await?, expected);
    let expected = json!([["Ulm 2 alice true 7"]]);
    assert_eq!(said(alice, "booking").await?, expected);
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    Ok(())
}

async fn stop(job: Job, alice: Client) -> Result<(), Failure> {
    if job.key.as_deref() == Some("nap") {
        // sleep: it ends the handler, and a cancel then ends the job.
        return Ok(job.sleep(HOUR).await?);
    }
    assert!(!job.is_cancelled());
    let tokens: TokenWriter = job.stream("desk.tokens", "stop");
    tokens.push("so ");
    tokens.push("far");
    assert_eq!(alice.cancel(QUESTIONS, "stop", None).await?, 1);
    job.cancelled().await;
    assert!(job.is_cancelled());
    // sleep: a cancelled job cannot begin one.
    assert!(matches!(job.sleep(HOUR).await, Err(WaitError::Cancelled)));
    job.write(SAY, vec!["stopped".into(), tokens.finish().await?.into()]);
    Ok(())
}

async fn cancels(service: &Client, alice: &Client) -> Done {
    for question in ["nap", "stop"] {
        alice.sql_params(ASK, vec![question.into()]).await?;
    }
    let user = alice.clone();
    let handler = move |job| stop(job, user.clone());
    worker(service, QUESTIONS).run_until_idle(handler).await?;
    let history = attempts(service, "stop").await?;
    let text = said(alice, "stopped").await?;
    assert_eq!(text, json!([["so far"]]), "{history}");

    assert_eq!(service.cancel(QUESTIONS, "nap", Some("alice")).await?, 1);
    let expected = json!([["waiting", null], ["cancelled", null]]);
    assert_eq!(attempts(service, "nap").await?, expected);
    Ok(())
}

async fn answer_post(job: Job) -> Result<(), Failure> {
    assert!(job.user.is_none() && job.traceparent.is_none());
    let writer = job.writer.as_deref().ok_or("no writer")?;
    let posts = job.query_as(writer, "SELECT id FROM desk.posts", vec![]);
    assert_eq!(json!(posts.await?.rows), json!([["post"]]));
    let upload = Upload {
        name: "f".into(),
        file_name: "a.txt".into(),
        mime: "text/plain".into(),
        content: Body::from("a report"),
    };
    let insert = "INSERT INTO desk.messages (id, chat_id, author, body, attachment)
        VALUES ('report', 'a', 'agent', $1, FILE('f'))";
    let report = JobWrite::new(insert, vec!["attached".into()]);
    job.try_write(report.by_user(writer).with_file(upload))?;
    let insert = "INSERT INTO desk.posts VALUES ('answer', 'alice')";
    job.try_write(JobWrite::new(insert, vec![]).by_worker())?;
    Ok(())
}

async fn shared_rows(service: &Client, alice: &Client) -> Done {
    let post = "INSERT INTO desk.posts VALUES ('post', 'alice')";
    alice.sql(post).await?;
    let handler = async |job: Job| match job.writer.as_deref() {
        Some("worker") => Ok(()),
        _ => answer_post(job).await,
    };
    let posted = worker(service, "desk.posted");
    posted.run_until_idle(handler).await?;
    assert_eq!(attempts(service, "post").await?, json!([["done", null]]));
    let posts = rows(alice, "SELECT id FROM desk.posts ORDER BY id").await?;
    assert_eq!(posts, json!([["answer"], ["post"]]));

    let query = "SELECT attachment FROM desk.messages WHERE id = 'report'";
    let cells = rows(alice, query).await?;
    let file = cells[0][0].as_str().and_then(FileReference::parse);
    let file = file.ok_or("no file")?;
    let url: String = alice.file_url("desk", "messages", &file, None).await?;
    assert!(url.contains(&file.id) && url.contains("ticket="), "{url}");
    Ok(())
}

async fn results(db: &Client) -> Done {
    let inside = RequestOptions {
        transaction: Some(db.begin().await?.body.transaction_id),
        ..RequestOptions::default()
    };
    let failed = db.execute(&SqlRequest::new("SELECT 1 / 0"), &inside).await;
    assert!(failed.is_err());
    let ended = db.execute(&SqlRequest::new("COMMIT"), &inside).await?;
    assert!(ended.is_rolled_back() && !ended.is_result_lost());
    Ok(())
}

async fn cluster(db: &Client) -> Done {
    let report = db.cluster_report().await?.body;
    let quorum = report.quorum.ok_or("no quorum")?;
    assert_eq!((quorum.reached, quorum.voters, quorum.needed), (true, 3, 2));
    assert_eq!(report.members.len(), 3);
    for member in &report.members {
        assert!(!member.connection_rejected && member.certificate_error.is_none());
    }
    assert!(db.cluster_diagnosis().await?.last_backup.is_none());
    let diagnosis = db.cluster_diagnosis_report().await?.body;
    assert!(diagnosis.provider_tables.is_some());
    assert_eq!(db.check_state().await?.violations, Vec::<String>::new());
    Ok(())
}
