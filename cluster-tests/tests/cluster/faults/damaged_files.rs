//! Files of a node are damaged. The node must stop and name the file, and no client may read wrong
//! data. The cluster continues, and a new node replaces the damaged one.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use client::api::cluster::DigestQuery;
use cluster_tests::damage::{Damage, Part};
use cluster_tests::load::{Load, Table};
use cluster_tests::{Cluster, User, wait};
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::history::assert_history;

const WRITERS: u32 = 4;
/// Number of acknowledged writes before the damage, so that there is data in tables, in a snapshot
/// and in write-ahead logs.
const BEFORE: u64 = 200;
/// Number of acknowledged writes while a node is down.
const MEANWHILE: u64 = 20;
/// Time limit for a snapshot, and for a node to stop after it has read damaged data.
const SOON: Duration = Duration::from_secs(20);
/// Number of bytes that is smaller than any block that RocksDB reads.
const LESS_THAN_A_BLOCK: u64 = 512;

/// Damage that a node must detect at its next start, because it reads these files every time.
const NOTICED_AT_THE_START: [(Part, Damage); 22] = [
    (Part::LogWal, Damage::Flip(300)),
    (Part::LogWal, Damage::Cut(600)),
    (Part::LogWal, Damage::Cut(0)),
    (Part::LogWal, Damage::Remove),
    (Part::LogTable, Damage::Flip(100)),
    (Part::LogTable, Damage::Cut(900)),
    (Part::LogTable, Damage::Remove),
    (Part::LogManifest, Damage::Flip(300)),
    (Part::LogManifest, Damage::Remove),
    (Part::LogCurrent, Damage::Cut(0)),
    (Part::LogCurrent, Damage::Remove),
    (Part::LogMarker, Damage::Cut(500)),
    (Part::StateTable, Damage::Cut(900)),
    (Part::StateTable, Damage::Remove),
    (Part::StateManifest, Damage::Flip(300)),
    (Part::StateCurrent, Damage::Remove),
    (Part::StatePointer, Damage::Flip(0)),
    (Part::StatePointer, Damage::Remove),
    (Part::SnapshotManifest, Damage::Flip(300)),
    (Part::SnapshotManifest, Damage::Remove),
    (Part::Identity, Damage::Flip(500)),
    (Part::Identity, Damage::Remove),
];

/// Starts a cluster with a load, and makes sure that the node `which` has every kind of file.
async fn cluster_with_files(which: usize) -> (Cluster, User, Table, Load) {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let mut load = Load::start(&cluster.client(), &table, WRITERS);
    load.progress(BEFORE).await;
    fill_files(&mut cluster, &mut load, which).await;
    (cluster, root, table, load)
}

/// Makes sure that every kind of file exists. Taking a snapshot creates its files, and a restart
/// writes the data in memory to table files.
async fn fill_files(cluster: &mut Cluster, load: &mut Load, which: usize) {
    let url = cluster.urls()[which].clone();
    let asked = cluster.duet(&["cluster", "snapshot", "--url", &url]).await;
    assert!(asked.status.success(), "{asked:?}");
    let data = cluster.nodes()[which].data_dir();
    wait::until("a snapshot exists", SOON, async || {
        Part::SnapshotManifest.find(&data)
    })
    .await;
    cluster.nodes_mut()[which].terminate().await;
    cluster.restart(&[which]).await;
    cluster.wait_for_voters(3).await;
    load.progress(BEFORE).await;
}

/// Copies a directory and keeps its hard links.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.unwrap().success());
}

