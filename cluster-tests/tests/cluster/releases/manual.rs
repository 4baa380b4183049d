//! The examples in the manual of 27dd1a1a run with this build's SDKs and nodes.
//!
//! `manual.tar.gz` has the pages of that release, and its tests that run their examples.

#[expect(dead_code, reason = "the examples only have to compile")]
#[path = "../../../releases/27dd1a1a/manual/examples.rs"]
mod in_rust;

use std::fs;
use std::os::unix::fs::symlink;

use cluster_tests::Cluster;
use cluster_tests::release::UPGRADE_STEP;
use cluster_tests::sql_files::{Server, examples};
use tempfile::TempDir;
use tokio::process::Command;

use crate::sdk::{interpreter, root, run_with};

/// The pages with examples in SQL, in the order in which they run.
const SQL_PAGES: &str = "agents data-model files history permissions policies sql/clients
    sql/every-user memory-tables sql/queries sql/schema sql/search sql/topic-statements
    sql/transactions sql/triggers sql/types topics sources live public";

/// The names of the release's tests in Python that run examples.
const PYTHON_TESTS: &str =
    "_page or testing_workers or of_the_manual or monthly_cap or each_asker_has_a_summary";

/// Returns the unpacked manual with this build's SDKs, and a node after the steps of the upgrade.
async fn manual() -> (TempDir, Cluster) {
    let (tree, release) = (
        tempfile::tempdir().unwrap(),
        super::directory().join("27dd1a1a"),
    );
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(release.join("manual.tar.gz"));
    assert!(tar.current_dir(&tree).status().await.unwrap().success());
    for path in ["node_modules", "sdk/python/src"] {
        symlink(root().join(path), tree.path().join(path)).unwrap();
    }
    let guide = tree.path().join("sdk/tests/test_sdk_guide.py");
    fs::copy(release.join("manual/test_sdk_guide.py"), guide).unwrap();
    let cluster = Cluster::start(1).await;
    cluster.root().await.ok(UPGRADE_STEP).await;
    (tree, cluster)
}

#[tokio::test]
async fn sql() {
    let (tree, cluster) = manual().await;
    let (server, mut failures) = (Server::duet(&cluster), Vec::new());
    for page in SQL_PAGES.split_whitespace() {
        let name = format!("docs/{page}.md");
        let script = examples(&fs::read_to_string(tree.path().join(&name)).unwrap());
        assert!(!script.is_empty(), "{name} has no examples");
        // The name becomes that of the script's schema.
        failures.extend(server.run(&name.replace('-', "_"), &script).await);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
#[ignore = "the gate runs the examples of today's manual"]
async fn python() {
    // The guide has other passwords for the same users, so it needs a node of its own.
    for names in ["sdk_guide", PYTHON_TESTS] {
        let (tree, cluster) = manual().await;
        let mut pytest = interpreter();
        pytest.args(["-m", "pytest", "-k", names]);
        pytest.current_dir(tree.path().join("sdk"));
        run_with(cluster, pytest).await;
    }
}

#[tokio::test]
#[ignore = "the gate runs the examples of today's manual"]
async fn typescript() {
    for (file, names) in [
        ("guides/teams.test.js", "."),
        ("behaviours/typescript/agent.test.js", "of_the_manual"),
        ("behaviours/typescript/agent-reports.test.js", "monthly_cap"),
    ] {
        let (tree, cluster) = manual().await;
        let mut node = Command::new("node");
        node.args(["--test", "--test-name-pattern", names, file]);
        node.current_dir(tree.path().join("sdk"));
        run_with(cluster, node).await;
    }
}
