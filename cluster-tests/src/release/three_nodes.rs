//! Records and starts three nodes of a release, of which one lags.

use std::fs::{self, File};
use std::net::SocketAddr;

use super::record::{pack, write};
use super::{Release, WRITTEN_AT, now_seconds, run, script, turn_clocks_back};
use crate::Cluster;
use crate::cluster::REAL_HASHES;
use crate::node::Node;

/// File with the data directories. The first node was killed, the second has stopped in order, and
/// the third was killed near the beginning of `write.txt`.
const DATA: &str = "three-nodes.tar.gz";
/// File with the release's answers to `read.txt` on these nodes.
pub const ANSWERS: &str = "answers-three-nodes.txt";
/// Number of paragraphs of `write.txt` that the third node has.
const SHARED_PARAGRAPHS: usize = 4;

/// Returns three nodes with the addresses that their stored membership has, and a lock that
/// reserves these addresses. Drop the lock after the nodes.
fn describe(env: &[(&str, &str)]) -> (File, Cluster) {
    let lock = File::create(std::env::temp_dir().join("duet-test-three-nodes.lock"));
    let lock = lock.expect("the temporary directory is writable");
    lock.lock().expect("files can be locked");
    let mut cluster = Cluster::describe(3, env);
    for (host, node) in (1..).zip(cluster.nodes_mut()) {
        node.http = SocketAddr::from(([127, 27, 0, host], 9271));
        node.rpc = SocketAddr::from(([127, 27, 0, host], 9272));
    }
    (lock, cluster)
}

/// Returns three stopped nodes with a copy of the data. Drop the lock after them.
pub fn unpack(release: &Release) -> (File, Cluster) {
    let (lock, mut cluster) = describe(&[]);
    let unpacked = cluster.directory().to_owned();
    run("tar", &[&"-xzf", &release.0.join(DATA), &"-C", &unpacked]);
    for (at, node) in cluster.nodes().iter().enumerate() {
        let stored = unpacked.join(at.to_string());
        fs::rename(stored, node.data_dir()).expect("the release has this node");
    }
    turn_clocks_back(&mut cluster);
    (lock, cluster)
}

/// Writes the data and the answers, with the release's binary as the tested one.
pub(super) async fn record(release: &Release) {
    write_data(release).await;
    let (_lock, mut cluster) = unpack(release);
    cluster.restart(&[0, 1, 2]).await;
    let answers = release.run(&cluster, "read.txt").await;
    write(&release.0.join(ANSWERS), &answers);
}

async fn write_data(release: &Release) {
    let (_lock, mut cluster) = describe(&[REAL_HASHES]);
    cluster.bootstrap().await;
    let text = release.text("write.txt");
    let paragraphs: Vec<&str> = text.split("\n\n").collect();
    let (shared, missed) = paragraphs.split_at(SHARED_PARAGRAPHS);
    script::run(&cluster, &shared.join("\n")).await;
    let first = cluster.ids().await[0];
    let transferred = cluster.client().transfer_leader(first).await;
    transferred.expect("the first node can lead");
    let data_dirs: Vec<_> = cluster.nodes().iter().map(Node::data_dir).collect();
    cluster.forget(2).kill9();

    script::run(&cluster, &missed.join("\n")).await;
    crate::digests::assert_same_state(&cluster).await;
    cluster.nodes_mut()[0].kill9();
    let status = cluster.nodes_mut()[1].terminate().await;
    assert!(status.success(), "{status}");

    let kept = cluster.directory().join("kept");
    fs::create_dir(&kept).expect("the temporary directory is writable");
    for (at, data_dir) in data_dirs.iter().enumerate() {
        run("cp", &[&"-R", data_dir, &kept.join(at.to_string())]);
    }
    write(&kept.join(WRITTEN_AT), &now_seconds().to_string());
    pack(&kept, &release.0.join(DATA));
}
