//! Steps that are pending together.

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Failure, Job};
use futures::stream::{FuturesUnordered, TryStreamExt};
use serde_json::json;
use tokio::sync::Notify;
use tokio::task::{block_in_place, yield_now};

use super::steps::{count, ordered, run, said, say, signal, text_of};
use super::{ANSWERS, App, GROUP, Gate, id, start, until_cells};

/// Returns the results of races and of concurrent chains of steps, in the order of their arrival.
async fn concurrent_results(job: &Job) -> Result<Vec<String>, Failure> {
    let mut results = Vec::new();
    for round in 0..6 {
        let offer = |name| job.step(name, async move { Ok(format!("{round} {name}")) });
        let winner = tokio::select! {
            offer = offer("cheap") => offer?,
            offer = offer("dear") => offer?,
        };
        assert!(winner.starts_with(&round.to_string()), "{winner}");
        results.push(winner);
    }
    let bob_is_found = &Notify::new();
    let letter = |name: &'static str| async move {
        let find = async {
            if name == "Ann" {
                bob_is_found.notified().await;
            }
            Ok(())
        };
        job.step("find", find).await?;
        bob_is_found.notify_one();
        job.step("letter", async { Ok(format!("Dear {name}")) })
            .await
    };
    let letters = tokio::try_join!(letter("Ann"), letter("Bob"))?;
    assert_eq!(letters, ("Dear Ann".into(), "Dear Bob".into()));
    let item = |n: u32| {
        job.step("item", async move {
            for _ in 0..n % 7 {
                yield_now().await;
            }
            Ok(n.to_string())
        })
    };
    let items: FuturesUnordered<_> = (0..40).map(item).collect();
    results.extend(items.try_collect::<Vec<_>>().await?);
    Ok(results)
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_steps_return_in_their_stored_order() {
    static RUNS: Mutex<Vec<Vec<String>>> = Mutex::new(Vec::new());
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let is_spawned = RUNS.lock().unwrap().len() == 1;
        let results = async move { concurrent_results(&job).await };
        let results = match is_spawned {
            true => tokio::spawn(results).await??,
            false => results.await?,
        };
        let mut runs = RUNS.lock().unwrap();
        runs.push(results);
        match runs.len() {
            10 => Ok(()),
            _ => Err(Failure::RetryLater(Duration::ZERO)),
        }
    };
    run(&app, handler).await;
    let runs = RUNS.lock().unwrap();
    assert_eq!(*runs, vec![runs[0].clone(); 10]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_lets_the_steps_beside_it_run_first() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let ask = async {
            for text in ["1", "2", "3"] {
                yield_now().await;
                job.step("ask", said(&job, text)).await?;
            }
            Ok(())
        };
        say(&job, &tokio::try_join!(text_of(&job, "ok"), ask)?.0);
        Ok(())
    };
    run(&app, handler).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["1"], ["2"], ["3"]]));
    signal(&alice, "a", "ok", "yes").await;
    run(&app, handler).await;
    let expected = json!([["1"], ["2"], ["3"], ["yes"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_not_polled_blocks_nothing() {
    async fn work(job: Job) -> Result<(), Failure> {
        let may_end = Notify::new();
        let mut slow = pin!(job.step("slow", async {
            may_end.notified().await;
            said(&job, "slow").await
        }));
        let mut early = pin!(text_of(&job, "ok"));
        tokio::select! {
            _ = &mut slow => panic!("the slow step has won"),
            _ = &mut early => panic!("the wait has won"),
            fast = job.step("fast", async { Ok(()) }) => fast?,
        }
        assert_eq!(text_of(&job, "go").await?, "first");
        may_end.notify_one();
        slow.await?;
        say(&job, &early.await?);
        Ok(())
    }
    let (app, alice) = ordered().await;
    app.ask(&["own", "spawned"]).await;
    let handler = async |job: Job| match id(&job) {
        "own" => work(job).await,
        _ => tokio::spawn(work(job)).await?,
    };
    for (name, value) in [("go", "first"), ("ok", "second")] {
        run(&app, handler).await;
        signal(&alice, "own", name, value).await;
        signal(&alice, "spawned", name, value).await;
    }
    run(&app, handler).await;
    let expected = json!([["second"], ["second"], ["slow"], ["slow"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_can_run_in_a_blocking_call() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let step = job.step("say", said(&job, "done"));
        block_in_place(|| tokio::runtime::Handle::current().block_on(step)).map(drop)
    };
    run(&app, handler).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["done"]]));
}

#[tokio::test]
async fn a_begun_wait_keeps_its_name_after_a_race() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    // This stores `fast` and `slow/wait:ok`, as the release f516a101 does for the race below.
    let released = async |job: Job| {
        job.step("fast", async { Ok(()) }).await?;
        let slow = job.step::<()>("slow", async { Err("dropped".into()) });
        slow.await.unwrap_err();
        text_of(&job, "ok").await.map(drop)
    };
    run(&app, released).await;
    signal(&alice, "a", "ok", "yes").await;
    let handler = async |job: Job| {
        tokio::select! {
            slow = job.step::<()>("slow", pending()) => slow?,
            fast = job.step("fast", async { Ok(()) }) => fast?,
        }
        say(&job, &text_of(&job, "ok").await?);
        Ok(())
    };
    run(&app, handler).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["yes"]]));
}

