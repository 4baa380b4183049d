//! Follows a new user from the packages to the second version of an application.

use std::path::PathBuf;

use cluster_tests::{binary, ports};
use tokio::process::Command;

use crate::sdk::{node, root};

#[tokio::test]
#[ignore = "builds and installs packages, and needs Chromium"]
async fn a_new_project_answers_in_a_browser_and_survives_a_migration() {
    let built = tempfile::tempdir().unwrap();
    // The variable names packages that were built before, such as those of a release.
    let given = std::env::var_os("DUET_TEST_PACKAGES").map(PathBuf::from);
    if given.is_none() {
        let mut dist = Command::new(env!("CARGO"));
        dist.args(["xtask", "dist", "--binary"]).arg(binary::duet());
        dist.arg("--out").arg(built.path()).current_dir(root());
        let status = dist.kill_on_drop(true).status().await.unwrap();
        assert!(status.success(), "{status}");
    }
    let flags = ["port", "pg-port", "rpc-port"];
    let flags = flags.map(|flag| format!("--{flag}={}", ports::free().port()));
    let mut tests = node("cluster-tests/new-project");
    tests.env(
        "DUET_TEST_PACKAGES",
        given.as_deref().unwrap_or(built.path()),
    );
    tests.env("DUET_TEST_PORTS", flags.join(" "));
    let status = tests.kill_on_drop(true).status().await.unwrap();
    assert!(status.success(), "{status}");
}
