//! The jobs that a release has stored finish with this build's SDKs and nodes.

// The Rust programs are part of this binary, so that they need no build of their own.
#[expect(dead_code, reason = "make.py has run the function `begin`")]
#[path = "../../../releases/27dd1a1a/programs/program.rs"]
mod of_27dd1a1a;
#[path = "../../../releases/b694e21f/programs/program.rs"]
mod of_b694e21f;

use std::fs;

use cluster_tests::release::Release;
use cluster_tests::{Cluster, ROOT_PASSWORD, sound};
use tokio::process::Command;

use super::releases_with;
use crate::sdk::{interpreter, root, run_with};

async fn cluster_for(commit: &str) -> Cluster {
    let release = Release(super::directory().join(commit));
    release.cluster_for_program().await
}

#[tokio::test]
async fn rust_of_b694e21f() {
    let cluster = cluster_for("b694e21f").await;
    let done = of_b694e21f::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn rust_of_27dd1a1a() {
    let cluster = cluster_for("27dd1a1a").await;
    let (service, alice) = of_27dd1a1a::connect(&cluster.urls()).unwrap();
    of_27dd1a1a::finish(&service, &alice).await.unwrap();
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn python() {
    const PROGRAM: &str = "programs/program.py";
    for release in releases_with(PROGRAM) {
        let mut python = interpreter();
        python.arg(release.0.join(PROGRAM));
        python.env("PYTHONPATH", root().join("sdk/python/src"));
        run_with(release.cluster_for_program().await, python).await;
    }
}

#[tokio::test]
async fn typescript() {
    for release in releases_with("programs/program.ts") {
        let compiled = tempfile::tempdir().unwrap();
        let mut compile = Command::new(root().join("node_modules/.bin/tsc"));
        compile.arg("--project").arg(release.0.join("programs"));
        let status = compile.arg("--outDir").arg(compiled.path()).status().await;
        assert!(status.unwrap().success(), "{release:?} has type errors");

        // A file in the temporary directory would not find the package.
        let program = fs::read_to_string(compiled.path().join("program.js")).unwrap();
        let mut node = Command::new("node");
        node.args(["--input-type=module", "--eval", &program]);
        node.current_dir(root());
        run_with(release.cluster_for_program().await, node).await;
    }
}