#[tokio::test]
async fn a_failed_step_lets_its_siblings_commit() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let (job, (gate, mut arrived)) = (Arc::new(job), Gate::new());
        let (own_job, own_gate) = (Arc::clone(&job), gate.clone());
        tokio::spawn(async move {
            let work = async {
                own_gate.pass().await;
                own_job.query("SELECT 1", vec![]).await?;
                said(&own_job, "spawned").await
            };
            own_job.step("spawned", work).await?;
            own_job.step("late", said(&own_job, "late")).await
        });
        arrived.recv().await;
        let has_ended = Notify::new();
        let healthy = async {
            say(&job, "joined");
            has_ended.notify_one();
            Ok(())
        };
        let failing = async {
            has_ended.notified().await;
            Err::<(), _>("no model".into())
        };
        let joined = tokio::try_join!(job.step("failing", failing), job.step("joined", healthy));
        gate.open();
        joined.map(drop)
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    app.assert_dead(&[("a", "no model")]).await;
    let expected = json!([["joined"], ["spawned"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn a_result_that_cannot_be_stored_is_not_generated_again() {
    static RETRIES: AtomicU32 = AtomicU32::new(0);
    let app = App::start(1).await;
    let alter = "ALTER CONSUMER GROUP 'agent' ON app.asked \
                 WITH (max_deliveries = 2, backoff_ms = 1)";
    app.root.ok(alter).await;
    app.ask(&["large", "no number", "caught"]).await;
    let handler = async |job: Job| {
        if job.attempt > 1 {
            count(&RETRIES);
            return Ok(());
        }
        let text = "x".repeat(1024 * 1024);
        let ratio = job.step("ratio", async { Ok(f64::NAN) });
        match id(&job) {
            "large" => job.step("text", async { Ok(text) }).await.map(drop),
            "caught" => ratio.await.map(drop).map_err(|_| "no model".into()),
            _ => ratio.await.map(drop),
        }
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 2]])).await;
    let dead = [("large", "1048576"), ("no number", "JSON")];
    app.assert_dead(&dead).await;
    assert_eq!(RETRIES.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_stopping_worker_can_return_a_job_between_steps() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let (gate, mut arrived) = Gate::new();
    let own_gate = gate.clone();
    let handler = move |job: Job| {
        let gate = own_gate.clone();
        async move {
            assert_eq!(job.attempt, 1);
            job.step("first", async {
                gate.pass().await;
                said(&job, "first").await
            })
            .await?;
            job.step("second", said(&job, "second")).await.map(drop)
        }
    };
    let stop = async {
        arrived.recv().await;
        gate.open();
    };
    let worker = app.worker(|_| {}).stop_between_steps(true);
    worker.run_until(handler.clone(), stop).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["first"]]));
    run(&app, handler).await;
    let expected = json!([["first"], ["second"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}
