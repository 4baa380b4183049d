//! Jobs that spawn and join children.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::{Child, ChildState, Failure, Job, WaitError};
use serde_json::{Value, json};

use super::steps::{count, ordered, run, said, say};
use super::{ANSWERS, App, GROUP, Gate, id, start, until_cells};

/// The group of the children has no order, and never gives a message up by itself.
pub const TASKS: &str = "
    CREATE TOPIC app.tasks;
    CREATE CONSUMER GROUP 'helper' ON app.tasks WITH (backoff_ms = 60000)";
pub const RETRIES: &str =
    "ALTER CONSUMER GROUP 'agent' ON app.asked WITH (max_deliveries = 3, backoff_ms = 1)";
const UNFINISHED: &str = "SELECT sum(lag + in_flight)::int FROM system.consumer_groups";

pub async fn with_tasks(questions: &[&str]) -> App {
    let app = App::start(1).await;
    app.root.ok(TASKS).await;
    app.ask(questions).await;
    app
}

pub async fn spawn(job: &Job, payload: impl Into<Value>) -> Result<Child, Failure> {
    job.spawn("task", "app.tasks", "helper", payload.into())
        .await
}

/// Runs the children that are ready.
pub async fn help<F: Future<Output = Result<(), Failure>> + Send + 'static>(
    app: &App,
    handler: impl Fn(Job) -> F + Send + Sync + 'static,
) {
    let worker = app
        .cluster
        .client()
        .worker("app.tasks", "helper", Default::default());
    worker.run_until_idle(handler).await.unwrap();
}

async fn echo(job: Job) -> Result<(), Failure> {
    job.set_result(&job.row)
}

#[tokio::test]
async fn children_return_their_results_in_order() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        if let Some(parent) = &job.parent {
            assert_eq!((&*parent.topic, &*parent.group), ("app.asked", "agent"));
            assert_eq!(job.row["from"], json!([parent.partition, parent.offset]));
            assert_eq!((job.user.as_deref(), &job.key), (Some("alice"), &None));
            assert_eq!(job.row["_table"], "app.questions");
            say(&job, &parent.name);
            return job.set_result((&parent.name, u64::MAX));
        }
        assert!(job.join::<Value>(&[], None).await?.is_empty());
        let payload = json!({"from": [job.partition(), job.offset()], "_table": "app.questions"});
        let spawn = || job.spawn("task", "app.asked", "agent", &payload);
        let (first, second) = tokio::try_join!(spawn(), spawn())?;
        // The list can repeat a child, and can have another order than the stored join.
        let children = match count(&RUNS) {
            1 => [first.clone(), second, first],
            _ => [second.clone(), first, second],
        };
        let results: Vec<(String, u64)> = job.join(&children, None).await?;
        assert_eq!(
            results,
            ["task#2", "task", "task#2"].map(|name| (name.to_owned(), u64::MAX))
        );
        say(&job, "joined");
        Ok(())
    };
    // The children can run only if their parent leaves the one place.
    let worker = app.worker(|options| options.concurrency = 1);
    worker.run_until_idle(handler).await.unwrap();
    app.assert_dead(&[]).await;
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["joined"], ["task"], ["task#2"]])
    );
}

#[tokio::test]
async fn a_child_is_spawned_once() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let app = with_tasks(&["a"]).await;
    app.root.ok(RETRIES).await;
    let parent = async |job: Job| {
        let child = spawn(&job, format!("run {}", count(&RUNS))).await?;
        if job.attempt == 1 {
            return Err(Failure::from("no model"));
        }
        say(&job, &job.join::<String>(&[child], None).await?.concat());
        Ok(())
    };
    let helper = app
        .cluster
        .client()
        .worker("app.tasks", "helper", Default::default());
    let _running = (start(app.worker(|_| {}), parent), start(helper, echo));
    until_cells(&app.alice, ANSWERS, json!([["run 1"]])).await;
    assert!(RUNS.load(Ordering::Relaxed) > 1);
    let request = json!({"topic_id": "app.tasks", "start": "Earliest", "timeout_seconds": 0});
    assert_eq!(app.root.consume(request).await.messages().len(), 1);
}

