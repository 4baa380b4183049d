//! W10: clients upload files with their rows, download them again, and delete the rows. At the end
//! every node must return the bytes of each row's file, and must have removed all other files.
//! A bucket must have exactly the files of the rows, and nodes then keep only a cache.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use client::{Client, FileReference, RequestOptions, Upload};
use rand::RngExt;
use rand::seq::IndexedRandom;
use serde_json::Value;
use tokio::sync::watch;

use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, cell, pace, pause};
use crate::bucket::Bucket;
use crate::chaos::Task;
use crate::chaos::history::{History, Outcome, RecordingClient};
use crate::check::Expected;
use crate::cluster::Ask;
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W10-files",
    start: |cluster, root, history| {
        Box::pin(async { Box::new(Files::start(cluster, root, history).await) as Box<dyn Running> })
    },
}];

/// Makes the leader search for unused files every few seconds instead of every hour. The same time
/// limits how long an upload may take.
pub(in crate::chaos) const SWEEP: (&str, &str) = ("DUET_FILE_SWEEP_SECONDS", "5");
/// Size of each node's cache, which holds about a tenth of the files in a bucket.
pub(in crate::chaos) const CACHE_BYTES: usize = 50_000;

const CLIENTS: usize = 2;
/// Number of rows per client above which it uploads no more files.
const ROWS_EACH: usize = 12;
/// Length of most files, in bytes.
const SMALL: Range<usize> = 1..50_000;
/// Length of the other files, which nodes store in two parts.
const LARGE: Range<usize> = PART_BYTES + 1..PART_BYTES * 3 / 2;
/// One in this many files is large.
const LARGE_ONE_IN: u32 = 100;
/// Number of bytes of a file that a node stores in one part.
const PART_BYTES: usize = 4 * 1024 * 1024;
/// Time limit for a node to return a file after all faults are repaired. After that the file counts
/// as lost.
const READ_MAX: Duration = Duration::from_secs(30);
/// Longest time to wait until all nodes have removed the files without a row.
const REMOVED_MAX: Duration = Duration::from_secs(120);
/// Number of searches for unused files after which a node may have none left. An unused file is
/// removed by the second complete search, and nodes may take ten more seconds to delete it.
const SEARCHES: u32 = 8;
/// Interval between two checks of the files on the nodes.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

const NAMESPACE: &str = "chaos_files";
const TABLE: &str = "uploads";

/// The file of each row, by the id of the row. None if the cell does not describe a file.
type Rows = BTreeMap<String, Option<FileReference>>;

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Files {
    crowd: Tasks,
    /// Ids of rows with their expected state. If an id occurs several times, the last state counts.
    fates: Notes<(String, Expected)>,
    /// Violations that the clients have found.
    wrong: Notes<String>,
}

impl Files {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Files {
        root.ok(&format!("CREATE NAMESPACE {NAMESPACE}")).await;
        let columns = "(id TEXT PRIMARY KEY, seq BIGINT NOT NULL, attachment FILE)";
        root.ok(&format!("CREATE TABLE {NAMESPACE}.{TABLE} {columns}"))
            .await;
        let (mut crowd, fates, wrong) = (Tasks::new(), Notes::default(), Notes::default());
        for number in 0..CLIENTS {
            let uploader = Uploader {
                recorder: history.recorder(format!("files-{number}"), cluster.client_via_proxies()),
                number,
                seq: 0,
                rows: Vec::new(),
                fates: fates.clone(),
                wrong: wrong.clone(),
            };
            crowd.add(uploader.run(crowd.stopped()));
        }
        Files {
            crowd,
            fates,
            wrong,
        }
    }

    /// Stops the clients, and compares the rows and their files on every node with the responses.
    async fn verdict(mut self, cluster: &Cluster, root: &User) -> Verdict {
        self.crowd.end().await;
        let fates: BTreeMap<String, Expected> = self.fates.take().into_iter().collect();
        let rows = rows(cluster, root).await;
        let mut wrong = self.wrong.take();
        wrong.extend(violations(&fates, &rows));
        wrong.extend(unreadable(cluster, &rows).await);
        if wrong.is_empty() {
            wrong = match cluster.bucket() {
                Some(bucket) => leftover_objects(cluster, root, &bucket).await,
                None => leftover(cluster, root).await,
            };
        }
        Verdict {
            checked: vec![
                ("uploads", fates.len() as u64),
                ("files read from every node", rows.len() as u64),
            ],
            violations: wrong,
        }
    }
}

impl Running for Files {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(cluster, root))
    }
}

