//! Indexes of texts and vectors in open transactions, migrations and backups.

use std::time::Duration;

use cluster_tests::{Cluster, User, sound, wait};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::backups::restored_tables::{backup, restore};
use crate::postgres::clients;
use crate::postgres::copies::{copy_in, copy_out};

const INDEXES: &str = "CREATE INDEX by_words ON app.t USING gin (words);
    CREATE INDEX nearest ON app.t USING hnsw (v vector_l2_ops)";

/// Creates `app.t` with this number of rows, and without indexes.
async fn create(root: &User, rows: u32) {
    root.ok("CREATE NAMESPACE app").await;
    root.ok("CREATE TABLE app.t (id INT PRIMARY KEY, words TSVECTOR, v VECTOR(2))")
        .await;
    for first in (0..rows).step_by(20_000) {
        let last = rows.min(first + 20_000) - 1;
        root.ok(&format!(
            "INSERT INTO app.t SELECT n, concat('common w', n)::tsvector,
                concat('[', n, ',1]')::vector FROM generate_series({first}, {last}) n"
        ))
        .await;
    }
}

/// Returns two queries that find the row with this id after [`create`].
fn searches(table: &str, id: u32) -> [String; 2] {
    [
        format!("SELECT id FROM {table} WHERE words @@ 'common & w{id}'::tsquery ORDER BY -id"),
        format!("SELECT id FROM {table} ORDER BY v <-> '[{id},1]', id LIMIT 1"),
    ]
}

/// Returns the rows of a query, and true if it uses an index.
pub async fn search(user: &User, query: &str) -> (Value, bool) {
    let plan = user.cells(&format!("EXPLAIN {query}")).await.to_string();
    (user.cells(query).await, plan.contains("index="))
}

/// Checks that searches find their row, and waits until they use the indexes.
async fn until_indexed(root: &User, table: &str) {
    for query in searches(table, 7) {
        wait::until(&query, Duration::from_secs(120), async || {
            let (rows, is_indexed) = search(root, &query).await;
            assert_eq!(rows, json!([[7]]), "{query}");
            is_indexed.then_some(())
        })
        .await;
    }
}

async fn last_column(client: &Client, query: &str) -> Vec<String> {
    let messages = client.simple_query(query).await.expect(query);
    let cells = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(row.len() - 1),
        _ => None,
    });
    cells.map(str::to_owned).collect()
}

