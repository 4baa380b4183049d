//! Installs llama.cpp's server and a small model into the cache, for the full tier of tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{on_path, python};
use crate::{cargo, rocksdb};

/// The version of conda-forge's package.
const LLAMA_VERSION: &str = "9222";

/// Returns the path of `llama-server`.
pub fn server() -> Result<PathBuf> {
    let environment = rocksdb::cache_dir()?.join(format!("llama-{LLAMA_VERSION}"));
    let server = environment.join("bin/llama-server");
    if !server.exists() {
        let installer = ["micromamba", "mamba", "conda"]
            .into_iter()
            .find(|name| on_path(&[*name]))
            .context("a test needs llama.cpp from conda-forge; install micromamba or conda")?;
        let mut create = Command::new(installer);
        create.args(["create", "--quiet", "--yes", "--override-channels"]);
        create.args(["--channel", "conda-forge", "--prefix"]);
        create.arg(&environment);
        cargo::run(create.arg(format!("llama.cpp={LLAMA_VERSION}=cpu*")))?;
    }
    Ok(server)
}

/// Returns the path of the model's file, which is made from a download of 270 MB.
pub fn file(root: &Path) -> Result<PathBuf> {
    let model = rocksdb::cache_dir()?.join("small-model.gguf");
    if !model.exists() {
        let source = root.join("sdk/providers");
        let programs = python::environment("small-model", &source.join("requirements.txt"))?;
        let mut write = Command::new(programs.join("python"));
        cargo::run(write.arg(source.join("small_model.py")).arg(&model))?;
    }
    Ok(model)
}
