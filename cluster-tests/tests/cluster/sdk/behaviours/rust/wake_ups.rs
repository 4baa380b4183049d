//! The handler of the requests to a group's `wake_url`.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::{Failure, Job, WakeHandler, WakeOptions};
use reqwest::header::HeaderMap;
use ring::hmac;
use serde_json::json;

use super::steps::{count, said};
use super::{ANSWERS, App, GROUP, Gate, id, reply, until_cells};

const KEY: &[u8] = &[1; 32];
const OTHER_KEY: &[u8] = &[2; 32];
const BODY: &str = r#"{"type":"duet.wake","data":{"topic":"app.asked","group":"agent"}}"#;

fn secret(key: &[u8]) -> String {
    format!("whsec_{}", BASE64_STANDARD.encode(key))
}

/// Returns the headers of a request with a signature of each key.
fn signed(keys: &[&[u8]], body: &str, age_seconds: u64) -> HeaderMap {
    let time = UNIX_EPOCH.elapsed().unwrap().as_secs() - age_seconds;
    let content = format!("msg_1.{time}.{body}");
    let sign = |key: &&[u8]| {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), content.as_bytes());
        format!("v1,{}", BASE64_STANDARD.encode(tag))
    };
    let signatures: Vec<String> = keys.iter().map(sign).collect();
    let mut headers = HeaderMap::new();
    headers.insert("webhook-id", "msg_1".parse().unwrap());
    headers.insert("webhook-timestamp", time.into());
    headers.insert("webhook-signature", signatures.join(" ").parse().unwrap());
    headers
}

/// Sends a valid wake-up, and returns the status of the response.
async fn wake(handler: &WakeHandler) -> u16 {
    handler
        .handle("POST", &signed(&[KEY], BODY, 0), BODY.as_bytes())
        .await
        .status
}

#[tokio::test]
async fn a_wake_up_runs_the_waiting_jobs() {
    let mut app = App::start(1).await;
    let (gate, mut arrived) = Gate::new();
    let held = gate.clone();
    let answer = move |job| held.clone().answer(job);
    let mut options = WakeOptions::new(secret(KEY));
    options.time = Duration::MAX;
    let handler = app.worker(|_| {}).wake_handler(answer, options).unwrap();
    assert_eq!(wake(&handler).await, 200);

    // A job goes on after the caller has left.
    app.ask(&["a"]).await;
    tokio::select! {
        status = wake(&handler) => panic!("responded with {status} while a job runs"),
        _ = arrived.recv() => {}
    }
    gate.open();
    until_cells(&app.alice, ANSWERS, json!([["a"]])).await;

    app.ask(&["b", "c", "d"]).await;
    assert_eq!(wake(&handler).await, 200);
    until_cells(&app.alice, ANSWERS, json!([["a"], ["b"], ["c"], ["d"]])).await;
    app.cluster.nodes_mut()[0].kill9();
    assert_eq!(wake(&handler).await, 500);
}

#[tokio::test]
async fn a_wake_up_needs_its_signature() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let answer = async |job: Job| {
        reply(&job);
        Ok(())
    };
    let with = |options| app.worker(|_| {}).wake_handler(answer, options);
    for invalid in ["", "whsec_", "whsec_c2hvcnQ="] {
        with(WakeOptions::new(invalid)).unwrap_err();
    }
    let mut options = WakeOptions::new(secret(&[3; 24]));
    options.secrets.push(secret(KEY));
    assert!(!format!("{options:?}").contains("whsec_"));
    let handler = with(options).unwrap();
    let (foreign, large) = (&*BODY.replace("agent", "other"), &*BODY.repeat(10_000));
    for (method, headers, body, status) in [
        ("POST", HeaderMap::new(), BODY, 401),
        ("POST", signed(&[], BODY, 0), BODY, 401),
        ("POST", signed(&[OTHER_KEY], BODY, 0), BODY, 401),
        ("POST", signed(&[KEY], BODY, 301), BODY, 401),
        ("POST", signed(&[KEY], foreign, 0), BODY, 401),
        ("POST", signed(&[KEY], foreign, 0), foreign, 400),
        ("POST", signed(&[KEY], large, 0), large, 413),
        ("GET", signed(&[KEY], BODY, 0), BODY, 405),
    ] {
        let response = handler.handle(method, &headers, body.as_bytes()).await;
        assert_eq!(response.status, status, "{headers:?}");
    }
    assert_eq!(app.root.cells(GROUP).await, json!([[1, 0, 0]]));
    let headers = signed(&[OTHER_KEY, KEY], BODY, 0);
    let response = handler.handle("POST", &headers, BODY.as_bytes()).await;
    assert_eq!(response.status, 200);
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["a"]]));
}

#[tokio::test]
async fn a_wake_up_returns_unfinished_jobs_between_steps() {
    const TIME: Duration = Duration::from_secs(9);
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let app = App::start(1).await;
    app.ask(&["slow", "hangs", "hangs later", "ends", "late"])
        .await;
    let worker = app.worker(|options| options.concurrency = 4);
    let began = Instant::now();
    let answer = move |job: Job| async move {
        match id(&job) {
            "ends" => {
                // sleep: the last job must get this place after a quarter of the time for work
                tokio::time::sleep(TIME / 4).await;
                return Ok(());
            }
            "late" if began.elapsed() < TIME * 2 / 3 => return pending().await,
            "late" => return Ok(()),
            _ => {}
        }
        let first = async {
            match id(&job) {
                // sleep: the step must end just after the last time at which one may begin
                "slow" => tokio::time::sleep_until((began + TIME / 2).into()).await,
                "hangs" => pending().await,
                _ => {}
            }
            said(&job, id(&job)).await
        };
        job.step("first", first).await?;
        let second = async {
            if count(&CALLS) == 1 {
                pending::<()>().await;
            }
            said(&job, "then").await
        };
        job.step("second", second).await?;
        Ok::<(), Failure>(())
    };
    let mut options = WakeOptions::new(secret(KEY));
    options.time = TIME;
    let handler = worker.wake_handler(answer, options).unwrap();
    assert_eq!(wake(&handler).await, 200);
    assert_eq!(CALLS.load(Ordering::Relaxed), 1);
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["hangs later"], ["slow"]])
    );
    // Only the job that had the whole time and made no progress has used its one attempt.
    app.assert_dead(&[("hangs", "ran out of time")]).await;
    assert_eq!(wake(&handler).await, 200);
    let expected = json!([["hangs later"], ["slow"], ["then"], ["then"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}
