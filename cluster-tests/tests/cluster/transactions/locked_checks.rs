//! A lock on a row protects a check of other rows, on every path of a transaction.

use cluster_tests::Cluster;
use futures::future::join_all;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;
use crate::postgres::time_zones::value;
use crate::transactions::concurrent_writers::run;

const LOCKS: [&str; 2] = [
    "SELECT * FROM shows WHERE id = 1 FOR UPDATE",
    "UPDATE shows SET id = id WHERE id = 1",
];
const BOOK: &str = "INSERT INTO bookings SELECT coalesce(max(n), 0) + 1 FROM bookings";
const COUNT: &str = "SELECT count(*) || ' ' || count(DISTINCT n) FROM bookings";

async fn clients<const N: usize>(cluster: &Cluster) -> [Client; N] {
    let clients = join_all((0..N).map(|_| root(cluster, 0))).await;
    let schema = "CREATE TABLE shows (id INT PRIMARY KEY); INSERT INTO shows VALUES (1), (2);
                  CREATE TABLE bookings (n INT)";
    run(&clients[0], &[schema]).await;
    clients.try_into().unwrap()
}

#[tokio::test]
async fn each_holder_sees_the_commit_of_the_last_one() {
    let cluster = Cluster::start(1).await;
    let (clients, root) = (clients::<4>(&cluster).await, cluster.root().await);
    let open = clients.iter().enumerate().map(async |(at, client)| {
        for _ in 0..15 {
            run(client, &["BEGIN", LOCKS[at % 2], BOOK, "COMMIT"]).await;
        }
    });
    let of_one_request = (0..4).map(async |at| {
        for _ in 0..15 {
            let lock = LOCKS[at % 2];
            root.ok(&format!("USE public; BEGIN; {lock}; {BOOK}; COMMIT"))
                .await;
        }
    });
    tokio::join!(join_all(open), join_all(of_one_request));
    assert_eq!(value(&clients[0], COUNT).await, "120 120");
}

#[tokio::test]
async fn a_locked_table_and_a_single_statement_protect_a_check_too() {
    let cluster = Cluster::start(1).await;
    let ([client], root) = (clients(&cluster).await, cluster.root().await);
    for sql in [
        format!("BEGIN; LOCK TABLE shows; {BOOK}; COMMIT"),
        format!("WITH locked AS ({}) {BOOK}", LOCKS[1]),
    ] {
        let sql = format!("USE public; {sql}");
        join_all((0..24).map(|_| root.ok(&sql))).await;
    }
    assert_eq!(value(&client, COUNT).await, "48 48");
}

#[tokio::test]
async fn an_older_snapshot_moves_or_fails() {
    let cluster = Cluster::start(1).await;
    let [first, second] = clients(&cluster).await;
    for (lock, other) in LOCKS
        .iter()
        .flat_map(|lock| LOCKS.map(|other| (lock, other)))
    {
        run(
            &first,
            &["DELETE FROM bookings", "BEGIN", "SELECT * FROM shows"],
        )
        .await;
        run(&second, &["BEGIN", other, BOOK, "COMMIT"]).await;
        run(&first, &[lock, BOOK, "COMMIT"]).await;
        assert_eq!(value(&first, COUNT).await, "2 2", "{lock} after {other}");

        run(&first, &["BEGIN", COUNT]).await;
        run(&second, &["BEGIN", other, BOOK, "COMMIT"]).await;
        let failed = first
            .batch_execute(&format!("{lock}; {BOOK}; COMMIT"))
            .await;
        assert_eq!(
            failed.unwrap_err().code(),
            Some(&SqlState::T_R_SERIALIZATION_FAILURE)
        );
        run(&first, &["ROLLBACK", "BEGIN", COUNT]).await;

        // The locks of other rows are no reason to fail.
        run(&second, &["BEGIN", other, BOOK, "COMMIT"]).await;
        let next = "SELECT id FROM shows ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
        assert_eq!(value(&first, next).await, "2");
        run(&first, &[BOOK, "COMMIT"]).await;
    }
}
