//! Runs the seed of a project, once in each database.

use std::path::Path;

use client::Client;

use super::files::Migration;
use super::history::literal;
use super::request::Request;
use super::retry::{self, Retries};
use crate::cli::error::CliError;
use crate::cli::terminal;

/// A seed that b694e21f has run has no checksum.
const READ: &str = "\
    CREATE NAMESPACE IF NOT EXISTS duet;
    CREATE TABLE IF NOT EXISTS duet.seeds (name TEXT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA');
    CREATE TABLE IF NOT EXISTS duet.seed_checksums (name TEXT PRIMARY KEY, checksum TEXT NOT NULL)
      WITH (ACCESS_LEVEL = 'DBA');
    SELECT checksum FROM duet.seeds LEFT JOIN duet.seed_checksums USING (name)";

/// Runs a file as one transaction, unless the database has been seeded before.
pub async fn seed(client: &Client, path: &Path) -> Result<(), CliError> {
    let seeds = retry::send(client, READ, Retries::Short).await?;
    let rows = seeds.results.last().and_then(|of| of.rows.as_ref());
    if let Some(seeded) = rows.and_then(|rows| rows.first()?.first()) {
        let is_edited = |checksum: &str| {
            path.exists() && !Migration::read(path, None).is_ok_and(|of| of.checksum() == checksum)
        };
        if seeded.as_str().is_some_and(is_edited) {
            terminal::progress(format_args!(
                "ignored the changes of {}, because a seed runs once; `duet dev --reset` starts \
                 again with an empty database",
                path.display()
            ));
        }
        return Ok(());
    }
    let file = Migration::read(path, None)?;
    if !file.is_transaction {
        let path = path.display();
        return Err(CliError::Migration(format!(
            "{path}: a seed is always one transaction"
        )));
    }
    if !file.is_empty() {
        let record = format!(
            "WITH seeded AS (INSERT INTO duet.seeds VALUES ({}) RETURNING name) \
             INSERT INTO duet.seed_checksums SELECT name, '{}' FROM seeded \
             ON CONFLICT (name) DO UPDATE SET checksum = excluded.checksum",
            literal(&file.name),
            file.checksum()
        );
        let sent = Request::transaction(&file, &record)
            .send(client, Retries::Short)
            .await;
        sent.map_err(|failure| failure.error)?;
        super::announce(&file);
    }
    Ok(())
}