/// A client with its own rows, which no other client changes.
struct Uploader {
    recorder: RecordingClient,
    number: usize,
    /// Number of the last upload.
    seq: u64,
    /// Ids of the rows that certainly exist.
    rows: Vec<String>,
    fates: Notes<(String, Expected)>,
    wrong: Notes<String>,
}

impl Uploader {
    async fn run(mut self, stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            let next = rand::rng().random_range(0..10);
            match next {
                0..5 if self.rows.len() < ROWS_EACH => self.upload(true).await,
                5 => self.upload(false).await,
                6..8 => self.download().await,
                _ => self.delete().await,
            }
            pace().await;
        }
    }

    /// Uploads a file with a new row. If `is_valid` is false, the row violates a constraint and
    /// must be refused.
    async fn upload(&mut self, is_valid: bool) {
        self.seq += 1;
        let id = format!("f{}-{}-{}", self.number, self.seq, length());
        let seq = if is_valid { "1" } else { "NULL" };
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let client = self.recorder.anywhere();
        let request = client.sql_with_file(insert(&id, seq), file(&id), &options);
        let told = self.recorder.tell("upload", &id, request).await;
        let fate = match told.outcome() {
            Outcome::Ok if is_valid => Expected::Present,
            Outcome::Unknown if is_valid => Expected::AllOrNothing,
            Outcome::Ok | Outcome::Unknown | Outcome::Fail => Expected::Absent,
        };
        if fate == Expected::Present {
            self.rows.push(id.clone());
        } else {
            pause().await;
        }
        self.fates.add((id, fate));
    }

    /// Downloads the file of a row from a random node. The node may return an error during a fault,
    /// but never wrong bytes.
    async fn download(&self) {
        let Some(id) = self.rows.choose(&mut rand::rng()).cloned() else {
            return;
        };
        let client = self.recorder.anywhere();
        let select = format!("SELECT attachment FROM {NAMESPACE}.{TABLE} WHERE id = '{id}'");
        let options = RequestOptions::read().timeout(REQUEST_MAX);
        let found = cell(&client, &select, &options).await;
        let found = found.as_ref().and_then(reference);
        if let Some(file) = found
            && let Ok(bytes) = get(&client, &file).await
            && bytes != content(&id)
        {
            self.wrong.add(differs(&id, bytes.len()));
        }
    }

    async fn delete(&mut self) {
        if self.rows.is_empty() {
            return;
        }
        let at = rand::rng().random_range(0..self.rows.len());
        let id = self.rows.swap_remove(at);
        let sql = format!("DELETE FROM {NAMESPACE}.{TABLE} WHERE id = '{id}'");
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let told = self.recorder.sql("delete", &id, sql, &options).await;
        match told.outcome() {
            Outcome::Ok => self.fates.add((id, Expected::Absent)),
            Outcome::Unknown => self.fates.add((id, Expected::AllOrNothing)),
            Outcome::Fail => {
                self.rows.push(id);
                pause().await;
            }
        }
    }
}

/// Returns the statement that inserts a row with a file.
fn insert(id: &str, seq: &str) -> String {
    format!("INSERT INTO {NAMESPACE}.{TABLE} VALUES ('{id}', {seq}, FILE('a'))")
}

/// Returns the length of the next file, in bytes.
fn length() -> usize {
    let mut random = rand::rng();
    let is_large = random.random_ratio(1, LARGE_ONE_IN);
    random.random_range(if is_large { LARGE } else { SMALL })
}

/// Returns the content of a row's file. It is derived from the id of the row, which ends with the
/// length of the file.
fn content(id: &str) -> Vec<u8> {
    let length = id.rsplit('-').next().and_then(|length| length.parse().ok());
    let length: usize = length.unwrap_or_default();
    let mut pattern = format!("{id}.").into_bytes();
    if pattern.len().is_multiple_of(2) {
        // The length of the pattern must be odd. Otherwise it could divide the length of a part,
        // and the parts of a large file would be equal.
        pattern.push(b'.');
    }
    let mut content = pattern.repeat(length / pattern.len() + 1);
    content.truncate(length);
    content
}

fn file(id: &str) -> Upload {
    Upload {
        name: "a".into(),
        file_name: format!("{id}.bin"),
        mime: "application/octet-stream".into(),
        content: content(id).into(),
    }
}

fn reference(cell: &Value) -> Option<FileReference> {
    FileReference::parse(cell.as_str()?)
}

