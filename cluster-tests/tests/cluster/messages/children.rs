//! A child is appended once, and its parent learns how it has ended.

use std::time::Duration;

use cluster_tests::digests::assert_same_state;
use cluster_tests::sound::assert_sound;
use cluster_tests::{Cluster, Reply, User, wait};
use serde_json::{Value, json};

use crate::messages::signals::woken;
use crate::messages::steps::{SCHEMA, chat, records};
use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

const MIB: usize = 1 << 20;
const TOO_LARGE: &str = "VALUE_TOO_LARGE";
/// The topic and the group of the children.
const TASKS: &str = "
    CREATE TOPIC {ns}.tasks;
    CREATE CONSUMER GROUP 'g' ON {ns}.tasks WITH (dead_letter = '{ns}.dead', max_deliveries = 2,
        backoff_ms = 0, lease_seconds = 600)";

/// A message that a worker of the group `g` has leased.
struct Job {
    worker: User,
    ns: String,
    /// The words with which statements name it.
    held: String,
    message: Value,
}

impl Job {
    async fn take(worker: &User, ns: &str, topic: &str) -> Job {
        let request = json!({
            "topic_id": format!("{ns}.{topic}"), "group_id": "g", "limit": 1,
            "timeout_seconds": 20, "payload_format": "json",
        });
        let reply = worker.consume(request).await;
        Job {
            worker: worker.clone(),
            ns: ns.to_owned(),
            held: format!("{ns}.{topic} GROUP 'g' LEASE '{}'", reply.lease()),
            message: reply.messages()[0].clone(),
        }
    }

    /// Leases the next message of a topic, as the same worker.
    async fn next(&self, topic: &str) -> Job {
        Job::take(&self.worker, &self.ns, topic).await
    }

    /// Replaces `{job}` and `{ns}` in a statement.
    fn sql(&self, sql: &str) -> String {
        sql.replace("{job}", &self.held).replace("{ns}", &self.ns)
    }

    async fn ok(&self, sql: &str) {
        self.worker.ok(&self.sql(sql)).await;
    }

    async fn with(&self, sql: &str, params: Value) -> Reply {
        self.worker.sql_params(&self.sql(sql), params).await
    }

    /// Spawns a child and leases it.
    async fn child(&self, name: &str) -> Job {
        self.ok(&spawn(name)).await;
        self.next("tasks").await
    }

    /// Returns the outcomes if the join has ended with them, or else its state.
    async fn join(&self, name: &str, children: &[&str]) -> Value {
        let params = json!([name, json!(children).to_string()]);
        let wait = "WAIT {job} NAME $1 WITH (children = $2)";
        let row = self.with(wait, params).await.rows().remove(0);
        match row["state"] == "joined" {
            true => parsed(&row["result"]),
            false => row["state"].clone(),
        }
    }
}

fn spawn(name: &str) -> String {
    format!("SPAWN {{job}} NAME '{name}' INTO {{ns}}.tasks GROUP 'g' PAYLOAD '[\"{name}\"]'")
}

fn parsed(cell: &Value) -> Value {
    serde_json::from_str(cell.as_str().unwrap()).unwrap()
}

fn done(name: &str, result: Value) -> Value {
    json!({"name": name, "state": "done", "result": result, "error": null})
}

fn failed(name: &str, error: &str) -> Value {
    json!({"name": name, "state": "failed", "result": null, "error": error})
}

/// Returns a chat, and the job for Alice's message with the key `7`.
async fn family() -> (Own, Job) {
    let own = chat().await;
    own.given(&[TASKS]).await;
    let parent = Job::take(&own.agent, &own.ns, "work").await;
    (own, parent)
}

/// Returns the states of a topic's unfinished messages.
async fn states(own: &Own, topic: &str) -> Value {
    let sql = r#"SELECT state FROM system.pending_messages WHERE topic_id = $1 ORDER BY "offset""#;
    let reply = own.agent.sql_params(sql, json!([own.name(topic)])).await;
    let rows = reply.rows();
    rows.iter().map(|row| row["state"].clone()).collect()
}

