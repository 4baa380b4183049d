//! `cargo xtask record-release`: writes the files of a release with the server in `DUET_BIN`.

use std::path::PathBuf;

use clap::Parser;
use cluster_tests::release::{Release, record};

/// Keep the data, backups and interface of a release for the tests of later builds
#[derive(Debug, Parser)]
struct Arguments {
    /// Directory of the release, which contains write.txt and read.txt
    directory: PathBuf,
}

#[tokio::main]
async fn main() {
    record::record(&Release(Arguments::parse().directory)).await;
}
