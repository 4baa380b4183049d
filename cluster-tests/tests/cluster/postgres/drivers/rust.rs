//! Tests the Rust driver sqlx with a small application, like the programs in
//! `cluster-tests/drivers`.

use std::path::Path;

use cluster_tests::{Cluster, ROOT_PASSWORD};
use serde_json::{Value, json};
use sqlx::migrate::Migrator;
use sqlx::postgres::{PgConnectOptions, PgPool, PgPoolOptions};
use sqlx::types::Uuid;
use sqlx::types::chrono::{DateTime, Utc};

/// Returns a pool of connections to a node. A pool of sqlx uses a single host, so an application
/// needs one for each node.
fn pool(cluster: &Cluster, node: usize) -> PgPool {
    let address = cluster.nodes()[node].pg;
    let options = PgConnectOptions::new_without_pgpass()
        .host(&address.ip().to_string())
        .port(address.port())
        .username("root")
        .password(ROOT_PASSWORD)
        .database("duet");
    PgPoolOptions::new().connect_lazy_with(options)
}

/// Adds a like to a note, in a transaction. `meanwhile` runs between the read and the write.
async fn like(pool: &PgPool, meanwhile: impl AsyncFnOnce()) -> Result<(), sqlx::Error> {
    let mut transaction = pool.begin().await?;
    let likes: i32 = sqlx::query_scalar("SELECT likes FROM notes WHERE title = $1")
        .bind("first")
        .fetch_one(&mut *transaction)
        .await?;
    meanwhile().await;
    sqlx::query("UPDATE notes SET likes = $1 WHERE title = $2")
        .bind(likes + 1)
        .bind("first")
        .execute(&mut *transaction)
        .await?;
    transaction.commit().await
}

/// Returns the SQLSTATE of an error, or none if it does not come from the server.
fn state(error: &sqlx::Error) -> Option<String> {
    let code = error.as_database_error()?.code()?;
    Some(code.into_owned())
}

#[tokio::test]
async fn sqlx_migrates_and_repeats_transactions() {
    let mut cluster = Cluster::start(3).await;
    let (first, second) = (pool(&cluster, 0), pool(&cluster, 1));
    let migrations = Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/sqlx/migrations");
    let migrator = Migrator::new(migrations).await.unwrap();
    // Both migrations take an advisory lock, so one waits for the other.
    let (one, other) = tokio::join!(migrator.run(&first), migrator.run(&second));
    one.and(other).unwrap();

    let written = Utc::now();
    let details = json!({"tags": ["a", null]});
    let id: Uuid = sqlx::query_scalar(
        "INSERT INTO notes (title, details, written, size) VALUES ($1, $2, $3, $4) RETURNING id",
    )
    .bind("second")
    .bind(&details)
    .bind(written)
    .bind(6_i64)
    .fetch_one(&first)
    .await
    .unwrap();
    let notes: Vec<(String, Value, DateTime<Utc>, i64)> = sqlx::query_as(
        "SELECT title, details, written, size FROM notes WHERE id = ANY($1) AND written <= $2",
    )
    .bind(vec![id])
    .bind(written)
    .fetch_all(&second)
    .await
    .unwrap();
    let [(title, found, at, size)] = notes.as_slice() else {
        panic!("{notes:?}");
    };
    assert_eq!((title.as_str(), found, *size), ("second", &details, 6));
    assert_eq!(at.timestamp_micros(), written.timestamp_micros());

    // Another transaction changes the note first, so this one fails and is repeated.
    let conflict = like(&first, async || like(&second, async || {}).await.unwrap()).await;
    assert_eq!(state(&conflict.unwrap_err()).as_deref(), Some("40001"));
    like(&first, async || {}).await.unwrap();

    // The node is killed in the middle of the transaction, so the transaction is repeated on
    // another node.
    let lost = like(&first, async || cluster.nodes_mut()[0].kill9()).await;
    assert_eq!(state(&lost.unwrap_err()), None);
    like(&second, async || {}).await.unwrap();
    let likes: i64 = sqlx::query_scalar("SELECT sum(likes) FROM notes")
        .fetch_one(&second)
        .await
        .unwrap();
    assert_eq!(likes, 3);
}
