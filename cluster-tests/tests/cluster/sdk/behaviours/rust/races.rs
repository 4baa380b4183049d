//! Races whose members the handler lists.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use client::RaceMember::{Children, Signal, Sleep};
use client::{Error, Failure, Job, WaitError};
use serde_json::json;

use super::children::{RETRIES, help, spawn, with_tasks};
use super::proxy::{Proxy, Shared};
use super::steps::{ordered, run, said, say, signal, text_of};
use super::{ANSWERS, Gate, id, start, until_cells, worker};

const LONG: Duration = Duration::from_hours(1);

/// Races two signals and a deadline, and describes the winner.
async fn approval(job: &Job, time: Duration) -> Result<String, Failure> {
    let members = [
        ("yes", Signal("ok")),
        ("no", Signal("veto")),
        ("late", Sleep(time)),
    ];
    let winner = job.race("approval", &members).await?;
    Ok(match winner.signal::<String>() {
        Ok(signal) => format!("{}:{}:{}", winner.name, signal.sender, signal.value),
        Err(_) => winner.name,
    })
}

#[tokio::test]
async fn a_race_keeps_its_winner_after_a_kill() {
    let (app, alice) = ordered().await;
    app.root.ok(RETRIES).await;
    app.ask(&["a"]).await;
    let (gate, mut arrived) = Gate::new();
    let held = gate.clone();
    let handler = move |job: Job| {
        let gate = held.clone();
        async move {
            let winner = approval(&job, LONG).await?;
            gate.pass().await;
            say(&job, &winner);
            Ok(())
        }
    };
    run(&app, handler.clone()).await;
    signal(&alice, "a", "veto", "1").await;
    let doomed = app.worker(|it| (it.concurrency, it.lease_seconds) = (1, 1));
    let (_stop, running) = start(doomed, handler.clone());
    arrived.recv().await.unwrap();
    running.abort();
    running.await.unwrap_err();

    signal(&alice, "a", "ok", "2").await;
    gate.open();
    let proxy = Proxy::start(app.cluster.nodes()[0].url(), Shared::Forwarded).await;
    let _running = start(worker(&proxy.client, "agent", |_| {}), handler);
    until_cells(&app.alice, ANSWERS, json!([["no:alice:1"]])).await;
    assert_eq!(
        (proxy.count("SHOW STEPS"), proxy.count("WAIT")),
        ([1, 0], [0, 0])
    );
}

#[tokio::test]
async fn a_later_wait_gets_the_signal_of_a_loser() {
    let (app, alice) = ordered().await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let first = approval(&job, Duration::ZERO).await?;
        let second = approval(&job, LONG).await?;
        // The signal of both losers arrives during this wait.
        text_of(&job, "next").await?;
        let veto = text_of(&job, "veto").await?;
        say(&job, &format!("{first} {second} {veto}"));
        Ok(())
    };
    let proxy = Proxy::start(app.cluster.nodes()[0].url(), Shared::Forwarded).await;
    let worker = worker(&proxy.client, "agent", |_| {});
    for (name, value) in [("ok", "1"), ("veto", "2"), ("next", "")] {
        worker.run_until_idle(handler).await.unwrap();
        signal(&alice, "a", name, value).await;
    }
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(
        app.alice.cells(ANSWERS).await,
        json!([["late yes:alice:1 2"]])
    );
    let listed = ["race:approval/no", "race:approval#2/no"].map(|name| proxy.count(name));
    assert_eq!(listed, [[1, 0], [2, 0]]);
}

/// Does the same as [`approval`] without `job.race`, and returns the value of the signal.
async fn native_approval(job: &Job, key: &str) -> Result<String, Failure> {
    let timeout = (key == "timed out").then_some(Duration::ZERO);
    let value = tokio::select! {
        biased;
        yes = job.wait_for::<String>("ok", timeout) => yes,
        no = job.wait_for::<String>("veto", None) => no,
    };
    Ok(value.unwrap_or_else(|_| "late".into()))
}

