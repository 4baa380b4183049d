//! Steps, waits, signals and cancels.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::{Client, Failure, Job, JobWrite, WaitError};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{ANSWERS, ATTACH, App, GROUP, Gate, REPLY, WAIT_MAX, file, id, start, until_cells};

/// Returns a node whose group takes signals, and a client of Alice.
pub async fn ordered() -> (App, Client) {
    let app = App::start(1).await;
    let alter = "ALTER CONSUMER GROUP 'agent' ON app.asked \
                 WITH (ordered_by_key = true, user_signals = true)";
    app.root.ok(alter).await;
    let builder = Client::builder().url(app.cluster.nodes()[0].url());
    let alice = builder.token(app.alice.token.clone()).build().unwrap();
    (app, alice)
}

pub fn say(job: &Job, text: &str) {
    job.write(REPLY, vec![text.into()]);
}

/// A step's work, which writes this text and returns it.
pub async fn said(job: &Job, text: &str) -> Result<String, Failure> {
    say(job, text);
    // This lets a concurrent step run.
    tokio::task::yield_now().await;
    Ok(text.to_owned())
}

/// Sends a signal to the job of a key.
pub async fn signal(user: &Client, key: &str, name: &str, value: &str) {
    let sent = user.signal("app.asked", key, name, value, None);
    assert_eq!(sent.await.unwrap(), 1, "{key} has no job");
}

/// Waits for a text without a timeout.
pub async fn text_of(job: &Job, signal: &str) -> Result<String, Failure> {
    Ok(job.wait_for(signal, None).await?)
}

/// Runs a handler until no message is ready, and checks that it has not failed.
pub async fn run<F: Future<Output = Result<(), Failure>> + Send + 'static>(
    app: &App,
    handler: impl Fn(Job) -> F + Send + Sync + 'static,
) {
    let worker = app.worker(|_| {});
    let idle = timeout(WAIT_MAX, worker.run_until_idle(handler));
    idle.await.unwrap().unwrap();
    app.assert_dead(&[]).await;
}

/// Counts a call, and returns its number, from 1.
pub fn count(calls: &AtomicU32) -> u32 {
    calls.fetch_add(1, Ordering::Relaxed) + 1
}

