//! Programs that were written against the SDKs of a release run with this build's SDKs and nodes.

// The Rust programs are part of this binary, so that they need no build of their own.
#[path = "../../../releases/5024a059/programs/program.rs"]
mod of_5024a059;
#[path = "../../../releases/b694e21f/programs/program.rs"]
mod of_b694e21f;
#[path = "../../../releases/f516a101/programs/program.rs"]
mod of_f516a101;
#[path = "../../../releases/5024a059/programs/tools.rs"]
mod tools_of_5024a059;

use std::fs;

use cluster_tests::release::Release;
use cluster_tests::{Cluster, ROOT_PASSWORD, sound};
use tokio::process::Command;

use super::releases_with;
use crate::postgres::clients;
use crate::sdk::{interpreter, root, run_with};

#[tokio::test]
async fn rust_of_5024a059() {
    let cluster = Cluster::start(3).await;
    let done = of_5024a059::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
}

#[tokio::test]
async fn tools_of_5024a059() {
    let cluster = Cluster::start(3).await;
    let connect = || clients::root(&cluster, 1);
    tools_of_5024a059::import(&connect().await, cluster.duet_command(&[])).await;
    tools_of_5024a059::own_types(&connect().await).await;
    tools_of_5024a059::copy_json([connect().await, connect().await]).await;
}

#[tokio::test]
async fn rust_of_f516a101() {
    let cluster = Cluster::start(3).await;
    let done = of_f516a101::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
}

#[tokio::test]
async fn rust_of_b694e21f() {
    let release = Release(super::directory().join("b694e21f"));
    let cluster = release.cluster_for_program().await;
    let done = of_b694e21f::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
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

        let mut cluster = release.cluster_for_program().await;
        for file in fs::read_dir(compiled.path()).unwrap() {
            let path = file.unwrap().path();
            println!("{release:?}: {}", path.display());
            // A file in the temporary directory would not find the package.
            let program = fs::read_to_string(path).unwrap();
            let mut node = Command::new("node");
            node.args(["--input-type=module", "--eval", &program]);
            node.current_dir(root());
            cluster = run_with(cluster, node).await;
        }
    }
}
