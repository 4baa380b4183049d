//! Work that grows with the data outlasts its timeout while it makes progress.

use std::time::Duration;

use client::ErrorCode;
use cluster_tests::{Cluster, chunks, wait};
use serde_json::json;

use crate::statements::files::{content, form, upload};

const TIMEOUT: Duration = Duration::from_secs(2);
const WAIT_MAX: Duration = Duration::from_secs(120);

#[tokio::test]
async fn a_patient_client_waits_for_a_job_until_it_stalls() {
    let mut cluster = Cluster::start(3).await;
    let (root, leader) = (cluster.root().await, cluster.leader().await);
    root.ok("CREATE NAMESPACE d; CREATE USER TABLE d.t (n INT)")
        .await;
    for owner in 0..18 {
        root.ok(&format!(
            "EXECUTE AS USER 'u{owner}' (INSERT INTO d.t VALUES (0))"
        ))
        .await;
    }
    let job = |seconds: f64| {
        let slow = format!("pg_sleep({seconds})::text = ''");
        format!("EXECUTE AS EVERY USER (UPDATE d.t SET n = 1 WHERE {slow})")
    };
    let client = cluster.client_with_deadline(TIMEOUT).pinned_to(leader + 1);
    let patient = client.patient();
    // The statement after the job must not find the deadline expired.
    let both = format!("{}; INSERT INTO d.t VALUES (7)", job(0.25));
    patient.sql(both).await.unwrap();
    assert_eq!(root.cells("SELECT n FROM d.t").await, json!([[7]]));

    for (client, seconds) in [(client, 0.25), (patient, 60.0)] {
        let late = client.sql(job(seconds)).await.unwrap_err();
        assert_eq!(late.code(), Some(ErrorCode::DeadlineExceeded), "{late}");
    }
}

#[tokio::test]
#[ignore = "waits for a timeout"]
async fn a_patient_client_leaves_its_only_node_if_that_hangs() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client_with_deadline(TIMEOUT).patient();
    client.sql("SELECT 1").await.unwrap();
    cluster.nodes()[0].pause();
    let error = client.sql("CREATE NAMESPACE d").await.unwrap_err();
    cluster.nodes()[0].resume();
    assert!(error.maybe_applied(), "{error}");
}

#[tokio::test]
#[ignore = "rewrites and checks a large table"]
async fn a_rewrite_and_a_check_go_on_while_their_client_waits() {
    let mut cluster = Cluster::start(2).await;
    let (root, ids) = (cluster.root().await, cluster.ids().await);
    root.ok("CREATE NAMESPACE d; CREATE TABLE d.t (id SERIAL PRIMARY KEY, n INT)")
        .await;
    root.ok("CREATE INDEX ON d.t (n)").await;
    for _ in 0..8 {
        root.ok("INSERT INTO d.t (n) SELECT i FROM generate_series(1, 20000) s(i)")
            .await;
    }
    let leader = cluster.leader().await;
    let (url, bearer) = (&cluster.urls()[leader], root.bearer());
    let patient = [("Duet-Timeout-Ms", "2000"), ("Duet-Extend-Ms", "600000")];
    let rewrite = "ALTER TABLE d.t ALTER n TYPE TEXT";
    let until_job_is = async |status: &str| {
        let last = "SELECT status FROM system.jobs ORDER BY job_id DESC LIMIT 1";
        let is_so = async || (root.cells(last).await == json!([[status]])).then_some(());
        wait::until(status, WAIT_MAX, is_so).await;
    };
    // A rewrite blocks writers, so it must end when its client has left.
    tokio::select! {
        reply = root.sql_on(url, rewrite, &patient) => panic!("{reply:?}"),
        () = until_job_is("running") => {}
    }
    until_job_is("failed").await;
    let with_key = [patient[0], patient[1], ("Idempotency-Key", "k")];
    let (reply, ()) = tokio::join!(root.sql_on(url, rewrite, &with_key), async {
        until_job_is("running").await;
        cluster
            .client()
            .transfer_leader(ids[1 - leader])
            .await
            .unwrap();
    });
    assert_eq!(reply.status, 200, "{reply:?}");

    let headers = [
        ("Authorization", bearer.as_str()),
        ("Duet-Timeout-Ms", "300"),
        patient[1],
    ];
    let (api, path) = (root.api(), "/v1/api/cluster/check");
    let checked = api.get_from(url, path, &headers).await;
    assert_eq!(checked.body["violations"], json!([]), "{checked:?}");
    let late = api.get_from(url, path, &headers[..2]).await;
    assert_eq!(late.code(), "DEADLINE_EXCEEDED");
}

#[tokio::test]
#[ignore = "copies large files"]
async fn removal_and_promotion_wait_while_files_are_copied() {
    let mut cluster = Cluster::start(3).await;
    let (root, ids) = (cluster.root().await, cluster.ids().await);
    let leader = cluster.leader().await;
    let (removed, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    root.ok("CREATE NAMESPACE d; CREATE TABLE d.t (f FILE)")
        .await;
    cluster.nodes_mut()[behind].kill9();
    let insert = form(
        "INSERT INTO d.t VALUES (FILE('f'))",
        &[("f", &content(32 << 20))],
    );
    // A node fetches one such file in a second.
    for _ in 0..8 {
        let reply = upload(&root, &cluster.urls()[leader], insert.clone(), &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    let count =
        |cluster: &Cluster, node: usize| chunks::stored(&cluster.nodes()[node].data_dir()).len();
    cluster.restart(&[behind]).await;
    cluster.expect_errors("removed");
    let client = cluster.client_with_deadline(TIMEOUT).pinned_to(behind);
    client.remove_member(ids[removed]).await.unwrap_err();
    client.patient().remove_member(ids[removed]).await.unwrap();
    assert_eq!(count(&cluster, behind), count(&cluster, leader));

    let learner = cluster.invite(leader, &["--learner"]);
    cluster.nodes_mut()[learner].ready().await;
    cluster.duet_ok(&["cluster", "promote", "4"]).await;
    assert_eq!(count(&cluster, learner), count(&cluster, leader));
}
