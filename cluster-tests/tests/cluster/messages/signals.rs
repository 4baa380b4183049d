//! Signals and cancels reach only the messages that their sender may reach, and wake those who wait
//! for them.

use std::time::Duration;

use cluster_tests::{Cluster, Reply, User, wait};
use serde_json::{Value, json};

use crate::messages::steps::{SCHEMA, chat, lease, records};
use crate::transactions::open_transactions::Open;

const DENIED: &str = "PERMISSION_DENIED";
/// Time limit for the end of a long poll that would otherwise last for 25 s.
const WOKEN: Duration = Duration::from_secs(15);

/// Returns the number of messages that a statement has reached.
async fn reached(user: &User, sql: &str) -> u64 {
    let rows = user.rows(sql).await;
    rows[0]["messages"].as_str().unwrap().parse().unwrap()
}

/// Starts a long poll on a node, and runs `sql` as root when it waits. Returns its response.
pub async fn woken(root: &User, worker: &User, url: &str, poll: &str, sql: &str) -> Reply {
    let running = "SELECT pid FROM system.activity WHERE state = 'active' AND query = $1";
    let wake = async {
        wait::until("the long poll waits", WOKEN, async || {
            root.sql_params(running, json!([poll])).await.rows().pop()
        })
        .await;
        root.ok(sql).await;
    };
    let both = async { tokio::join!(worker.sql_on(url, poll, &[]), wake).0 };
    tokio::time::timeout(WOKEN, both).await.expect(poll)
}

#[tokio::test]
async fn a_user_reaches_only_their_own_messages_in_groups_with_the_option() {
    let own = chat().await;
    own.given(&[
        "GRANT INSERT ON {ns}.done TO PUBLIC",
        "ALTER TOPIC {ns}.work ADD SOURCE {ns}.done ON INSERT",
        "CREATE CONSUMER GROUP 'inner' ON {ns}.work WITH (ordered_by_key = true)",
    ])
    .await;
    let (alice, bob, agent) = (&own.alice, &own.bob, &own.agent);
    bob.ok(&own.sql("INSERT INTO {ns}.done VALUES (8)")).await;
    let signal = |key: u32| {
        own.sql(&format!(
            "SIGNAL {{ns}}.work KEY {key} NAME 'go' VALUE 4711"
        ))
    };
    let for_alice = format!("{} FOR USER {}", signal(7), alice.name);
    let acting = |user: &User, sql: &str| format!("EXECUTE AS USER '{}' ({sql})", user.name);
    for (user, sql, count) in [
        (alice, signal(7), 1),
        (alice, for_alice.clone(), 1),
        (alice, signal(8), 0),
        (bob, signal(7), 0),
        (bob, own.sql("CANCEL {ns}.work KEY 7"), 0),
        (bob, signal(8), 1),
        (agent, signal(7), 0),
        (agent, signal(8), 2),
        (agent, for_alice.clone(), 2),
        (agent, acting(alice, &signal(7)), 1),
        (agent, acting(bob, &signal(7)), 0),
    ] {
        assert_eq!(reached(user, &sql).await, count, "{}: {sql}", user.name);
    }
    assert_eq!(bob.ok(&signal(7)).await["receipt"], Value::Null);
    for (user, sql) in [
        (bob, for_alice.clone()),
        (bob, acting(alice, &signal(7))),
        (agent, acting(bob, &for_alice)),
        (alice, own.sql("CANCEL {ns}.dead KEY 7")),
        (alice, own.sql("CANCEL {ns}.missing KEY 7")),
        (alice, own.sql("SHOW CANCELLED {ns}.work GROUP 'g'")),
    ] {
        user.refused(&sql, 403, DENIED).await;
    }
    let no_group = own.sql("CANCEL {ns}.dead KEY 7");
    agent.refused(&no_group, 400, "SQL_EXECUTION_ERROR").await;
    let audit = "SELECT target, details FROM system.audit_log WHERE actor_user_id = $1";
    let lines = own.root.sql_params(audit, json!([agent.name])).await.rows();
    let line = json!({"target": own.name("work"), "details": "SIGNAL"});
    assert_eq!(lines, vec![line; 3]);

    let options = "SELECT options::jsonb ->> 'user_signals' FROM system.consumer_groups
        WHERE topic_id = '{ns}.work' ORDER BY group_id";
    let options = agent.cells(&own.sql(options)).await;
    assert_eq!(options, json!([["true"], [null]]));
    let unordered = own.sql("ALTER CONSUMER GROUP 'g' ON {ns}.work WITH (ordered_by_key = false)");
    agent.refused(&unordered, 400, "INVALID_INPUT").await;
    own.given(&["ALTER CONSUMER GROUP 'g' ON {ns}.work WITH (user_signals = false)"])
        .await;
    alice.refused(&signal(7), 403, DENIED).await;
}