/// Downloads a file from the client's node.
async fn get(client: &Client, file: &FileReference) -> Result<Vec<u8>, String> {
    let download = client.download(NAMESPACE, TABLE, file, None);
    match tokio::time::timeout(REQUEST_MAX, download).await {
        Ok(downloaded) => downloaded.map_err(|error| error.to_string()),
        Err(_) => Err("the download did not end in time".into()),
    }
}

fn differs(id: &str, length: usize) -> String {
    format!("files: a node returned {length} bytes for {id} that differ from the uploaded ones")
}

/// Checks the files of a cluster that was restored from a backup. Returns nothing if this workload
/// was not part of the run.
pub(super) async fn restored(cluster: &Cluster, root: &User) -> Vec<String> {
    let exists = format!("SELECT id FROM {NAMESPACE}.{TABLE} LIMIT 1");
    match root.sql(&exists).await.status {
        200 => unreadable(cluster, &rows(cluster, root).await).await,
        _ => Vec::new(),
    }
}

/// Reads all rows, which must be the same on every node.
async fn rows(cluster: &Cluster, root: &User) -> Rows {
    let index = root.sql("SELECT 1").await.index();
    let select = format!("SELECT id, attachment FROM {NAMESPACE}.{TABLE} ORDER BY id");
    let rows = cluster
        .same_everywhere(root, index, &Ask::Rows(select))
        .await;
    let row = |row: &Value| {
        let id = row[0].as_str().unwrap_or_default().to_owned();
        (id, reference(&row[1]))
    };
    rows.as_array().into_iter().flatten().map(row).collect()
}

/// Checks that acknowledged rows exist, and that refused and deleted ones do not.
fn violations(fates: &BTreeMap<String, Expected>, rows: &Rows) -> Vec<String> {
    let mut wrong = Vec::new();
    for (id, fate) in fates {
        match (fate, rows.contains_key(id)) {
            (Expected::Present, false) => {
                wrong.push(format!("files: {id} was acknowledged, but its row is lost"));
            }
            (Expected::Absent, true) => {
                wrong.push(format!("files: {id} was refused or deleted, but exists"));
            }
            _ => {}
        }
    }
    wrong
}

/// Downloads the files of all rows from every node. Returns those that are lost or wrong.
async fn unreadable(cluster: &Cluster, rows: &Rows) -> Vec<String> {
    let (client, until) = (cluster.client(), Instant::now() + READ_MAX);
    let mut wrong = Vec::new();
    for node in 0..cluster.nodes().len() {
        let client = client.pinned_to(node);
        for (id, file) in rows {
            let Some(file) = file else {
                wrong.push(format!("files: the row {id} has no file"));
                continue;
            };
            let found = loop {
                match get(&client, file).await {
                    // The node may still be busy with the end of a fault.
                    Err(_) if Instant::now() < until => pause().await,
                    found => break found,
                }
            };
            match found {
                Ok(bytes) if bytes == content(id) => {}
                Ok(bytes) => wrong.push(differs(id, bytes.len())),
                Err(error) => {
                    let node = node + 1;
                    wrong.push(format!("files: node {node} does not return {id}: {error}"));
                }
            }
        }
    }
    wrong
}

