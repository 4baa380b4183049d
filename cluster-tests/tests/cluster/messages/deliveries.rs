//! The history of a group's deliveries is replicated, and adds no log entry.

use std::time::{Duration, SystemTime};

use cluster_tests::{Cluster, Metrics, User, wait};
use serde_json::{Value, json};

use crate::messages::steps::{SCHEMA, lease};
use crate::postgres::clients;

const HISTORY: &str = "SELECT * FROM system.deliveries ORDER BY delivery_id";
const WAIT_MAX: Duration = Duration::from_secs(30);

#[tokio::test]
async fn attempts_are_the_same_on_all_nodes_after_a_failover_and_after_a_restore() {
    let mut cluster = Cluster::start(3).await;
    let (root, urls) = (cluster.root().await, cluster.urls());
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    root.ok("INSERT INTO public.asked VALUES (1, '7')").await;
    let first = lease(&root, "public").await;
    root.ok(&format!("NACK {first} WITH (error = 'slow')"))
        .await;
    let second = lease(&root, "public").await;
    let step = format!("STEP {second} NAME $1 RESULT NULL NOTE $2");
    let note = "é".repeat(100);
    let long = root.sql_params(&step, json!(["plan", format!("{note}.")]));
    let said = long.await.body.to_string();
    assert!(said.contains("has 201 bytes, which exceeds"), "{said}");
    for params in [json!(["plan", note]), json!(["plain", null])] {
        root.sql_params(&step, params).await.results();
    }
    root.ok(&format!("ACK {second}")).await;

    let history = root.rows(HISTORY).await;
    let end = |row: &Value| json!([row["attempt"], row["outcome"], row["error"]]);
    let ends: Value = history.iter().map(end).collect();
    assert_eq!(ends, json!([[1, "failed", "slow"], [2, "done", null]]));
    let lookup = r#"SELECT * FROM system.deliveries
        WHERE user_id = $1 AND key = $2 AND partition_id = $3 AND "offset" = $4
        ORDER BY delivery_id"#;
    let found = root.sql_params(lookup, json!(["root", "7", 0, "0"])).await;
    assert_eq!(found.rows(), history);
    let pg = clients::root(&cluster, 1).await;
    let rows = pg
        .query(lookup, &[&"root", &"7", &0_i32, &0_i64])
        .await
        .unwrap();
    let steps = rows[1].get::<_, Value>("steps");
    assert_eq!([&steps[0]["name"], &steps[0]["note"]], ["plan", &note]);
    assert_eq!(steps[1].get("note"), None);
    assert!(rows[1].get::<_, SystemTime>("ended_at") > SystemTime::UNIX_EPOCH);

    for url in &urls {
        assert_eq!(root.sql_on(url, HISTORY, &[]).await.rows(), history);
        wait::until("the histograms count both attempts", WAIT_MAX, async || {
            let metrics = Metrics::seen_by(&root, url).await;
            let labels = r#"{topic="public.work",group="g"}"#;
            let counts = ["wait", "duration"].map(|name| {
                metrics.find(&format!(
                    "duet_topic_group_job_{name}_seconds_count{labels}"
                ))
            });
            (counts == [Some(2.0); 2]).then_some(())
        })
        .await;
    }
    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;

    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    for url in urls.iter().filter(|url| **url != urls[leader]) {
        let reply = wait::until("a new leader is elected", WAIT_MAX, async || {
            let reply = root.sql_on(url, HISTORY, &[]).await;
            (reply.status == 200).then_some(reply)
        })
        .await;
        assert_eq!(reply.rows(), history);
    }

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    restored.duet_ok(&restore).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    assert_eq!(restored.root().await.rows(HISTORY).await, history);
    restored.duet_ok(&["cluster", "check"]).await;
}

/// Returns the number of log entries for three jobs. The leader's own work adds an entry now and
/// then, so this is the lowest number of several rounds.
async fn entries_of_jobs(root: &User, first_id: u32) -> u64 {
    let mut fewest = u64::MAX;
    for round in 0..5 {
        let before = root.sql("SELECT 1").await.index();
        for job in 0..3 {
            let id = first_id + 3 * round + job;
            root.ok(&format!("INSERT INTO public.asked VALUES ({id}, '7')"))
                .await;
            let message = lease(root, "public").await;
            root.ok(&format!("ACK {message}")).await;
        }
        fewest = fewest.min(root.sql("SELECT 1").await.index() - before);
    }
    fewest
}

#[tokio::test]
async fn jobs_take_as_many_log_entries_with_the_history_as_without_it() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    let alter = "ALTER CONSUMER GROUP 'g' ON public.work WITH";
    // The size is so small that every round also removes rows.
    root.ok(&format!("{alter} (history_max_bytes = 300)")).await;
    let with_history = entries_of_jobs(&root, 0).await;
    assert!((1..3).contains(&root.rows(HISTORY).await.len()));
    root.ok(&format!("{alter} (history_seconds = 0)")).await;
    let without = entries_of_jobs(&root, 100).await;
    assert_eq!(root.cells(HISTORY).await, json!([]));
    assert!(without >= 9, "{without} entries");
    assert_eq!(with_history, without);
}
