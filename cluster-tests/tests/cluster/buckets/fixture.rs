//! A cluster with a bucket and a table of files.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests::bucket::{Bucket, CACHE_BYTES, set_files_to};
use cluster_tests::node::Node;
use cluster_tests::{Cluster, User, chunks, wait};

use crate::statements::files::{cell, content, download, form, path, upload};

pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// Size of the smallest file. Other objects are smaller.
pub const FILE_BYTES: usize = 100_000;
/// The id of a row whose file has two chunks.
pub const LARGE: u32 = 4_300_000;
/// Makes nodes search for unused files, chunks and objects often. It also limits an upload.
pub const SWEEP: (&str, &str) = ("DUET_FILE_SWEEP_SECONDS", "3");
pub const RESET: &str = "ALTER SYSTEM RESET files_to";
pub const WAITING: &str = "duet_files_waiting";
pub const FAILING: &str = "duet_files_bucket_failing";
pub const UNDELETED: &str = "duet_files_undeleted";

pub struct Fixture {
    pub cluster: Cluster,
    pub bucket: Arc<Bucket>,
    pub root: User,
}

/// Returns the file of a row.
pub fn file(id: u32) -> Vec<u8> {
    content(FILE_BYTES + id as usize)
}

impl Fixture {
    /// Starts a cluster that has no `files_to` yet.
    pub async fn start(nodes: usize, cache_bytes: usize) -> Fixture {
        let cache = cache_bytes.to_string();
        let env = [SWEEP, (CACHE_BYTES, cache.as_str())];
        Fixture::of(Cluster::describe(nodes, &env)).await
    }

    pub async fn of(mut cluster: Cluster) -> Fixture {
        let bucket = Arc::new(Bucket::start().await);
        cluster.give_bucket(Arc::clone(&bucket));
        cluster.bootstrap().await;
        let root = cluster.root().await;
        root.ok("CREATE NAMESPACE d; CREATE USER TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
            .await;
        Fixture {
            cluster,
            bucket,
            root,
        }
    }

    pub async fn upload(&self, ids: Range<u32>) {
        upload_as(&self.root, ids).await;
    }

    /// Uploads files, and waits until only the directory `a` has them. Needs a cache of 0 bytes.
    pub async fn fill(&self, ids: Range<u32>) -> BTreeSet<String> {
        self.upload(ids.clone()).await;
        self.root.ok(&set_files_to("a")).await;
        self.until_moved(0).await;
        self.until_objects("a", ids.len()).await
    }

    pub async fn path(&self, id: u32) -> String {
        path("d.t", &cell(&self.root, "d.t", id).await)
    }

    /// Asserts that every node returns the files of these rows.
    pub async fn assert_served(&self, ids: Range<u32>) {
        for id in ids {
            let path = self.path(id).await;
            for url in self.cluster.urls() {
                self.assert_download(&url, &path, id).await;
            }
        }
    }

    pub async fn assert_download(&self, url: &str, path: &str, id: u32) {
        let got = download(&self.root, url, path, &[]).await;
        let text = String::from_utf8_lossy(&got.content);
        assert_eq!(got.status, 200, "file {id} at {url}: {text}");
        assert!(got.content == file(id), "file {id} at {url} differs");
    }

    /// Returns the keys of the chunks in a directory of the bucket.
    pub async fn objects(&self, directory: &str) -> BTreeSet<String> {
        let mut objects = self.bucket.server.objects(&format!("{directory}/")).await;
        objects.retain(|_, bytes| *bytes >= FILE_BYTES);
        objects.into_keys().collect()
    }

    pub async fn until_objects(&self, directory: &str, count: usize) -> BTreeSet<String> {
        let what = format!("the directory {directory} has {count} chunks");
        wait::until(&what, WAIT_MAX, async || {
            Some(self.objects(directory).await).filter(|objects| objects.len() == count)
        })
        .await
    }

    /// Returns the number of bytes of the chunks on a node's disk.
    pub fn disk_bytes(&self, node: usize) -> usize {
        chunks::bytes(&self.cluster.nodes()[node].data_dir())
    }

    /// Waits until nodes have only cached chunks, and asserts that these fit into `cache_bytes`.
    pub async fn until_moved(&self, cache_bytes: usize) {
        wait::until("all files have left the nodes", WAIT_MAX, async || {
            let mut nodes = self.cluster.nodes().iter();
            let has_moved = |node: &Node| chunks::stored(&node.data_dir()).is_empty();
            nodes.all(has_moved).then_some(())
        })
        .await;
        for node in 0..self.cluster.nodes().len() {
            let bytes = self.disk_bytes(node);
            assert!(bytes <= cache_bytes, "node {node} has {bytes} bytes");
        }
    }

    /// Waits until the largest value of a metric among the nodes is `value`.
    pub async fn until_metric(&self, name: &str, value: f64) {
        wait::until(&format!("{name} is {value}"), WAIT_MAX, async || {
            let mut largest = 0.0_f64;
            for node in 0..self.cluster.nodes().len() {
                largest = largest.max(self.cluster.metrics(node).await.get(name));
            }
            (largest == value).then_some(())
        })
        .await;
    }

    /// Waits until the doctor has this exit code, and returns its output.
    pub async fn until_doctor_exits(&self, code: i32) -> String {
        wait::until(&format!("doctor exits with {code}"), WAIT_MAX, async || {
            let output = self.cluster.duet(&["cluster", "doctor"]).await;
            (output.status.code() == Some(code)).then(|| String::from_utf8(output.stdout).unwrap())
        })
        .await
    }

    /// Returns true if `files_to` is set.
    pub async fn has_location(&self) -> bool {
        let current = "SELECT url FROM system.file_locations WHERE is_current";
        !self.root.rows(current).await.is_empty()
    }
}

pub async fn upload_as(user: &User, ids: Range<u32>) {
    for id in ids {
        let insert = format!("INSERT INTO d.t VALUES ({id}, FILE('a'))");
        let insert = form(&insert, &[("a", &file(id))]);
        let reply = upload(user, user.api().next_url(), insert, &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
}
