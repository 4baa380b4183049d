//! Locks, timeouts and cancels, with which a migration ends beside other clients.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use serde_json::json;

use super::migrate;
use super::traffic::{Code, Writer};
use crate::postgres::clients;
use crate::transactions::open_transactions::Open;

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Returns a cluster with the table `public.t`, and its user Ann.
async fn start(kind: &str, rows: u64) -> (Cluster, User, User) {
    let (cluster, grant) = (Cluster::start(1).await, super::grant(kind, "public.t"));
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE {kind} TABLE public.t (id INT PRIMARY KEY, title TEXT, n INT DEFAULT 0);
         {grant};
         EXECUTE AS USER 'ann' (INSERT INTO public.t SELECT n, n FROM generate_series(1, {rows}) n)"
    ))
    .await;
    let ann = root.create_with_key("ann", "user").await;
    (cluster, root, ann)
}

async fn until_running(root: &User, part: &str) {
    let running = format!(
        "SELECT 1 FROM system.activity WHERE state = 'active' AND position('{part}' IN query) > 0
         AND position('system.activity' IN query) = 0"
    );
    wait::until(part, WAIT_MAX, async || root.rows(&running).await.pop()).await;
}

#[tokio::test]
async fn a_write_of_many_rows_ends_beside_a_writer_of_single_ones() {
    let (_cluster, root, ann) = start("SHARED", 800).await;
    let update = "UPDATE public.t SET title = '$v' WHERE id = $id % 800 + 1".to_owned();
    let insert = update.clone();
    let writer = Writer::start(&ann, 0..800, vec![Code { insert, update }]).await;
    ann.ok("UPDATE public.t SET n = n + 1").await;
    // Under a policy, the statement locks its rows and not the table.
    root.ok("CREATE POLICY own ON public.t USING (id > 0);
             ALTER TABLE public.t ENABLE ROW LEVEL SECURITY")
        .await;
    ann.ok("UPDATE public.t SET n = n + 1").await;
    writer.stop().await;
    let counts = root.cells("SELECT DISTINCT n FROM public.t").await;
    assert_eq!(counts, json!([[2]]));
}

#[tokio::test]
async fn a_dba_keeps_its_locks_while_it_works() {
    let (_cluster, root, ann) = start("SHARED", 1).await;
    let open = Open::begin(&root).await;
    let begin = "CREATE TABLE public.a (id INT); UPDATE public.t SET n = 10";
    open.sql(begin).await.results();
    let others = async {
        until_running(&root, "pg_sleep").await;
        let create = root.ok("CREATE NAMESPACE other; CREATE TABLE other.b (id INT)");
        tokio::join!(create, ann.ok("UPDATE public.t SET n = n + 1"))
    };
    let (committed, _) = tokio::join!(open.sql("SELECT pg_sleep(4); COMMIT"), others);
    committed.results();
    assert_eq!(root.cells("SELECT n FROM public.t").await, json!([[11]]));
}

#[tokio::test]
async fn a_file_shows_its_progress_and_stops_after_three_conflicts() {
    let (cluster, root, _) = start("SHARED", 1).await;
    let impatient = clients::root(&cluster, 0).await;
    let writes = async {
        impatient
            .batch_execute("SET lock_timeout = 100")
            .await
            .unwrap();
        loop {
            impatient
                .batch_execute("UPDATE t SET n = n + 1")
                .await
                .unwrap();
            impatient
                .batch_execute("SELECT pg_sleep(0.1)")
                .await
                .unwrap();
        }
    };
    let file = "ALTER TABLE t ADD task TEXT; UPDATE t SET task = title; SELECT pg_sleep(1.1);
                ALTER TABLE t DROP title";
    let (mut command, _) = super::migration(&cluster, file);
    let output = tokio::select! {
        output = command.output() => output.unwrap(),
        never = writes => never,
    };
    let (error, shown) = (super::said(&output).unwrap_err(), output.stdout);
    assert!(
        error.contains("3 conflicts") && error.contains("with a trigger"),
        "{error}"
    );
    assert!(
        String::from_utf8(shown)
            .unwrap()
            .contains("running for 2 s")
    );
    assert_eq!(
        root.cells("SELECT title FROM public.t").await,
        json!([["1"]])
    );
}

#[tokio::test]
async fn a_file_sets_its_timeouts() {
    let (cluster, root, _) = start("SHARED", 1).await;
    let open = Open::begin(&root).await;
    open.sql("LOCK TABLE public.t").await.results();
    for head in ["", "-- duet:no-transaction\n"] {
        for (file, error) in [
            (
                "SET statement_timeout = '300ms'; SELECT pg_sleep(60)",
                "statement timeout",
            ),
            (
                "SET lock_timeout TO 50; BEGIN; LOCK TABLE t; COMMIT",
                "lock timeout",
            ),
            (
                "SET statement_timeout = 50; BEGIN; LOCK TABLE t; RESET statement_timeout; COMMIT",
                "lock timeout",
            ),
            ("SET lock_timeout = 'soon'", "invalid value"),
            (
                "SET statement_timeout = 300; RESET statement_timeout; SELECT pg_sleep(0.4)",
                "",
            ),
        ] {
            let file = match head {
                "" => file.replace("BEGIN; ", "").replace("; COMMIT", ""),
                _ => format!("{head}{file}"),
            };
            let said = migrate(&cluster, &file).await.err().unwrap_or_default();
            assert!(
                said.contains(error) && said.is_empty() == error.is_empty(),
                "{file}: {said}"
            );
        }
    }
    root.refused("SET lock_timeout = 5", 400, "INVALID_SQL")
        .await;
}

#[tokio::test]
async fn users_under_a_policy_take_turns_by_lock_table() {
    let (_cluster, root, ann) = start("SHARED", 1).await;
    let bob = root.create_with_key("bob", "user").await;
    root.ok("CREATE POLICY own ON public.t USING (id > 0);
             ALTER TABLE public.t ENABLE ROW LEVEL SECURITY")
        .await;
    let add = "INSERT INTO public.t (id) SELECT max(id) + 1 FROM public.t; COMMIT";
    let (first, second) = (Open::begin(&ann).await, Open::begin(&bob).await);
    first.sql("LOCK TABLE public.t").await.results();
    let (locked, added) = tokio::join!(second.sql("LOCK TABLE public.t"), async {
        until_running(&root, "LOCK TABLE").await;
        first.sql(add).await
    });
    for reply in [locked, added, second.sql(add).await] {
        reply.results();
    }
    assert_eq!(
        root.cells("SELECT max(id) FROM public.t").await,
        json!([[3]])
    );
}

#[tokio::test]
async fn a_task_can_be_cancelled_and_a_search_index_does_not_outlast_its_request() {
    let (cluster, root, ann) = start("USER", 1_100).await;
    let cancel = async || {
        let running = "SELECT job_id FROM system.jobs WHERE status = 'running'";
        let job = wait::until("a task", WAIT_MAX, async || root.rows(running).await.pop()).await;
        let sql = format!("CANCEL TASK {}", job["job_id"]).replace('"', "");
        ann.refused(&sql, 403, "PERMISSION_DENIED").await;
        root.ok(&sql).await;
        let again = root.sql(&sql).await.results()[0].to_string();
        assert!(again.contains("already ended"), "{again}");
    };
    // The lock on a row keeps the task from ending.
    let open = Open::begin(&root).await;
    let lock = "EXECUTE AS USER 'ann' (UPDATE public.t SET n = 1 WHERE id = 1)";
    open.sql(lock).await.results();
    let every = "EXECUTE AS EVERY USER (UPDATE public.t SET n = 2 WHERE id = 1)";
    let (cancelled, ()) = tokio::join!(root.sql(every), cancel());
    assert_eq!(
        cancelled.body["error"]["sqlstate"], "57014",
        "{cancelled:?}"
    );
    open.sql("ROLLBACK").await.results();
    assert_eq!(ann.cells("SELECT max(n) FROM public.t").await, json!([[0]]));

    let index = "CREATE INDEX IF NOT EXISTS words ON public.t
                 USING gin (to_tsvector('english', repeat(title || ' word ', 3000)))";
    for _ in 0..2 {
        let short = [("Duet-Timeout-Ms", "1500")];
        let created = root.sql_on(&cluster.urls()[0], index, &short).await;
        let notices = created.results()[0]["notices"].to_string();
        assert!(notices.contains("still filling"), "{notices}");
    }
    cancel().await;
    root.refused("DROP INDEX public.words", 400, "SQL_EXECUTION_ERROR")
        .await;
    cluster.duet_ok(&["cluster", "check"]).await;
}

#[tokio::test]
async fn a_slow_file_locks_all_its_busy_tables_after_one_conflict() {
    let (cluster, root, _) = start("SHARED", 1).await;
    let (mut file, mut writers) = ("SELECT pg_sleep(1.1)".to_owned(), Vec::new());
    for table in ["a", "b", "c", "d"] {
        let create = format!("CREATE TABLE public.{table} AS SELECT 0 AS n");
        root.ok(&create).await;
        let update = format!("UPDATE public.{table} SET n = $v");
        let insert = update.clone();
        writers.push(Writer::start(&root, 0..1, vec![Code { insert, update }]).await);
        file += &format!("; CREATE INDEX ON {table} (n)");
    }
    migrate(&cluster, &file).await.unwrap();
    for writer in writers {
        writer.stop().await;
    }
}
