//! A backup of a running cluster is restored into a new one, which has the same rows, messages and
//! positions of consumer groups.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use cluster_tests::bucket::Bucket;
use cluster_tests::check::{Expected, Op};
use cluster_tests::load::{Load, Table};
use cluster_tests::{Cluster, ROOT_PASSWORD, binary, wait};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::statements::files::{cell, content, download, form, path, upload};
use crate::support::history::assert_history;
use crate::support::own::Own;

const WRITERS: u32 = 4;
/// Number of acknowledged writes before, during and after a backup.
const WRITES: u64 = 100;
/// Time limit for a node to report a backup.
const KNOWN_MAX: Duration = Duration::from_secs(30);
const FINISHED: &str = "duet_backup_finished_seconds";
const ARCHIVED: &str = "duet_backup_archived_seconds";
const GROUP: &str = "workers";

fn url(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Runs `duet`, which must fail with this exit code and mention all of `parts`. Returns its output.
async fn refused(cluster: &Cluster, args: &[&str], code: i32, parts: &[&str]) -> String {
    let output = cluster.duet(args).await;
    assert_eq!(output.status.code(), Some(code), "{args:?}: {output:?}");
    let said = said(&output);
    for part in parts {
        assert!(
            said.contains(part),
            "{args:?}: {part:?} is missing in {said}"
        );
    }
    said
}

/// Returns a manifest without its last part.
fn without_last_part(manifest: &str) -> String {
    let (json, _hash) = manifest.split_once('\n').unwrap();
    let mut json: Value = serde_json::from_str(json).unwrap();
    let last = json["parts"].as_array_mut().unwrap().pop().unwrap();
    assert_eq!(last["content"], "file");
    let json = json.to_string();
    let hash = Sha256::digest(json.as_bytes());
    let hash: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{json}\n{hash}\n")
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

#[tokio::test]
async fn a_backup_under_load_becomes_a_new_cluster() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let earlier = Table::create(&root, "shop").await;
    let meanwhile = Table::create(&root, "stock").await;
    let mut load = Load::start(&cluster.client(), &earlier, WRITERS);
    load.progress(WRITES).await;
    let earlier_ops = load.finish().await;
    let consume = json!({
        "topic_id": "shop.single", "group_id": GROUP, "start": "Earliest", "limit": 10,
        "lease_seconds": 3600, "timeout_seconds": 0,
    });
    let consumed = root.consume(consume.clone()).await;
    assert_eq!(consumed.offsets(), (0..10).collect::<Vec<u64>>());
    let ack = |offsets: &[u64]| {
        json!({
            "topic_id": "shop.single", "group_id": GROUP, "lease_id": consumed.lease(),
            "offsets": offsets,
        })
    };
    assert_eq!(root.ack(ack(&[0, 1, 2, 3])).await.status, 200);

    let mut load = Load::start(&cluster.client(), &meanwhile, WRITERS);
    load.progress(WRITES).await;
    let target = url(&cluster.directory().join("backups"));
    cluster.duet_ok(&["backup", "--to", &target]).await;
    load.progress(WRITES).await;
    // The backup may contain the writes that were made meanwhile, but each of them either
    // completely or not at all.
    let maybe = |op: Op| Op {
        fate: match op.fate {
            Expected::Present => Expected::AllOrNothing,
            other => other,
        },
        ..op
    };
    let meanwhile_ops = load.finish().await.into_iter().map(maybe).collect();
    for node in 0..3 {
        wait::until("the node reports the backup", KNOWN_MAX, async || {
            (cluster.metrics(node).await.get(FINISHED) > 0.0).then_some(())
        })
        .await;
    }

    let mut restored = Cluster::describe(2, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    restored.duet_ok(&restore).await;
    refused(&restored, &restore, 1, &["is not empty"]).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let join = ["--join".to_owned(), restored.nodes()[0].rpc.to_string()];
    restored.nodes_mut()[1].spawn(&join);
    restored.nodes_mut()[1].ready().await;
    restored.wait_for_voters(2).await;

    // Tokens and leases of the old cluster are not valid in the new one.
    let old = cluster.client().cluster_status().await.unwrap();
    let new = restored.client().cluster_status().await.unwrap();
    assert_ne!(old.cluster_id, new.cluster_id);
    let (api, bearer) = (restored.api(), root.bearer());
    let headers = [("Authorization", bearer.as_str())];
    let stale = api
        .get_from(api.next_url(), "/v1/api/cluster", &headers)
        .await;
    stale.refused(401, "INVALID_CREDENTIALS");
    let root = restored.root().await;
    root.ack(ack(&[4])).await.refused(409, "LEASE_LOST");

    // The group continues where it was. The messages of its lease are delivered again.
    let consumed = root.consume(consume).await;
    assert_eq!(consumed.offsets()[..6], [4, 5, 6, 7, 8, 9]);
    assert_eq!(consumed.messages()[0]["deliveries"], 2, "{consumed:?}");
    assert_history(&restored, &root, &earlier, earlier_ops).await;
    assert_history(&restored, &root, &meanwhile, meanwhile_ops).await;
}

#[tokio::test]
async fn a_backup_has_all_files_of_rows_or_is_refused() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
        .await;
    // The first file is stored in several parts.
    let contents = [content(5 * 1024 * 1024), content(5), content(6)];
    for (id, content) in contents.iter().enumerate() {
        let insert = format!("INSERT INTO d.t VALUES ({id}, FILE('a'))");
        let insert = form(&insert, &[("a", content)]);
        let inserted = upload(&root, &cluster.urls()[0], insert, &[]).await;
        assert_eq!(inserted.status, 200, "{inserted:?}");
    }
    let directory = cluster.directory().join("backups");
    let target = url(&directory);
    let backup = ["backup", "--to", &target];
    cluster.duet_ok(&backup).await;

    let mut restored = Cluster::describe(1, &[]);
    let data_dir = restored.nodes()[0].data_dir().display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
    let manifest = &files(&directory.join("backups"))[0];
    let intact = std::fs::read_to_string(manifest).unwrap();
    std::fs::write(manifest, without_last_part(&intact)).unwrap();
    refused(&restored, &restore, 1, &["the backup lacks part"]).await;
    std::fs::write(manifest, intact).unwrap();
    restored.duet_ok(&restore).await;
    restored.nodes_mut()[0].spawn(&[]);
    restored.nodes_mut()[0].ready().await;
    let new_root = restored.root().await;
    for (id, content) in (0..).zip(&contents) {
        let file = path("d.t", &cell(&new_root, "d.t", id).await);
        let file = download(&new_root, &restored.urls()[0], &file, &[]).await;
        assert!(file.status == 200 && file.content == *content, "{id}");
    }

    // If the cluster has lost a part of a file, the backup fails with an error that names the part
    // and the file, and is not tried again.
    let stored = files(&cluster.nodes()[0].data_dir().join("files"));
    let size = |file: &&PathBuf| std::fs::metadata(file).unwrap().len();
    let lost = stored.iter().max_by_key(size).unwrap();
    std::fs::remove_file(lost).unwrap();
    let file = path("d.t", &cell(&root, "d.t", 0).await);
    let file = file.strip_prefix("/v1/files/d/t/").unwrap();
    let part = lost.file_name().unwrap().to_str().unwrap();
    let whole = [&backup[..], &["--verify-all"]].concat();
    let said = refused(&cluster, &whole, 1, &[part, file]).await;
    assert!(!said.contains("trying again"), "{said}");
}

#[tokio::test]
async fn damaged_missing_and_foreign_parts_are_named_and_refused() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.a (id INT PRIMARY KEY)").await;
    root.ok("INSERT INTO t.a VALUES (1)").await;
    let directory = cluster.directory().join("backups");
    let target = url(&directory);
    cluster.duet_ok(&["backup", "--to", &target]).await;
    let parts = files(&directory.join("parts"));
    let (part, other) = (&parts[0], &parts[1]);
    let name = part.file_name().unwrap().to_str().unwrap();
    let other_name = other.file_name().unwrap().to_str().unwrap();
    let intact = std::fs::read(part).unwrap();
    let mut damaged = intact.clone();
    damaged[intact.len() / 2] ^= 1;

    let restored = cluster.directory().join("restored").display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &restored];
    let faults = [
        (Some(damaged), "is damaged"),
        (Some(std::fs::read(other).unwrap()), other_name),
        (None, "is missing"),
    ];
    for (content, reason) in faults {
        match content {
            Some(content) => std::fs::write(part, content).unwrap(),
            None => std::fs::remove_file(part).unwrap(),
        }
        refused(&cluster, &["backup", "verify", &target], 1, &[name, reason]).await;
        refused(&cluster, &restore, 1, &[name, reason]).await;
    }
    std::fs::write(part, intact).unwrap();
    // Another backup has most of the parts in common with the first one.
    cluster.duet_ok(&["backup", "--to", &target]).await;
    assert!(files(&directory.join("parts")).len() <= parts.len() + 2);
    cluster.duet_ok(&["backup", "verify", &target]).await;

    let manifests = files(&directory.join("backups"));
    let id = manifests[1].file_name().unwrap().to_str().unwrap();
    let intact = std::fs::read(&manifests[1]).unwrap();
    std::fs::write(&manifests[1], &intact[1..]).unwrap();
    refused(&cluster, &["backup", "list", &target], 1, &[id]).await;
    refused(&cluster, &restore, 1, &[id]).await;
    let prune = ["backup", "prune", &target, "--keep", "1", "--yes"];
    refused(&cluster, &prune, 1, &[id]).await;
    std::fs::write(&manifests[1], &intact).unwrap();

    cluster.duet_ok(&prune).await;
    assert_eq!(files(&directory.join("backups")), manifests[1..]);
    let at = [&restore[..], &["--at", "2001-04-18T12:00:00Z"]].concat();
    refused(&cluster, &at, 1, &["no backup from before that time"]).await;
    cluster.duet_ok(&restore).await;
}