#[tokio::test]
async fn a_signal_belongs_to_its_transaction_and_has_limits() {
    let own = chat().await;
    let (alice, agent) = (&own.alice, &own.agent);
    let signal = |rest: &str| own.sql(&format!("SIGNAL {{ns}}.work KEY {rest}"));
    let open = Open::begin(alice).await;
    let undone = open.sql(&signal("7 NAME 'go' VALUE 1")).await;
    assert_eq!(undone.rows(), [json!({"messages": "1"})]);
    open.sql("ROLLBACK").await.results();
    for url in alice.api().urls() {
        let (sql, key) = (signal("7 NAME 'go' VALUE 2"), [("Idempotency-Key", "go")]);
        let reply = alice.sql_on(url, &sql, &key).await;
        assert_eq!(reply.rows(), [json!({"messages": "1"})]);
    }
    let message = lease(agent, &own.ns).await;
    let wait = |name: &str| format!("WAIT {message} NAME '{name}' WITH (signal = 'go')");
    let first = json!([["a", "signalled", "2", alice.name]]);
    assert_eq!(records(agent, &wait("a")).await, first);
    assert_eq!(records(agent, &wait("a")).await, first);
    let endless = format!("WAIT {message} NAME 'b'");
    let too_long = format!("{endless} WITH (timeout_ms = 40000000000)");
    for sql in [endless, too_long] {
        agent.refused(&sql, 400, "INVALID_INPUT").await;
    }
    assert_eq!(records(agent, &wait("b")).await[0][1], "waiting");

    let ask = own.sql("INSERT INTO {ns}.asked VALUES (2, '8')");
    let both = format!("BEGIN; {ask}; {}; COMMIT", signal("8 NAME 'go'"));
    assert_eq!(alice.sql(&both).await.results()[2]["rows"], json!([["1"]]));
    let many = |sql: String, count| format!("BEGIN; {}; COMMIT", vec![sql; count].join(";"));
    let eleven = many(signal("8 NAME 'go'"), 11);
    alice.refused(&eleven, 400, "VALUE_TOO_LARGE").await;
    alice.ok(&many(signal("8 NAME 'go'"), 10)).await;
    let for_alice = signal(&format!("8 NAME 'go' FOR USER {}", alice.name));
    agent.ok(&many(for_alice, 89)).await;
    let large = format!("7 NAME 'go' VALUE '\"{}\"'", "x".repeat(64 << 10));
    for (rest, code) in [
        ("8 NAME 'go'", "VALUE_TOO_LARGE"),
        (large.as_str(), "VALUE_TOO_LARGE"),
        ("7 NAME 'go' VALUE 'yes'", "TYPE_MISMATCH"),
        ("7 NAME ''", "INVALID_INPUT"),
        ("NULL NAME 'go'", "INVALID_INPUT"),
    ] {
        alice.refused(&signal(rest), 400, code).await;
    }
}