#[tokio::test]
async fn a_child_is_appended_once_with_the_user_and_the_trace_of_its_parent() {
    let own = Own::new().await;
    own.given(&[SCHEMA, TASKS]).await;
    let (agent, urls) = (&own.agent, own.cluster.urls());
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let ask = own.sql("INSERT INTO {ns}.asked VALUES (1, '7')");
    let traced = [("traceparent", trace)];
    own.alice.sql_on(&urls[0], &ask, &traced).await.results();
    let parent = Job::take(agent, &own.ns, "work").await;
    assert_eq!(parent.message.get("parent"), None);

    let open = Open::begin(agent).await;
    open.sql(&parent.sql(&spawn("undone"))).await.results();
    open.sql("ROLLBACK").await.results();
    let with_row = |id: u32| {
        let insert = format!("INSERT INTO {{ns}}.done VALUES ({id})");
        parent.sql(&format!("BEGIN; {insert}; {}; COMMIT", spawn("a")))
    };
    for url in &urls {
        let key = [("Idempotency-Key", "spawn")];
        agent.sql_on(url, &with_row(1), &key).await.results();
    }
    assert_eq!(agent.sql(&with_row(2)).await.status, 409);
    let steps = records(agent, &parent.sql("SHOW STEPS {job}")).await;
    let place = json!({"topic": own.name("tasks"), "group": "g", "partition_id": 0, "offset": 0});
    assert_eq!(parsed(&steps[0][2]), place);
    parent.ok("NACK {job}").await;
    let late = parent.sql(&spawn("late"));
    agent.refused(&late, 409, "LEASE_LOST").await;
    assert_eq!(own.read("tasks").await.offsets(), [0]);
    let rows = agent.cells(&own.sql("SELECT id FROM {ns}.done")).await;
    assert_eq!(rows, json!([[1]]));

    let child = parent.next("tasks").await.message;
    let fields = ["payload", "user", "key", "traceparent"].map(|name| &child[name]);
    assert_eq!(json!(fields), json!([["a"], own.alice.name, null, trace]));
    let link = json!({
        "topic": own.name("work"), "group": "g", "partition_id": 0, "offset": 0, "name": "a",
    });
    assert_eq!(child["parent"], link);
    let links = "SELECT parent_topic, parent_group, parent_partition, parent_offset
        FROM system.parents WHERE topic_id LIKE '{ns}.%'";
    let expected = json!([[own.name("work"), "g", 0, "0"]]);
    assert_eq!(agent.cells(&own.sql(links)).await, expected);
    let steps = own.sql("SELECT steps FROM system.deliveries WHERE topic_id = '{ns}.work'");
    assert_eq!(parsed(&agent.cells(&steps).await[0][0])[0]["child"], place);
}

