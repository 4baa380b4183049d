//! Conditions that pass, and must not end a worker or a job.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use client::api::paths::{AUTH_LOGIN, TOPICS_CONSUME, TOPICS_NACK};
use client::{Consumer, ConsumerOptions, Error, ErrorCode, Failure, Job};
use cluster_tests::wait;
use serde_json::json;
use tokio::time::timeout;

use super::children::{RETRIES, spawn, with_tasks};
use super::proxy::{Proxy, Replacement, Shared};
use super::steps::{count, ordered, say};
use super::{ANSWERS, GROUP, id, worker};

/// Far below the minute for which a refused poll for cancels pauses.
const SOON: Duration = Duration::from_secs(20);
const FOREIGN: [(u16, &str); 7] = [
    (404, "404 page not found"),
    (200, r#"{"status": "success"}"#),
    (403, r#"{"error": "Forbidden", "code": "FORBIDDEN"}"#),
    (200, "<html>Back soon</html>"),
    (401, ""),
    (302, ""),
    (200, "{}"),
];

/// Lets the proxy replace the node's responses to the next requests with this text.
fn replace(proxy: &Proxy, of: &'static str, responses: &[(u16, &str)]) {
    let replacements = responses.iter().map(|&(status, body)| Replacement {
        of,
        status,
        body: body.to_owned(),
        is_forwarded: of == TOPICS_CONSUME,
    });
    proxy.replacements.lock().unwrap().extend(replacements);
}

#[tokio::test]
async fn a_foreign_response_is_an_outage() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let proxy = Proxy::start(app.cluster.nodes()[0].url(), Shared::Forwarded).await;
    let agent = worker(&proxy.client, "agent", |it| it.concurrency = 1);
    let handler = move |job: Job| {
        let alice = alice.clone();
        async move {
            alice.cancel("app.asked", "a", None).await?;
            job.cancelled().await;
            say(&job, &format!("attempt {}", job.attempt));
            Ok(())
        }
    };
    let is_404 = |error: Error| matches!(error, Error::Refused(error) if error.status == 404);
    // Until a node has answered, the URL may be wrong.
    replace(&proxy, AUTH_LOGIN, &FOREIGN[..1]);
    assert!(is_404(
        agent.run_until_idle(handler.clone()).await.unwrap_err()
    ));

    // Each of the polls leases the message, and the group allows one attempt.
    replace(&proxy, TOPICS_CONSUME, &FOREIGN);
    replace(&proxy, "SHOW CANCELLED", &FOREIGN[..3]);
    let idle = timeout(SOON, agent.run_until_idle(handler.clone()));
    idle.await.unwrap().unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["attempt 1"]]));

    let mut options = ConsumerOptions::default();
    options.timeout_seconds = 0;
    let consumer = Consumer::new(proxy.client.clone(), "app.asked", "other", options);
    replace(&proxy, TOPICS_CONSUME, &FOREIGN);
    // A request has four tries.
    let outage = consumer.next_batch().await.unwrap_err();
    assert!(matches!(outage, Error::Unknown(_)), "{outage}");
    let batch = consumer.next_batch().await.unwrap().unwrap();
    assert_eq!(batch.records[0].deliveries, 1);

    replace(&proxy, "SELECT 1", &FOREIGN[..1]);
    assert!(is_404(proxy.client.query("SELECT 1").await.unwrap_err()));
    let lost = proxy
        .client
        .worker("app.missing", "agent", Default::default());
    let refused = timeout(SOON, lost.run_until_idle(handler)).await.unwrap();
    assert!(refused.unwrap_err().code().is_some());
}

#[tokio::test]
async fn a_full_family_costs_no_attempt() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let app = with_tasks(&[]).await;
    let proxy = Proxy::start(app.cluster.nodes()[0].url(), Shared::Forwarded).await;
    let refuse = |of: &'static str, reason: &str| {
        let error = json!({
            "code": ErrorCode::ValueTooLarge.as_str(), "reason": reason, "message": "too many",
            "retryable": false, "maybe_applied": false, "sqlstate": "54000",
        });
        let body = json!({"status": "error", "results": [], "took": 0.1, "error": error});
        let status = ErrorCode::ValueTooLarge.http_status();
        replace(&proxy, of, &[(status, &body.to_string())]);
    };
    let handler = async |job: Job| {
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        if let Ok(age) = id(&job).parse::<u64>() {
            job.step("spawn:limit", async { Ok(now - age) }).await?;
        }
        count(&RUNS);
        let child = spawn(&job, "work").await?;
        let since: u64 = job
            .step("spawn:limit", async { Err(Failure::from("no marker")) })
            .await?;
        assert!((now - 60..=now).contains(&since), "{since}");
        say(&job, &format!("{} in attempt {}", child.name, job.attempt));
        Ok(())
    };
    let agent = worker(&proxy.client, "agent", |it| it.concurrency = 1);

    refuse("SPAWN", "UNFINISHED_DESCENDANTS");
    app.ask(&["waits"]).await;
    let is_done = async || {
        agent.run_until_idle(handler).await.unwrap();
        (app.root.cells(GROUP).await == json!([[0, 0, 0]])).then_some(())
    };
    wait::until("the job returns", SOON, is_done).await;
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["task in attempt 1"]])
    );
    assert_eq!(RUNS.load(Ordering::Relaxed), 2);

    // With attempts left, only a rejection makes a dead letter.
    app.root.ok(RETRIES).await;
    refuse("spawn:limit", "SIZE_LIMIT");
    for (key, reason) in [
        ("no room for the step", "UNFINISHED_DESCENDANTS"),
        ("other limit", "SIZE_LIMIT"),
        ("3600", "UNFINISHED_DESCENDANTS"),
        ("1000", "UNFINISHED_DESCENDANTS"),
    ] {
        refuse("SPAWN", reason);
        app.ask(&[key]).await;
        agent.run_until_idle(handler).await.unwrap();
    }
    let dead = ["no room for the step", "other limit", "3600"].map(|key| (key, "too many"));
    app.assert_dead(&dead).await;
    let delays = proxy.bodies(TOPICS_NACK).into_iter();
    let delays: Vec<_> = delays
        .filter_map(|nack| nack["delay_ms"].as_u64())
        .collect();
    assert_eq!(delays, [1_000, 60_000]);
}
