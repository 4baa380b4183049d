//! The position, the time and the state of a job.

use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

use client::{Client, Failure, Job, JobState};
use serde_json::{Value, json};

use super::App;
use super::steps::{ordered, run, signal, text_of};

#[tokio::test]
async fn a_job_has_its_offset_and_time() {
    static SEEN: Mutex<Vec<Value>> = Mutex::new(Vec::new());
    let app = App::start(1).await;
    app.ask(&["a", "b"]).await;
    let request = json!({"topic_id": "app.asked", "start": "Earliest", "timeout_seconds": 0});
    let messages = app.root.consume(request).await.messages().to_vec();
    let handler = async |job: Job| {
        let ms = job.timestamp().duration_since(UNIX_EPOCH)?.as_millis();
        let own = json!([job.key, job.partition(), job.offset(), ms]);
        let mut seen = SEEN.lock().unwrap();
        if seen.contains(&own) {
            return Ok(());
        }
        seen.push(own);
        Err(Failure::RetryLater(Duration::ZERO))
    };
    run(&app, handler).await;
    let fields = ["key", "partition_id", "offset", "timestamp_ms"];
    let expected = messages
        .iter()
        .map(|of| json!(fields.map(|name| &of[name])));
    let mut seen = SEEN.lock().unwrap();
    seen.sort_by_key(Value::to_string);
    assert_eq!(*seen, expected.collect::<Vec<_>>());
}

async fn states(client: &Client, key: &str) -> Vec<JobState> {
    let jobs = client.jobs("app.asked", key, None).await.unwrap();
    jobs.iter().map(|job| job.state).collect()
}

#[tokio::test]
async fn a_user_sees_the_state_of_their_jobs() {
    let (app, alice) = ordered().await;
    app.ask(&["done", "fails"]).await;
    assert_eq!(states(&alice, "done").await, [JobState::Queued]);
    let jobs = alice.jobs("app.asked", "done", None).await.unwrap();
    assert_eq!(jobs[0].row_key, Some(json!({"id": "done"})));
    let root = app.cluster.client();
    assert_eq!(states(&root, "done").await, []);
    let handler = move |job: Job| {
        let root = root.clone();
        async move {
            let own = root
                .jobs("app.asked", &job.key, Some("alice"))
                .await?
                .remove(0);
            assert_eq!((&*own.group, own.state), ("agent", JobState::Running));
            assert_eq!((own.partition, own.offset), (job.partition(), job.offset()));
            match &*text_of(&job, "ok").await? {
                "yes" => Ok(()),
                _ => Err("no model".into()),
            }
        }
    };
    run(&app, handler.clone()).await;
    assert_eq!(states(&alice, "done").await, [JobState::Waiting]);
    signal(&alice, "done", "ok", "yes").await;
    signal(&alice, "fails", "ok", "no").await;
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    assert_eq!(states(&alice, "done").await, []);
    assert_eq!(states(&alice, "fails").await, [JobState::Failed]);
}