#[tokio::test]
async fn an_encrypted_backup_needs_its_key() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.a (id INT PRIMARY KEY)").await;
    root.ok("INSERT INTO t.a VALUES (7)").await;
    let directory = cluster.directory().join("backups");
    let target = url(&directory);
    let key = |name: &str, digit: &str| {
        let file = cluster.directory().join(name);
        std::fs::write(&file, digit.repeat(64)).unwrap();
        file.display().to_string()
    };
    let (key, other) = (key("key", "1"), key("other", "2"));
    let backup = ["backup", "--to", &target];
    let with_key = ["--key-file", &key];
    let with_other = ["--key-file", &other];
    cluster.duet_ok(&[&backup[..], &with_key].concat()).await;
    let verify = ["backup", "verify", &target, "--key-file", &key];
    let verified = cluster.duet_ok(&verify).await;
    assert!(verified.starts_with("1 backups"), "{verified}");

    // A target never contains both encrypted and plain backups, and needs the right key.
    let copy = cluster.directory().join("copy").display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &copy];
    for args in [&backup[..], &restore] {
        refused(&cluster, args, 1, &["is encrypted", "--key-file"]).await;
        let args = [args, &with_other].concat();
        refused(&cluster, &args, 1, &["encrypted with another key"]).await;
    }
    let part = &files(&directory.join("parts"))[0];
    let intact = std::fs::read(part).unwrap();
    let mut damaged = intact.clone();
    damaged[intact.len() / 2] ^= 1;
    std::fs::write(part, damaged).unwrap();
    let name = part.file_name().unwrap().to_str().unwrap();
    let restore = [&restore[..], &with_key].concat();
    refused(&cluster, &restore, 1, &[name, "is damaged"]).await;
    std::fs::write(part, intact).unwrap();

    let table = ["--table", "t.a", "--as", "t.b"];
    let restore = [&restore[..3], &table, &with_key].concat();
    cluster.duet_ok(&restore).await;
    assert_eq!(root.rows("SELECT id FROM t.b").await, [json!({"id": 7})]);
}

