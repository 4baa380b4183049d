//! A small run of `cargo xtask age`.

use std::process::Command;

use cluster_tests::binary;

#[test]
#[ignore = "slow: fills three nodes, and waits for two sweeps of files"]
fn the_upkeep_of_an_old_cluster_keeps_its_budgets() {
    let mut age = Command::new(env!("CARGO_BIN_EXE_age"));
    age.args(["--gib", "0.1"]).env("DUET_BIN", binary::duet());
    assert!(age.status().unwrap().success());
}
