//! Waits that are pending together.

use std::pin::pin;
use std::time::Duration;

use client::{Failure, Job};
use futures::future::try_join_all;
use serde_json::json;

use super::steps::{ordered, run, said, say, signal, text_of};
use super::{ANSWERS, GROUP, id, start, until_cells};

const SHORT: Duration = Duration::from_millis(200);
const LONG: Duration = Duration::from_hours(1);

async fn pause(job: &Job, time: Duration) -> Result<String, Failure> {
    // sleep: it is the subject of the tests.
    job.sleep(time).await?;
    Ok("timeout".into())
}

async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        output = first => output,
        output = second => output,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_wait_of_a_race_wins() {
    let (app, alice) = ordered().await;
    let keys = ["long 1", "long 2", "short 1", "short 2"];
    app.ask(&keys).await;
    let handler = async |job: Job| {
        let is_long = id(&job).starts_with("long");
        let pause = pause(&job, if is_long { LONG } else { SHORT });
        let winner = match id(&job).ends_with('1') {
            true => race(pause, text_of(&job, "ok")).await?,
            false => race(text_of(&job, "ok"), pause).await?,
        };
        assert_eq!(winner, if is_long { "yes" } else { "timeout" });
        job.step("say", said(&job, &winner)).await?;
        text_of(&job, "end").await.map(drop)
    };
    run(&app, handler).await;
    signal(&alice, "long 1", "ok", "yes").await;
    signal(&alice, "long 2", "ok", "yes").await;
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    let expected = json!([["timeout"], ["timeout"], ["yes"], ["yes"]]);
    until_cells(&app.alice, ANSWERS, expected).await;
    for key in keys {
        signal(&alice, key, "ok", "late").await;
        signal(&alice, key, "end", "").await;
    }
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_is_cancelled_or_dropped_uses_no_signal() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let (mut stop, mut results) = (pin!(text_of(&job, "stop")), Vec::new());
        // Each round has a deadline of its own, and all share the wait for `stop`.
        for time in [Duration::ZERO, LONG, Duration::ZERO, LONG] {
            results.push(tokio::select! {
                text = text_of(&job, "ok") => text?,
                text = pause(&job, time) => text?,
                text = &mut stop => text?,
            });
        }
        text_of(&job, "next").await?;
        results.push(text_of(&job, "ok").await?);
        say(&job, &results.join(" "));
        Ok(())
    };
    for (name, value) in [("ok", "1"), ("stop", "stop"), ("ok", "2"), ("next", "")] {
        run(&app, handler).await;
        signal(&alice, "a", name, value).await;
    }
    run(&app, handler).await;
    let expected = json!([["timeout 1 timeout stop 2"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn waits_get_their_signals_in_the_order_of_their_calls() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let second = async {
            job.step("a", async { Ok(()) }).await?;
            text_of(&job, "x").await
        };
        let (first, second) = tokio::try_join!(text_of(&job, "x"), second)?;
        say(&job, &format!("{first} {second}"));
        Ok(())
    };
    for value in ["1", "2"] {
        run(&app, handler).await;
        signal(&alice, "a", "x", value).await;
    }
    run(&app, handler).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["1 2"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn several_waits_can_all_be_awaited() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let texts = try_join_all(["x", "y", "y"].map(|name| text_of(&job, name))).await?;
        job.step("say", said(&job, &texts.join(" "))).await?;
        // One after the other, these would take longer than the test waits.
        try_join_all((0..70).map(|_| pause(&job, Duration::from_secs(1)))).await?;
        Ok(())
    };
    for (name, value) in [("y", "1"), ("x", "2"), ("y", "3")] {
        run(&app, handler).await;
        signal(&alice, "a", name, value).await;
    }
    run(&app, handler).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["2 1 3"]]));
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
}
