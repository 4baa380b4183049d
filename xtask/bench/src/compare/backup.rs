//! Backs up and restores a cluster with rows and files, and measures how long INSERTs take
//! meanwhile.

use std::path::Path;
use std::slice;
use std::time::{Duration, Instant};

use client::Client;

use super::content::Content;
use super::duet::{self, Duet};
use super::results::{BackupTimes, Results};
use super::{files, programs};
use crate::bodies;
use crate::cluster;
use crate::error::BenchError;
use crate::recorder::{Latency, Recorder};
use crate::servers::Servers;
use crate::step::Length;
use crate::workload::TABLE;
use crate::workload::insert::insert;

/// Size of a file. Files are half of the data.
const FILE_BYTES: usize = 1 << 28;
/// Number of rows that one statement inserts. Their texts have about 3 MB together, so they fit
/// into one log entry.
const ROWS_PER_STATEMENT: u64 = 3_000;
/// Number of hashes of 32 characters in the text of a row.
const HASHES_PER_ROW: u64 = 30;
const STATEMENT_BYTES: u64 = ROWS_PER_STATEMENT * HASHES_PER_ROW * 32;
/// Duration of each step that measures INSERTs. Steps are repeated until the event has ended.
pub const STEP: Length = Length {
    warm_up: Duration::ZERO,
    counted: Duration::from_secs(1),
};

/// Starts three nodes, fills them, and makes and restores a backup.
pub async fn measure(
    servers: &mut Servers,
    program: &Path,
    gib: u64,
    results: &mut Results,
) -> Result<(), BenchError> {
    let duet = duet::start(servers, program, results).await?;
    let begin = Instant::now();
    let bytes = fill(&duet.bench.client, gib << 30).await?;
    let seconds = begin.elapsed().as_secs();
    println!("filled the cluster with {gib} GiB in {seconds} s");

    let target = format!("file://{}", servers.directory().join("backup").display());
    let mut command = cluster::duet(program);
    command.args(["backup", "--to", &target]);
    command.args(["--url", &duet.bench.client.urls().join(",")]);
    command.env("DUET_PASSWORD", &duet.postgres.password);
    let begin = Instant::now();
    let backup = tokio::spawn(async move {
        programs::run(&mut command).await?;
        Ok::<_, BenchError>(begin.elapsed())
    });
    let mut during_backup = Recorder::default();
    while !backup.is_finished() {
        during_backup.merge(&measure_inserts(&duet, STEP).await?);
    }
    let backup_time = backup.await??;
    let without_backup = measure_inserts(&duet, results.steps.length()).await?;

    let mut command = cluster::duet(program);
    command.args(["restore", "--from", &target]);
    command.arg("--data-dir");
    command.arg(servers.directory().join("restored"));
    let begin = Instant::now();
    programs::run(&mut command).await?;
    let times = BackupTimes {
        data_mb: bytes as f64 / 1_000_000.0,
        backup_seconds: backup_time.as_secs_f64(),
        restore_seconds: begin.elapsed().as_secs_f64(),
        insert_during_backup: latency(&during_backup)?,
        insert_without_backup: latency(&without_backup)?,
    };
    println!("{times:.2?}");
    results.backup = Some(times);
    Ok(())
}

/// Writes rows and files of about `bytes` together. Returns their exact size.
pub async fn fill(client: &Client, bytes: u64) -> Result<u64, BenchError> {
    let sql = "CREATE SHARED TABLE bench.notes (id TEXT PRIMARY KEY DEFAULT ULID(), msg TEXT)";
    client.sql(sql).await?;
    let statements = (bytes / 2).div_ceil(STATEMENT_BYTES);
    for statement in 0..statements {
        let first = statement * ROWS_PER_STATEMENT * HASHES_PER_ROW;
        let last = first + ROWS_PER_STATEMENT * HASHES_PER_ROW - 1;
        // The nodes create the texts, so that this program needs no CPU time for them.
        let sql = format!(
            "INSERT INTO bench.notes (msg) SELECT string_agg(md5(CAST(n AS TEXT)), '') \
             FROM generate_series({first}, {last}) AS s(n) GROUP BY n / {HASHES_PER_ROW}"
        );
        client.sql(sql).await?;
    }
    files::create_table(client).await?;
    let content = Content::new();
    let count = (bytes / 2).div_ceil(FILE_BYTES as u64);
    for id in 0..count {
        files::upload(client, id, &content, FILE_BYTES).await?;
    }
    Ok(statements * STATEMENT_BYTES + count * FILE_BYTES as u64)
}

/// Measures one client that inserts single rows at the leader.
pub async fn measure_inserts(duet: &Duet, length: Length) -> Result<Recorder, BenchError> {
    let bodies = bodies::inserts(TABLE);
    let leader = slice::from_ref(&duet.leader);
    let inserted = insert(&duet.bench, &bodies, leader, 1, length).await?;
    inserted.verified?;
    Ok(inserted.measured.recorder)
}

pub fn latency(recorder: &Recorder) -> Result<Latency, BenchError> {
    recorder.latency().ok_or_else(|| BenchError::NoSuccess {
        step: "INSERT with one client".into(),
        errors: recorder.errors_text(),
    })
}
