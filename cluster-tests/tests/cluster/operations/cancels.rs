//! A cancel ends the background task of its statement, whichever node it reaches.

use std::process::Stdio;
use std::time::Duration;

use cluster_tests::{Cluster, Reply, User, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

use crate::postgres::clients;
use crate::postgres::time_zones::value;

const WAIT_MAX: Duration = Duration::from_secs(60);
const CANCELLED: &str = "canceling statement due to user request";
/// The first bytes of a driver's request to cancel: its length and its code.
const CANCEL_REQUEST: [i32; 2] = [16, 80_877_102];
/// Commits for Ann at once, and takes ten minutes for Bob.
const EVERY_USER: &str = "EXECUTE AS EVERY USER
    (UPDATE public.notes SET n = n + 1 WHERE pg_sleep(seconds)::text = '')";
const NOTES: &str = "CREATE USER TABLE public.notes (n INT, seconds INT);
    EXECUTE AS USER 'ann' (INSERT INTO public.notes VALUES (0, 0));
    EXECUTE AS USER 'bob' (INSERT INTO public.notes VALUES (0, 600))";

/// Waits for a running task that has processed at least this many rows.
async fn until_running(root: &User, rows: u64) {
    let sql = format!("SELECT 1 FROM system.jobs WHERE status = 'running' AND rows_done >= {rows}");
    wait::until("a task runs", WAIT_MAX, async || {
        root.rows(&sql).await.pop()
    })
    .await;
}

async fn assert_all_failed(root: &User) {
    let states = root.cells("SELECT DISTINCT status FROM system.jobs").await;
    assert_eq!(states, json!([["failed"]]));
}

/// Sends a driver's request to cancel to a node, and waits until the node has delivered it.
async fn cancel_at(cluster: &Cluster, node: usize, client: &Client) {
    let mut stream = TcpStream::connect(cluster.nodes()[node].pg).await.unwrap();
    let token = client.cancel_token();
    token.cancel_query_raw(&mut stream, NoTls).await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
}

/// Returns the values of Ann and Bob.
async fn notes(root: &User) -> serde_json::Value {
    let of = |owner| format!("EXECUTE AS USER '{owner}' (SELECT n FROM public.notes)");
    json!([
        root.cells(&of("ann")).await[0][0],
        root.cells(&of("bob")).await[0][0]
    ])
}

#[tokio::test]
async fn a_drivers_cancel_ends_the_task_through_any_node() {
    let mut cluster = Cluster::start_with(3, &[("DUET_TEST_STATEMENT_ROWS", "1000")]).await;
    let (root, ids) = (cluster.root().await, cluster.ids().await);
    root.ok("CREATE TABLE public.t (id INT PRIMARY KEY, n INT DEFAULT 0)")
        .await;
    for first in (1..9_000).step_by(1_000) {
        let rows = format!("generate_series({first}, {first} + 999)");
        root.ok(&format!("INSERT INTO public.t (id) SELECT * FROM {rows}"))
            .await;
    }
    // The first rows are cheap, so that a task starts soon. The others take it many seconds.
    let slow = "md5(repeat(id::text, id / 2000 * 4000))";
    let leader = cluster.leader().await;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    for (sql, connected, reached) in [
        (format!("UPDATE t SET n = length({slow})"), leader, follower),
        (format!("CREATE INDEX slow ON t ({slow})"), follower, other),
        (
            format!("CREATE INDEX slow ON t USING gin (to_tsvector('simple', {slow}))"),
            follower,
            follower,
        ),
    ] {
        let client = clients::root(&cluster, connected).await;
        let (result, ()) = tokio::join!(client.batch_execute(&sql), async {
            until_running(&root, 0).await;
            cancel_at(&cluster, reached, &client).await;
        });
        let error = result.expect_err(&sql);
        assert_eq!(error.code(), Some(&SqlState::QUERY_CANCELED), "{error:?}");
        assert_all_failed(&root).await;
        let changes =
            "SELECT (SELECT max(n) FROM t) + count(*) FROM pg_class WHERE relname = 'slow'";
        assert_eq!(value(&client, changes).await, "0", "{sql}");
    }

    // Neither a wrong secret nor a new leader ends the task, and a cancel still reaches it.
    root.ok(NOTES).await;
    let client = clients::root(&cluster, leader).await;
    let pid = value(&client, "SELECT pg_backend_pid()")
        .await
        .parse()
        .unwrap();
    let (result, ()) = tokio::join!(client.batch_execute(EVERY_USER), async {
        until_running(&root, 1).await;
        let mut stream = TcpStream::connect(cluster.nodes()[other].pg).await.unwrap();
        for number in CANCEL_REQUEST.into_iter().chain([pid, 0]) {
            stream.write_i32(number).await.unwrap();
        }
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        cluster
            .client()
            .transfer_leader(ids[follower])
            .await
            .unwrap();
        until_running(&root, 1).await;
        cancel_at(&cluster, other, &client).await;
    });
    let error = result.unwrap_err();
    let message = error.as_db_error().unwrap().message();
    let expected = format!("{CANCELLED}; EXECUTE AS EVERY USER is committed for 1 owner(s)");
    assert!(message.starts_with(&expected), "{message}");
    assert_all_failed(&root).await;
    assert_eq!(notes(&root).await, json!([1, 0]));
    cluster.duet_ok(&["cluster", "check"]).await;
}

#[tokio::test]
async fn ctrl_c_and_pg_cancel_backend_end_a_task_but_a_disconnect_does_not() {
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, &cluster.urls()[0]);
    root.ok(NOTES).await;
    let args = ["sql", "-c", EVERY_USER, "-c", "DROP TABLE public.notes"];
    let mut command = cluster.duet_command(&args);
    let program = command.stderr(Stdio::piped()).spawn().unwrap();
    until_running(&root, 1).await;
    let pid = program.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    kill_process(pid.unwrap(), Signal::INT).unwrap();
    let output = program.wait_with_output().await.unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("committed for 1 owner(s)"), "{said}");
    assert_all_failed(&root).await;
    assert_eq!(notes(&root).await, json!([1, 0]));

    // The first attempt disconnects. Its retry waits for the same task, and can cancel it.
    let first = [("Idempotency-Key", "k")];
    tokio::select! {
        reply = root.sql_on(url, EVERY_USER, &first) => panic!("{reply:?}"),
        () = until_running(&root, 1) => {}
    }
    let retry = [first[0], ("Duet-Pid", "77")];
    let (reply, ()) = tokio::join!(root.sql_on(url, EVERY_USER, &retry), async {
        let cancel = "SELECT 1 WHERE pg_cancel_backend(77)";
        wait::until("the retry runs", WAIT_MAX, async || {
            root.rows(cancel).await.pop()
        })
        .await;
    });
    assert_partly_committed(&reply);
    assert_all_failed(&root).await;
    assert_partly_committed(&root.sql_on(url, EVERY_USER, &first).await);
    assert_eq!(notes(&root).await, json!([2, 0]));

    for pid in ["0", "2147483648", "x"] {
        let reply = root.sql_on(url, "SELECT 1", &[("Duet-Pid", pid)]).await;
        reply.refused(400, "INVALID_INPUT");
    }
}

fn assert_partly_committed(reply: &Reply) {
    let error = &reply.body["error"];
    let message = error["message"].as_str().unwrap_or_default();
    assert!(message.starts_with(CANCELLED), "{reply:?}");
    assert!(message.contains("committed for 1 owner(s)"), "{reply:?}");
    assert_eq!(error["maybe_applied"], true);
}
