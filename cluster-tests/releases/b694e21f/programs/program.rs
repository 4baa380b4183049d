//! The handlers of the jobs that the Rust client of b694e21f has stored.
//!
//! make.py has stored the jobs of [`begin`]. [`run`] finishes them, and then begins and finishes
//! the same jobs again.

use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::RaceMember::{Signal, Sleep};
use client::{
    Child, ChildFailed, ChildOutcome, ChildState, Client, ErrorCode, Failure, Job, JobState,
    JobStatus, Parent, WaitError, WakeHandler, WakeOptions, WakeResponse, Worker, WorkerOptions,
};
use ring::hmac;
use serde_json::{Value, json};
use tokio::sync::Notify;

type Done<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const DAY: Duration = Duration::from_secs(86_400);
const KEY: [u8; 24] = [b'k'; 24];
const TRIPS: &str = "rust.trips";
const TASKS: &str = "rust.tasks";
const REVIEWS: &str = "rust.reviews";

/// The work that this process has done, whether or not it has committed.
static CALLS: Mutex<Vec<String>> = Mutex::new(Vec::new());

pub async fn run(urls: &[String], root_password: &str) -> Done {
    let (service, alice) = connect(urls)?;
    finish(&service, &alice).await?;
    begin(&service, &alice).await?;
    finish(&service, &alice).await?;
    wake_ups(&service, &alice).await?;
    let root = Client::builder().urls(urls);
    cluster(&root.credentials("root", root_password).build()?).await
}

/// Returns the clients of the worker and of a user.
pub fn connect(urls: &[String]) -> Done<(Client, Client)> {
    let connect = |user| {
        let builder = Client::builder().urls(urls);
        builder.credentials(user, "correct horse 9").build()
    };
    Ok((connect("worker")?, connect("alice")?))
}

fn worker(service: &Client, topic: &str) -> Worker {
    let worker = service.worker(topic, "agent", WorkerOptions::default());
    worker.stop_between_steps(true)
}

fn note(job: &Job, text: String) -> String {
    CALLS.lock().unwrap().push(text.clone());
    job.write("INSERT INTO rust.notes VALUES ($1)", vec![json!(text)]);
    text
}

/// Asserts that exactly this work has run and committed since the last call.
async fn assert_work(alice: &Client, notes: &[&str]) -> Done {
    let (mut notes, mut calls) = (notes.to_vec(), std::mem::take(&mut *CALLS.lock().unwrap()));
    notes.sort_unstable();
    calls.sort_unstable();
    assert_eq!(calls, notes);
    let deleted = alice.sql("DELETE FROM rust.notes RETURNING text").await?;
    let rows = deleted.results[0].rows.iter().flatten().flatten();
    let mut committed: Vec<&str> = rows.filter_map(Value::as_str).collect();
    committed.sort_unstable();
    assert_eq!(committed, notes);
    Ok(())
}

async fn review(job: Job) -> Result<(), Failure> {
    let parent: &Parent = job.parent.as_ref().ok_or("no parent")?;
    assert_eq!((&*parent.topic, &*parent.group), (TASKS, "agent"));
    assert_eq!((&*parent.name, parent.partition), ("review", 0));
    job.set_result(note(&job, format!("reviewed {}", job.row_as::<String>()?)))
}

async fn task(job: Job) -> Result<(), Failure> {
    let city = job.row["city"].as_str().ok_or("no city")?;
    if city == "Atlantis" {
        return Err("no such city".into());
    }
    let draft = async { Ok(note(&job, format!("draft {city}"))) };
    let mut text = job.step("draft", draft).await?;
    if city == "Bonn" {
        let child = job.spawn("review", REVIEWS, "agent", &text).await?;
        text = job.join::<String>(&[child], None).await?.remove(0);
    }
    job.set_result(text)
}

async fn join(job: &Job) -> Result<(), Failure> {
    let visit = |city: &str| job.spawn("visit", TASKS, "agent", json!({"city": city}));
    let plan = async { Ok(note(job, "Ulm Bonn".into())) };
    let plan = job.step("plan", plan).await?;
    let (first, second) = plan.split_once(' ').ok_or("no cities")?;
    let children: [Child; 2] = tokio::try_join!(visit(first), visit(second))?.into();
    assert_eq!([&children[0].name, &children[1].name], ["visit", "visit#2"]);
    let failed: ChildFailed = match job.join::<Value>(&[visit("Atlantis").await?], None).await {
        Err(WaitError::ChildFailed(failed)) => failed,
        other => return Err(format!("expected ChildFailed, not {other:?}").into()),
    };
    let outcome: &ChildOutcome = &failed.outcomes[0];
    assert_eq!(
        (&*failed.child, failed.state),
        ("visit#3", ChildState::Failed)
    );
    assert!(outcome.result.is_null() && outcome.error == failed.error);
    assert!(
        failed
            .error
            .is_some_and(|text| text.contains("no such city"))
    );
    let results: Vec<String> = job.join(&children, Some(DAY)).await?;
    note(job, results.join(", "));
    Ok(())
}

