//! Programs that were written against the SDKs of a release run with this build's SDKs and nodes.

// The Rust programs are part of this binary, so that they need no build of their own.
#[expect(dead_code, reason = "make.py has run the function `begin`")]
#[path = "../../../releases/27dd1a1a/programs/program.rs"]
mod of_27dd1a1a;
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
use cluster_tests::{Cluster, ROOT_PASSWORD, size, sound};
use tokio::process::Command;

use super::releases_with;
use crate::postgres::clients;
use crate::sdk::{interpreter, root, run_with};

async fn cluster_for(commit: &str) -> Cluster {
    let release = Release(super::directory().join(commit));
    release.cluster_for_program().await
}

/// Returns the releases that have this program. The gate takes those with stored jobs.
fn with_program(file: &str) -> Vec<Release> {
    let mut releases = releases_with(file);
    releases.retain(|release| size::by_tier(release.0.join("programs/data.tar.gz").exists(), true));
    releases
}

#[tokio::test]
async fn rust_of_5024a059() {
    let cluster = cluster_for("5024a059").await;
    let done = of_5024a059::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
}

#[tokio::test]
async fn tools_of_5024a059() {
    let cluster = cluster_for("5024a059").await;
    let connect = || clients::root(&cluster, 1);
    tools_of_5024a059::import(&connect().await, cluster.duet_command(&[])).await;
    tools_of_5024a059::own_types(&connect().await).await;
}

#[tokio::test]
async fn rust_of_f516a101() {
    let cluster = cluster_for("f516a101").await;
    let done = of_f516a101::run(&cluster.urls(), ROOT_PASSWORD).await;
    done.unwrap();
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
    for release in with_program(PROGRAM) {
        let mut python = interpreter();
        python.arg(release.0.join(PROGRAM));
        python.env("PYTHONPATH", root().join("sdk/python/src"));
        run_with(release.cluster_for_program().await, python).await;
    }
}

#[tokio::test]
async fn typescript() {
    for release in with_program("programs/program.ts") {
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