#[tokio::test]
async fn a_failed_child_fails_the_join() {
    let app = with_tasks(&["catches", "fails"]).await;
    app.root.ok(RETRIES).await;
    let parent = async |job: Job| {
        let children = [spawn(&job, "slow").await?, spawn(&job, "bad").await?];
        say(&job, id(&job));
        match job.join::<String>(&children, None).await.unwrap_err() {
            WaitError::ChildFailed(failed) if id(&job) == "catches" => {
                assert_eq!(
                    (&*failed.child, failed.state),
                    ("task#2", ChildState::Failed)
                );
                assert_eq!(failed.error.as_deref(), Some("no source"));
                let states: Vec<_> = failed.outcomes.iter().map(|child| child.state).collect();
                assert_eq!(states, [ChildState::Running, ChildState::Failed]);
                Ok(())
            }
            error => Err(Failure::from(error)),
        }
    };
    run(&app, parent).await;
    let child = async |job: Job| match job.row == "slow" {
        true => Err(Failure::RetryLater(Duration::MAX)),
        false => Err(Failure::Reject("no source".into())),
    };
    help(&app, child).await;
    app.worker(|_| {}).run_until_idle(parent).await.unwrap();
    let letters = app
        .assert_dead(&[("fails", "`task#2` has failed: no source")])
        .await;
    assert_eq!(letters[0]["dead_letter"]["deliveries"], 1);
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["catches"]]));
}

#[tokio::test]
async fn a_join_times_out() {
    let app = with_tasks(&["a"]).await;
    let parent = async |job: Job| {
        let children = [spawn(&job, "late").await?];
        let early = job
            .join::<String>(&children, Some(Duration::from_millis(50)))
            .await;
        assert!(matches!(early, Err(WaitError::TimedOut(_))), "{early:?}");
        job.step("notice", said(&job, "timed out")).await?;
        say(&job, &job.join::<String>(&children, None).await?.concat());
        Ok(())
    };
    let _running = start(app.worker(|_| {}), parent);
    until_cells(&app.alice, ANSWERS, json!([["timed out"]])).await;
    help(&app, echo).await;
    until_cells(&app.alice, ANSWERS, json!([["late"], ["timed out"]])).await;
}

#[tokio::test]
async fn a_cancel_reaches_all_descendants() {
    let (app, alice) = ordered().await;
    app.root.ok(TASKS).await;
    app.ask(&["a"]).await;
    let (gate, mut arrived) = Gate::new();
    gate.open();
    let handler = move |job: Job| {
        let gate = gate.clone();
        async move {
            let depth = job.row.as_u64().unwrap_or(0);
            if depth < 2 {
                let child = spawn(&job, depth + 1).await?;
                job.join::<()>(&[child], None).await?;
            }
            gate.pass().await;
            job.cancelled().await;
            spawn(&job, depth).await.unwrap_err();
            say(&job, &format!("cancelled at depth {depth}"));
            Ok(())
        }
    };
    run(&app, handler.clone()).await;
    let helper = app
        .cluster
        .client()
        .worker("app.tasks", "helper", Default::default());
    let _running = start(helper, handler);
    arrived.recv().await.unwrap();
    assert_eq!(alice.cancel("app.asked", "a", None).await.unwrap(), 1);
    until_cells(&app.root, UNFINISHED, json!([[0]])).await;
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["cancelled at depth 2"]])
    );
    assert_eq!(app.root.cells(GROUP).await, json!([[0, 0, 0]]));
}

#[tokio::test]
async fn only_the_result_of_a_child_is_serialised() {
    /// A key in JSON cannot be a pair.
    fn not_json() -> HashMap<(u8, u8), u8> {
        HashMap::from([((1, 2), 3)])
    }
    let app = with_tasks(&["deep", "invalid", "large", "none"]).await;
    let parent = async |job: Job| {
        let child = spawn(&job, id(&job)).await?;
        job.join::<()>(&[child], None).await?;
        say(&job, "parent");
        job.set_result(not_json())
    };
    let child = async |job: Job| {
        let kind: &str = job.row_as()?;
        say(&job, kind);
        match kind {
            // The limit of the depth rejects the last child, and then each of its ancestors.
            "deep" => drop(job.join::<()>(&[spawn(&job, kind).await?], None).await?),
            "invalid" => job.set_result(not_json())?,
            "large" => job.set_result("x".repeat(1 << 20))?,
            _ => drop(
                job.step("inner", async { job.set_result(1) })
                    .await
                    .unwrap_err(),
            ),
        }
        Ok(())
    };
    run(&app, parent).await;
    help(&app, child).await;
    app.worker(|_| {}).run_until_idle(parent).await.unwrap();
    let dead = [
        ("deep", "the step `task` failed"),
        ("invalid", "not JSON"),
        ("large", "the limit"),
    ];
    app.assert_dead(&dead).await;
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["none"], ["parent"]])
    );
}
