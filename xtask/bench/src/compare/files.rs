//! Measures the upload and download of a large file. For comparison, also writes and reads the same
//! bytes directly on the disk.

use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use client::{Body, Client, FileReference, RequestOptions, Upload};
use tokio::task::spawn_blocking;

use super::content::Content;
use super::duet::{self, Duet};
use super::results::{FileRates, Results};
use crate::error::BenchError;
use crate::servers::Servers;
use crate::usage::Process;

/// Size of the file, which is the largest that nodes accept by default.
const FILE_BYTES: usize = 1 << 30;
const NAMESPACE: &str = "bench";
const TABLE: &str = "files";
/// Longest time for an upload. It is the longest deadline that nodes accept.
const UPLOAD_MAX: Duration = Duration::from_secs(600);
/// Number of bytes to read at once from the disk.
const READ_BYTES: usize = 256 * 1024;

/// Starts three nodes and measures all transfers.
pub async fn measure(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<(), BenchError> {
    let content = Content::new();
    let (path, bytes) = (servers.directory().join("plain-file"), content.clone());
    let (write, read) = spawn_blocking(move || measure_disk(&path, &bytes)).await??;

    let Duet { bench, .. } = duet::start(servers, program, results).await?;
    create_table(&bench.client).await?;
    let begin = Instant::now();
    upload(&bench.client, 0, &content, FILE_BYTES).await?;
    let uploaded = begin.elapsed();
    let file = find(&bench.client, 0).await?;
    let begin = Instant::now();
    download(&bench.client, &file).await?;
    let downloaded = begin.elapsed();

    let nodes = servers.processes();
    let memory = nodes.iter().map(Process::peak_memory_mb);
    let rates = FileRates {
        upload_mb_per_second: rate(uploaded),
        download_mb_per_second: rate(downloaded),
        disk_write_mb_per_second: rate(write),
        disk_read_mb_per_second: rate(read),
        node_memory_mb: memory.collect::<Option<_>>().ok_or(BenchError::NoUsage)?,
    };
    println!("round {}  {rates:.0?}", results.rounds);
    results.files.push(rates);
    Ok(())
}

/// Returns the rate of the whole file, in MB/s.
fn rate(elapsed: Duration) -> f64 {
    FILE_BYTES as f64 / 1_000_000.0 / elapsed.as_secs_f64()
}

/// Writes and syncs a file, reads it, and removes it. Returns the times of writing and reading.
fn measure_disk(path: &Path, content: &Content) -> io::Result<(Duration, Duration)> {
    let begin = Instant::now();
    let mut file = File::create(path)?;
    for piece in content.pieces(FILE_BYTES) {
        file.write_all(&piece)?;
    }
    file.sync_all()?;
    let written = begin.elapsed();
    let begin = Instant::now();
    let mut file = File::open(path)?;
    let mut buffer = vec![0; READ_BYTES];
    while file.read(&mut buffer)? > 0 {}
    let read = begin.elapsed();
    fs::remove_file(path)?;
    Ok((written, read))
}

/// Creates the table with the files.
pub async fn create_table(client: &Client) -> Result<(), BenchError> {
    let columns = "id BIGINT PRIMARY KEY, content FILE NOT NULL";
    let sql = format!("CREATE SHARED TABLE {NAMESPACE}.{TABLE} ({columns})");
    client.sql(sql).await?;
    Ok(())
}

/// Uploads a file with a new row.
pub async fn upload(
    client: &Client,
    id: u64,
    content: &Content,
    size: usize,
) -> Result<(), BenchError> {
    let pieces = content.pieces(size).map(Ok::<_, Infallible>);
    let file = Upload {
        name: "content".into(),
        file_name: "content".into(),
        mime: "application/octet-stream".into(),
        content: Body::wrap_stream(futures::stream::iter(pieces)),
    };
    let sql = format!("INSERT INTO {NAMESPACE}.{TABLE} VALUES ({id}, FILE('content'))");
    let options = RequestOptions::default().timeout(UPLOAD_MAX);
    client.sql_with_file(sql, file, &options).await?;
    Ok(())
}

/// Returns the file in a row.
async fn find(client: &Client, id: u64) -> Result<FileReference, BenchError> {
    let sql = format!("SELECT content FROM {NAMESPACE}.{TABLE} WHERE id = {id}");
    let found = client.query(sql).await?.body;
    let mut cells = found.results.iter().flat_map(|result| &result.rows);
    let cell = cells.find_map(|rows| rows.first()?.first()?.as_str());
    let file = cell.and_then(FileReference::parse);
    file.ok_or_else(|| wrong_content("the row has no file"))
}

/// Downloads a file and discards its content.
async fn download(client: &Client, file: &FileReference) -> Result<(), BenchError> {
    let mut download = client.open_file(NAMESPACE, TABLE, file, None).await?;
    let mut received = 0;
    while let Some(bytes) = download.next().await? {
        received += bytes.len();
    }
    if received != FILE_BYTES {
        return Err(wrong_content("the download is incomplete"));
    }
    Ok(())
}

fn wrong_content(code: &str) -> BenchError {
    BenchError::Refused {
        request: "the large file",
        code: code.into(),
    }
}