/// Waits until every node has exactly the parts of files that the rows need. Returns violations if
/// this takes too long.
async fn leftover(cluster: &Cluster, root: &User) -> Vec<String> {
    let until = Instant::now() + REMOVED_MAX;
    let first = period(&rows(cluster, root).await);
    loop {
        // Read the rows again each time, because a write with an unknown outcome can still add one.
        let needed = parts(&rows(cluster, root).await);
        let nodes = cluster.nodes().iter();
        let present: Vec<usize> = nodes
            .map(|node| crate::chunks::stored(&node.data_dir()).len())
            .collect();
        if present.iter().all(|count| *count == needed) {
            return Vec::new();
        }
        if Instant::now() > until {
            let searches = now(cluster, root).await.saturating_sub(first);
            let wrong = wrong_parts(needed, &present, searches);
            if wrong.is_empty() {
                eprintln!("chaos: {searches} searches for unused files were too few for a check");
            }
            return wrong;
        }
        // sleep: interval between two checks of the files of other processes
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

/// Waits until the bucket has exactly the parts that the rows need, and nodes only their caches.
/// Then reads all files again, because a wrong deletion shows only now.
async fn leftover_objects(cluster: &Cluster, root: &User, bucket: &Bucket) -> Vec<String> {
    let until = Instant::now() + REMOVED_MAX;
    loop {
        let rows = rows(cluster, root).await;
        let (needed, mut objects) = (parts(&rows), bucket.server.objects("files/").await);
        // ALTER SYSTEM writes these, and can leave a probe behind after a timeout.
        objects.retain(|key, _| !key.ends_with("/place") && !key.contains("/probe."));
        let nodes = cluster.nodes().iter();
        let cached: Vec<usize> = nodes
            .map(|node| crate::chunks::bytes(&node.data_dir()))
            .collect();
        if objects.len() == needed && cached.iter().all(|bytes| *bytes <= CACHE_BYTES) {
            return unreadable(cluster, &rows).await;
        }
        if Instant::now() > until {
            return vec![format!(
                "files: the rows need {needed} objects and a cache holds {CACHE_BYTES} bytes, but \
                 the nodes have {cached:?} bytes and the bucket has {} objects: {objects:?}",
                objects.len()
            )];
        }
        // sleep: interval between two checks of the files of other processes
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

/// Checks the number of parts on each node. It may be larger than `needed` until the leader has
/// searched for unused files several times, which it does less often if the state is large.
fn wrong_parts(needed: usize, present: &[usize], searches: u32) -> Vec<String> {
    let mut wrong = Vec::new();
    for (node, count) in present.iter().enumerate() {
        if *count < needed || (*count > needed && searches >= SEARCHES) {
            let node = node + 1;
            wrong.push(format!(
                "files: node {node} has {count} parts of files after {searches} searches for \
                 unused ones, but the rows need {needed}"
            ));
        }
    }
    wrong
}

/// Returns the number of parts in which a node stores the files of all rows.
fn parts(rows: &Rows) -> usize {
    let sizes = rows.values().flatten().map(|file| file.size);
    let parts = sizes.map(|size| size.div_ceil(PART_BYTES as u64));
    usize::try_from(parts.sum::<u64>()).unwrap_or(usize::MAX)
}

/// Returns the latest period in which one of these files was uploaded. The id of a file contains
/// the period. The leader begins a new one with each search for unused files, so periods count
/// searches.
fn period(rows: &Rows) -> u32 {
    let ids = rows.values().flatten().filter_map(FileReference::file_id);
    ids.map(|id| id.period).max().unwrap_or_default()
}

/// Uploads a file to learn the current period, and returns it.
async fn now(cluster: &Cluster, root: &User) -> u32 {
    let (id, options) = ("now-1", RequestOptions::default().timeout(REQUEST_MAX));
    let client = cluster.client();
    let uploaded = client.sql_with_file(insert(id, "1"), file(id), &options);
    // If this upload fails, the result is the period of an earlier upload, and fewer searches are
    // counted. The test then only waits longer.
    drop(uploaded.await);
    period(&rows(cluster, root).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_of(size: usize) -> FileReference {
        FileReference {
            id: "0".repeat(32),
            sub: "f0007".into(),
            name: "a".into(),
            size: size as u64,
            mime: "b".into(),
            sha256: "c".into(),
        }
    }

    #[test]
    fn the_parts_of_a_file_differ() {
        for id in ["f0-1-8388608", "f0-11-8388608"] {
            let content = content(id);
            let (first, second) = content.split_at(PART_BYTES);
            assert!(first.len() == second.len() && first != second, "{id}");
        }
        assert_ne!(content("f0-1-500"), content("f1-1-500"));
    }

    #[test]
    fn lost_and_refused_rows_are_found() {
        let fates = |fate| BTreeMap::from([("a".to_owned(), fate)]);
        let (none, one) = (Rows::new(), Rows::from([("a".to_owned(), None)]));
        for (fate, rows, count) in [
            (Expected::Present, &one, 0),
            (Expected::Present, &none, 1),
            (Expected::Absent, &none, 0),
            (Expected::Absent, &one, 1),
            (Expected::AllOrNothing, &one, 0),
            (Expected::AllOrNothing, &none, 0),
        ] {
            assert_eq!(violations(&fates(fate), rows).len(), count, "{fate:?}");
        }
    }

    #[test]
    fn missing_and_unneeded_parts_are_found() {
        let sizes = [0, 1, PART_BYTES, PART_BYTES + 1];
        let rows = sizes.map(|size| (size.to_string(), Some(file_of(size))));
        let rows = Rows::from(rows);
        assert_eq!((parts(&rows), period(&rows)), (4, 7));
        assert_eq!(wrong_parts(4, &[4, 4, 4], SEARCHES), [""; 0]);
        assert_eq!(wrong_parts(4, &[4, 3, 4], 0).len(), 1);
        assert_eq!(wrong_parts(4, &[4, 4, 5], SEARCHES).len(), 1);
        assert_eq!(wrong_parts(4, &[4, 4, 5], SEARCHES - 1), [""; 0]);
    }
}