#[tokio::test]
async fn a_join_has_the_results_in_its_order_and_can_follow_a_timeout() {
    let (own, parent) = family().await;
    let (a, b) = (parent.child("a").await, parent.child("b").await);
    let hasty = parent.sql(r#"WAIT {job} NAME 'hasty' WITH (children = '["a"]', timeout_ms = 0)"#);
    assert_eq!(records(&own.agent, &hasty).await[0][1], "timed_out");
    assert_eq!(parent.join("all", &["b", "a"]).await, "waiting");
    a.ok(r#"ACK {job} RESULT '{"n": 1}'"#).await;
    assert_eq!(states(&own, "work").await, json!(["waiting"]));
    b.ok("ACK {job}").await;

    let parent = parent.next("work").await;
    assert_eq!(parent.message["deliveries"], 1);
    let expected = json!([done("b", json!(null)), done("a", json!({"n": 1}))]);
    assert_eq!(parent.join("all", &["b", "a"]).await, expected);
    assert_eq!(parent.join("hasty", &["a"]).await, "timed_out");
    let steps = "SELECT steps FROM system.deliveries
        WHERE topic_id = '{ns}.work' AND outcome IS NULL";
    let steps = own.agent.cells(&own.sql(steps)).await;
    assert_eq!(parsed(&steps[0][0])[0]["state"], "joined");

    let orphan = parent.child("c").await;
    parent.ok("ACK {job} RESULT '1'").await;
    assert_eq!(states(&own, "tasks").await, json!(["running"]));
    orphan.ok("ACK {job} RESULT '2'").await;
    assert_sound(&own.cluster).await;
}

#[tokio::test]
async fn outcomes_reach_a_dead_letter_and_only_failures_are_reopened() {
    let (own, parent) = family().await;
    let (a, b) = (parent.child("a").await, parent.child("b").await);
    let c = parent.child("c").await;
    assert_eq!(parent.join("first", &["a", "b"]).await, "waiting");
    b.ok("NACK {job} WITH (error = 'once')").await;
    assert_eq!(states(&own, "work").await, json!(["waiting"]));
    let b = b.next("tasks").await;
    b.ok("NACK {job} WITH (error = 'twice')").await;
    let parent = parent.next("work").await;
    let running = json!({"name": "a", "state": "running", "result": null, "error": null});
    let first = json!([running, failed("b", "twice")]);
    assert_eq!(parent.join("first", &["a", "b"]).await, first);

    parent.ok("NACK {job} WITH (reject = true)").await;
    a.ok("ACK {job} RESULT '1'").await;
    c.ok("NACK {job} WITH (reject = true, error = 'no')").await;
    for (again, count) in [
        ("REDRIVE {ns}.dead", 2),
        ("RESET CONSUMER GROUP 'g' ON {ns}.tasks TO EARLIEST", 3),
    ] {
        own.given(&[again]).await;
        for _ in 0..count {
            let ack = format!("ACK {{job}} RESULT '{count}'");
            parent.next("tasks").await.ok(&ack).await;
        }
    }
    let parent = parent.next("work").await;
    let [a, b, c] = [("a", 1), ("b", 2), ("c", 2)].map(|(name, of)| done(name, json!(of)));
    assert_eq!(parent.join("first", &["a", "b"]).await, json!([a, b]));
    assert_eq!(parent.join("all", &["a", "b", "c"]).await, json!([a, b, c]));
    assert_sound(&own.cluster).await;
}

#[tokio::test]
async fn a_parent_learns_that_its_child_was_removed() {
    let (own, mut parent) = family().await;
    let retention = "ALTER TOPIC {ns}.tasks SET RETENTION WITH (retention_max_bytes = 1)";
    let drop_topic = format!("DROP TOPIC {{ns}}.tasks; {TASKS}");
    for (removal, cause) in [
        ("CLEAR TOPIC {ns}.tasks", "clear"),
        ("RESET CONSUMER GROUP 'g' ON {ns}.tasks TO LATEST", "reset"),
        (retention, "retention"),
        (drop_topic.as_str(), "drop"),
        ("DROP CONSUMER GROUP 'g' ON {ns}.tasks", "drop"),
    ] {
        let name = parent.held.replace('\'', "");
        let join = format!("join {name}");
        parent.ok(&spawn(&name)).await;
        assert_eq!(parent.join(&join, &[&name]).await, "waiting");
        own.given(&[removal]).await;
        wait::until(removal, Duration::from_secs(30), async || {
            (states(&own, "work").await != json!(["waiting"])).then_some(())
        })
        .await;
        parent = parent.next("work").await;
        let outcomes = parent.join(&join, &[&name]).await;
        assert_eq!(outcomes[0]["state"], "lost", "{removal}");
        let error = outcomes[0]["error"].as_str().unwrap().to_lowercase();
        assert!(error.contains(cause), "{removal}: {error}");
    }
    assert_sound(&own.cluster).await;
    assert_same_state(&own.cluster).await;
}

#[tokio::test]
async fn a_cancel_reaches_all_descendants_in_its_commit() {
    let (own, parent) = family().await;
    let (agent, finished) = (&own.agent, parent.child("finished").await);
    let leased = finished.child("leased").await;
    finished.ok("ACK {job}").await;
    let waiting = parent.child("waiting").await;
    waiting.ok(&spawn("queued")).await;
    assert_eq!(waiting.join("all", &["queued"]).await, "waiting");
    let cancel = own.sql("CANCEL {ns}.work KEY 7");
    assert_eq!(own.bob.cells(&cancel).await, json!([["0"]]));
    let before = json!(["running", "waiting", "ready"]);
    assert_eq!(states(&own, "tasks").await, before);

    assert_eq!(own.alice.cells(&cancel).await, json!([["1"]]));
    assert_eq!(states(&own, "tasks").await, json!(["cancelled"]));
    let shown = own.sql("SHOW CANCELLED {ns}.tasks GROUP 'g'");
    assert_eq!(agent.rows(&shown).await[0]["offset"], "1");
    leased.ok(&spawn("late")).await;
    let steps = records(agent, &leased.sql("SHOW STEPS {job}")).await;
    assert_eq!(steps, json!([["late", "done", "null", null]]));
    leased.ok("NACK {job}").await;
    assert_eq!(states(&own, "tasks").await, json!([]));
    assert_eq!(own.read("tasks").await.offsets(), [0, 1, 2, 3]);
    assert_sound(&own.cluster).await;
}

#[tokio::test]
async fn only_the_worker_of_a_child_gives_its_outcome() {
    let (own, parent) = family().await;
    let (agent, child) = (&own.agent, parent.child("a").await);
    for sql in [parent.sql(&spawn("b")), child.sql("ACK {job} RESULT '1'")] {
        own.alice.refused(&sql, 403, "PERMISSION_DENIED").await;
    }
    own.given(&[
        "GRANT CONSUME ON TOPIC {ns}.work TO {ns}_bob",
        "GRANT CONSUME ON TOPIC {ns}.tasks TO {ns}_bob",
        "CREATE CONSUMER GROUP 'other' ON {ns}.tasks FROM EARLIEST",
    ])
    .await;
    let as_consumer = parent.sql(&spawn("b"));
    own.bob
        .refused(&as_consumer, 403, "PERMISSION_DENIED")
        .await;
    assert_eq!(parent.join("all", &["a"]).await, "waiting");

    let forged = json!([done("a", json!("forged"))]);
    for name in ["a", "all"] {
        let signal = format!("SIGNAL {{ns}}.work KEY 7 NAME '{name}' VALUE '{forged}'");
        assert_eq!(own.alice.cells(&own.sql(&signal)).await, json!([["1"]]));
    }
    let other = json!({"topic_id": own.name("tasks"), "group_id": "other"});
    let other = agent.consume(other).await;
    assert_eq!(other.messages()[0].get("parent"), None);
    let ack = "ACK {ns}.tasks GROUP 'other' LEASE $1 RESULT '1'";
    child.with(ack, json!([other.lease()])).await.results();
    assert_eq!(states(&own, "work").await, json!(["waiting"]));

    child.ok("ACK {job} RESULT '2'").await;
    let outcomes = parent.next("work").await.join("all", &["a"]).await;
    assert_eq!(outcomes, json!([done("a", json!(2))]));
}

#[tokio::test]
async fn invalid_spawns_joins_and_results_change_nothing() {
    let (own, parent) = family().await;
    own.given(&["CONSUME FROM {ns}.tasks GROUP 'plain'"]).await;
    let child = parent.child("a").await;
    parent.ok("STEP {job} NAME 'step' RESULT '1'").await;
    let large = json!("x".repeat(MIB - 1)).to_string();
    let any = "SPAWN {job} NAME $1 INTO {ns}.tasks GROUP $2 PAYLOAD $3";
    for (json, code) in [("yes", "TYPE_MISMATCH"), (large.as_str(), TOO_LARGE)] {
        let spawned = parent.with(any, json!(["b", "g", json])).await;
        spawned.refused(400, code);
        let ended = child.with("ACK {job} RESULT $1", json!([json])).await;
        ended.refused(400, code);
    }
    for (name, group, status) in [
        ("", "g", 400),
        ("step", "g", 409),
        ("b", "plain", 400),
        ("b", "missing", 400),
    ] {
        let reply = parent.with(any, json!([name, group, "1"])).await;
        assert_eq!(reply.status, status, "{name} into {group}: {reply:?}");
    }
    for options in [
        "'[]'",
        "'[1]'",
        "'a'",
        r#"'["a", "a"]'"#,
        r#"'["missing"]'"#,
        r#"'["step"]'"#,
        r#"'["a"]', signal = 'go'"#,
    ] {
        let wait = format!("WAIT {{job}} NAME 'all' WITH (children = {options})");
        let reply = own.agent.sql(&parent.sql(&wait)).await;
        assert_eq!(reply.status, 400, "{options}: {reply:?}");
    }
    let steps = own.agent.rows(&parent.sql("SHOW STEPS {job}")).await;
    assert_eq!(steps.len(), 2);
    assert_eq!(states(&own, "tasks").await, json!(["running"]));
}

#[tokio::test]
async fn the_results_of_all_children_have_a_limit() {
    let (_own, parent) = family().await;
    let (names, result) = (["a", "b", "c", "d", "e"], json!("x".repeat(MIB - 2)));
    for name in names {
        let (child, params) = (parent.child(name).await, json!([result.to_string()]));
        child.with("ACK {job} RESULT $1", params).await.results();
    }
    let outcomes = parent.join("all", &names).await;
    assert!(outcomes[3]["result"] == result, "{}", outcomes[3]["error"]);
    assert_eq!(outcomes[4]["state"], "failed");
}

#[tokio::test]
#[ignore = "slow: spawns 5,000 children"]
async fn the_depth_and_the_number_of_descendants_have_limits() {
    let (own, parent) = family().await;
    let mut line = vec![parent];
    for depth in 0..8 {
        let child = line[depth].child("deeper").await;
        line.push(child);
    }
    let deeper = line[8].sql(&spawn("deeper"));
    own.agent.refused(&deeper, 400, TOO_LARGE).await;
    let many = |count: usize| {
        let all: Vec<_> = (0..count).map(|at| spawn(&at.to_string())).collect();
        format!("BEGIN; {}; COMMIT", all.join(";"))
    };
    // With the eight above, these are 5,000 descendants.
    for job in &line[1..7] {
        job.ok(&many(832)).await;
    }
    let more = line[7].sql(&spawn("more"));
    own.agent.refused(&more, 400, TOO_LARGE).await;
    line[8].ok("ACK {job}").await;
    own.agent.ok(&more).await;
    own.alice.ok(&own.sql("CANCEL {ns}.work KEY 7")).await;
    assert_eq!(states(&own, "tasks").await, json!(vec!["cancelled"; 7]));
}

#[tokio::test]
async fn spawns_outcomes_and_cancels_end_long_polls_on_every_node() {
    let cluster = Cluster::start_with(3, &[("DUET_LONG_POLL_MAX_SECONDS", "60")]).await;
    let root = cluster.root().await;
    root.ok(&format!("{SCHEMA}; {TASKS}").replace("{ns}", "public"))
        .await;
    let worker = root.create("worker", "service").await;
    let options = "WITH (timeout_seconds = 25)";
    for url in cluster.urls() {
        let woken_by = async |topic: &str, sql: String| {
            let group = format!("public.{topic} GROUP 'g'");
            let poll = format!("CONSUME FROM {group} LIMIT 1 {options}");
            let reply = woken(&root, &worker, &url, &poll, &sql).await;
            let message = reply.rows().remove(0);
            Job {
                worker: worker.clone(),
                ns: "public".to_owned(),
                held: format!("{group} LEASE '{}'", message["lease_id"].as_str().unwrap()),
                message,
            }
        };
        root.ok("PUBLISH INTO public.work VALUES ('7', '{}')").await;
        let mut parent = Job::take(&worker, "public", "work").await;
        for (name, end) in [
            ("done", "ACK {job}"),
            ("failed", "NACK {job} WITH (reject = true)"),
            ("lost", "CLEAR TOPIC public.tasks"),
        ] {
            let child = woken_by("tasks", parent.sql(&spawn(name))).await;
            let join = format!("join {name}");
            assert_eq!(parent.join(&join, &[name]).await, "waiting");
            parent = woken_by("work", child.sql(end)).await;
            assert_eq!(parent.join(&join, &[name]).await[0]["state"], name);
        }
        let child = parent.child("cancelled").await;
        let poll = format!("SHOW CANCELLED public.tasks GROUP 'g' {options}");
        let shown = woken(&root, &worker, &url, &poll, "CANCEL public.work KEY 7").await;
        assert_eq!(shown.rows().len(), 1);
        child.ok("ACK {job}").await;
        parent.ok("ACK {job}").await;
    }
}
