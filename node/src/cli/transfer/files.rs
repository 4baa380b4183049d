//! The files of exported rows. They are in one directory, each with its SHA-256 as its name.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use client::{Client, FileReference};
use sha2::{Digest, Sha256};

use super::{Table, warn};
use crate::cli::backup::persist;
use crate::cli::error::CliError;
use crate::cli::output::hex;

/// Returns the file that the JSON of a cell refers to, and the path of its content.
pub fn content(json: &str, directory: &Path) -> Result<(FileReference, PathBuf), String> {
    let reference = parse(json)?;
    let path = path_of(&reference, directory)?;
    Ok((reference, path))
}

fn parse(json: &str) -> Result<FileReference, String> {
    let text = serde_json::from_str::<String>(json).ok();
    let reference = text.and_then(|text| FileReference::parse(&text));
    reference.ok_or_else(|| format!("{json} is not the cell of a file"))
}

fn path_of(reference: &FileReference, directory: &Path) -> Result<PathBuf, String> {
    // The digest becomes a path, so it must be nothing else.
    let digest = &reference.sha256;
    match digest.len() == 64 && digest.bytes().all(|c| c.is_ascii_hexdigit()) {
        true => Ok(directory.join(digest)),
        false => Err(format!("{} is not the cell of a file", reference.to_json())),
    }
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

/// Saves the file that the JSON of a cell refers to, unless the directory has it. Returns a
/// corrected cell if its size or digest is wrong, which earlier releases allowed. With the digest
/// of another user's file, an import would give that file to the row.
pub async fn download(
    client: &Client,
    (table, owner): (&Table, Option<&str>),
    json: &str,
    directory: &Path,
) -> Result<Option<FileReference>, CliError> {
    let cell = parse(json).map_err(CliError::Answer)?;
    let saved = persist(async || {
        let mut download = client
            .open_file(&table.namespace, &table.name, &cell, owner)
            .await?;
        let actual = FileReference {
            sha256: download.sha256().unwrap_or(&cell.sha256).to_owned(),
            ..cell.clone()
        };
        let path = path_of(&actual, directory).map_err(client::Error::Configuration)?;
        if check_content(&actual, &path).is_ok() {
            return Ok((actual, path, Ok(())));
        }
        let mut file = File::create(&path);
        while let Ok(open) = &mut file
            && let Some(part) = download.next().await?
        {
            file = open.write_all(&part).and(file);
        }
        Ok((actual, path, file.and_then(|file| file.sync_all())))
    });
    let (mut actual, path, written) = saved.await?;
    actual.size = match written.and_then(|()| path.metadata()) {
        Ok(metadata) => metadata.len(),
        Err(source) => return Err(CliError::File { path, source }),
    };
    check_content(&actual, &path).map_err(CliError::Transfer)?;
    if actual == cell {
        return Ok(None);
    }
    let FileReference { sub, id, .. } = cell;
    warn(&format!("corrected the cell of file {sub}/{id}"));
    Ok(Some(actual))
}
