//! The rules for jobs that need a server: defaults, statements, and the leader's own commands.
//! `topics` tests the combinations of commands.

use std::time::Duration;

use cluster_tests::wait;
use serde_json::{Value, json};

use crate::messages::steps::{chat, lease, records};
use crate::support::own::Own;

fn offsets(messages: &[Value]) -> Value {
    messages.iter().map(|of| of["offset"].clone()).collect()
}

#[tokio::test]
async fn a_new_group_starts_with_the_backlog_and_a_reset_needs_a_group() {
    let own = Own::new().await;
    own.given(&["CREATE TOPIC {ns}.t; PUBLISH INTO {ns}.t VALUES ('a', '1'), ('b', '2')"])
        .await;
    let (agent, topic) = (&own.agent, own.sql("{ns}.t"));
    let of_http = agent
        .consume(json!({"topic_id": topic, "group_id": "http"}))
        .await;
    assert_eq!(offsets(of_http.messages()), json!([0, 1]));
    let of_sql = agent
        .rows(&format!("CONSUME FROM {topic} GROUP 'sql'"))
        .await;
    assert_eq!(offsets(&of_sql), json!(["0", "1"]));

    let reset = format!("RESET CONSUMER GROUP 'typo' ON {topic} TO EARLIEST");
    agent.refused(&reset, 400, "TABLE_NOT_FOUND").await;
    agent
        .ok(&format!(
            "BEGIN; CREATE CONSUMER GROUP 'typo' ON {topic}; {reset}; COMMIT"
        ))
        .await;
}

#[tokio::test]
async fn a_cumulative_ack_leaves_the_lease_of_another_worker() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TOPIC {ns}.t; CREATE CONSUMER GROUP 'queue' ON {ns}.t;
        PUBLISH INTO {ns}.t VALUES ('a', '1'), ('b', '2')",
    ])
    .await;
    let (agent, topic) = (&own.agent, own.sql("{ns}.t"));
    for group in ["plain", "queue"] {
        let one = json!({"topic_id": topic, "group_id": group, "limit": 1});
        let of_a = agent.consume(one.clone()).await.lease();
        agent.consume(one.clone()).await;
        agent
            .ack(json!({"topic_id": topic, "group_id": group, "upto_offset": 1}))
            .await;
        agent
            .ok(&format!("NACK {topic} GROUP '{group}' LEASE '{of_a}'"))
            .await;
        assert_eq!(offsets(agent.consume(one).await.messages()), json!([0]));
    }
}

#[tokio::test]
async fn a_waiting_job_outlives_retention_and_a_reset() {
    let own = chat().await;
    let (agent, message) = (&own.agent, lease(&own.agent, &own.ns).await);
    let wait = |message: &str| format!("WAIT {message} NAME 'w' WITH (signal = 'go')");
    agent.ok(&wait(&message)).await;
    own.given(&["ALTER TOPIC {ns}.work SET RETENTION WITH (retention_seconds = 1)"])
        .await;
    let all = own.sql("CONSUME FROM {ns}.work FROM EARLIEST");
    wait::until(
        "the message is removed",
        Duration::from_secs(30),
        async || agent.rows(&all).await.is_empty().then_some(()),
    )
    .await;
    own.given(&["RESET CONSUMER GROUP 'g' ON {ns}.work TO EARLIEST"])
        .await;
    let signal = own.sql("SIGNAL {ns}.work KEY 7 NAME 'go' VALUE 1");
    assert_eq!(own.alice.cells(&signal).await, json!([["1"]]));
    let woken = records(agent, &wait(&lease(agent, &own.ns).await)).await;
    assert_eq!(woken, json!([["w", "signalled", "1", own.alice.name]]));
}