#[tokio::test]
async fn searches_follow_the_writes_and_savepoints_of_their_transaction() {
    const BEGIN: &str = "BEGIN; SAVEPOINT s";
    let cluster = Cluster::start(1).await;
    let (root, client) = (cluster.root().await, clients::root(&cluster, 0).await);
    create(&root, 100).await;
    root.ok("CREATE TABLE app.plain (LIKE app.t INCLUDING ALL)")
        .await;
    root.ok("INSERT INTO app.plain SELECT * FROM app.t").await;
    root.ok(INDEXES).await;
    client.batch_execute(BEGIN).await.unwrap();
    let mut random = StdRng::seed_from_u64(1);
    for new in 100..140 {
        let [id, other] = [(); 2].map(|()| random.random_range(0..5_u32));
        let values = format!("'common w{other}', '[{other},1]'");
        let found = format!("WHERE words @@ 'w{id}'::tsquery");
        let both = |write: String| format!("{write}; {}", write.replace("app.t", "app.plain"));
        let step = match random.random_range(0..10) {
            0 | 1 => both(format!("INSERT INTO app.t VALUES ({new}, {values})")),
            2 | 3 => both(format!("UPDATE app.t SET (words, v) = ({values}) {found}")),
            4 => both(format!("UPDATE app.t SET id = id + 1000 {found}")),
            5 => both(format!("DELETE FROM app.t {found}")),
            6 => "SAVEPOINT s".to_owned(),
            7 | 8 => "ROLLBACK TO s".to_owned(),
            _ => format!("COMMIT; {BEGIN}"),
        };
        client.batch_execute(&step).await.expect(&step);
        for query in [id, other].map(|id| searches("app.t", id)).concat() {
            let scanned = last_column(&client, &query.replace("app.t", "app.plain")).await;
            assert_eq!(
                last_column(&client, &query).await,
                scanned,
                "{new}: {query}"
            );
            let plan = last_column(&client, &format!("EXPLAIN {query}")).await;
            assert!(plan.concat().contains("index="), "{plan:?}");
        }
    }
    client.batch_execute("COMMIT").await.unwrap();
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn the_indexes_cause_no_conflicts_with_writers_of_other_rows() {
    let cluster = Cluster::start(1).await;
    let (root, client) = (cluster.root().await, clients::root(&cluster, 0).await);
    create(&root, 100).await;
    let serializable = "BEGIN ISOLATION LEVEL SERIALIZABLE;
        SELECT id FROM app.t WHERE id < 50 AND words @@ 'w901'::tsquery;
        SELECT id FROM app.t WHERE id < 50 ORDER BY v <-> '[901,1]' LIMIT 1;
        DELETE FROM app.t WHERE id = 1";
    for (id, begin) in [(900, &*format!("BEGIN; {INDEXES}")), (901, serializable)] {
        client.batch_execute(begin).await.unwrap();
        root.ok(&format!(
            "INSERT INTO app.t VALUES ({id}, 'common w{id}', '[{id},1]')"
        ))
        .await;
        client.batch_execute("COMMIT").await.expect(begin);
        for query in searches("app.t", id) {
            assert_eq!(
                search(&root, &query).await,
                (json!([[id]]), true),
                "{query}"
            );
        }
    }
}

async fn migrate(rows: u32) {
    let cluster = Cluster::start(3).await;
    let (root, client) = (cluster.root().await, clients::root(&cluster, 1).await);
    create(&root, rows).await;
    let first = format!("BEGIN; {INDEXES}; COMMIT");
    client.batch_execute(&first).await.unwrap();
    // The first has waited for its jobs, so none of them changes the table under the next one.
    client
        .batch_execute("BEGIN; ALTER TABLE app.t ADD note TEXT")
        .await
        .unwrap();
    until_indexed(&root, "app.t").await;
    let rest = "UPDATE app.t SET note = 'a' WHERE id = 7; COMMIT";
    client.batch_execute(rest).await.unwrap();

    let data = copy_out(&client, "COPY app.t TO STDOUT").await;
    client.batch_execute("BEGIN; TRUNCATE app.t").await.unwrap();
    let load = copy_in(&client, "COPY app.t FROM STDIN (FREEZE)", &data);
    assert_eq!(load.await.unwrap(), u64::from(rows));
    client.batch_execute("COMMIT").await.unwrap();
    until_indexed(&root, "app.t").await;
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn the_leader_fills_the_indexes_of_a_migration() {
    migrate(2_000).await;
}

#[tokio::test]
#[ignore = "full tier"]
async fn a_migration_indexes_more_rows_than_a_statement_can_change() {
    migrate(60_000).await;
}

#[tokio::test]
async fn restores_keep_indexes_filled_or_unfilled() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    create(&root, 1_200).await;
    root.ok(INDEXES).await;
    root.ok("CREATE INDEX spare ON app.t USING gist (words) WITH (filled = false)")
        .await;
    let backup = backup(&cluster).await;
    let (code, said) = restore(&cluster, &backup, ["--table", "app.t", "--as", "app.old"]).await;
    assert_eq!(code, Some(0), "{said}");

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let (code, said) = restore(&restored, &backup, ["--data-dir", &data_dir]).await;
    assert_eq!(code, Some(0), "{said}");
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    for (cluster, table, unfilled) in [(&cluster, "app.old", 2), (&restored, "app.t", 1)] {
        until_indexed(&cluster.root().await, table).await;
        let advice = cluster.duet_ok(&["cluster", "doctor"]).await;
        assert_eq!(advice.matches("REINDEX").count(), unfilled, "{advice}");
        sound::assert_sound(cluster).await;
    }
}
