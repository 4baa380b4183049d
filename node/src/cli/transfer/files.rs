//! The files of exported rows. They are in one directory, each with its SHA-256 as its name.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use client::{Client, FileReference};
use sha2::{Digest, Sha256};

use super::Table;
use crate::cli::backup::persist;
use crate::cli::error::CliError;
use crate::cli::output::hex;

/// Returns the file that the JSON of a cell refers to, and the path of its content.
pub fn content(json: &str, directory: &Path) -> Result<(FileReference, PathBuf), String> {
    let text = serde_json::from_str::<String>(json).ok();
    let reference = text.and_then(|text| FileReference::parse(&text));
    // The digest becomes a path, so it must be nothing else.
    let is_digest = |text: &str| text.len() == 64 && text.bytes().all(|c| c.is_ascii_hexdigit());
    let reference = reference.filter(|reference| is_digest(&reference.sha256));
    let reference = reference.ok_or_else(|| format!("{json} is not the cell of a file"))?;
    let path = directory.join(&reference.sha256);
    Ok((reference, path))
}

/// Checks that a path has the content of a file.
pub fn check_content(reference: &FileReference, path: &Path) -> Result<(), String> {
    let digest = || {
        let (mut file, mut hasher, mut part) =
            (File::open(path)?, Sha256::new(), vec![0; 64 * 1024]);
        while let length @ 1.. = file.read(&mut part)? {
            hasher.update(&part[..length]);
        }
        io::Result::Ok(hex(&hasher.finalize()))
    };
    let problem = match digest() {
        Ok(digest) if digest.ends_with(&reference.sha256) => return Ok(()),
        Ok(_) => "it has another content".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!(
        "cannot use {} as the file {:?}: {problem}",
        path.display(),
        reference.name
    ))
}

/// Saves the file that the JSON of a cell refers to, unless the directory has it.
pub async fn download(
    client: &Client,
    (table, owner): (&Table, Option<&str>),
    json: &str,
    directory: &Path,
) -> Result<(), CliError> {
    let (reference, path) = content(json, directory).map_err(CliError::Answer)?;
    if check_content(&reference, &path).is_ok() {
        return Ok(());
    }
    let saved = persist(async || {
        let mut download = client
            .open_file(&table.namespace, &table.name, &reference, owner)
            .await?;
        let mut file = File::create(&path);
        while let Ok(open) = &mut file
            && let Some(part) = download.next().await?
        {
            file = open.write_all(&part).and(file);
        }
        Ok(file.and_then(|file| file.sync_all()))
    });
    saved.await?.map_err(|source| CliError::File {
        path: path.clone(),
        source,
    })?;
    check_content(&reference, &path).map_err(CliError::Transfer)
}