#[tokio::test]
async fn a_dead_job_ends_with_its_cancel_or_its_group() {
    let own = chat().await;
    let reject = async || {
        let message = lease(&own.agent, &own.ns).await;
        own.agent
            .ok(&format!("NACK {message} WITH (reject = true)"))
            .await;
    };
    let redrive = async || own.root.ok(&own.sql("REDRIVE {ns}.dead")).await["message"].clone();
    reject().await;
    let (cancel, show) = (
        own.sql("CANCEL {ns}.work KEY 7"),
        own.sql("SHOW JOBS {ns}.work KEY 7"),
    );
    assert_eq!(own.alice.rows(&show).await[0]["state"], "failed");
    assert_eq!(own.alice.cells(&cancel).await, json!([["1"]]));
    assert!(own.alice.rows(&show).await.is_empty());
    assert_eq!(redrive().await, "Returned 0 message(s)");

    own.given(&["PUBLISH INTO {ns}.work VALUES ('k', '1')"])
        .await;
    reject().await;
    own.given(&["DROP CONSUMER GROUP 'g' ON {ns}.work; CREATE CONSUMER GROUP 'g' ON {ns}.work"])
        .await;
    let orphan = "Returned 0 message(s); 1 belong to groups that were dropped";
    assert_eq!(redrive().await, orphan);
}

#[tokio::test]
async fn a_dead_letter_stays_while_its_topic_has_no_room() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TOPIC {ns}.dead; CREATE TOPIC {ns}.work",
        "CREATE CONSUMER GROUP 'g' ON {ns}.work WITH (dead_letter = '{ns}.dead')",
        "PUBLISH INTO {ns}.work SELECT 'k', to_json(repeat('x', 1000)) FROM generate_series(1, 5)",
    ])
    .await;
    let settle = async |verb: &str, options: &str| {
        let leased = own
            .agent
            .rows(&own.sql("CONSUME FROM {ns}.work GROUP 'g'"))
            .await;
        let lease = leased[0]["lease_id"].as_str().unwrap();
        let statement = format!("{verb} {{ns}}.work GROUP 'g' LEASE '{lease}' {options}");
        own.agent.ok(&own.sql(&statement)).await;
        offsets(&leased)
    };
    settle("NACK", "WITH (reject = true)").await;
    own.given(&[
        "CLEAR TOPIC {ns}.work",
        "ALTER TOPIC {ns}.work SET RETENTION WITH (retention_max_bytes = 4000)",
    ])
    .await;
    let redrive = async || own.root.ok(&own.sql("REDRIVE {ns}.dead")).await["message"].clone();
    let first = "Returned 3 message(s); 2 stay until their topic has room for them within its \
                 retention_max_bytes";
    assert_eq!(redrive().await, first);
    assert_eq!(settle("ACK", "").await, json!(["0", "1", "2"]));
    assert_eq!(redrive().await, "Returned 2 message(s)");
    assert_eq!(settle("ACK", "").await, json!(["3", "4"]));
}

#[tokio::test]
async fn a_key_can_have_several_values_and_a_priority_must_be_a_number() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.mails (id INT PRIMARY KEY, company TEXT, ticket INT);
        CREATE TOPIC {ns}.t PARTITIONS 4;
        ALTER TOPIC {ns}.t ADD SOURCE {ns}.mails ON INSERT KEY (company, ticket);
        CREATE CONSUMER GROUP 'g' ON {ns}.t WITH (ordered_by_key = true);
        INSERT INTO {ns}.mails VALUES (1, 'acme', 17), (2, 'a,b', 17), (3, 'a', NULL)",
    ])
    .await;
    let root = &own.root;
    for sql in [
        "SIGNAL {ns}.t KEY 'acme,17' NAME 'go'",
        "CANCEL {ns}.t KEY ('acme', '17')",
        "SIGNAL {ns}.t KEY ('a', NULL) NAME 'go'",
    ] {
        assert_eq!(root.cells(&own.sql(sql)).await, json!([["1"]]), "{sql}");
    }
    let cancel = own.sql("CANCEL {ns}.t KEY ($1, $2)");
    let cancelled = root.sql_params(&cancel, json!(["a,b", 17])).await;
    assert_eq!(cancelled.results()[0]["rows"], json!([["1"]]));

    let publish = |value| {
        own.sql(&format!(
            "PUBLISH INTO {{ns}}.t (payload, priority) VALUES ('1', {value})"
        ))
    };
    root.refused(&publish("'high'"), 400, "INVALID_INPUT").await;
    root.ok(&publish("'2'")).await;
}
