//! The transactions of ordinary applications succeed beside each other.

use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::Cluster;
use futures::future::join_all;
use serde_json::json;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;
use crate::transactions::open_transactions::Open;

const CLIENTS: usize = 8;

/// Sends statements one after the other. All must succeed.
pub async fn run(client: &Client, statements: &[&str]) {
    for sql in statements {
        let done = client.batch_execute(sql).await;
        done.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
}

async fn number(client: &Client, query: &str) -> i64 {
    client.query_one(query, &[]).await.unwrap().get(0)
}

async fn clients(cluster: &Cluster) -> Vec<Client> {
    let clients = join_all((0..CLIENTS).map(|at| root(cluster, at % cluster.nodes().len()))).await;
    let schema =
        "CREATE TABLE c (id INT PRIMARY KEY, n BIGINT); INSERT INTO c VALUES (1, 0), (2, 0);
                  CREATE TABLE tags (id SERIAL PRIMARY KEY, name TEXT UNIQUE)";
    run(&clients[0], &[schema]).await;
    clients
}

#[tokio::test]
async fn clients_create_different_tables_at_the_same_time() {
    let cluster = Cluster::start(1).await;
    let clients = clients(&cluster).await;
    let create = async |(at, client): (usize, &Client)| {
        let table = format!("CREATE TABLE IF NOT EXISTS made_{at} (n INT)");
        let with_key = format!("{table}; ALTER TABLE made_{at} ADD UNIQUE (n)");
        run(client, &[if at % 2 == 0 { &table } else { &with_key }]).await;
    };
    join_all(clients.iter().enumerate().map(create)).await;
    let made = "SELECT count(*) FROM pg_tables WHERE tablename LIKE 'made%'";
    assert_eq!(number(&clients[0], made).await, CLIENTS as i64);
}

#[tokio::test]
async fn no_increment_of_a_counter_fails() {
    let cluster = Cluster::start(3).await;
    let clients = clients(&cluster).await;
    let add = "UPDATE c SET n = n + 1 WHERE id = 1";
    let ways: [&[&str]; 4] = [
        &["BEGIN", add, "COMMIT"],
        &[
            "BEGIN",
            "SELECT n FROM c WHERE id = 2",
            "INSERT INTO tags DEFAULT VALUES",
            add,
            "COMMIT",
        ],
        &[
            "BEGIN ISOLATION LEVEL READ COMMITTED",
            "SELECT sum(n) FROM c",
            add,
            "COMMIT",
        ],
        &[add],
    ];
    join_all(
        clients
            .iter()
            .zip(ways.iter().cycle())
            .map(async |(client, way)| {
                for _ in 0..20 {
                    run(client, way).await;
                }
            }),
    )
    .await;
    assert_eq!(
        number(&clients[0], "SELECT n FROM c WHERE id = 1").await,
        160
    );
}

/// Django's `get_or_create` relies on this.
#[tokio::test]
async fn the_second_insert_of_a_key_gets_a_unique_violation() {
    let cluster = Cluster::start(3).await;
    let clients = clients(&cluster).await;
    for tag in 0..10 {
        let insert = format!("INSERT INTO tags (name) VALUES ('{tag}')");
        let created = join_all(clients.iter().map(async |client| {
            run(client, &["BEGIN"]).await;
            let inserted = client.batch_execute(&insert).await;
            run(client, &["COMMIT"]).await;
            inserted.err().map(|error| error.code().cloned())
        }));
        let errors: Vec<_> = created.await.into_iter().flatten().collect();
        assert_eq!(errors, vec![Some(SqlState::UNIQUE_VIOLATION); CLIENTS - 1]);
    }
}

#[tokio::test]
async fn a_statement_that_finds_nothing_to_do_in_its_snapshot_takes_effect() {
    let cluster = Cluster::start(1).await;
    let clients = clients(&cluster).await;
    for (other, own, query) in [
        (
            "UPDATE c SET n = 5",
            "UPDATE c SET n = 0",
            "SELECT max(n) FROM c",
        ),
        (
            "INSERT INTO tags DEFAULT VALUES",
            "TRUNCATE tags",
            "SELECT count(*) FROM tags",
        ),
        (
            "DROP TABLE c",
            "CREATE TABLE IF NOT EXISTS c (id INT)",
            "SELECT count(*) FROM c",
        ),
    ] {
        run(&clients[0], &["BEGIN", "SELECT 1"]).await;
        run(&clients[1], &[other]).await;
        run(&clients[0], &[own, "COMMIT"]).await;
        assert_eq!(number(&clients[1], query).await, 0, "{own}");
    }
}

#[tokio::test]
async fn a_migration_of_a_busy_table_succeeds_and_keeps_all_rows() {
    let cluster = Cluster::start(1).await;
    let clients = clients(&cluster).await;
    let migration = [
        "BEGIN",
        "ALTER TABLE c RENAME TO old",
        "CREATE TABLE c (LIKE old)",
        "INSERT INTO c SELECT * FROM old",
        "DROP TABLE old",
        "COMMIT",
    ];
    let is_done = AtomicBool::new(false);
    let writers = join_all((1..3).map(async |writer: usize| {
        let mut rows = 0;
        while !is_done.load(Ordering::Relaxed) {
            rows += 1;
            let insert = format!("INSERT INTO c VALUES ({rows}{writer}, 1)");
            run(&clients[writer], &[&insert]).await;
        }
        rows
    }));
    let migrates = async {
        run(&clients[0], &migration).await;
        cluster
            .root()
            .await
            .ok(&format!("USE public; {}", migration.join(";")))
            .await;
        is_done.store(true, Ordering::Relaxed);
    };
    let (rows, ()): (Vec<i64>, ()) = tokio::join!(writers, migrates);
    let count = number(&clients[0], "SELECT count(*) FROM c WHERE n = 1").await;
    assert_eq!(count, rows.iter().sum::<i64>());
}

#[tokio::test]
async fn a_rollback_to_a_savepoint_releases_the_later_locks() {
    let cluster = Cluster::start(1).await;
    let clients = clients(&cluster).await;
    let row = |id| format!("SELECT * FROM c WHERE id = {id} FOR UPDATE NOWAIT");
    let advisory = |id| format!("SELECT pg_try_advisory_xact_lock({id})");
    let free = async |id: i32| {
        let has_row = clients[1].batch_execute(&row(id)).await.is_ok();
        [
            has_row,
            clients[1]
                .query_one(&advisory(id), &[])
                .await
                .unwrap()
                .get(0),
        ]
    };
    run(
        &clients[0],
        &["BEGIN", &row(1), &advisory(1), "SAVEPOINT s"],
    )
    .await;
    run(&clients[0], &[&row(1), &row(2), &advisory(1), &advisory(2)]).await;
    assert_eq!(free(2).await, [false; 2]);
    run(&clients[0], &["ROLLBACK TO s"]).await;
    assert_eq!((free(1).await, free(2).await), ([false; 2], [true; 2]));
    run(&clients[0], &["RELEASE s"]).await;
    clients[0].batch_execute("SELECT 1 / 0").await.unwrap_err();
    assert_eq!(free(1).await, [true; 2]);
}

#[tokio::test]
async fn the_cluster_and_each_session_have_a_default_level() {
    let cluster = Cluster::start(3).await;
    let (admin, earlier) = (cluster.root().await, clients(&cluster).await);
    let add = "UPDATE public.c SET n = n + 1";
    let query = "SELECT max(n) FROM public.c";
    let has_level = async |client: &Client, level: &str| {
        run(client, &["BEGIN"]).await;
        let before = number(client, query).await;
        admin.ok(add).await;
        assert_eq!(
            number(client, query).await > before,
            level == "read committed"
        );
        let shown = client.query_one("SHOW transaction_isolation", &[]).await;
        assert_eq!(shown.unwrap().get::<_, &str>(0), level);
        run(client, &["COMMIT"]).await;
    };
    let set = "ALTER SYSTEM SET default_transaction_isolation = 'read committed'";
    admin
        .create("agent", "service")
        .await
        .refused(set, 403, "PERMISSION_DENIED")
        .await;
    admin
        .refused(&set.replace("read committed", "none"), 400, "INVALID_SQL")
        .await;
    admin.ok(set).await;
    has_level(&earlier[0], "repeatable read").await;
    let later = root(&cluster, 2).await;
    has_level(&later, "read committed").await;
    let own = "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ";
    run(&later, &[own]).await;
    has_level(&later, "repeatable read").await;

    let open = Open::begin(&admin).await;
    assert_eq!(open.sql(query).await.results()[0]["rows"], json!([["3"]]));
    admin.ok(add).await;
    assert_eq!(open.sql(query).await.results()[0]["rows"], json!([["4"]]));
    admin
        .ok("ALTER DATABASE duet RESET default_transaction_isolation")
        .await;
    has_level(&root(&cluster, 1).await, "repeatable read").await;
}

#[tokio::test]
async fn short_transactions_survive_planned_transfers_of_leadership() {
    let mut cluster = Cluster::start(3).await;
    let (ids, leader) = (cluster.ids().await, cluster.leader().await);
    let clients = clients(&cluster).await;
    let is_over = AtomicBool::new(false);
    let writers = join_all(clients[..3].iter().map(async |client| {
        let mut commits = 0;
        while !is_over.load(Ordering::Relaxed) {
            let insert = "INSERT INTO tags DEFAULT VALUES";
            run(client, &["BEGIN", insert, insert, "COMMIT"]).await;
            commits += 1;
        }
        commits
    }));
    let transfers = async {
        for step in 1..=4 {
            let next = ids[(leader + step) % 3];
            cluster.client().transfer_leader(next).await.unwrap();
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let (commits, ()) = tokio::join!(writers, transfers);
    let rows = number(&clients[0], "SELECT count(*) FROM tags").await;
    assert_eq!(rows, 2 * commits.iter().sum::<i64>());

    // A transaction that stays open delays the transfer, but does not prevent it.
    let root = cluster.root().await;
    let idle = Open::begin(&root).await;
    cluster.client().transfer_leader(ids[leader]).await.unwrap();
    idle.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
}