/// The stored job has raced these waits with `select!`.
async fn race(job: &Job) -> Result<(), Failure> {
    let (order, offered) = (&Mutex::new(Vec::new()), &Notify::new());
    let offer = |name: &'static str| async move {
        let work = async {
            if name == "slow" {
                offered.notified().await;
            }
            Ok(note(job, name.into()))
        };
        let text = job.step("offer", work).await?;
        order.lock().unwrap().push(text);
        offered.notify_one();
        Ok::<(), Failure>(())
    };
    tokio::try_join!(offer("slow"), offer("fast"))?;
    let mut order = order.lock().unwrap().clone();
    let members = [
        ("approval", Signal("approval")),
        ("change", Signal("change")),
        ("late", Sleep(DAY)),
    ];
    let approval = loop {
        let winner = job.race("decision", &members).await?;
        let text = winner.signal::<String>()?.value;
        if winner.name == "approval" {
            break text;
        }
        order.push(job.step("change", async { Ok(note(job, text)) }).await?);
    };
    note(job, format!("{} {approval}", order.join(" ")));
    Ok(())
}

async fn both(job: &Job) -> Result<(), Failure> {
    let seat = job.wait_for::<u32>("seat", Some(DAY));
    let (seat, meal) = tokio::try_join!(seat, job.wait_for::<String>("meal", None))?;
    note(job, format!("{seat} {meal}"));
    Ok(())
}

async fn trip(job: Job) -> Result<(), Failure> {
    match job.key.as_deref() {
        Some("join") => join(&job).await,
        Some("race") => race(&job).await,
        _ => both(&job).await,
    }
}

async fn assert_states(alice: &Client, expected: &[JobState]) -> Done {
    for key in ["join", "race", "both"] {
        let jobs = alice.jobs(TRIPS, key, None).await?;
        let states: Vec<JobState> = jobs.iter().map(|job| job.state).collect();
        assert_eq!(states, expected, "{key}");
    }
    Ok(())
}

/// Begins the jobs, and runs each of them until it waits.
pub async fn begin(service: &Client, alice: &Client) -> Done {
    let insert = "INSERT INTO rust.requests VALUES ('join'), ('race'), ('both')";
    alice.sql(insert).await?;
    worker(service, TRIPS).run_until_idle(trip).await?;
    worker(service, TASKS).run_until_idle(task).await?;
    for (key, name, value) in [("race", "change", "later"), ("both", "meal", "fish")] {
        assert_eq!(alice.signal(TRIPS, key, name, value, None).await?, 1);
    }
    worker(service, TRIPS).run_until_idle(trip).await?;
    let notes = [
        "Ulm Bonn",
        "draft Ulm",
        "draft Bonn",
        "fast",
        "slow",
        "later",
    ];
    assert_work(alice, &notes).await?;
    assert_states(alice, &[JobState::Waiting]).await
}

async fn finish(service: &Client, alice: &Client) -> Done {
    assert_states(alice, &[JobState::Waiting]).await?;
    for (key, name, value) in [
        ("race", "approval", json!("yes")),
        ("both", "seat", json!(7)),
    ] {
        assert_eq!(alice.signal(TRIPS, key, name, value, None).await?, 1);
    }
    worker(service, REVIEWS).run_until_idle(review).await?;
    worker(service, TASKS).run_until_idle(task).await?;
    worker(service, TRIPS).run_until_idle(trip).await?;
    let notes = [
        "reviewed draft Bonn",
        "draft Ulm, reviewed draft Bonn",
        "fast slow later yes",
        "7 fish",
    ];
    assert_work(alice, &notes).await?;
    alice.sql("DELETE FROM rust.requests").await?;
    assert_states(alice, &[]).await
}

async fn wake_ups(service: &Client, alice: &Client) -> Done {
    let insert = "INSERT INTO rust.requests VALUES ('woken')";
    alice.sql(insert).await?;
    let status: JobStatus = alice.jobs(TRIPS, "woken", None).await?.remove(0);
    assert_eq!(service.jobs(TRIPS, "woken", Some("alice")).await?.len(), 1);
    assert_eq!((&*status.group, status.state), ("agent", JobState::Queued));
    assert_eq!(status.row_key.ok_or("no row")?["id"], "woken");
    let answer = async |job: Job| {
        assert!(job.timestamp() > SystemTime::UNIX_EPOCH);
        note(&job, format!("{} {}", job.partition(), job.offset()));
        Ok(())
    };
    let mut options = WakeOptions::new(format!("whsec_{}", STANDARD.encode(KEY)));
    (options.time, options.grace) = (Duration::from_secs(120), Some(Duration::from_secs(30)));
    let wake: WakeHandler = worker(service, TRIPS).wake_handler(answer, options)?;

    let body = json!({"type": "duet.wake", "data": {"topic": TRIPS, "group": "agent"}}).to_string();
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs().to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &KEY);
    let signature = hmac::sign(&key, format!("a.{now}.{body}").as_bytes());
    let signature = format!("v1,{}", STANDARD.encode(signature));
    let headers = [
        ("webhook-id", "a"),
        ("webhook-timestamp", now.as_str()),
        ("webhook-signature", signature.as_str()),
    ];
    for (body, expected) in [("{}", 401), (body.as_str(), 200)] {
        let WakeResponse { status, text, .. } = wake.handle("POST", headers, body.as_bytes()).await;
        assert_eq!(status, expected, "{text}");
    }
    assert_work(alice, &[&format!("{} {}", status.partition, status.offset)]).await
}

async fn cluster(db: &Client) -> Done {
    let missing = db.patient().sql("SELECT * FROM rust.missing").await;
    assert_eq!(
        missing.err().and_then(|it| it.code()),
        Some(ErrorCode::TableNotFound)
    );
    assert_eq!(db.cluster_status().await?.members.len(), 1);
    db.cluster_diagnosis().await?;
    let mut whole = db.backup_with(None, Some(0)).await?;
    while whole.next().await?.is_some() {}
    let mut changes = db.backup_changes(&[], Some(64)).await?;
    while changes.next().await?.is_some() {}
    Ok(())
}