#[tokio::test]
async fn signals_cancels_and_sleeps_end_long_polls_on_every_node() {
    let cluster = Cluster::start_with(3, &[("DUET_LONG_POLL_MAX_SECONDS", "60")]).await;
    let (root, urls) = (cluster.root().await, cluster.urls());
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    let worker = root.create("worker", "service").await;
    let ask = "INSERT INTO public.asked SELECT n, '7' FROM generate_series(1, 4) n";
    let consume = "CONSUME FROM public.work GROUP 'g' LIMIT 1 WITH (timeout_seconds = 25)";
    let cancel = "CANCEL public.work KEY 7 FOR USER root";
    let named = |reply: Reply| {
        let row = reply.rows().remove(0);
        let lease = row["lease_id"].as_str().unwrap();
        format!("public.work GROUP 'g' LEASE '{lease}'")
    };
    root.ok(ask).await;
    let message = lease(&worker, "public").await;
    let wait = format!("WAIT {message} NAME 'a' WITH (signal = 'go')");
    worker.ok(&wait).await;
    let signal = "SIGNAL public.work KEY 7 NAME 'go' FOR USER root";
    let message = named(woken(&root, &worker, &urls[0], consume, signal).await);
    let pause = |of: &str| format!("WAIT {of} NAME 'b' WITH (timeout_ms = 300)");
    assert_eq!(records(&worker, &pause(&message)).await[0][1], "waiting");
    let slept = tokio::time::timeout(WOKEN, worker.sql(consume)).await;
    let mut message = named(slept.unwrap());
    assert_eq!(records(&worker, &pause(&message)).await[0][1], "timed_out");

    let poll = |after: &str, seconds: u32| {
        let options = format!("after = {after}, timeout_seconds = {seconds}");
        format!("SHOW CANCELLED public.work GROUP 'g' WITH ({options})")
    };
    for (id, url) in (10..).zip(&urls) {
        let rows = woken(&root, &worker, url, &poll("0", 25), cancel)
            .await
            .rows();
        let field = |name: &str| rows[0][name].as_str().unwrap();
        assert!(message.contains(field("lease_id")), "{rows:?}");
        assert!(field("remaining_ms").parse::<u64>().unwrap() <= 10_000);
        assert_eq!(worker.rows(&poll(field("position"), 0)).await.len(), 1);
        worker.ok(&format!("ACK {message}")).await;
        assert_eq!(worker.cells(&poll("0", 0)).await, json!([]));
        root.ok(&format!("INSERT INTO public.asked VALUES ({id}, '7')"))
            .await;
        message = lease(&worker, "public").await;
    }
    let lock_out = "ALTER USER worker NOLOGIN";
    let ended = woken(&root, &worker, &urls[0], &poll("0", 25), lock_out).await;
    ended.refused(401, "INVALID_CREDENTIALS");
}

#[tokio::test]
async fn a_user_sees_the_states_of_their_jobs_and_only_visible_keys() {
    let own = chat().await;
    own.given(&["CREATE CONSUMER GROUP 'inner' ON {ns}.work WITH (ordered_by_key = true)"])
        .await;
    let (alice, agent, show) = (&own.alice, &own.agent, own.sql("SHOW JOBS {ns}.work KEY 7"));
    let job = |state: &str| json!([["g", 0, "0", state, "{\"id\":1}"]]);
    assert_eq!(alice.cells(&show).await, job("queued"));
    let held = lease(agent, &own.ns).await;
    assert_eq!(alice.cells(&show).await, job("running"));
    agent
        .ok(&format!("WAIT {held} NAME 'w' WITH (signal = 'go')"))
        .await;
    assert_eq!(alice.cells(&show).await, job("waiting"));
    alice.ok(&own.sql("SIGNAL {ns}.work KEY 7 NAME 'go'")).await;
    let held = lease(agent, &own.ns).await;
    agent
        .ok(&format!(
            "NACK {held} WITH (reject = true, error = 'secret')"
        ))
        .await;
    assert_eq!(alice.cells(&show).await, job("failed"));
    assert_eq!(own.bob.cells(&show).await, json!([]));
    let for_alice = format!("{show} FOR USER {}", alice.name);
    own.bob.refused(&for_alice, 403, DENIED).await;
    assert_eq!(agent.rows(&for_alice).await.len(), 2);

    own.given(&[
        "REDRIVE {ns}.dead",
        "ALTER TABLE {ns}.asked ENABLE ROW LEVEL SECURITY",
    ])
    .await;
    assert_eq!(
        alice.cells(&show).await,
        json!([["g", 0, "0", "queued", null]])
    );
    agent
        .ok(&format!("ACK {}", lease(agent, &own.ns).await))
        .await;
    assert_eq!(alice.cells(&show).await, json!([]));
}
