//! A DELETE that is too large for one plan reads and logs only the rows that it deletes.

use std::cell::Cell;
use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::sound::assert_sound;
use cluster_tests::{Cluster, User};
use futures::future::join;
use serde_json::json;

const DEADLINE: Duration = Duration::from_secs(600);
const LOGGED: &str = "duet_raft_log_written_bytes_total";
const READ: &str = "duet_sql_keys_read_total";
const DELETE: &str = "DELETE FROM public.t WHERE id > 0";
/// More rows than one plan can change.
const OLD: u64 = 50_001;
/// Upper bounds of the log for a deleted row, and for the UPDATE of one row.
const DELETED_BYTES: u64 = 60;
const UPDATE_BYTES: u64 = 500;

/// Starts a node whose table `t` has [`OLD`] small rows with the ids from 1 on, a small one with
/// the id 0, and `wide` rows of 100 KB with negative ids.
async fn with_rows(wide: u64) -> (Cluster, User) {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE TABLE public.t (id INT PRIMARY KEY, note TEXT, n INT DEFAULT 0)")
        .await;
    for rows in [
        "i, '' FROM generate_series(0, 25000) i".to_owned(),
        format!("i, '' FROM generate_series(25001, {OLD}) i"),
        format!("-i, repeat('x', 100000) FROM generate_series(1, {wide}) i"),
    ] {
        counted(
            &cluster,
            &format!("INSERT INTO public.t (id, note) SELECT {rows}"),
        )
        .await;
    }
    (cluster, root)
}

/// Runs a write, whose text is its idempotency key. Returns the numbers of changed rows, of keys
/// read and of bytes in the log.
async fn counted(cluster: &Cluster, sql: &str) -> [u64; 3] {
    let options = RequestOptions::idempotent(sql).timeout(DEADLINE);
    let (client, before) = (cluster.client(), cluster.metrics(0).await);
    let answer = client.execute(&SqlRequest::new(sql), &options).await;
    let after = cluster.metrics(0).await;
    let [read, logged] = [READ, LOGGED].map(|name| (after.get(name) - before.get(name)) as u64);
    println!("{sql}: {read} keys read, {logged} bytes logged");
    [answer.unwrap().results[0].row_count, read, logged]
}

/// Deletes the old rows while another client keeps updating one. Returns the bytes in the log, and
/// the number of updates.
async fn delete_beside_writer(cluster: &Cluster, id: u64) -> (u64, u64) {
    let client = cluster.client_with_deadline(DEADLINE);
    let (is_done, mut updates) = (Cell::new(false), 0);
    let delete = async {
        let counts = counted(cluster, DELETE).await;
        is_done.set(true);
        counts
    };
    let update = async {
        while !is_done.get() {
            let update = format!("UPDATE public.t SET n = n + 1 WHERE id = {id}");
            client.sql(update).await.unwrap();
            updates += 1;
        }
    };
    let ([deleted, _, logged], ()) = join(delete, update).await;
    assert_eq!(deleted, OLD);
    assert_eq!(counted(cluster, DELETE).await[0], OLD, "a retry");
    (logged, updates)
}

#[tokio::test]
#[ignore = "slow: writes and deletes 50,001 rows"]
async fn the_rows_that_stay_are_not_copied() {
    let (cluster, root) = with_rows(200).await;
    let (logged, updates) = delete_beside_writer(&cluster, 0).await;
    assert!(logged < OLD * DELETED_BYTES + updates * UPDATE_BYTES);
    let left = "SELECT count(*)::INT, max(n) FROM public.t";
    assert_eq!(root.cells(left).await, json!([[201, updates]]));
    assert_eq!(root.cells("SELECT * FROM system.jobs").await, json!([]));
}

#[tokio::test]
#[ignore = "slow: writes and deletes 50,001 rows"]
async fn a_writer_of_a_deleted_row_makes_the_delete_start_again_once() {
    let (cluster, root) = with_rows(200).await;
    let (logged, updates) = delete_beside_writer(&cluster, 1).await;
    assert!(logged < 2 * OLD * DELETED_BYTES + updates * UPDATE_BYTES);
    assert_eq!(root.rows("SELECT id FROM public.t").await.len(), 201);
    assert_sound(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: writes and deletes 50,001 rows"]
async fn a_delete_of_nearly_all_rows_logs_only_the_others() {
    let (cluster, root) = with_rows(1).await;
    let [deleted, _, logged] = counted(&cluster, DELETE).await;
    assert_eq!(deleted, OLD);
    assert!(logged < OLD * DELETED_BYTES / 10);
    assert_eq!(counted(&cluster, DELETE).await[0], OLD, "a retry");
    assert_eq!(root.rows("SELECT id FROM public.t").await.len(), 2);
}

#[tokio::test]
#[ignore = "slow: writes 200,000 rows"]
async fn keeping_a_year_does_not_read_the_rows_that_stay() {
    let cluster = Cluster::start(1).await;
    let mut reads = Vec::new();
    for (table, new_rows) in [("few", 1), ("many", 100_000)] {
        let columns = "at TIMESTAMPTZ, id INT, PRIMARY KEY (at, id)";
        counted(
            &cluster,
            &format!("CREATE USER TABLE public.{table} ({columns})"),
        )
        .await;
        for (owner, days, rows) in [("ann", 400, 51_000), ("ann", 9, new_rows), ("bob", 400, 5)] {
            for first in (1..=rows).step_by(20_000) {
                let ids = format!(
                    "generate_series({first}, {}) i",
                    i32::min(rows, first + 19_999)
                );
                let rows = format!("SELECT now() - interval '{days} days', i FROM {ids}");
                let insert = format!("INSERT INTO public.{table} {rows}");
                counted(&cluster, &format!("EXECUTE AS USER '{owner}' ({insert})")).await;
            }
        }
        let delete = format!("DELETE FROM public.{table} WHERE at < now() - interval '1 year'");
        let delete = format!("EXECUTE AS EVERY USER ({delete})");
        let [deleted, read, logged] = counted(&cluster, &delete).await;
        assert_eq!(deleted, 51_005);
        // Two plans find that the rows are too many, before and after the lock.
        assert!((2 * deleted..4 * deleted).contains(&read));
        assert!(logged < 150 * deleted);
        reads.push(read);
        let left = format!("EXECUTE AS EVERY USER (SELECT count(*)::INT FROM public.{table})");
        let left = cluster.root().await.cells(&left).await;
        assert_eq!(left, json!([["ann", new_rows]]));
    }
    assert!(reads[1] < reads[0] + 1_000, "{reads:?}");
}
