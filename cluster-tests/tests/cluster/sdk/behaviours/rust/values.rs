//! The values of parameters and rows, and the cost of reading them.

use client::Job;
use cluster_tests::wait;
use serde_json::json;

use super::{ANSWERS, App, REPLY, WAIT_MAX};

#[tokio::test]
async fn a_list_of_objects_is_json() {
    let app = App::start(1).await;
    let list = json!([{"role": "user", "parts": [{"n": 1}]}, {"role": "agent"}]);
    let client = app.cluster.client();
    let insert = "INSERT INTO app.questions (id, doc, docs) VALUES ('a', $1, $2)";
    let params = vec![list.clone(), list];
    client.sql_params(insert, params).await.unwrap();
    let query = "SELECT doc -> 0 -> 'parts' -> 0 ->> 'n', docs[2] ->> 'role' FROM app.questions";
    assert_eq!(app.root.cells(query).await, json!([["1", "agent"]]));
}

#[tokio::test]
async fn an_error_says_what_has_committed() {
    let app = App::start(1).await;
    let insert = "INSERT INTO app.questions (id) VALUES ('a')";
    let twice = format!("{insert}; {insert}");
    let error = app.cluster.client().sql(&twice).await.unwrap_err();
    assert!(error.maybe_applied(), "{error}");
    // The client has not waited for another outcome.
    let client::Error::Refused(refused) = error else {
        panic!("{error}");
    };
    assert_eq!(refused.sqlstate.as_deref(), Some("23505"));
}

#[tokio::test]
async fn a_result_has_its_notices() {
    let app = App::start(1).await;
    let notify = "DO $$ BEGIN RAISE NOTICE 'seen'; END $$";
    let reply = app.cluster.client().sql(notify).await.unwrap();
    assert_eq!(reply.results[0].notices, ["seen"]);
}

#[tokio::test]
async fn a_job_gets_json_elements_unchanged() {
    let app = App::start(1).await;
    let insert = r#"INSERT INTO app.questions (id, doc, docs)
                    VALUES ('a', '"10115"', ARRAY['"10115"'::jsonb, '10115'::jsonb])"#;
    app.alice.ok(insert).await;
    let handler = async |job: Job| {
        let seen = json!([job.row["doc"], job.row["docs"]]);
        job.write(REPLY, vec![seen.to_string().into()]);
        Ok(())
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    let expected = r#"["10115",["10115",10115]]"#;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([[expected]]));
}

#[tokio::test]
async fn a_row_keeps_the_types_of_its_time() {
    let app = App::start(1).await;
    app.root
        .ok("ALTER TABLE app.questions ADD COLUMN n TEXT DEFAULT '7'")
        .await;
    app.ask(&["a"]).await;
    app.root
        .ok("ALTER TABLE app.questions DROP COLUMN n, ADD COLUMN m BIGINT DEFAULT 7")
        .await;
    app.ask(&["b"]).await;
    app.root
        .ok("ALTER TABLE app.questions RENAME COLUMN m TO n")
        .await;
    app.ask(&["c"]).await;
    let handler = async |job: Job| {
        let seen = json!([job.row["id"], job.row["n"], job.row["m"]]);
        job.write(REPLY, vec![seen.to_string().into()]);
        Ok(())
    };
    // The commit of each job leases the next one.
    let worker = app.worker(|options| options.concurrency = 1);
    worker.run_until_idle(handler).await.unwrap();
    let expected = [r#"["a","7",null]"#, r#"["b",null,7]"#, r#"["c",7,null]"#];
    let expected = json!(expected.map(|answer| [answer]));
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn reads_do_not_grow_with_the_data() {
    let app = App::start(1).await;
    grow(&app, 1, 5).await;
    keys_of_a_failed_job(&app, "warm").await;
    let small = keys_of_a_failed_job(&app, "small").await;
    grow(&app, 6, 50).await;
    keys_of_a_failed_job(&app, "warm again").await;
    let large = keys_of_a_failed_job(&app, "large").await;
    assert!(small > 0.0 && large <= small + 10.0, "{small}, {large}");
}

/// Adds a group and a row without a message for each of these numbers.
async fn grow(app: &App, first: u32, last: u32) {
    let create = |n| format!("CREATE CONSUMER GROUP '{n}' ON app.asked;");
    let groups: String = (first..=last).map(create).collect();
    app.root.ok(&groups).await;
    let rows = format!(
        "INSERT INTO app.questions (id, big) \
         SELECT n::text, 0 FROM generate_series({first}, {last}) n"
    );
    tokio::join!(app.root.ok(&rows), app.alice.ok(&rows));
}

/// After a failure, a new worker asks for the group's options.
async fn keys_of_a_failed_job(app: &App, question: &str) -> f64 {
    app.ask(&[question]).await;
    let before = keys_read(app).await;
    let handler = async |_: Job| Err("no model".into());
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    keys_read(app).await - before
}

async fn keys_read(app: &App) -> f64 {
    // The node caches its metrics, so wait for those that count a later request.
    const MARKER: &str =
        r#"duet_http_request_duration_seconds_count{operation="auth_status",status="200"}"#;
    let read = async || {
        let metrics = app.cluster.metrics(0).await;
        (
            metrics.find(MARKER),
            metrics.get("duet_sql_keys_read_total"),
        )
    };
    let (markers, _) = read().await;
    app.root.get("/v1/api/auth/status").await;
    wait::until("the metrics are fresh", WAIT_MAX, async || {
        let (now, keys) = read().await;
        (now > markers).then_some(keys)
    })
    .await
}

#[tokio::test]
async fn a_partial_failure_is_not_repeated() {
    let app = App::start(1).await;
    let setup = "CREATE USER TABLE app.t (n INT);
        EXECUTE AS USER 'a' (INSERT INTO app.t VALUES (1));
        EXECUTE AS USER 'b' (INSERT INTO app.t VALUES (0))";
    app.root.ok(setup).await;
    let update = "EXECUTE AS EVERY USER (UPDATE app.t SET n = 2 / n)";
    let error = app.cluster.client().sql(update).await.unwrap_err();
    assert!(error.maybe_applied(), "{error}");
    // The request has failed once, and up to two steps of its job.
    let failures = app.cluster.metrics(0).await.sum("duet_sql_errors_total");
    assert!((2.0..=3.0).contains(&failures), "{failures}");
}