#[tokio::test]
async fn a_race_adopts_the_waits_of_a_native_race() {
    let (app, alice) = ordered().await;
    let keys = ["decided", "open", "timed out"];
    app.ask(&keys).await;
    let native = async |job: Job| {
        let winner = native_approval(&job, id(&job)).await?;
        job.step("say", said(&job, &winner)).await?;
        text_of(&job, "ok").await.map(drop)
    };
    signal(&alice, "decided", "veto", "1").await;
    run(&app, native).await;

    let ported = async |job: Job| {
        let winner = approval(&job, LONG).await?;
        job.step("say", said(&job, &winner)).await?;
        let last = text_of(&job, "ok").await?;
        say(&job, &format!("{} {winner} {last}", id(&job)));
        Ok(())
    };
    signal(&alice, "open", "veto", "2").await;
    for key in keys {
        signal(&alice, key, "ok", "3").await;
    }
    run(&app, ported).await;
    let expected = json!([
        ["1"],
        ["decided no:alice:1 3"],
        ["late"],
        ["no:alice:2"],
        ["open no:alice:2 3"],
        ["timed out late 3"]
    ]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leftover_wait_fails_its_job_until_the_repair() {
    let (app, alice) = ordered().await;
    let keys = ["pinned", "spawned"];
    app.ask(&keys).await;
    let native = async |job: Job| {
        let job = Arc::new(job);
        let own = Arc::clone(&job);
        let mut loser = pin!(async move {
            match id(&own) {
                "pinned" => text_of(&own, "ok").await,
                _ => tokio::spawn(async move { text_of(&own, "ok").await }).await?,
            }
        });
        let winner = tokio::select! {
            yes = &mut loser => yes?,
            no = text_of(&job, "veto") => no?,
        };
        job.step("say", said(&job, &winner)).await?;
        text_of(&job, "ok").await.map(drop)
    };
    for key in keys {
        signal(&alice, key, "veto", "1").await;
    }
    app.worker(|_| {}).run_until_idle(native).await.unwrap();
    app.assert_dead(&keys.map(|key| (key, "`job.race`"))).await;

    app.root.ok("REDRIVE app.dead").await;
    for key in keys {
        signal(&alice, key, "ok", "2").await;
    }
    let repaired = async |job: Job| {
        let winner = approval(&job, LONG).await?;
        job.step("say", said(&job, "again")).await?;
        say(&job, &format!("{winner} {}", text_of(&job, "ok").await?));
        Ok(())
    };
    app.worker(|_| {}).run_until_idle(repaired).await.unwrap();
    let expected = json!([["1"], ["1"], ["no:alice:1 2"], ["no:alice:1 2"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn a_race_takes_children_and_refuses_other_members() {
    let app = with_tasks(&["bad", "good"]).await;
    app.root.ok(RETRIES).await;
    let parent = async |job: Job| {
        let now = ("now", Sleep(Duration::ZERO));
        for members in [&[][..], &[now, now], &[now, ("none", Children(&[]))]] {
            let refused = job.race("work", members).await;
            assert!(matches!(
                refused,
                Err(WaitError::Failed(Error::Configuration(_)))
            ));
        }
        let children = [spawn(&job, "first").await?, spawn(&job, id(&job)).await?];
        let members = [("late", Sleep(LONG)), ("done", Children(&children))];
        let winner = job.race("work", &members).await?;
        winner.signal::<serde_json::Value>().unwrap_err();
        say(
            &job,
            &format!("{} {}", winner.name, winner.results::<String>()?.join(" ")),
        );
        Ok(())
    };
    run(&app, parent).await;
    let child = async |job: Job| match job.row == "bad" {
        true => Err(Failure::Reject("no source".into())),
        false => job.set_result(&job.row),
    };
    help(&app, child).await;
    app.worker(|_| {}).run_until_idle(parent).await.unwrap();
    let letters = app
        .assert_dead(&[("bad", "`task#2` has failed: no source")])
        .await;
    assert_eq!(letters[0]["dead_letter"]["deliveries"], 1);
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["done first good"]]));
}