/// Starts `duet backup --follow`, which ends when the result is dropped.
fn follow(cluster: &Cluster, target: &str) -> tokio::process::Child {
    let mut command = tokio::process::Command::new(binary::duet());
    command
        .args(["backup", "--to", target, "--follow"])
        .args(["--url", &cluster.urls().join(",")])
        .args(["--user", "root", "--password", ROOT_PASSWORD])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command.spawn().unwrap()
}

#[tokio::test]
async fn a_restore_reaches_any_time_in_the_archived_log() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
        .await;
    let directory = cluster.directory().join("backups");
    let target = url(&directory);
    cluster.duet_ok(&["backup", "--to", &target]).await;
    let mut follower = follow(&cluster, &target);

    // Upload the file after the backup, so that only the archived log refers to it.
    let insert = form("INSERT INTO d.t VALUES (0, FILE('a'))", &[("a", b"hello")]);
    let inserted = upload(&root, &cluster.urls()[0], insert, &[]).await;
    assert_eq!(inserted.status, 200, "{inserted:?}");
    let time = root.rows("SELECT NOW() AS now").await[0]["now"].clone();
    let time = time.as_str().unwrap();
    let deleted = root.sql("DELETE FROM d.t").await.index();
    wait::until_archived(&directory, deleted).await;
    for node in 0..3 {
        wait::until("the node reports the archive", KNOWN_MAX, async || {
            (cluster.metrics(node).await.get(ARCHIVED) > 0.0).then_some(())
        })
        .await;
    }
    // Write one more entry, which is archived in another segment.
    let inserted = root.sql("INSERT INTO d.t VALUES (1, NULL)").await.index();
    wait::until_archived(&directory, inserted).await;
    follower.kill().await.unwrap();
    cluster.duet_ok(&["backup", "verify", &target]).await;

    // A restore uses the whole log, unless it names a time or only a backup.
    let backup = files(&directory.join("backups")).remove(0);
    let backup = backup.file_name().unwrap().to_str().unwrap();
    let cases: [(&[&str], Value); 3] = [
        (&["--at", time], json!([[0]])),
        (&[], json!([[1]])),
        (&["--backup", backup], json!([])),
    ];
    for (options, ids) in cases {
        let mut restored = Cluster::describe(1, &[]);
        let data_dir = restored.nodes()[0].data_dir().display().to_string();
        let restore = ["restore", "--from", &target, "--data-dir", &data_dir];
        let future = [&restore[..], &["--at", "2999-01-01T00:00:00Z"]].concat();
        refused(&restored, &future, 1, &["archived up to entry"]).await;
        restored.duet_ok(&[&restore[..], options].concat()).await;
        restored.nodes_mut()[0].spawn(&[]);
        restored.nodes_mut()[0].ready().await;
        let root = restored.root().await;
        assert_eq!(root.cells("SELECT id FROM d.t").await, ids, "{options:?}");
        if ids == json!([[0]]) {
            let file = path("d.t", &cell(&root, "d.t", 0).await);
            let file = download(&root, &restored.urls()[0], &file, &[]).await;
            assert_eq!((file.status, &file.content[..]), (200, &b"hello"[..]));
        }
    }

    // A single table can be restored into the running cluster as it was at that time.
    let table = ["--table", "d.t", "--as", "d.earlier", "--at", time];
    let restore = [&["restore", "--from", &target][..], &table].concat();
    cluster.duet_ok(&restore).await;
    let earlier = root.rows("SELECT id FROM d.earlier").await;
    assert_eq!(earlier, [json!({"id": 0})]);

    // Without its first segment, the log has a gap.
    std::fs::remove_file(&files(&directory.join("log"))[0]).unwrap();
    let restored = cluster.directory().join("restored").display().to_string();
    let restore = ["restore", "--from", &target, "--data-dir", &restored];
    let at = [&restore[..], &["--at", time]].concat();
    for args in [&at[..], &restore] {
        refused(&cluster, args, 1, &["are missing in the archive"]).await;
    }
}