#[tokio::test]
async fn a_damaged_file_is_reported_at_the_start() {
    let which = 2;
    let (mut cluster, root, table, mut load) = cluster_with_files(which).await;
    let id = cluster.ids().await[which];
    cluster.nodes_mut()[which].kill9();
    let (data, kept) = {
        let node = &cluster.nodes()[which];
        (node.data_dir(), cluster.directory().join("kept"))
    };
    copy(&data, &kept);
    for (part, damage) in NOTICED_AT_THE_START {
        std::fs::remove_dir_all(&data).unwrap();
        copy(&kept, &data);
        let file = part.find(&data).unwrap_or_else(|| panic!("no {part:?}"));
        damage.inflict(&file).unwrap();
        let refused = starts(&mut cluster, which, id, part, &file).await;
        assert!(
            !refused.is_empty(),
            "the node did not notice {damage:?} of {part:?}"
        );
        load.progress(MEANWHILE).await;
    }
    // Replace the node, whose data is still damaged from the last case.
    cluster.replace(which, id).await;
    load.progress(MEANWHILE).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

/// A marker beside the log names an entry that the log must contain. It may be slightly older than
/// the end of the log, so a node does not always notice that the last entries are missing. The
/// leader must then send them again.
#[tokio::test]
async fn a_follower_that_lost_the_end_of_its_log_receives_it_again() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let mut load = Load::start(&cluster.client(), &table, WRITERS);
    let mut lost = false;
    while !lost {
        load.progress(BEFORE).await;
        let leader = cluster.leader().await;
        let which = (leader + 1) % 3;
        let (id, term) = (cluster.ids().await[which], term(&cluster, leader).await);
        cluster.nodes_mut()[which].kill9();
        let file = Part::LogWal.find(&cluster.nodes()[which].data_dir());
        Damage::Cut(999).inflict(&file.unwrap()).unwrap();
        let node = &mut cluster.nodes_mut()[which];
        node.expect_errors("cannot start: ");
        node.spawn(&[]);
        lost = node.ready_or_ended().await.is_none();
        if !lost {
            // The marker was recent enough, so the node itself noticed the missing entries. Try
            // again with a new node.
            cluster.nodes_mut()[which].kill9();
            cluster.replace(which, id).await;
            continue;
        }
        cluster.wait_for_voters(3).await;
        load.progress(BEFORE).await;
        assert_eq!(
            self::term(&cluster, leader).await,
            term,
            "another node has become the leader"
        );
    }
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

async fn term(cluster: &Cluster, node: usize) -> u64 {
    let client = cluster.client().pinned_to(node);
    client.cluster_status().await.unwrap().term
}

/// Starts a node with a damaged file. Returns its error if it refuses to start, and otherwise an
/// empty text. The error must name the file and the command that replaces the node.
async fn starts(cluster: &mut Cluster, which: usize, id: u64, part: Part, file: &Path) -> String {
    let node = &mut cluster.nodes_mut()[which];
    // The test checks the important parts of this line itself.
    node.expect_errors("cannot start: ");
    node.expect_errors("identity.json: it is");
    node.spawn(&[]);
    let Some(status) = node.ready_or_ended().await else {
        return String::new();
    };
    node.kill9();
    let said = node.last_log_line();
    let command = match part {
        Part::Identity => "`duet cluster replace OLD_ID`".to_owned(),
        _ => format!("`duet cluster replace {id}`"),
    };
    // If the file is missing or empty, the error names only its directory.
    let place = file.parent().unwrap().to_str().unwrap();
    assert_eq!(status.code(), Some(1), "{}: {said}", file.display());
    assert!(said.contains(place), "{}: {said}", file.display());
    assert!(said.contains(&command), "{}: {said}", file.display());
    said
}

#[tokio::test]
#[ignore = "slow: tries all kinds of damage on all kinds of files"]
async fn any_damaged_file_is_repaired_or_reported() {
    const WHICH: usize = 1;
    let mut fates = BTreeMap::new();
    for part in Part::ALL {
        // In one cluster for all parts, each new node would have more to copy than the last.
        let mut cluster = Cluster::start(3).await;
        let root = cluster.root().await;
        let table = Table::create(&root, "shop").await;
        // Writers without pauses would take the CPU time that replacing nodes needs.
        let others = [0, 2].map(|node| cluster.client().pinned_to(node));
        let mut load = Load::steady(others.to_vec(), &table, Duration::from_millis(50));
        load.progress(BEFORE).await;
        fill_files(&mut cluster, &mut load, WHICH).await;
        for damage in [
            Damage::Flip(0),
            Damage::Flip(500),
            Damage::Flip(1000),
            Damage::Cut(0),
            Damage::Cut(600),
            Damage::Remove,
        ] {
            let id = cluster.ids().await[WHICH];
            cluster.nodes_mut()[WHICH].kill9();
            let data = cluster.nodes()[WHICH].data_dir();
            let file = part.find(&data).unwrap_or_else(|| panic!("no {part:?}"));
            damage.inflict(&file).unwrap();
            let mut fate = "refused";
            if starts(&mut cluster, WHICH, id, part, &file)
                .await
                .is_empty()
            {
                fate = match stops_when_all_is_read(&mut cluster, &root, WHICH).await {
                    true => "noticed",
                    false => "repaired",
                };
            }
            *fates.entry(fate).or_insert(0) += 1;
            println!("{part:?} after {damage:?}: {fate}");
            load.progress(MEANWHILE).await;
            if fate != "repaired" {
                cluster.replace(WHICH, id).await;
                fill_files(&mut cluster, &mut load, WHICH).await;
            }
        }
        let ops = load.finish().await;
        assert_history(&cluster, &root, &table, ops).await;
    }
    println!("{fates:?}");
    assert!(fates["refused"] > 20 && fates["repaired"] > 0, "{fates:?}");
}

/// Makes a node read all its data. Returns true if it had to stop.
async fn stops_when_all_is_read(cluster: &mut Cluster, root: &User, which: usize) -> bool {
    let read = Reader::Digest.read(cluster, root, which).await;
    if read.is_some() {
        return false;
    }
    let node = &mut cluster.nodes_mut()[which];
    node.expect_errors("block checksum mismatch");
    let status = node.ends(SOON).await;
    let said = node.last_log_line();
    assert_eq!(status.code(), Some(1), "{said}");
    assert!(said.contains(".sst"), "{said}");
    true
}

/// The way in which the test reads the data of a node.
#[derive(Clone, Copy, Debug)]
enum Reader {
    Digest,
    Rows,
    Messages,
}

impl Reader {
    /// Makes the node read all data of one kind. Returns a part that no longer changes, so that it
    /// can be compared between nodes, or none if the node returns an error.
    async fn read(self, cluster: &Cluster, root: &User, which: usize) -> Option<Value> {
        let url = cluster.urls()[which].clone();
        let local = [
            ("Authorization", &*root.bearer()),
            ("Duet-Consistency", "local"),
        ];
        let (path, body) = match self {
            Reader::Digest => {
                let scan = DigestQuery {
                    scan: true,
                    ..DigestQuery::default()
                };
                let client = cluster.client().pinned_to(which);
                // The digest changes with every write, so it cannot be compared here.
                return client.digest(&scan).await.ok().map(|_| Value::Null);
            }
            Reader::Rows => {
                let sql =
                    "SELECT id, writer, seq, note FROM shop.events WHERE seq < 10 ORDER BY id";
                ("/v1/api/sql", json!({"sql": sql}))
            }
            Reader::Messages => {
                let ask = json!({
                    "topic_id": "shop.single", "partition_id": 0, "start": {"Offset": 0},
                    "limit": 100,
                });
                ("/v1/api/topics/consume", ask)
            }
        };
        let body = Some(body.to_string().into_bytes());
        let api = cluster.api();
        let reply = api
            .send(Method::POST, &url, path, body, &local)
            .await
            .ok()?;
        if reply.status != 200 {
            reply.refused(500, "INTERNAL_ERROR");
            return None;
        }
        Some(match self {
            Reader::Messages => reply.body["messages"].clone(),
            _ => reply.body["results"][0]["rows"].clone(),
        })
    }
}

#[tokio::test]
async fn a_running_node_stops_when_it_reads_what_is_damaged() {
    let (mut cluster, root, table, mut load) = cluster_with_files(0).await;
    for (which, reader) in [Reader::Digest, Reader::Rows, Reader::Messages]
        .into_iter()
        .enumerate()
    {
        if which > 0 {
            fill_files(&mut cluster, &mut load, which).await;
        }
        let id = cluster.ids().await[which];
        let right = reader.read(&cluster, &root, (which + 1) % 3).await;
        assert!(right.is_some(), "{reader:?}");
        let node = &mut cluster.nodes_mut()[which];
        for file in Part::StateTable.find_all(&node.data_dir()) {
            Damage::FlipEvery(LESS_THAN_A_BLOCK).inflict(&file).unwrap();
        }
        node.expect_errors("block checksum mismatch");
        wait::until("the node detects the damage", SOON, async || {
            // The node may still return correct data from its cache.
            let said = reader.read(&cluster, &root, which).await;
            assert!(said.is_none() || said == right, "{reader:?}: {said:?}");
            said.is_none().then_some(())
        })
        .await;
        let node = &mut cluster.nodes_mut()[which];
        let status = node.ends(SOON).await;
        let said = node.last_log_line();
        assert_eq!(status.code(), Some(1), "{said}");
        let command = format!("`duet cluster replace {id}`");
        for word in ["this node had to stop", ".sst", &command] {
            assert!(said.contains(word), "{reader:?}: {said}");
        }
        load.progress(MEANWHILE).await;
        cluster.replace(which, id).await;
    }
    load.progress(MEANWHILE).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}
