//! Runs the tests of the SDKs, which are written in their own languages, with real nodes.
//!
//! The tests find the nodes in `DUET_URL`, and `root` in `DUET_USER` and `DUET_PASSWORD`. To inject
//! a fault, they connect to the port `DUET_TEST_CONTROL` and send one line: `kill`, `start`,
//! `pause` or `resume` with the position of a node, or `leader`. The response is that position.
//! `start` takes several nodes, because one alone may have no quorum.

mod behaviours;
mod rust;
mod step_kills;
mod streamed_kills;
mod suite;

use std::path::{Path, PathBuf};
use std::process::Stdio;

use cluster_tests::{Cluster, ROOT_PASSWORD, binary};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use self::suite::{Part, in_parts};

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns a command for the Python that has the packages which the SDK needs.
pub fn interpreter() -> Command {
    let python = std::env::var_os("DUET_TEST_PYTHON");
    Command::new(python.expect("run this test with `cargo xtask test`"))
}

fn pytest(path: &str) -> Command {
    pytest_with(&[path.into()])
}

fn pytest_with(files: &[PathBuf]) -> Command {
    let mut pytest = interpreter();
    pytest
        .args(["-m", "pytest"])
        .args(files)
        .current_dir(root());
    pytest
}

pub fn node(directory: &str) -> Command {
    node_with(&suite::files(directory), &[])
}

/// Returns a command that runs the tests in these files, with further options of Node.js.
fn node_with(tests: &[PathBuf], options: &[&str]) -> Command {
    let mut node = Command::new("node");
    // The files share one cluster, whose nodes they kill.
    node.args(["--test", "--test-concurrency=1", "--test-reporter=spec"]);
    node.arg("--test-reporter-destination=stdout");
    node.args(options).args(tests).current_dir(root());
    node
}

pub async fn run_with_cluster(command: Command) {
    run_with(Cluster::start(3).await, command).await;
}

/// Runs tests that must succeed, and returns the cluster as they have left it.
pub async fn run_with(mut cluster: Cluster, mut command: Command) -> Cluster {
    let control = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = control.local_addr().unwrap().port();
    let mut tests = command
        .env("DUET_URL", cluster.urls().join(","))
        .env("DUET_USER", "root")
        .env("DUET_PASSWORD", ROOT_PASSWORD)
        .env("DUET_TEST_CONTROL", port.to_string())
        .env_remove("DUET_TOKEN")
        // In UTC, a time that is read in the wrong zone would not be noticed.
        .env("TZ", "America/New_York")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let status = loop {
        tokio::select! {
            status = tests.wait() => break status.unwrap(),
            accepted = control.accept() => inject(&mut cluster, accepted.unwrap().0).await,
        }
    };
    assert!(status.success(), "{status}");
    cluster
}

async fn inject(cluster: &mut Cluster, connection: TcpStream) {
    let (mut connection, mut line) = (BufReader::new(connection), String::new());
    connection.read_line(&mut line).await.unwrap();
    let mut words = line.split_whitespace();
    let fault = words.next().unwrap();
    let all: Vec<usize> = words.map(|at| at.parse().unwrap()).collect();
    let at = match all.first() {
        Some(at) => *at,
        None => cluster.leader().await,
    };
    match fault {
        "leader" => {}
        "kill" => cluster.nodes_mut()[at].kill9(),
        "start" => cluster.restart(&all).await,
        "pause" => cluster.nodes()[at].pause(),
        "resume" => cluster.nodes()[at].resume(),
        other => panic!("unknown fault {other:?}"),
    }
    let response = at.to_string();
    connection.write_all(response.as_bytes()).await.unwrap();
}

in_parts!(python);
in_parts!(typescript);

async fn python(part: Part) {
    part.run(pytest_with(&part.files("sdk/python/tests"))).await;
}

async fn typescript(part: Part) {
    let files = part.files("sdk/typescript/test");
    part.run(node_with(&files, &[])).await;
}

#[tokio::test]
async fn agents_satisfy_strict_providers() {
    let tests = node_with(&["sdk/providers/strict.test.js".into()], &[]);
    run_with(Cluster::start(1).await, tests).await;
}

#[tokio::test]
async fn the_guide_for_teams() {
    run_with_cluster(node_with(&["sdk/guides/teams.test.js".into()], &[])).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_guide_for_teams_in_a_browser() {
    run_with_cluster(node_with(&["sdk/guides/teams-browser.test.js".into()], &[])).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn tanstack_collections_in_a_browser() {
    let file = "sdk/guides/tanstack-browser.test.js";
    run_with_cluster(node_with(&[file.into()], &[])).await;
}

#[tokio::test]
#[ignore = "needs llama.cpp and a model"]
async fn agents_answer_with_a_real_model() {
    let tests = node_with(&["sdk/providers/real-model.test.js".into()], &[]);
    run_with(Cluster::start(1).await, tests).await;
}

#[tokio::test]
#[ignore = "kills workers 50 times and the leader 5 times"]
async fn every_prompt_has_one_answer_despite_kills() {
    run_with_cluster(pytest("sdk/tests/test_kills.py")).await;
}

#[tokio::test]
#[ignore = "builds and installs packages"]
async fn installed_packages_run_the_guide() {
    run_with_cluster(pytest("sdk/tests/test_packages.py")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_chat_example_in_a_browser() {
    let mut tests = node("examples/chat/test");
    tests.env("DUET_BIN", binary::duet()).kill_on_drop(true);
    let status = tests.status().await.unwrap();
    assert!(status.success(), "{status}");
}