#[tokio::test]
async fn only_administrators_can_copy_the_state() {
    const PATH: &str = "/v1/api/cluster/backup";
    let own = Own::new().await;
    own.agent.get(PATH).await.refused(403, "FORBIDDEN");
    let finished = json!({"log_index": 1});
    let recorded = own.agent.post(PATH, &finished).await;
    recorded.refused(403, "FORBIDDEN");
    let api = own.cluster.api();
    let anonymous = api.get_from(api.next_url(), PATH, &[]).await;
    anonymous.refused(401, "MISSING_AUTHORIZATION");
    // The log from its start is refused, because it contains the key that signs tokens.
    let log = own.root.get(&format!("{PATH}?after=0")).await;
    log.refused(400, "INVALID_INPUT");
    let future = own
        .root
        .post(PATH, &json!({"log_index": 1_u64 << 50}))
        .await;
    future.refused(400, "INVALID_INPUT");
}

#[tokio::test]
async fn a_bucket_holds_backups() {
    let bucket = Bucket::start().await;
    let cluster = Cluster::start(1).await;
    let env = bucket.endpoint.env();
    let restored = cluster.directory().join("restored").display().to_string();
    const URL: &str = "s3://bucket/duet";
    for args in [
        &["backup", "--to", URL][..],
        &["backup", "--to", URL],
        &["backup", "prune", URL, "--keep", "1", "--yes"],
        &["backup", "verify", URL],
        &["restore", "--from", URL, "--data-dir", &restored],
    ] {
        let output = cluster.duet_with(args, &env).await;
        assert!(output.status.success(), "{args:?}: {output:?}");
    }
}
