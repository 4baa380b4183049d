//! Users cannot take the tables or the threads that other users need.

use std::time::Duration;

use cluster_tests::{Cluster, wait};
use serde_json::json;
use tokio::task::JoinSet;

use crate::transactions::open_transactions::Open;

async fn ok(open: &Open<'_>, sql: &str) {
    let reply = open.sql(sql).await;
    assert_eq!(reply.status, 200, "{sql}: {reply:?}");
}

#[tokio::test]
async fn a_user_whom_policies_bind_locks_no_table_against_others() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create_with_key("ann", "user").await;
    let bob = root.create_with_key("bob", "user").await;
    for (kind, table) in [("SHARED", "public.posts"), ("USER", "public.notes")] {
        root.ok(&format!(
            "CREATE {kind} TABLE {table} (id INT PRIMARY KEY, author TEXT, body TEXT);
             ALTER TABLE {table} ENABLE ROW LEVEL SECURITY;
             CREATE POLICY own ON {table} USING (author = current_user)"
        ))
        .await;
    }
    root.ok("GRANT SELECT, UPDATE ON public.posts TO ROLE user;
         INSERT INTO public.posts SELECT n, 'ann', '' FROM generate_series(1, 70) n")
        .await;
    for mode in ["SHARE", "ACCESS EXCLUSIVE"] {
        let open = Open::begin(&ann).await;
        ok(&open, &format!("LOCK TABLE public.posts IN {mode} MODE")).await;
        ok(&open, "UPDATE public.posts SET body = 'a' WHERE id = 1").await;
        let other = Open::begin(&bob).await;
        ok(&other, "LOCK TABLE public.posts NOWAIT; ROLLBACK").await;
        root.ok("UPDATE public.posts SET body = body || 'b' WHERE id = 2")
            .await;
        assert_eq!(open.sql("COMMIT").await.code(), "WRITE_CONFLICT");
    }
    // Each UPDATE is too large for one plan. One would wait for the other's lock on the table.
    root.ok("INSERT INTO public.posts SELECT n, 'bob', '' FROM generate_series(71, 140) n")
        .await;
    for user in [&ann, &bob] {
        let open = Open::begin(user).await;
        ok(&open, "LOCK TABLE public.notes NOWAIT").await;
        ok(&open, "UPDATE public.posts SET body = repeat('x', 1000000)").await;
    }
}

#[tokio::test]
async fn a_user_without_a_thread_gets_one() {
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    let formats = ["application/json", "application/x-ndjson"];
    let mut sleeping = JoinSet::new();
    for n in 0..7 {
        let user = root.create_with_key(&format!("stranger_{n}"), "user").await;
        for format in formats.repeat(8) {
            let (user, url) = (user.clone(), url.clone());
            let headers = [("Accept", format), ("Duet-Timeout-Ms", "600000")];
            let sleep = "SELECT pg_sleep(500)";
            sleeping.spawn(async move { user.sql_on(&url, sleep, &headers).await });
        }
    }
    let count = "SELECT count(*) FROM system.activity WHERE user_id <> 'root'";
    wait::until("all strangers sleep", Duration::from_secs(60), async || {
        (root.cells(count).await == json!([["112"]])).then_some(())
    })
    .await;
    let ann = root.create_with_key("ann", "user").await;
    for format in formats {
        let sum = "SELECT sum(n) FROM generate_series(1, 9000) n";
        let reply = ann.sql_on(&url, sum, &[("Accept", format)]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
}