#[tokio::test]
async fn a_step_is_not_called_again() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let app = App::start(1).await;
    let alter = "ALTER CONSUMER GROUP 'agent' ON app.asked \
                 WITH (max_deliveries = 2, backoff_ms = 1)";
    app.root.ok(alter).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        // A file needs an open transaction, and two of them must not end each other.
        let attach = |text: &str| {
            job.try_write(JobWrite::new(ATTACH, vec![text.into()]).with_file(file("a report")))
        };
        let plan = async {
            attach("plan")?;
            Ok((count(&CALLS), u64::MAX))
        };
        let failing = async {
            said(&job, "discarded").await?;
            Err::<(), _>(Failure::Reject("no".into()))
        };
        let (plan, report, failed) = tokio::join!(
            job.step("plan", plan),
            job.step("report", async { Ok(attach("report")?) }),
            job.step("failing", failing),
        );
        assert_eq!((plan?, report), ((1, u64::MAX), Ok(())));
        assert_eq!(failed, Err(Failure::Reject("no".into())));
        say(&job, &format!("attempt {}", job.attempt));
        match job.attempt {
            1 => Err(Failure::from("no model")),
            _ => Ok(()),
        }
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    let expected = json!([["attempt 2"], ["plan"], ["report"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
    assert_eq!(CALLS.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn repeated_step_names_are_numbered() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        if count(&RUNS) == 1 {
            // Neither of these keeps the name.
            let nested = job.step("turn", job.step("inner", said(&job, "inner")));
            let failure = nested.await.unwrap_err();
            assert!(format!("{failure:?}").contains("inside a step"));
            let refused = async {
                job.write("INSERT INTO app.missing VALUES (1)", vec![]);
                Ok(())
            };
            job.step("turn", refused).await.unwrap_err();
            for text in ["1", "2", "3"] {
                job.step("turn", said(&job, text)).await?;
            }
            return Err(Failure::RetryLater(Duration::ZERO));
        }
        for (name, text) in [
            ("turn#3", "3"),
            ("turn", "1"),
            ("turn", "2"),
            ("turn", "new"),
        ] {
            assert_eq!(job.step(name, said(&job, "new")).await?, text);
        }
        Ok(())
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    let expected = json!([["1"], ["2"], ["3"], ["new"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn a_wait_holds_no_worker() {
    let (app, alice) = ordered().await;
    let waits = "INSERT INTO app.questions (id, doc) VALUES ('7', 'true')";
    app.alice.ok(waits).await;
    app.alice.ok("DELETE FROM app.questions").await;
    app.ask(&["7", "other"]).await;
    let handler = async |job: Job| {
        assert_eq!(job.attempt, 1);
        if job.row["doc"].is_null() {
            say(&job, id(&job));
            return Ok(());
        }
        let signal = job.wait_for_signal::<Value>("approval", None).await?;
        say(&job, &format!("{} {}", signal.sender, signal.value));
        Ok(())
    };
    let worker = app.worker(|options| options.concurrency = 1);
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["other"]]));
    assert_eq!(app.root.cells(GROUP).await, json!([[2, 0, 0]]));
    for (key, reached) in [(8, 0), (7, 1)] {
        let sent = alice.signal("app.asked", key, "approval", json!({"ok": "1"}), None);
        assert_eq!(sent.await.unwrap(), reached);
    }
    worker.run_until_idle(handler).await.unwrap();
    let expected = json!([["7"], [r#"alice {"ok":"1"}"#], ["other"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn a_wait_cannot_be_caught() {
    static PASSES: AtomicU32 = AtomicU32::new(0);
    let (app, _) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        say(&job, "outside");
        let wait = async {
            let approval = job.wait_for::<bool>("approval", None).await;
            count(&PASSES);
            approval.unwrap_or(false)
        };
        let (approval, _) = tokio::join!(wait, job.step("joined", said(&job, "step")));
        say(&job, &approval.to_string());
        Ok(())
    };
    let worker = app.worker(|_| {});
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(PASSES.load(Ordering::Relaxed), 0);
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["step"]]));
    assert_eq!(app.root.cells(GROUP).await, json!([[1, 0, 0]]));
    let root = app.cluster.client();
    let sent = root.signal("app.asked", "a", "approval", true, Some("alice"));
    assert_eq!(sent.await.unwrap(), 1);
    worker.run_until_idle(handler).await.unwrap();
    let expected = json!([["outside"], ["step"], ["true"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn a_sleep_and_a_timeout_end() {
    const TIME: Duration = Duration::from_millis(200);
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let (app, _) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let run = count(&RUNS);
        // sleep: it is the subject of the test.
        job.sleep(TIME).await?;
        let approval = job.wait_for::<bool>("approval", Some(TIME)).await;
        assert!(matches!(approval, Err(WaitError::TimedOut(_))));
        say(&job, &format!("run {run}"));
        Ok(())
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["run 3"]]));
}

#[tokio::test]
async fn a_wait_after_a_failure_is_not_reused() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let call = || async {
            match count(&CALLS) {
                1 => Err(Failure::from("no model")),
                _ => Ok(()),
            }
        };
        while job.step("call", call()).await.is_err() {
            // sleep: it is the subject of the test.
            job.sleep(Duration::ZERO).await?;
            job.wait_for::<String>("approval", None).await?;
        }
        let approval = job.wait_for::<String>("approval", None).await?;
        job.step("say", said(&job, &approval)).await?;
        // sleep: it ends the handler.
        job.sleep(WAIT_MAX).await?;
        say(&job, "too early");
        Ok(())
    };
    let worker = app.worker(|_| {});
    for value in ["retry", "book"] {
        worker.run_until_idle(handler).await.unwrap();
        let sent = alice.signal("app.asked", "a", "approval", value, None);
        assert_eq!(sent.await.unwrap(), 1);
    }
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["book"]]));
    assert_eq!(app.root.cells(GROUP).await, json!([[1, 0, 0]]));
}

#[tokio::test]
async fn a_cancel_keeps_the_text_so_far() {
    let (app, alice) = ordered().await;
    app.ask(&["returns", "fails"]).await;
    let (gate, mut arrived) = Gate::new();
    let handler = move |job: Job| {
        let gate = gate.clone();
        async move {
            let tokens = job.stream("app.tokens", id(&job));
            tokens.push("so far");
            tokio::select! {
                () = gate.pass() => tokens.push(", and the rest"),
                () = job.cancelled() => assert!(job.is_cancelled()),
            }
            say(&job, &tokens.finish().await?);
            let approval = job.wait_for::<bool>("approval", None).await;
            assert!(matches!(approval, Err(WaitError::Cancelled)));
            let late = job.step::<()>("late", pending()).await;
            assert_eq!(late, Err(Failure::from(WaitError::Cancelled)));
            if id(&job) == "fails" { late } else { Ok(()) }
        }
    };
    let worker = app.worker(|_| {});
    let cancel = async {
        for _ in 0..2 {
            arrived.recv().await.unwrap();
        }
        for key in ["returns", "fails"] {
            assert_eq!(alice.cancel("app.asked", key, None).await.unwrap(), 1);
        }
    };
    let idle = timeout(WAIT_MAX, worker.run_until_idle(handler));
    tokio::join!(idle, cancel).0.unwrap().unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["so far"]]));
    assert_eq!(app.root.cells(GROUP).await, json!([[0, 0, 0]]));
}

#[tokio::test]
async fn a_large_step_result_is_refused() {
    let app = App::start(1).await;
    app.ask(&["large", "no number"]).await;
    let handler = async |job: Job| {
        if id(&job) == "no number" {
            return job.step("ratio", async { Ok(f64::NAN) }).await.map(drop);
        }
        let work = async {
            say(&job, "discarded");
            Ok("x".repeat(1024 * 1024))
        };
        job.step("document", work).await.map(drop)
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    let dead = [("large", "1048576"), ("no number", "JSON")];
    app.assert_dead(&dead).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([]));
}
