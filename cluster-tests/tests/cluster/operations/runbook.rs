//! Tests the steps of the runbook (docs/operations.md and its pages) that no other file tests, and
//! checks that each section has a test.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_tests::Cluster;
use cluster_tests::certificates::Authority;
use cluster_tests::cluster::Ask;
use cluster_tests::node::Node;

/// Longest time until a removed node has stopped.
const ENDS_MAX: Duration = Duration::from_secs(60);

/// Runs a command of the runbook, which must succeed, and returns its output.
async fn done(cluster: &Cluster, words: &str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    cluster.duet_ok(&words).await
}

#[tokio::test]
async fn a_learner_is_added_promoted_made_leader_and_removed() {
    let cluster = Cluster::start(3).await;
    let through = cluster.nodes()[0].rpc.to_string();
    let secret = vec![(
        "DUET_CLUSTER_SECRET".to_owned(),
        "between us nodes".to_owned(),
    )];
    let mut fourth = Node::new(cluster.directory(), "fourth", secret);
    fourth.spawn(&["--join".to_owned(), through, "--learner".to_owned()]);
    fourth.ready().await;
    let line = |screen: &str| {
        let mut lines = screen.lines();
        let own = lines.find(|line| line.trim_start().starts_with("4 |"));
        own.expect("node 4 is a member").to_owned()
    };
    let screen = line(&done(&cluster, "cluster status").await);
    assert!(
        screen.contains("learner") && screen.contains("| no "),
        "{screen}"
    );
    assert!(
        screen.contains("iB |"),
        "the free disk space is missing: {screen}"
    );
    let screen = line(&done(&cluster, "cluster promote 4").await);
    assert!(screen.contains("| yes "), "{screen}");
    let heading = done(&cluster, "cluster transfer-leader 4").await;
    assert!(heading.contains("leader   node 4 "), "{heading}");
    let said = done(&cluster, "cluster snapshot").await;
    assert!(said.contains("took a snapshot at log index"), "{said}");
    // Remove the leader. It must transfer leadership first and stop afterwards.
    let screen = done(&cluster, "cluster remove 4 --yes").await;
    assert!(
        !screen
            .lines()
            .any(|line| line.trim_start().starts_with("4 |")),
        "{screen}"
    );
    let ended = fourth.ends(ENDS_MAX).await;
    assert!(ended.success(), "{ended}");
    cluster.wait_for_voters(3).await;
    let doctor = cluster.duet(&["cluster", "doctor"]).await;
    assert!(doctor.status.success(), "{doctor:?}");
}

#[tokio::test]
async fn tls_and_a_new_secret_are_enabled_while_all_nodes_are_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.a (id INT PRIMARY KEY)").await;
    root.ok("INSERT INTO t.a VALUES (1)").await;
    for node in cluster.nodes_mut() {
        assert!(node.terminate().await.success());
    }
    // The last node to stop has no quorum, so it aborts the requests that are still waiting and
    // logs an error.
    cluster.expect_errors("failed to receive from RaftCore");
    let authority = Authority::new("ours");
    let files = authority.issue(directory.path(), "node", &authority);
    for node in cluster.nodes_mut() {
        for (name, value) in files.rpc() {
            node.set(&name, &value);
        }
        node.set("DUET_CLUSTER_SECRET", "another one");
    }
    cluster.restart(&[0, 1, 2]).await;
    cluster.wait_for_voters(3).await;
    let root = cluster.root().await;
    let last = root.sql("INSERT INTO t.a VALUES (2)").await.index();
    let ask = Ask::Rows("SELECT id FROM t.a ORDER BY id".into());
    let rows = cluster.same_everywhere(&root, last, &ask).await;
    assert_eq!(rows.as_array().map(Vec::len), Some(2), "{rows}");
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(repository().join(path)).unwrap()
}

/// Returns the tests in all folders as `file::test`.
fn tests() -> BTreeSet<String> {
    let here = repository().join("cluster-tests/tests/cluster");
    let entries = |dir| (std::fs::read_dir(dir).unwrap()).map(|entry| entry.unwrap().path());
    entries(here)
        .filter(|path| path.is_dir())
        .flat_map(entries)
        .filter(|path| path.extension().is_some_and(|it| it == "rs"))
        .flat_map(|path| {
            let file = path.file_stem().unwrap().to_string_lossy().into_owned();
            let text = std::fs::read_to_string(&path).unwrap();
            let functions = text.split("fn ").skip(1).map(|rest| {
                let name = rest.split('(').next().unwrap_or_default();
                format!("{file}::{name}")
            });
            functions.collect::<Vec<_>>()
        })
        .collect()
}

/// Returns the titles of the sections of all pages in docs/operations.
fn sections() -> BTreeSet<String> {
    let mut titles = BTreeSet::new();
    for page in std::fs::read_dir(repository().join("docs/operations")).unwrap() {
        let text = read(page.unwrap().path());
        let found = text.lines().filter_map(|line| line.strip_prefix("## "));
        titles.extend(found.map(str::to_owned));
    }
    titles
}

/// The messages of released binaries name docs/operations.md and the title of a section.
#[test]
fn the_entry_page_of_the_runbook_links_to_each_section() {
    let entry = read("docs/operations.md");
    for title in sections() {
        let link = format!("[{title}](operations/");
        assert!(entry.contains(&link), "docs/operations.md lacks {title:?}");
    }
}

#[test]
fn each_section_of_the_runbook_has_a_test() {
    let testing = read("docs/testing/promises.md");
    let (_, table) = testing.split_once("\n## The runbook\n").expect("a table");
    let table = table.split("\n## ").next().unwrap_or_default();
    let rows = table.lines().filter(|line| line.starts_with("| *"));
    let tests = tests();
    let mut played = BTreeSet::new();
    for row in rows {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        played.insert(cells[0].trim_matches('*').to_owned());
        for name in cells[1].split('`').skip(1).step_by(2) {
            // Tests outside this directory are named with their path.
            let known = tests.contains(name) || name.contains('/');
            assert!(known, "the test {name} does not exist");
        }
    }
    assert_eq!(played, sections(), "see docs/testing/promises.md");
}
