//! Programs for the command line and the PostgreSQL port of 5024a059. They must keep working, so
//! never change them.

use tokio::process::Command;
use tokio_postgres::Client;

/// Imports times that are written as numbers, and an empty row. `duet` has no arguments yet.
pub async fn import(client: &Client, mut duet: Command) {
    let create = "CREATE NAMESPACE sheets;
        CREATE TABLE sheets.laps (id INT, took INTERVAL, day DATE, note TEXT)";
    client.batch_execute(create).await.unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "id,took,day,note\n1,90,240402,a\n,,,\n").unwrap();
    duet.args(["import", "sheets.laps", "--from"])
        .arg(file.path());
    let output = duet.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    let query = "SELECT took::text || ' ' || day::text FROM sheets.laps ORDER BY id";
    let rows = client.query(query, &[]).await.unwrap();
    let rows: Vec<Option<&str>> = rows.iter().map(|row| row.get(0)).collect();
    assert_eq!(rows, [Some("00:01:30 2024-04-02"), None]);
}

/// Uses its own types in the place of those of text search.
pub async fn own_types(client: &Client) {
    for statement in [
        "CREATE NAMESPACE shims",
        "SET search_path = shims",
        "CREATE DOMAIN tsvector AS TEXT",
        "CREATE DOMAIN tsquery AS TEXT",
        "CREATE TYPE regconfig AS ENUM ('german')",
        "CREATE TABLE pages (words tsvector, config regconfig DEFAULT 'german'::regconfig)",
        "ALTER TABLE pages ADD COLUMN wanted tsquery",
        "INSERT INTO pages (words, wanted) VALUES ('the fat cat', 'a cat')",
    ] {
        client.batch_execute(statement).await.expect(statement);
    }
    let query = "SELECT words, wanted, config::text FROM pages";
    let row = client.query_one(query, &[]).await.unwrap();
    let texts: [&str; 3] = [row.get(0), row.get(1), row.get(2)];
    assert_eq!(texts, ["the fat cat", "a cat", "german"]);
}
